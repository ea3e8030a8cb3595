// Loads the code of the commands from a single bundled file, with a V8 code cache in a second file.
// scripts/bundle-commands.cjs builds both files, and the stubs in dist/ that call this module. Resolving and
// compiling hundreds of separate modules would take most of a command's run time.
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { Script } from 'node:vm';

export const BUNDLE_FILE = join(__dirname, 'commands-bundle.js');
/** Another version of Node.js rejects the code cache and compiles the source instead. */
export const CODE_CACHE_FILE = join(__dirname, 'commands-bundle.code');

/**
 * Loads the bundle without running any module. `modules` maps the path of a source file, without the
 * extension, to a function that runs the module and returns its exports.
 */
export function loadBundle(): { readonly modules: Record<string, () => unknown>; readonly script: Script } {
  const script = new Script(readFileSync(BUNDLE_FILE, 'utf8'), {
    filename: BUNDLE_FILE,
    ...(existsSync(CODE_CACHE_FILE) && { cachedData: readFileSync(CODE_CACHE_FILE) }),
  });
  const modules = {};
  const define = script.runInThisContext() as (...scope: readonly unknown[]) => void;
  define(modules, createRequire(BUNDLE_FILE), __dirname);
  return { modules, script };
}
