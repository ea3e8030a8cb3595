// Reads the entries of /proc/PID that wait while the process is inside execve(2): stat, io, auxv, syscall,
// personality and all links. A hung file system can keep a process there for any time, so the agent
// must read these entries only through this module.
// The same holds for a listing of /proc/PID/fd, which can block in the last close of a user's file, and for
// status and mountinfo, whose reader can drop the last reference to an address space or a mount namespace.
//
// The addon in native/services/proc-reader/addon.c reports a read that would block, and this module repeats the read for a
// limited time. After that time, the process counts as *stalled*. A stalled process must not look like an exited
// one, so its stat is the last one read, and its links have a target that equals no real target.
//
// Each thread tracks stalls separately. Rootless agents and commands do not load the addon, and simply wait.
import { accessSync, lstatSync, opendirSync, readdirSync, readlinkSync } from 'node:fs';
import { constants } from 'node:os';
import { basename, join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { getEnvironmentData, isMainThread, setEnvironmentData } from 'node:worker_threads';
import { textOf } from '../../../../proto/byte-text';
import { attempt, BUFFER_BYTES, readLongProcFile, readProcFile } from './read-text';
import { StallTracker } from './stall-tracker';

/** In the order of `enum entry_kind` in native/services/proc-reader/protocol.h. */
const ENTRY_KINDS = ['file', 'link', 'directory', 'mode'] as const;
type EntryKind = (typeof ENTRY_KINDS)[number];

/** `read` in native/services/proc-reader/addon.c. Returns false if the read is blocked. */
export type AddonRead = (directory: string, paths: string, kind: number, buffer: Buffer) => boolean;

const { ENFILE } = constants.errno;
// As in native/services/proc-reader/protocol.h.
const [MAX_ENTRIES, LENGTH_BYTES, MAX_ENTRY_BYTES] = [64, 4, 4096];
/** The length at which `listFds` truncates a list, as in native/services/proc-reader/main.c. */
export const MAX_NAMES = 4096;
const DIRECTORY_KEY = 'krg-proc-reader'; // tells worker threads where the addon is
const RETRY_INTERVAL_MS = 1;
const MAX_STATUS_ATTEMPTS = 4;
const NO_DIRECTORY = '-'; // makes the addon ignore the readers that a process has blocked before
const SLEEP_CELL = new Int32Array(new SharedArrayBuffer(4)); // for a synchronous sleep with Atomics.wait

interface Addon {
  readonly read: AddonRead;
  readonly buffer: Buffer;
  readonly stalls: StallTracker;
  readonly onStall: (pid: number) => void;
}

let addon: Addon | undefined;
let areWaitsLimited = false;
/** The last stat of each process. `directory` tells the process from a later holder of the PID. */
const lastStats = new Map<number, { text: string; directory: string | undefined }>();
let stalledReads = 0;

/**
 * Loads the addon for the calling thread and its later workers. The calling thread's reads still wait without a
 * limit until `limitWaitsForExec` is called.
 *
 * @param onStall is called for a stalled process, unless its user has another one
 * @throws if the addon or the program krg-proc-reader is missing
 */
export function loadProcReader(nativeDirectory: string, onStall: (pid: number) => void): void {
  const module = { exports: {} };
  accessSync(join(nativeDirectory, 'krg-proc-reader')); // without the program, every process would seem stalled
  process.dlopen(module, join(nativeDirectory, 'krg-proc-reader.node'));
  const buffer = Buffer.allocUnsafeSlow(MAX_ENTRIES * (LENGTH_BYTES + MAX_ENTRY_BYTES));
  const read = module.exports as AddonRead;
  const isBlocked = (directory: string): boolean => !read(directory, '', 0, buffer);
  addon = {
    read,
    buffer,
    stalls: new StallTracker(isBlocked),
    onStall,
  };
  setEnvironmentData(DIRECTORY_KEY, nativeDirectory);
}

/**
 * Ends the unlimited waiting. Call after the recovery: the agent has no stat of a process that has been stalled
 * since before the agent's start, and the recovery would take that process for an exited one.
 */
export function limitWaitsForExec(): void {
  areWaitsLimited = true;
}

/** Returns the result of `read`, or undefined if `read` has met a stalled process. `read` must be synchronous. */
export function unlessStalled<T>(read: () => T): T | undefined {
  const before = stalledReads;
  const result = read();
  return stalledReads === before ? result : undefined;
}

/** Returns the PID of a process of user `uid` that is stalled or has been stalled recently. */
export function findStalledProcess(uid: number): number | undefined {
  const directory = addon?.stalls.findRecent(uid, performance.now());
  return directory === undefined ? undefined : pidOf(directory);
}

/**
 * Returns the result of one read of a file, with a buffer of at least 64 KiB,
 * decoded as latin1, or undefined if the process has exited or is stalled.
 *
 * @param name relative to /proc/PID, such as `io` or `task/TID/syscall`
 */
export function readLockedFile(pid: number, name: string): string | undefined {
  return readEntry(`/proc/${pid}`, name, 'file');
}

/**
 * Reads the status file in a process's or thread's directory, even if the process is stalled. Throws if the file
 * cannot be opened or read. `directory` must contain a PID, because /proc/self would denote krg-proc-reader.
 *
 * Never read a status file in another way. The first line has the name that the process chose, in which the
 * kernel escapes only newlines. JavaScript's `^` also matches after a carriage return, so the name could forge
 * a field such as `Groups`.
 */
export function readStatusFile(directory: string): string {
  const path = `${directory}/status`;
  const text = readWithRetries(path);
  // If no reader can start, a running process must not pass for an exited one. A process can also have so many groups
  // that the capabilities and the seccomp mode do not fit the buffer.
  return (text !== undefined && text.length < BUFFER_BYTES ? text : readLongProcFile(path)).replaceAll(
    '\r',
    '?',
  );
}

// Returns the start of a file, or undefined if the readers are blocked or cannot start. If a process exits during the
// read of its status, the reader frees the address space, and waits for the FUSE server of each mapped file. The next
// reader no longer finds that address space.
function readWithRetries(path: string): string | undefined {
  if (addon === undefined) return readProcFile(path);
  const { read, buffer } = addon;
  for (let attempts = 0; attempts < MAX_STATUS_ATTEMPTS; attempts++) {
    if (!read(NO_DIRECTORY, path, ENTRY_KINDS.indexOf('file'), buffer)) continue;
    const length = buffer.readInt32LE();
    if (length < 0) throw readError(length, path);
    return buffer.toString('latin1', LENGTH_BYTES, LENGTH_BYTES + length);
  }
  return undefined;
}

function readError(negativeErrno: number, path: string): Error {
  const code = getSystemErrorName(negativeErrno);
  return Object.assign(new Error(`${code}: cannot read ${path}`), { code });
}

/**
 * Returns whether the root directory is a detached mount, which the link in /proc shows as `/`. Also returns true
 * for a stalled process, and if the main thread has exited, because execve(2) in another thread revives such a
 * process.
 */
export function hasDetachedRoot(pid: number): boolean {
  return (readLockedFile(pid, 'mountinfo') ?? '') === ''; // reads only about one page
}

/**
 * Lists the first 4096 descriptors of a process. The list is empty if the process has exited or is stalled. A
 * listing can make the last close of a user's file, which can block like a read during an execve.
 */
export function listFds(pid: number): string[] {
  return readEntry(`/proc/${pid}`, 'fd', 'directory')?.match(/\d+/g) ?? [];
}

/** Returns the mode of a descriptor's link, or 0 if the descriptor is closed or the process is stalled. */
export function readFdMode(pid: number, fd: number): number {
  return Number(readEntry(`/proc/${pid}`, `fd/${fd}`, 'mode') ?? 0);
}

/**
 * Returns the stat of a process by its PID in the guest namespace, or undefined if the process has exited or is
 * stalled. `initPid` is the outer PID of that namespace's init.
 */
export function readGuestStatText(initPid: number, pid: number): string | undefined {
  return readEntry(`/proc/${initPid}/root/proc/${pid}`, 'stat', 'file');
}

/**
 * Returns the targets of links in /proc/PID, with undefined for a link that does not exist. Each link of a stalled
 * process has the target `stalled:[PID]`. Bytes that are not UTF-8 are escaped as in byte-text.ts.
 */
export function readProcLinks(pid: number, names: readonly string[]): (string | undefined)[] {
  const targets: (string | undefined)[] = [];
  for (let start = 0; start < names.length; start += MAX_ENTRIES) {
    const batch = readEntries(`/proc/${pid}`, names.slice(start, start + MAX_ENTRIES), 'link');
    if (batch === 'stalled') return names.map(() => `stalled:[${pid}]`);
    targets.push(...batch);
  }
  return targets;
}

/**
 * Returns the text of /proc/PID/stat, or undefined if the process has exited. For a stalled process, returns the
 * last text with the current state and parent, or undefined if the agent has never read the file.
 */
export function readStatText(pid: number): string | undefined {
  if (addon === undefined) return attempt(() => readProcFile(`/proc/${pid}/stat`));
  const directory = identifyDirectory(`/proc/${pid}`); // first, so that a reused PID can only cause a mismatch
  const texts = directory === undefined ? [] : readEntries(`/proc/${pid}`, ['stat'], 'file');
  if (texts === 'stalled') return lastStatOf(pid);
  const [text] = texts;
  if (text === undefined) lastStats.delete(pid);
  else lastStats.set(pid, { text, directory });
  return text;
}

/** Frees the last stats of exited processes. `pids` lists all processes. */
export function forgetOtherProcesses(pids: readonly number[]): void {
  if (lastStats.size < 2 * pids.length) return;
  const alive = new Set(pids);
  for (const pid of lastStats.keys()) if (!alive.has(pid)) lastStats.delete(pid);
}

function lastStatOf(pid: number): string | undefined {
  const last = lastStats.get(pid);
  const status = attempt(() => readStatusFile(`/proc/${pid}`)) ?? '';
  const [, state, ppid] = /^State:\t(\S)[^]*^PPid:\t(\d+)$/m.exec(status) ?? [];
  if (last === undefined || state === undefined || last.directory !== identifyDirectory(`/proc/${pid}`))
    return undefined;
  return last.text.replace(/\) \S \d+(?=[^)]*$)/, `) ${state} ${ppid}`);
}

// Each process gets a new inode for /proc/PID. The kernel keeps the inode at least while a file below the directory
// is open, as in schedstat.ts. Inode numbers repeat after 2^32 allocations, hence the time.
function identifyDirectory(directory: string): string | undefined {
  const found = attempt(() => lstatSync(directory, { throwIfNoEntry: false }));
  return found && `${found.ino} ${found.ctimeMs}`;
}

// Without the addon. The results have the addon's format.
const DIRECT_READS: Readonly<Record<EntryKind, (path: string) => Buffer>> = {
  file: (path) => Buffer.from(readProcFile(path), 'latin1'),
  link: (path) => readlinkSync(path, 'buffer'),
  directory: (path) => Buffer.from(listFirstNames(path).join(' ')),
  mode: (path) => Buffer.from(String(lstatSync(path).mode)),
};

// Since Linux 6.2, the size of the fd directory is the number of descriptors.
function listFirstNames(path: string): string[] {
  const count = lstatSync(path).size;
  if (count > 0 && count <= MAX_NAMES) return readdirSync(path);
  const directory = opendirSync(path);
  try {
    const names: string[] = [];
    for (let entry = directory.readSync(); entry !== null; entry = directory.readSync())
      if (names.push(entry.name) === MAX_NAMES) break;
    return names;
  } finally {
    directory.closeSync();
  }
}

function pidOf(directory: string): number {
  return Number(basename(directory));
}

function readEntry(directory: string, name: string, kind: EntryKind): string | undefined {
  const texts = readEntries(directory, [name], kind);
  return texts === 'stalled' ? undefined : texts[0];
}

function readEntries(
  directory: string,
  names: readonly string[],
  kind: EntryKind,
): (string | undefined)[] | 'stalled' {
  const paths = names.map((name) => `${directory}/${name}`);
  const result = readWithAddon(directory, paths, kind);
  if (result === 'stalled') return (stalledReads++, result);
  const decode = (bytes: Buffer | undefined): string | undefined =>
    bytes && (kind === 'link' ? textOf(bytes) : bytes.toString('latin1'));
  if (result === undefined) return paths.map((path) => decode(attempt(() => DIRECT_READS[kind](path))));
  let offset = 0;
  return paths.map((path) => {
    const length = result.readInt32LE(offset);
    // As in `attempt`, because the caller would take the process for an exited one.
    if (length === -ENFILE) throw readError(length, path);
    offset += LENGTH_BYTES + Math.max(length, 0);
    return length < 0 ? undefined : decode(result.subarray(offset - length, offset));
  });
}

// Returns the addon's buffer, or undefined if the addon is not loaded.
function readWithAddon(
  directory: string,
  paths: readonly string[],
  kind: EntryKind,
): Buffer | 'stalled' | undefined {
  if (addon === undefined) return undefined;
  const { read, buffer } = addon;
  const tryRead = (): boolean => read(directory, paths.join(' '), ENTRY_KINDS.indexOf(kind), buffer);
  return tryRead() || awaitExec(addon, directory, tryRead) ? buffer : 'stalled';
}

function readRealUid(directory: string): number | undefined {
  const [, uid] = /^Uid:\t(\d+)/m.exec(attempt(() => readStatusFile(directory)) ?? '') ?? [];
  return uid === undefined ? undefined : Number(uid);
}

// Calls `retry` until it returns true. Returns false if the process is stalled.
function awaitExec({ stalls, onStall }: Addon, directory: string, retry: () => boolean): boolean {
  const retryUntil = (deadlineMs: number): boolean => {
    while (performance.now() < deadlineMs) {
      Atomics.wait(SLEEP_CELL, 0, 0, RETRY_INTERVAL_MS);
      if (retry()) return true;
    }
    return false;
  };
  const identity = identifyDirectory(directory);
  stalls.forgetIfReplaced(directory, identity);
  const [uid, startMs] = [readRealUid(directory) ?? 0, performance.now()];
  const isDone = retryUntil(startMs + stalls.allowedWaitMs(directory, uid, startMs));
  const endMs = performance.now();
  stalls.charge(uid, endMs - startMs, endMs);
  if (isDone) return true;
  if (stalls.findRecent(uid, endMs) === undefined) onStall(pidOf(directory));
  stalls.markStalled(directory, { uid, identity, atMs: endMs });
  return !areWaitsLimited && retryUntil(Infinity);
}

// Covers every worker thread that the agent starts. A blocked worker would keep the agent from exiting.
const inheritedDirectory = isMainThread ? undefined : getEnvironmentData(DIRECTORY_KEY);
if (typeof inheritedDirectory === 'string') {
  loadProcReader(inheritedDirectory, () => undefined);
  limitWaitsForExec();
}
