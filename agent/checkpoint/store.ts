// Checkpoints on disk: DIRECTORY/PID/vN with CRIU's images and a file that says what they are of. One is
// there whole or not at all; a name with a dot is being written.
import type { Stats } from 'node:fs';
import { lstat, open, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { ok, legacyRefuse, type Checkpoint, type Result, type UserRights__Output } from '../../proto';
import type { EntrustedFile } from '../criu/image-entrusted';
import type { ClocksUs } from '../linux/proc/clocks';
import type { ChannelPlan } from '../native/channel';
import { writeChecksums } from '../criu/checksums';
import { packMemory, removeOldCopies } from '../criu/packed-memory';
import { makeRootDirectory, openRootDirectory } from './root-directory';

const MANIFEST = 'checkpoint.json';
const ADDED = /\.zst$|^open-\d+$|^(rewritten|temporary)$/; // packed-memory.ts, native/files/keep.c, and below
const UNFINISHED = /^\.v\d+(\.images|\.copies|\.temporary)?$/;
/** The directory in a job's save with copies of what it reads and writes (rewritten-files.ts). */
export const REWRITTEN = 'rewritten';
/** The one with copies of its temporary files (temporary-files.ts). */
export const TEMPORARY = 'temporary';
/** Of the manifest. */
export const FORMAT = 2;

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
  readonly user: UserRights__Output | null;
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
  readonly entrusted?: readonly EntrustedFile[];
  /** Connections by TCP, which it finds reset. */
  /** Token by which it came from the node that it ran on. */
  readonly cameBy?: string;
  readonly lost?: readonly { readonly pid: number; readonly fd: number }[];
  /** What led outside. */
  readonly channels: readonly Pick<ChannelPlan, 'id' | 'kind' | 'direction' | 'fd' | 'restoreKey'>[];
}

/** One checkpoint, found. */
export interface Found {
  readonly manifest: Manifest;
  readonly directory: string;
}

/**
 * A checkpoint that is being made: first `images`, which go when the program goes on; then `complete`, and in
 * the end `directory`.
 */
export interface Place {
  readonly version: number;
  readonly images: string;
  readonly complete: string;
  readonly directory: string;
}

/**
 * The next checkpoint of a PID. What earlier attempts and restarts left, whose node lost power, goes. Refuses a
 * directory that is not root's alone; rejects when the disk refuses.
 */
export async function nextPlace(base: string, pid: number): Promise<Result<Place>> {
  const made = await makeRootDirectory(join(base, String(pid)));
  if (!made.ok) return made;
  const parent = made.value;
  for (const name of await readdir(parent)) if (UNFINISHED.test(name)) await remove(join(parent, name));
  await removeOldCopies(parent);
  const version = 1 + Math.max(0, ...(await versionsIn(parent)));
  return ok({
    version,
    images: join(parent, `.v${version}.images`),
    complete: join(parent, `.v${version}`),
    directory: join(parent, `v${version}`),
  });
}

/** Where copies of files lie that are made before the images are whole. */
export function copiesPlace({ complete }: Pick<Place, 'complete'>): string {
  return `${complete}.copies`;
}

/** The same of temporary files. */
export function temporaryPlace({ complete }: Pick<Place, 'complete'>): string {
  return `${complete}.temporary`;
}

/** The images are whole: they stay when the program goes on, which `letGoOn` sees to as soon as it may. */
export async function completeImages(
  { images, complete }: Place,
  manifest: Manifest,
  letGoOn: () => void = () => undefined,
): Promise<void> {
  await rename(images, complete);
  letGoOn();
  await writeFile(join(complete, MANIFEST), `${JSON.stringify(manifest, null, 1)}\n`, { mode: 0o600 });
}

/**
 * Throws for images that came with what their home adds: packed memory could become as large as who made them likes, and
 * copies of open files become files of its user's again.
 */
export async function refuseAdded(images: string): Promise<void> {
  const added = (await readdir(images)).find((name) => ADDED.test(name));
  if (added !== undefined) throw new Error(`${added} is none of CRIU's images`);
}

/** Makes complete images the checkpoint. Resolves when it would survive a loss of power. */
export async function keep({ complete, directory }: Place): Promise<void> {
  await packMemory(complete);
  await writeChecksums(complete);
  for (const name of await readdir(complete, { recursive: true })) await sync(join(complete, name));
  await sync(complete);
  await rename(complete, directory);
  for (const above of ['..', '../..']) await sync(join(directory, above));
}

/** Removes what did not become a checkpoint, and the directory of a PID that has none. */
export async function tidy({ images, complete, directory }: Place): Promise<void> {
  for (const path of [images, complete, copiesPlace({ complete }), temporaryPlace({ complete })])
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

async function versionsIn(parent: string): Promise<number[]> {
  return (await listed(parent)).flatMap((name) =>
    /^v[1-9]\d{0,8}$/.test(name) ? [Number(name.slice(1))] : [],
  );
}

/** All checkpoints below a directory, in order of PID and version; what is none is left out. */
export async function allCheckpoints(base: string): Promise<Found[]> {
  const pids = (await listed(base))
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .sort((one, other) => one - other);
  const all: Found[] = [];
  for (const pid of pids) all.push(...(await checkpointsIn(join(base, String(pid)))));
  return all;
}

async function checkpointsIn(parent: string): Promise<Found[]> {
  const all: Found[] = [];
  for (const version of (await versionsIn(parent)).sort((one, other) => one - other)) {
    const found = await readCheckpoint(join(parent, `v${version}`));
    if (found.ok) all.push(found.value);
  }
  return all;
}

/** Whether a user may see it, and start it again: root all, others what had their rights. */
export function isOf(uid: number): (found: Found) => boolean {
  return ({ manifest: { user } }) => uid === 0 || user?.uid === uid;
}

/**
 * The checkpoints of a PID that are a user's, the last one last: all of them, or the one with this version. Of
 * others' he hears nothing.
 */
export async function findOwnCheckpoints(
  base: string,
  pid: string,
  version: number,
  uid: number,
): Promise<Result<readonly Found[]>> {
  const own = (await checkpointsIn(join(base, pid))).filter(isOf(uid));
  const found = own.filter(({ manifest }) => version === 0 || manifest.version === version);
  const which = version === 0 ? '' : `, version ${version},`;
  return found.length === 0
    ? legacyRefuse('not-found', `there is no checkpoint of ${pid}${which} on this node that is yours`)
    : ok(found);
}

/** Removes a checkpoint, and the directory of a PID that has no other: whole, or it is still there. */
export async function discard(directory: string): Promise<void> {
  const unfinished = join(dirname(directory), `.${basename(directory)}`);
  await remove(unfinished); // of a removal that lost power
  await rename(directory, unfinished);
  await remove(unfinished);
  await removeOldCopies(dirname(directory));
  await rmdir(dirname(directory)).catch(() => undefined); // it has others
}

function listed(directory: string): Promise<string[]> {
  return readdir(directory).catch(() => []); // nothing was ever saved there
}

/** The checkpoint in this very directory, or the one meant of those below it. */
export async function checkpointAt(directory: string, version: number): Promise<Result<Found>> {
  return (await versionsIn(directory)).length === 0
    ? readCheckpoint(directory)
    : findCheckpoint(dirname(directory), basename(directory), version);
}

/** The checkpoint with this version, or the last one for 0. */
export async function findCheckpoint(base: string, pid: string, version: number): Promise<Result<Found>> {
  const parent = join(base, pid);
  const versions = await versionsIn(parent);
  const wanted = version === 0 ? Math.max(0, ...versions) : version;
  if (versions.includes(wanted)) return readCheckpoint(join(parent, `v${wanted}`));
  return legacyRefuse(
    'not-found',
    versions.length === 0
      ? `there is no checkpoint of ${pid} in ${base}`
      : `there is no version ${version} of ${pid} in ${base}; there is ${versions.sort((one, other) => one - other).join(', ')}`,
  );
}

/**
 * The checkpoint in this very directory. What anybody but root could have made, or changed, is none: it says
 * what runs as whom.
 */
async function readCheckpoint(directory: string): Promise<Result<Found>> {
  try {
    const own = await openRootDirectory(directory);
    if (!own.ok) return own;
    const manifest = JSON.parse(await readFile(join(own.value, MANIFEST), 'utf8')) as Manifest;
    if (manifest.format !== FORMAT)
      return legacyRefuse('failed', `${directory} was written by another version of krg`);
    return ok({ manifest, directory: own.value });
  } catch {
    return legacyRefuse('not-found', `${directory} is no checkpoint: it has no ${MANIFEST} that can be read`);
  }
}

/** A checkpoint as the tools are told of it. */
export async function toCheckpoint({
  manifest: { pid, version, command, timeMs, node, uid },
  directory,
}: Found): Promise<Checkpoint> {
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
export async function bytesOnDisk(all: readonly Pick<Found, 'directory'>[]): Promise<number> {
  const sizes = new Map<number, number>(); // by inode
  for (const { directory } of all)
    for (const { ino, ...file } of await filesIn(directory)) sizes.set(ino, bytesOf(file));
  return [...sizes.values()].reduce((sum, size) => sum + size, 0);
}

/** What a checkpoint that is being made has added to others. */
export async function newBytes(directory: string): Promise<number> {
  const files = (await filesIn(directory)).filter(({ nlink }) => nlink === 1);
  return files.reduce((sum, file) => sum + bytesOf(file), 0);
}

async function filesIn(directory: string): Promise<Stats[]> {
  const names = await readdir(directory, { recursive: true }).catch(() => []); // it is being removed
  const files = await Promise.all(names.map((name) => lstat(join(directory, name))));
  return files.filter((file) => file.isFile());
}

// Memory that is all zeros makes holes.
function bytesOf({ size, blocks }: Pick<Stats, 'size' | 'blocks'>): number {
  return Math.min(size, 512 * blocks);
}

/** What all checkpoints of a user's programs take below a directory. */
export async function savedBytes(base: string, uid: number): Promise<number> {
  return bytesOnDisk((await allCheckpoints(base)).filter(isOf(uid)));
}
