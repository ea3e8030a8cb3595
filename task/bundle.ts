// A user's program as one file that runs anywhere: its own modules and what it has from npm, by esbuild. What
// would not run elsewhere is refused before anything starts.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { build as bundle, stop, type BuildFailure, type Metafile, type Plugin } from 'esbuild';

/** A program for a runner. */
export interface Bundle {
  readonly code: Buffer;
  /** SHA-256 of the code, in hex. */
  readonly hash: string;
  /** The file's name, for people. */
  readonly name: string;
  /** What it takes from the Node.js that runs it. */
  readonly external: readonly string[];
}

/** Why a program cannot become a task; the message is for its author. */
export class BundleError extends Error {
  override readonly name = 'BundleError';
}

const NODE_TARGET = 'node20'; // the oldest that a node of the cluster may have

/**
 * Bundles a .js, .mjs, .cjs or .ts file. The same sources give the same hash, wherever they lie. Throws a
 * BundleError.
 */
export async function bundleTask(path: string): Promise<Bundle> {
  const entry = resolve(path);
  if (!existsSync(entry)) throw new BundleError(`${path}: no such file`);
  const folder = dirname(entry);
  const { outputFiles, metafile } = await bundle({
    entryPoints: [entry],
    absWorkingDir: folder,
    outfile: join(folder, 'task.js'),
    write: false,
    metafile: true,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target: NODE_TARGET,
    supported: { 'dynamic-import': false },
    sourcemap: 'inline',
    logLevel: 'silent',
    define: { 'import.meta.url': '__krg_url' },
    banner: { js: "const __krg_url = require('node:url').pathToFileURL(__filename).href;" },
    loader: { '.wasm': 'binary', '.txt': 'text' },
    plugins: [taskApiPlugin, rejectAddonsPlugin],
  }).catch((error: BuildFailure) => {
    throw new BundleError(formatBuildErrors(error));
  });
  assertNoNativeAddons(metafile, folder);
  const code = Buffer.from(outputFiles[0]?.contents ?? []);
  const external = Object.values(metafile.outputs).flatMap(({ imports }) =>
    imports.filter((imported) => imported.external).map((imported) => imported.path),
  );
  return {
    code,
    hash: createHash('sha256').update(code).digest('hex'),
    name: basename(entry),
    external: [...new Set(external)].sort(),
  };
}

/** Ends the process that esbuild keeps for further bundles; another one is begun when it is needed. */
export async function stopBundler(): Promise<void> {
  await stop();
}

const taskApiPlugin: Plugin = {
  name: 'krg/task',
  setup: (build) => {
    const path = require.resolve('./define'); // where it lies is not to be seen in the hash
    build.onResolve({ filter: /^krg\/task$/ }, () => ({ path: 'krg/task', namespace: 'krg' }));
    build.onLoad({ filter: /.*/, namespace: 'krg' }, () => ({
      contents: readFileSync(path),
      loader: path.endsWith('.ts') ? 'ts' : 'js',
    }));
  },
};

const rejectAddonsPlugin: Plugin = {
  name: 'addons',
  setup: (build) =>
    build.onLoad({ filter: /\.node$/ }, ({ path }) => ({
      errors: [{ text: addonErrorMessage(packageOf(path) ?? basename(path)) }],
    })),
};

const addonErrorMessage = (name: string): string =>
  `${name} is a native addon, which cannot migrate with a task: use JavaScript or WebAssembly instead`;

/** The package a file belongs to, by the last node_modules of its path. */
function packageOf(path: string): string | undefined {
  return /^.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1];
}

// Most addons are found by a loader that looks for them when the program runs.
function assertNoNativeAddons({ inputs }: Metafile, folder: string): void {
  const packages = new Set(
    Object.keys(inputs).flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []),
  );
  const addon = [...packages].find((root) =>
    ['binding.gyp', 'prebuilds'].some((marker) => existsSync(resolve(folder, root, marker))),
  );
  if (addon !== undefined) throw new BundleError(addonErrorMessage(packageOf(`${addon}/`) ?? addon));
}

function formatBuildErrors({ errors, message }: BuildFailure): string {
  if (errors === undefined || errors.length === 0) return message;
  return errors
    .map(({ text, location }) => (location === null ? text : `${location.file}:${location.line}: ${text}`))
    .join('\n');
}
