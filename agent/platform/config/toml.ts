// Loads the TOML library. smol-toml also ships a CommonJS build, but its type declarations are ESM only, so TypeScript
// rejects a plain import.
import type * as Toml from 'smol-toml' with { 'resolution-mode': 'import' };

// oxlint-disable-next-line typescript/no-require-imports
export const { parse, stringify, TomlError } = require('smol-toml') as typeof Toml;
