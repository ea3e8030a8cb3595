// Checkpoints on disk: DIRECTORY/PID/vN with CRIU's images and a file that says what they are of. One is
// there whole or not at all; a name with a dot is being written.
import type { Stats } from 'node:fs';
import { lstat, open, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ok, refuse, type Checkpoint, type Result, type UserCredentials__Output } from '../../proto';
import type { RootOpenedFile } from '../platform/criu/image-root-opened';
import type { ClocksUs } from '../platform/linux/proc/clocks';
import type { ChannelPlan } from '../platform/native/channel';
import { writeChecksums } from '../platform/criu/checksums';
import { compressMemory, removeOldCopies } from '../platform/criu/compressed-memory';
import { makeRootOwnedDirectory, resolveRootOwnedDirectory } from './root-owned-directory';

const MANIFEST_FILE = 'checkpoint.json';
const HOME_ONLY_FILE_PATTERN = /\.zst$|^open-\d+$|^(rewritten|temporary)$/; // packed-memory.ts, native/user-files/file-backups.c, and below
const UNFINISHED_PATTERN = /^\.v\d+(\.images|\.copies|\.temporary)?$/;
/** The directory in a job's save with copies of what it reads and writes (rewritten-files.ts). */
export const READ_WRITE_DIRECTORY = 'rewritten';
/** The one with copies of its temporary files (temporary-files.ts). */
export const TEMPORARY_DIRECTORY = 'temporary';
/** Of the manifest. */
export const MANIFEST_FORMAT = 3;

/** What a checkpoint is of, beside CRIU's images. */
export interface Manifest {
  readonly format: number;
  readonly pid: number;
  readonly version: number;
  readonly comm: string;
  readonly command: string;
  readonly timeMs: number;
  readonly node: string;
  readonly uid: number;
  /** Who that was where it was saved. */
  readonly userName: string;
  /** Whose rights all its processes had; null: root's. */
  readonly user: UserCredentials__Output | null;
  /** One of its processes led the session of its terminal. */
  readonly ledTerminal: boolean;
  /** As it saw them when it was saved. */
  readonly clocks: ClocksUs;
  readonly criuVersion: string;
  /** PIDs of all its processes, the root's first. */
  readonly members: readonly number[];
  /** Name of the root's capability cgroup; empty: it had none. */
  readonly capabilities: string;
  /** What its user might not open. */
  readonly rootOpened?: readonly RootOpenedFile[];
  /** Connections by TCP, which it finds reset. */
  /** Token by which it came from the node that it ran on. */
  readonly transferToken?: string;
  readonly lost?: readonly { readonly pid: number; readonly fd: number }[];
  /** What led outside. */
  readonly channels: readonly Pick<ChannelPlan, 'id' | 'kind' | 'direction' | 'fd' | 'restoreKey'>[];
}

/** One checkpoint, found. */
export interface StoredCheckpoint {
  readonly manifest: Manifest;
  readonly directory: string;
}

/**
 * A checkpoint that is being made: first `images`, which go when the program goes on; then `complete`, and in
 * the end `directory`.
 */
export interface CheckpointPaths {
  readonly version: number;
  readonly images: string;
  readonly complete: string;
  readonly directory: string;
}

/**
 * The next checkpoint of a PID. What earlier attempts and restarts left, whose node lost power, goes. Refuses a
 * directory that is not root's alone; rejects when the disk refuses.
 */
export async function allocateCheckpointPaths(base: string, pid: number): Promise<Result<CheckpointPaths>> {
  const created = await makeRootOwnedDirectory(join(base, String(pid)));
  if (!created.ok) return created;
  const parent = created.value;
  for (const name of await readdir(parent))
    if (UNFINISHED_PATTERN.test(name)) await remove(join(parent, name));
  await removeOldCopies(parent);
  const version = 1 + Math.max(0, ...(await listVersions(parent)));
  return ok({
    version,
    images: join(parent, `.v${version}.images`),
    complete: join(parent, `.v${version}`),
    directory: join(parent, `v${version}`),
  });
}

/** Where copies of files lie that are made before the images are whole. */
export function fileCopiesPath({ complete }: Pick<CheckpointPaths, 'complete'>): string {
  return `${complete}.copies`;
}

/** The same of temporary files. */
export function temporaryArchivePath({ complete }: Pick<CheckpointPaths, 'complete'>): string {
  return `${complete}.temporary`;
}

/** The images are whole: they stay when the program goes on, which `letGoOn` sees to as soon as it may. */
export async function completeImages(
  { images, complete }: CheckpointPaths,
  manifest: Manifest,
  resumeProgram: () => void = () => undefined,
): Promise<void> {
  await rename(images, complete);
  resumeProgram();
  await writeFile(join(complete, MANIFEST_FILE), `${JSON.stringify(manifest, null, 1)}\n`, { mode: 0o600 });
}

/**
 * Throws for images that came with what their home adds: packed memory could become as large as who made them likes, and
 * copies of open files become files of its user's again.
 */
export async function assertOnlyCriuImages(images: string): Promise<void> {
  const unexpectedFile = (await readdir(images)).find((name) => HOME_ONLY_FILE_PATTERN.test(name));
  if (unexpectedFile !== undefined) throw new Error(`${unexpectedFile} is not a CRIU image`);
}

/** Makes complete images the checkpoint. Resolves when it would survive a loss of power. */
export async function commitCheckpoint({ complete, directory }: CheckpointPaths): Promise<void> {
  await compressMemory(complete);
  await writeChecksums(complete);
  for (const name of await readdir(complete, { recursive: true })) await sync(join(complete, name));
  await sync(complete);
  await rename(complete, directory);
  for (const ancestor of ['..', '../..']) await sync(join(directory, ancestor));
}

/** Removes what did not become a checkpoint, and the directory of a PID that has none. */
export async function removeUnfinished({ images, complete, directory }: CheckpointPaths): Promise<void> {
  for (const path of [images, complete, fileCopiesPath({ complete }), temporaryArchivePath({ complete })])
    await remove(path);
  await rmdir(dirname(directory)).catch(() => undefined); // it has some
}

// In a directory that is root's alone.
function remove(path: string): Promise<void> {
  return rm(path, { recursive: true, force: true });
}

// A disk takes seconds for a large program.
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

/** All checkpoints below a directory, in order of PID and version; what is none is left out. */
export async function listAllCheckpoints(base: string): Promise<StoredCheckpoint[]> {
  const pids = (await listDirectory(base))
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .sort((left, right) => left - right);
  const checkpoints: StoredCheckpoint[] = [];
  for (const pid of pids) checkpoints.push(...(await listCheckpointsOfPid(join(base, String(pid)))));
  return checkpoints;
}

async function listCheckpointsOfPid(parent: string): Promise<StoredCheckpoint[]> {
  const checkpoints: StoredCheckpoint[] = [];
  for (const version of (await listVersions(parent)).sort((left, right) => left - right)) {
    const found = await readCheckpoint(join(parent, `v${version}`));
    if (found.ok) checkpoints.push(found.value);
  }
  return checkpoints;
}

/** Whether a user may see it, and start it again: root all, others what had their rights. */
export function isVisibleTo(uid: number): (found: StoredCheckpoint) => boolean {
  return ({ manifest: { user } }) => uid === 0 || user?.uid === uid;
}

/**
 * The checkpoints of a PID that are a user's, the last one last: all of them, or the one with this version. Of
 * others' he hears nothing.
 */
export async function findUserCheckpoints(
  base: string,
  pid: string,
  version: number,
  uid: number,
): Promise<Result<readonly StoredCheckpoint[]>> {
  const userCheckpoints = (await listCheckpointsOfPid(join(base, pid))).filter(isVisibleTo(uid));
  const found = userCheckpoints.filter(({ manifest }) => version === 0 || manifest.version === version);
  const name = version === 0 ? pid : `${pid} (version ${version})`;
  return found.length === 0 ? refuse('no-own-checkpoint', { name }) : ok(found);
}

/** Removes a checkpoint, and the directory of a PID that has no other: whole, or it is still there. */
export async function deleteCheckpoint(directory: string): Promise<void> {
  const unfinished = join(dirname(directory), `.${basename(directory)}`);
  await remove(unfinished); // of a removal that lost power
  await rename(directory, unfinished);
  await remove(unfinished);
  await removeOldCopies(dirname(directory));
  await rmdir(dirname(directory)).catch(() => undefined); // it has others
}

function listDirectory(directory: string): Promise<string[]> {
  return readdir(directory).catch(() => []); // nothing was ever saved there
}

/** The checkpoint in this very directory, or the one meant of those below it. */
export async function findCheckpointAt(
  directory: string,
  version: number,
): Promise<Result<StoredCheckpoint>> {
  return (await listVersions(directory)).length === 0
    ? readCheckpoint(directory)
    : findCheckpoint(dirname(directory), basename(directory), version);
}

/** The checkpoint with this version, or the last one for 0. */
export async function findCheckpoint(
  base: string,
  pid: string,
  version: number,
): Promise<Result<StoredCheckpoint>> {
  const parent = join(base, pid);
  const versions = await listVersions(parent);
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

/**
 * The checkpoint in this very directory. What anybody but root could have made, or changed, is none: it says
 * what runs as whom.
 */
async function readCheckpoint(directory: string): Promise<Result<StoredCheckpoint>> {
  try {
    const resolved = await resolveRootOwnedDirectory(directory);
    if (!resolved.ok) return resolved;
    const manifest = JSON.parse(await readFile(join(resolved.value, MANIFEST_FILE), 'utf8')) as Manifest;
    if (manifest.format !== MANIFEST_FORMAT) return refuse('checkpoint-format-unsupported', { directory });
    return ok({ manifest, directory: resolved.value });
  } catch {
    return refuse('checkpoint-manifest-unreadable', { directory, file: MANIFEST_FILE });
  }
}

/** A checkpoint as the tools are told of it. */
export async function toCheckpointMessage({
  manifest: { pid, version, command, timeMs, node, uid },
  directory,
}: StoredCheckpoint): Promise<Checkpoint> {
  return {
    pid,
    version,
    command,
    timeMs,
    node,
    uid,
    directory,
    sizeBytes: await bytesOnDisk([{ directory }]),
  };
}

/** What these checkpoints take on disk, where files of one may be links to those of another. */
export async function bytesOnDisk(
  checkpoints: readonly Pick<StoredCheckpoint, 'directory'>[],
): Promise<number> {
  const sizes = new Map<number, number>(); // by inode
  for (const { directory } of checkpoints)
    for (const { ino, ...file } of await statFilesIn(directory)) sizes.set(ino, allocatedBytes(file));
  return [...sizes.values()].reduce((sum, size) => sum + size, 0);
}

/** What a checkpoint that is being made has added to others. */
export async function unsharedBytes(directory: string): Promise<number> {
  const files = (await statFilesIn(directory)).filter(({ nlink }) => nlink === 1);
  return files.reduce((sum, file) => sum + allocatedBytes(file), 0);
}

async function statFilesIn(directory: string): Promise<Stats[]> {
  const names = await readdir(directory, { recursive: true }).catch(() => []); // it is being removed
  const files = await Promise.all(names.map((name) => lstat(join(directory, name))));
  return files.filter((file) => file.isFile());
}

// Memory that is all zeros makes holes.
function allocatedBytes({ size, blocks }: Pick<Stats, 'size' | 'blocks'>): number {
  return Math.min(size, 512 * blocks);
}

/** What all checkpoints of a user's programs take below a directory. */
export async function userCheckpointBytes(base: string, uid: number): Promise<number> {
  return bytesOnDisk((await listAllCheckpoints(base)).filter(isVisibleTo(uid)));
}
