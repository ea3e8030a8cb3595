// Bundles a task's source files and npm dependencies into one file with esbuild, so that any node can run the
// task. A task is a JavaScript program that migrates by serializing its state. `krgrun --task` calls this
// module. Native addons are rejected, because they might not run on another machine.
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { basename, dirname, join, relative, resolve } from 'node:path';
import {
  build as bundle,
  stop,
  type BuildFailure,
  type BuildResult,
  type Metafile,
  type Plugin,
} from 'esbuild';
import { RELEASED_RECIPES, type BundleRecipe } from './released-bundles';
import { rejectImportsAcrossSharedDirectories, tsconfigOptions } from './shared-directories';

/** A bundled task, ready for a runner (runner.ts). */
export interface Bundle {
  readonly code: Buffer;
  /** SHA-256 of the code, in hex. */
  readonly hash: string;
  /**
   * SHA-256 of the paths and contents of the user's files, including npm packages, in hex. Unlike `hash`, this
   * value depends on neither krg nor esbuild.
   */
  readonly sourceHash: string;
  /** The base name of the entry file, for display. */
  readonly name: string;
  /** The imports that are not bundled, and that the executing Node.js must provide. */
  readonly external: readonly string[];
}

/** A program cannot be bundled as a task. The message is meant for the program's author. */
export class BundleError extends Error {
  override readonly name = 'BundleError';
}

const NODE_TARGET = 'node26'; // the oldest version that a cluster node may have

/**
 * Bundles a .js, .mjs, .cjs or .ts file. Identical sources produce the same hashes in any directory.
 *
 * @throws {BundleError} if the file is missing, fails to compile, needs a native addon, or imports a file
 *   across a shared directory
 */
export async function bundleTask(path: string): Promise<Bundle> {
  if (!existsSync(path)) throw new BundleError(`${path}: no such file`);
  const entry = realpathSync(path);
  const folder = dirname(entry);
  const api = require.resolve('./define');
  const sources = new Map<string, string>();
  const { outputFiles, metafile } = await buildWith(
    path,
    {
      target: NODE_TARGET,
      api: { contents: readFileSync(api), loader: api.endsWith('.ts') ? 'ts' : 'js' },
      resolvesEntry: true,
    },
    (file) => sources.set(relative(folder, file), sha256(readFileSync(file))),
  );
  assertNoNativeAddons(metafile, folder);
  const code = Buffer.from(outputFiles[0]?.contents ?? []);
  const external = Object.values(metafile.outputs).flatMap(({ imports }) =>
    imports.filter((imported) => imported.external).map((imported) => imported.path),
  );
  return {
    code,
    hash: sha256(code),
    sourceHash: hashSources(basename(entry), sources),
    name: basename(path),
    external: [...new Set(external)].sort(),
  };
}

/** Returns the values of `Bundle.hash` that the builds of krg 0.1.0 give for a task that `bundleTask` accepts. */
export async function releasedBundleHashes(path: string): Promise<string[]> {
  // A release that could not bundle the task has not written its checkpoint.
  const builds = await Promise.allSettled(RELEASED_RECIPES.map((recipe) => buildWith(path, recipe)));
  return builds.flatMap((result) =>
    result.status === 'fulfilled' ? result.value.outputFiles.map(({ contents }) => sha256(contents)) : [],
  );
}

// To change an option that affects the output, first move the option into `BundleRecipe`.
function buildWith(
  path: string,
  { target, api, resolvesEntry }: BundleRecipe,
  onSource?: (file: string) => void,
): Promise<BuildResult<{ write: false; metafile: true }>> {
  const realEntry = realpathSync(path);
  const entry = resolvesEntry ? realEntry : resolve(path);
  return bundle({
    entryPoints: [entry],
    absWorkingDir: dirname(entry),
    outfile: join(dirname(entry), 'task.js'),
    write: false,
    metafile: true,
    bundle: true,
    platform: 'node',
    format: 'cjs',
    target,
    supported: { 'dynamic-import': false },
    sourcemap: 'inline',
    logLevel: 'silent',
    define: { 'import.meta.url': '__krg_url' },
    banner: { js: "const __krg_url = require('node:url').pathToFileURL(__filename).href;" },
    loader: { '.wasm': 'binary', '.txt': 'text' },
    plugins: [
      taskApiPlugin(api),
      rejectAddonsPlugin,
      rejectImportsAcrossSharedDirectories(realEntry),
      reportSourcesPlugin(onSource),
    ],
    ...tsconfigOptions(realEntry),
  }).catch((error: BuildFailure) => {
    throw new BundleError(formatBuildErrors(error));
  });
}

// Stored checkpoints contain this hash, so its definition must never change.
function hashSources(entry: string, hashByPath: ReadonlyMap<string, string>): string {
  const files = [...hashByPath.keys()].sort().map((path) => [path, hashByPath.get(path)]);
  return sha256(JSON.stringify([entry, files]));
}

const sha256 = (data: string | Uint8Array): string => createHash('sha256').update(data).digest('hex');

/** Stops esbuild's background process. The next bundle starts a new process. */
export async function stopBundler(): Promise<void> {
  await stop();
}

const taskApiPlugin = (api: BundleRecipe['api']): Plugin => ({
  name: 'krg/task',
  setup: (build) => {
    // loaded under a fixed name, so that the path does not affect the hash
    build.onResolve({ filter: /^krg\/task$/ }, () => ({ path: 'krg/task', namespace: 'krg' }));
    build.onLoad({ filter: /.*/, namespace: 'krg' }, () => api);
  },
});

const reportSourcesPlugin = (onSource?: (file: string) => void): Plugin => ({
  name: 'sources',
  setup: (build) => build.onLoad({ filter: /.*/, namespace: 'file' }, ({ path }) => void onSource?.(path)),
});

const rejectAddonsPlugin: Plugin = {
  name: 'addons',
  setup: (build) =>
    build.onLoad({ filter: /\.node$/ }, ({ path }) => ({
      errors: [{ text: addonErrorMessage(packageOf(path) ?? basename(path)) }],
    })),
};

const addonErrorMessage = (name: string): string =>
  `${name} is a native addon, which cannot migrate with a task: use JavaScript or WebAssembly instead`;

/** Returns the name of the npm package that contains a file, from the last node_modules in the path. */
function packageOf(path: string): string | undefined {
  return /^.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1];
}

// Most packages locate their native addon at run time, so esbuild never sees a .node import. Detect those
// packages by their marker files.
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
