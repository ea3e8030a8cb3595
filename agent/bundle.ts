// krgd.ts and all that it needs as one file, and V8's code of it in another: scripts/bundle-agent.cjs makes both. To find and
// compile five hundred files is more work than all else that an agent does until it serves.
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { Script } from 'node:vm';
import type * as Krgd from './krgd';

const BUNDLE_FILE = join(__dirname, 'krgd-bundle.js');
/** Another version of Node.js, or one with other flags, refuses it and compiles the text. */
export const CODE_CACHE_FILE = join(__dirname, 'krgd-bundle.code');

/** Loads the agent, which does nothing yet. */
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
