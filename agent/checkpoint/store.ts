// The on-disk store of checkpoints. A checkpoint is the directory BASE/PID/vN, which holds CRIU's images and
// a manifest. A checkpoint appears atomically: while being written, its directory name starts with a dot.
import type { Stats } from 'node:fs';
import { lstat, open, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ok, refusal, refuse, type Checkpoint, ownerOf, type Refusal, type Result } from '../../proto';
import { refused } from '../../proto/errors';
import { writeChecksums } from '../platform/criu/checksums';
import { compressMemory, removeOldCopies } from '../platform/criu/compressed-memory';
import { makeRootOwnedDirectory, resolveRootOwnedDirectory } from './root-owned-directory';
import {
  migrateFormat2,
  summarizeManifest,
  type Format2Manifest,
  type Manifest,
  type ManifestSummary,
} from './manifest';
import { removeTree } from '../platform/daemon/private-directory';

/** The name of a checkpoint's `Manifest`. */
export const MANIFEST_FILE = 'checkpoint.json';
// The files that another node may send: CRIU's output, and the page hashes of krg-precopy.
const RECEIVED_FILE_PATTERN = /^([a-z][a-z0-9-]*\.img|stats-dump|hashes-\d+)$/;
/** CRIU writes one image per thread and about ten per process. Each file costs the agent's main thread time. */
const MAX_RECEIVED_FILES = 16_384;
const MAX_COMMAND_LENGTH = 4096; // every listing holds the commands of all checkpoints
const UNFINISHED_PATTERN = /^\.v\d+(\.images|\.copies|\.backups)?$/;
/** The subdirectory of a job's checkpoint with copies of its read-write files (read-write-files.ts). */
export const READ_WRITE_DIRECTORY = 'rewritten';
/** The version of the manifest's format. manifest.ts reads the other versions. */
export const MANIFEST_FORMAT = 4;

export type { Manifest };

/** A complete checkpoint on disk. */
export interface StoredCheckpoint {
  readonly manifest: Manifest;
  readonly directory: string;
}

/** A checkpoint that this version of krg can list and remove, but not restart. */
export interface IncompatibleCheckpoint {
  readonly manifest: ManifestSummary;
  readonly directory: string;
  /** The reason why a restart is refused. */
  readonly refusal: Refusal;
}

export type ListedCheckpoint = StoredCheckpoint | IncompatibleCheckpoint;

/**
 * The successive names of a checkpoint's directory. CRIU writes to `images`, which is deleted when the
 * program resumes. The finished dump is renamed to `complete`, and finally to `directory` once durable.
 */
export interface CheckpointPaths {
  readonly version: number;
  readonly images: string;
  readonly complete: string;
  readonly directory: string;
}

/**
 * Allocates the paths of a PID's next checkpoint, and deletes the leftovers of checkpoints and restarts that
 * a power loss interrupted. Refuses a directory that users other than root can modify. Rejects on a disk
 * error.
 */
export async function allocateCheckpointPaths(base: string, pid: number): Promise<Result<CheckpointPaths>> {
  const created = await makeRootOwnedDirectory(join(base, String(pid)));
  if (!created.ok) return created;
  const parent = created.value;
  for (const name of await readdir(parent))
    if (UNFINISHED_PATTERN.test(name)) await removeTree(join(parent, name));
  await removeOldCopies(parent);
  const version = 1 + Math.max(0, ...(await listVersions(parent)));
  return ok({
    version,
    images: join(parent, `.v${version}.images`),
    complete: join(parent, `.v${version}`),
    directory: join(parent, `v${version}`),
  });
}

/** Returns the directory where a job's read-write files are copied before the images are complete. */
export function fileCopiesPath({ complete }: Pick<CheckpointPaths, 'complete'>): string {
  return `${complete}.copies`;
}

/** Returns the directory where a job's open files are backed up before the images are complete. */
export function backupsPath({ complete }: Pick<CheckpointPaths, 'complete'>): string {
  return `${complete}.backups`;
}

/**
 * Renames the finished images so that they are kept when the program resumes, and adds the manifest.
 * `resumeProgram` is called right after the rename, to keep the downtime short.
 */
export async function completeImages(
  { images, complete }: CheckpointPaths,
  manifest: Manifest,
  resumeProgram?: () => Promise<void>,
): Promise<void> {
  await rename(images, complete);
  await resumeProgram?.();
  const stored = { ...manifest, command: manifest.command.slice(0, MAX_COMMAND_LENGTH) };
  await writeFile(join(complete, MANIFEST_FILE), `${JSON.stringify(stored, null, 1)}\n`, { mode: 0o600 });
}

/**
 * Throws unless the files received from another node are all on the allowlist. Root trusts the files that the
 * home node adds to a checkpoint, such as the manifest, compressed memory and backups of open files. A sender
 * cannot create directories, so those are the home node's links to the previous checkpoint.
 */
export async function assertOnlyCriuImages(images: string): Promise<void> {
  const entries = await readdir(images, { withFileTypes: true });
  if (entries.length > MAX_RECEIVED_FILES)
    throw new Error(`the checkpoint has ${entries.length} files, but the limit is ${MAX_RECEIVED_FILES}`);
  const unexpected = entries.find((entry) => !entry.isDirectory() && !RECEIVED_FILE_PATTERN.test(entry.name));
  if (unexpected !== undefined) throw new Error(`${JSON.stringify(unexpected.name)} is not a CRIU image`);
}

/** Removes the manifest from completed images that go to the home node, which builds its own manifest. */
export function removeManifest(complete: string): Promise<void> {
  return rm(join(complete, MANIFEST_FILE));
}

/**
 * Compresses the completed images, adds checksums, and renames the directory to its final name. Resolves when
 * the checkpoint is durable.
 */
export async function commitCheckpoint(
  nativeDirectory: string,
  { complete, directory }: CheckpointPaths,
): Promise<void> {
  await compressMemory(nativeDirectory, complete);
  await writeChecksums(complete);
  for await (const path of eachPathBelow(complete)) await sync(path);
  await sync(complete);
  await rename(complete, directory);
  for (const ancestor of ['..', '../..']) await sync(join(directory, ancestor));
}

/** Removes the files of an unfinished checkpoint, and the PID's directory if that is empty. */
export async function removeUnfinished({ images, complete, directory }: CheckpointPaths): Promise<void> {
  for (const path of [images, complete, fileCopiesPath({ complete }), backupsPath({ complete })])
    await removeTree(path);
  await rmdir(dirname(directory)).catch(() => undefined); // fails if the PID has checkpoints
}

// Asynchronous, because flushing a large checkpoint takes seconds.
async function sync(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

async function listVersions(parent: string): Promise<number[]> {
  return (await listDirectory(parent)).flatMap((name) =>
    /^v[1-9]\d{0,8}$/.test(name) ? [Number(name.slice(1))] : [],
  );
}

/**
 * Visits the checkpoints of all formats below a directory, sorted by PID and version. Users choose the number and the
 * size of the manifests, so a caller must keep only the fields that it needs.
 */
export async function* eachCheckpoint(base: string): AsyncGenerator<ListedCheckpoint> {
  const pids = (await listDirectory(base))
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .sort((left, right) => left - right);
  for (const pid of pids) yield* eachCheckpointOfPid(join(base, String(pid)));
}

async function* eachCheckpointOfPid(parent: string): AsyncGenerator<ListedCheckpoint> {
  for (const version of (await listVersions(parent)).sort((left, right) => left - right)) {
    const found = await readAnyFormat(join(parent, `v${version}`));
    if (found.ok) yield found.value;
  }
}

/** Lists the compatible checkpoints below the directory of one job, which keeps only a few. */
export async function listAllCheckpoints(base: string): Promise<StoredCheckpoint[]> {
  return (await Array.fromAsync(eachCheckpoint(base))).filter(
    (found): found is StoredCheckpoint => !('refusal' in found),
  );
}

/**
 * Returns a filter for the checkpoints that a user may see and restart. Root sees all checkpoints; other
 * users see those that ran with their UID.
 */
export function isVisibleTo(uid: number): (found: ListedCheckpoint) => boolean {
  return ({ manifest: { user } }) => uid === 0 || user?.uid === uid;
}

/**
 * Returns the checkpoints of a PID that are visible to a user, oldest first: the given version, or all
 * versions for 0. The result reveals nothing about checkpoints that the user may not see.
 */
export async function findUserCheckpoints(
  base: string,
  pid: string,
  version: number,
  uid: number,
): Promise<Result<readonly ListedCheckpoint[]>> {
  const userCheckpoints = (await Array.fromAsync(eachCheckpointOfPid(join(base, pid)))).filter(
    isVisibleTo(uid),
  );
  const found = userCheckpoints.filter(({ manifest }) => version === 0 || manifest.version === version);
  const name = version === 0 ? pid : `${pid} (version ${version})`;
  return found.length === 0 ? refuse('no-own-checkpoint', { name }) : ok(found);
}

/**
 * Deletes a checkpoint atomically, by renaming it first. Also removes the PID's directory if that becomes
 * empty.
 */
export async function deleteCheckpoint(directory: string): Promise<void> {
  const unfinished = join(dirname(directory), `.${basename(directory)}`);
  await removeTree(unfinished); // left by a deletion that a power loss interrupted
  await rename(directory, unfinished);
  await removeTree(unfinished);
  await removeOldCopies(dirname(directory));
  await rmdir(dirname(directory)).catch(() => undefined); // fails if other checkpoints remain
}

function listDirectory(directory: string): Promise<string[]> {
  return readdir(directory).catch(() => []); // no checkpoint was ever written there
}

/** Reads a checkpoint given either its own directory, or the PID directory that contains the versions. */
export async function findCheckpointAt(
  directory: string,
  version: number,
): Promise<Result<StoredCheckpoint>> {
  return (await listVersions(directory)).length === 0
    ? readCheckpoint(directory)
    : findCheckpoint(dirname(directory), basename(directory), version);
}

/**
 * Finds the checkpoint with the given version, or the newest checkpoint for version 0. Refuses version 0 if the
 * checkpoints have different owners, because any user can take a free PID and add the newest checkpoint.
 */
export async function findCheckpoint(
  base: string,
  pid: string,
  version: number,
): Promise<Result<StoredCheckpoint>> {
  const parent = join(base, pid);
  const versions = await listVersions(parent);
  const manifests =
    version === 0 ? (await Array.fromAsync(eachCheckpointOfPid(parent))).map(({ manifest }) => manifest) : [];
  const uidOf = ({ user }: ManifestSummary): number => user?.uid ?? 0;
  if (new Set(manifests.map(uidOf)).size > 1) {
    const newest = new Map(manifests.map((manifest) => [uidOf(manifest), manifest.version]));
    const owners = [...newest].map(([uid, last]) => `version ${last}: UID ${uid}`);
    return refuse('checkpoint-owner-ambiguous', { name: pid, versions: owners.join(', ') });
  }
  const wantedVersion = version === 0 ? Math.max(0, ...versions) : version;
  if (versions.includes(wantedVersion)) return readCheckpoint(join(parent, `v${wantedVersion}`));
  return versions.length === 0
    ? refuse('checkpoint-not-found', { name: pid, base })
    : refuse('checkpoint-version-not-found', {
        version,
        name: pid,
        base,
        versions: versions.sort((left, right) => left - right).join(', '),
      });
}

/** Returns a listed checkpoint, or the reason why it cannot be restarted. */
export function unlessIncompatible(found: ListedCheckpoint): Result<StoredCheckpoint> {
  return 'refusal' in found ? refused(found.refusal) : ok(found);
}

async function readCheckpoint(directory: string): Promise<Result<StoredCheckpoint>> {
  const found = await readAnyFormat(directory);
  return found.ok ? unlessIncompatible(found.value) : found;
}

/**
 * Reads the checkpoint in `directory`. Refuses a checkpoint that anyone but root could have created or
 * changed, because a checkpoint determines which code runs as which user. A directory without a manifest is no
 * checkpoint, so a removal never deletes such a directory.
 */
async function readAnyFormat(directory: string): Promise<Result<ListedCheckpoint>> {
  try {
    const resolved = await resolveRootOwnedDirectory(directory);
    if (!resolved.ok) return resolved;
    const text = await readFile(join(resolved.value, MANIFEST_FILE), 'utf8');
    const stored = await Promise.try((): unknown => JSON.parse(text)).catch(() => undefined);
    const manifest = parseManifest(stored, directory);
    if (manifest.ok) return ok({ manifest: manifest.value, directory: resolved.value });
    const [pid, version] = [Number(basename(dirname(directory))), Number(basename(directory).slice(1))];
    return ok({
      manifest: summarizeManifest(stored, pid, version),
      directory: resolved.value,
      refusal: manifest.error,
    });
  } catch {
    return refuse('checkpoint-manifest-unreadable', { directory, file: MANIFEST_FILE });
  }
}

function parseManifest(stored: unknown, directory: string): Result<Manifest> {
  try {
    const { format, entrusted: [rootOpened] = [] } = stored as Format2Manifest;
    if (format !== 2 && format !== MANIFEST_FORMAT)
      return refuse('checkpoint-format-unsupported', { directory });
    if (rootOpened !== undefined)
      return refuse('checkpoint-old-root-opened', { directory, path: rootOpened.path });
    const manifest = format === 2 ? migrateFormat2(stored as Format2Manifest) : (stored as Manifest);
    ownerOf(manifest); // throws unless the manifest states its owner
    return ok(manifest);
  } catch {
    return refuse('checkpoint-manifest-unreadable', { directory, file: MANIFEST_FILE });
  }
}

/**
 * Returns a refusal unless the directory still holds the checkpoint whose manifest was read. Once a checkpoint has
 * been removed, any user's next checkpoint of that PID can get the same path. Call after reading by path, and
 * before using the data.
 */
export async function whyReplaced({ manifest, directory }: StoredCheckpoint): Promise<Refusal | undefined> {
  const isSame = await readFile(join(directory, MANIFEST_FILE), 'utf8')
    .then((text) => JSON.parse(text) as Manifest)
    .then(({ timeMs, user }) => timeMs === manifest.timeMs && user?.uid === manifest.user?.uid)
    .catch(() => false);
  return isSame ? undefined : refusal('checkpoint-removed', { directory });
}

/** Converts a stored checkpoint into the protobuf message for the command-line tools. */
export async function toCheckpointMessage(found: ListedCheckpoint): Promise<Checkpoint> {
  const { manifest, directory } = found;
  const { pid, version, command, timeMs, node, uid } = manifest;
  return {
    pid,
    version,
    command,
    timeMs,
    node,
    uid,
    directory,
    sizeBytes: await bytesOnDisk([{ directory }]),
    incompatible: 'refusal' in found,
  };
}

/** Returns the disk space that the checkpoints use together, counting hard-linked files once. */
export async function bytesOnDisk(
  checkpoints: readonly Pick<StoredCheckpoint, 'directory'>[],
): Promise<number> {
  const sizes = new Map<number, number>(); // by inode
  for (const { directory } of checkpoints)
    for await (const { ino, ...file } of statFilesIn(directory)) sizes.set(ino, allocatedBytes(file));
  return [...sizes.values()].reduce((sum, size) => sum + size, 0);
}

/**
 * Returns the disk space that a new checkpoint adds, excluding files that are hard-linked with other
 * checkpoints.
 */
export async function unsharedBytes(directory: string): Promise<number> {
  let bytes = 0;
  for await (const file of statFilesIn(directory)) if (file.nlink === 1) bytes += allocatedBytes(file);
  return bytes;
}

// Keeps no list, because the layers of a checkpoint can have 100,000 files.
async function* statFilesIn(directory: string): AsyncGenerator<Stats> {
  try {
    for await (const path of eachPathBelow(directory)) {
      const file = await lstat(path);
      if (file.isFile()) yield file;
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error; // ENOENT: the checkpoint is being deleted
  }
}

// Omits symbolic links. A recursive `readdir` would follow each layer's link to the previous layer.
async function* eachPathBelow(directory: string): AsyncGenerator<string> {
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) yield* eachPathBelow(path);
    if (!entry.isSymbolicLink()) yield path;
  }
}

// Uses the block count, because zero pages are stored as holes.
function allocatedBytes({ size, blocks }: Pick<Stats, 'size' | 'blocks'>): number {
  return Math.min(size, 512 * blocks);
}

/** Returns the disk space of the checkpoints below `base` that are visible to a user (see `isVisibleTo`). */
export async function userCheckpointBytes(base: string, uid: number): Promise<number> {
  const visible: Pick<StoredCheckpoint, 'directory'>[] = [];
  for await (const found of eachCheckpoint(base))
    if (isVisibleTo(uid)(found)) visible.push({ directory: found.directory });
  return bytesOnDisk(visible);
}
