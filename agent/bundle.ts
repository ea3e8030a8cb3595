// Loads the agent (krgd.ts and all its imports) from a single bundled file, with a V8 code cache in a second
// file. scripts/bundle-agent.cjs builds both files. Resolving and compiling five hundred separate modules
// would take longer than the rest of the agent's startup.
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { Script } from 'node:vm';
import type * as Krgd from './krgd';

const BUNDLE_FILE = join(__dirname, 'krgd-bundle.js');
/**
 * The V8 code cache of the bundle. A Node.js with another version or other flags rejects the cache and
 * compiles the source instead.
 */
export const CODE_CACHE_FILE = join(__dirname, 'krgd-bundle.code');

/** Loads the agent's code without starting the agent. */
export function loadBundle(): { readonly krgd: typeof Krgd; readonly script: Script } {
  const script = new Script(readFileSync(BUNDLE_FILE, 'latin1'), {
    filename: BUNDLE_FILE,
    ...(existsSync(CODE_CACHE_FILE) && { cachedData: readFileSync(CODE_CACHE_FILE) }),
  });
  const krgd = {} as typeof Krgd;
  const define = script.runInThisContext() as (...scope: readonly unknown[]) => void;
  define(krgd, createRequire(BUNDLE_FILE), __dirname);
  return { krgd, script };
}
