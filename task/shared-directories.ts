// Keeps other users' code out of a task below a shared (sticky) directory such as /tmp. esbuild obeys the
// tsconfig.json, package.json, .pnp.* and node_modules of every ancestor, where any user can plant them. A file's
// owner proves nothing, because users choose the contents of some of root's files, such as /proc/PID/cmdline.
import { existsSync, lstatSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { BuildOptions, Plugin } from 'esbuild';

const STICKY_BIT = 0o1000;

// Returns a real path and its ancestors, nearest first, up to but excluding the first shared directory.
function privatePrefixesOf(path: string): string[] {
  const parent = dirname(path);
  const isLast = parent === path || (parent !== '/' && (lstatSync(parent).mode & STICKY_BIT) !== 0);
  return isLast ? [path] : [path, ...privatePrefixesOf(parent)];
}

// Returns the existing files with one of the names in the private ancestors of `entry`, nearest first.
function findInAncestors(entry: string, names: readonly string[]): string[] {
  return privatePrefixesOf(entry)
    .flatMap((prefix) => names.map((name) => join(prefix, name)))
    .filter((path) => existsSync(path));
}

/** Returns the options that stop esbuild's search for a tsconfig.json at a shared directory. */
export function tsconfigOptions(realEntry: string): Pick<BuildOptions, 'tsconfig' | 'tsconfigRaw'> {
  if (privatePrefixesOf(realEntry).includes('/')) return {};
  const [tsconfig] = findInAncestors(realEntry, ['tsconfig.json', 'jsconfig.json']);
  return tsconfig === undefined ? { tsconfigRaw: '{}' } : { tsconfig };
}

/**
 * Creates a plugin that refuses every file that a shared directory separates from the task's entry file. The task's
 * own `node_modules` may be a link to any directory.
 */
export function rejectImportsAcrossSharedDirectories(realEntry: string): Plugin {
  const roots = new Set([
    ...privatePrefixesOf(realEntry),
    ...findInAncestors(realEntry, ['node_modules']).map((path) => realpathSync(path)),
  ]);
  return {
    name: 'shared directories',
    setup: (build) =>
      build.onLoad({ filter: /.*/, namespace: 'file' }, ({ path }) => {
        if (privatePrefixesOf(path).some((prefix) => roots.has(prefix))) return undefined;
        const text =
          `cannot import ${path} across a shared directory such as /tmp, where another user could redirect ` +
          'the import: put the task and its imports into one directory of your own';
        return { errors: [{ text }] };
      }),
  };
}
