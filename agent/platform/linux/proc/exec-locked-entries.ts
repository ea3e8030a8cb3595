// Reads the entries of /proc/PID that wait while the process is inside execve(2): stat, io, auxv, syscall,
// personality and all links. A user or an untrusted node can keep a process there for any time, so the agent's main
// thread must read these entries only through this module. See docs/design/threat-model.md.
// The same holds for a listing of /proc/PID/fd, which can block in the last close of a user's file.
//
// The addon in native/proc-reader/addon.c reports a read that would block, and this module repeats the read for a
// limited time. After that time, the process counts as *stalled*. A stalled process must not look like an exited
// one, so its stat is the last one read, and its links have a target that equals no real target.
//
// Worker threads, rootless agents and commands do not load the addon, and simply wait.
import { lstatSync, opendirSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { textOf } from '../../../../proto/byte-text';
import { accountOf } from '../subordinate-ranges';
import { attempt, readProcFile, readStatusFile } from './read-text';
import { StallTracker } from './stall-tracker';

/** In the order of `enum entry_kind` in native/proc-reader/addon.c. */
const ENTRY_KINDS = ['file', 'link', 'directory', 'mode'] as const;
type EntryKind = (typeof ENTRY_KINDS)[number];
const FORGET_KEY = ENTRY_KINDS.length;

/** `read` in native/proc-reader/addon.c. */
type AddonRead = (key: number, paths: string, kind: number, buffer: Buffer) => number;

/** A process's directory in a /proc, and the number under which the addon and `StallTracker` know the process. */
interface Target {
  readonly key: number;
  readonly directory: string;
}

const { EWOULDBLOCK, ENFILE } = constants.errno;
// As in native/proc-reader/addon.c.
const [MAX_ENTRIES, LENGTH_BYTES, MAX_ENTRY_BYTES] = [64, 4, 4096];
/** The length at which `listFds` truncates a list, as in native/proc-reader/addon.c. */
export const MAX_NAMES = 4096;
const PID_LIMIT = 1 << 22; // the kernel's PID_MAX_LIMIT
const RETRY_INTERVAL_MS = 1;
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
 * Loads the addon for the calling thread, which must be the main thread. Reads still wait without a limit until
 * `limitWaitsForExec` is called.
 *
 * @param onStall is called for a stalled process, unless its user has another one
 * @throws if the addon cannot be loaded
 */
export function loadProcReader(nativeDirectory: string, onStall: (pid: number) => void): void {
  const module = { exports: {} };
  process.dlopen(module, join(nativeDirectory, 'krg-proc-reader.node'));
  const buffer = Buffer.allocUnsafeSlow(MAX_ENTRIES * (LENGTH_BYTES + MAX_ENTRY_BYTES));
  const read = module.exports as AddonRead;
  const isBlocked = (key: number): boolean => read(key, '', 0, buffer) === -EWOULDBLOCK;
  addon = { read, buffer, stalls: new StallTracker(isBlocked), onStall };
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
  const key = addon?.stalls.findRecent(uid, performance.now());
  return key === undefined ? undefined : key % PID_LIMIT;
}

/**
 * Returns a file of up to 4096 bytes, decoded as latin1, or undefined if the process has exited or is stalled.
 *
 * @param name relative to /proc/PID, such as `io` or `task/TID/syscall`
 */
export function readLockedFile(pid: number, name: string): string | undefined {
  return readEntry(targetOf(pid), name, 'file');
}

/**
 * Lists the first 4096 descriptors of a process. The list is empty if the process has exited or is stalled. A
 * listing can make the last close of a user's file, which can block like a read during an execve.
 */
export function listFds(pid: number): string[] {
  return readEntry(targetOf(pid), 'fd', 'directory')?.match(/\d+/g) ?? [];
}

/** Returns the mode of a descriptor's link, or 0 if the descriptor is closed or the process is stalled. */
export function readFdMode(pid: number, fd: number): number {
  return Number(readEntry(targetOf(pid), `fd/${fd}`, 'mode') ?? 0);
}

/**
 * Returns the stat of a process by its PID in the guest namespace, or undefined if the process has exited or is
 * stalled. `initPid` is the outer PID of that namespace's init.
 */
export function readGuestStatText(initPid: number, pid: number): string | undefined {
  const target = { key: PID_LIMIT + pid, directory: `/proc/${initPid}/root/proc/${pid}` };
  return readEntry(target, 'stat', 'file');
}

/**
 * Returns the targets of links in /proc/PID, with undefined for a link that does not exist. Each link of a stalled
 * process has the target `stalled:[PID]`. Bytes that are not UTF-8 are escaped as in byte-text.ts.
 */
export function readProcLinks(pid: number, names: readonly string[]): (string | undefined)[] {
  const targets: (string | undefined)[] = [];
  for (let start = 0; start < names.length; start += MAX_ENTRIES) {
    const batch = readEntries(targetOf(pid), names.slice(start, start + MAX_ENTRIES), 'link');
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
  const texts = directory === undefined ? [] : readEntries(targetOf(pid), ['stat'], 'file');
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
  file: (path) => readFileSync(path),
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

function targetOf(pid: number): Target {
  return { key: pid, directory: `/proc/${pid}` };
}

function readEntry(target: Target, name: string, kind: EntryKind): string | undefined {
  const texts = readEntries(target, [name], kind);
  return texts === 'stalled' ? undefined : texts[0];
}

function readEntries(
  target: Target,
  names: readonly string[],
  kind: EntryKind,
): (string | undefined)[] | 'stalled' {
  const paths = names.map((name) => `${target.directory}/${name}`);
  const result = readWithAddon(target, paths.join(' '), kind);
  if (result === 'stalled') return (stalledReads++, result);
  const decode = (bytes: Buffer | undefined): string | undefined =>
    bytes && (kind === 'link' ? textOf(bytes) : bytes.toString('latin1'));
  if (result === undefined) return paths.map((path) => decode(attempt(() => DIRECT_READS[kind](path))));
  let offset = 0;
  return paths.map((path) => {
    const length = result.readInt32LE(offset);
    // As in `attempt`, because the caller would take the process for an exited one.
    if (length === -ENFILE) throw Object.assign(new Error(`ENFILE: cannot open ${path}`), { code: 'ENFILE' });
    offset += LENGTH_BYTES + Math.max(length, 0);
    return length < 0 ? undefined : decode(result.subarray(offset - length, offset));
  });
}

// Returns the addon's buffer, or undefined if the addon is missing or fails, for example for lack of a thread.
function readWithAddon(target: Target, paths: string, kind: EntryKind): Buffer | 'stalled' | undefined {
  if (addon === undefined) return undefined;
  const { read, buffer } = addon;
  let status = read(target.key, paths, ENTRY_KINDS.indexOf(kind), buffer);
  if (status === -EWOULDBLOCK) {
    const retry = (): boolean =>
      (status = read(target.key, paths, ENTRY_KINDS.indexOf(kind), buffer)) !== -EWOULDBLOCK;
    if (!awaitExec(addon, target, retry)) return 'stalled';
  }
  return status === 0 ? buffer : undefined;
}

// Calls `retry` until it returns true. Returns false if the process is stalled.
function awaitExec(
  { read, buffer, stalls, onStall }: Addon,
  { key, directory }: Target,
  retry: () => boolean,
): boolean {
  const retryUntil = (deadlineMs: number): boolean => {
    while (performance.now() < deadlineMs) {
      Atomics.wait(SLEEP_CELL, 0, 0, RETRY_INTERVAL_MS);
      if (retry()) return true;
    }
    return false;
  };
  // A blocked last close outlasts its process, and must not make the PID's next holder count as stalled.
  const identity = identifyDirectory(directory);
  if (stalls.forgetIfReplaced(key, identity) || identity === undefined) {
    read(key, '', FORGET_KEY, buffer);
    if (retry()) return true;
  }
  const [, realUid = 0] = /^Uid:\t(\d+)/m.exec(attempt(() => readStatusFile(directory)) ?? '') ?? [];
  const [uid, startMs] = [Number(realUid), performance.now()];
  const account = accountOf(uid);
  const isDone = retryUntil(startMs + stalls.allowedWaitMs(key, account, startMs));
  const endMs = performance.now();
  stalls.charge(account, endMs - startMs, endMs);
  if (isDone) return true;
  if (stalls.findRecent(uid, endMs) === undefined) onStall(key % PID_LIMIT);
  stalls.markStalled(key, { uid, identity, atMs: endMs });
  return !areWaitsLimited && retryUntil(Infinity);
}
