// Reads the per-process files of /proc and returns plain values. This directory contains the agent's /proc
// parsers. Unless stated otherwise, a function returns undefined, false or an empty result if the process has
// exited.
import type { OpenDescriptor } from '../../../../proto/generated/control';
import { lstatSync, readdirSync, readlinkSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { textOf } from '../../../../proto/byte-text';
import { RefusalError } from '../../../../proto/errors';
import {
  forgetOtherProcesses,
  listFds,
  readFdMode,
  readProcLinks,
  readStatText,
  readStatusFile,
} from './exec-locked-entries';
import { TooLargeForMainThread } from '../../daemon/worker-jobs';
import { attempt, OpenProcFile, readMountTable, readProcFile, requireProcTable } from './read-text';

export { attempt };

/** Selected fields of /proc/PID/stat. Times are in clock ticks (USER_HZ, which is always 100 on Linux). */
export interface ProcStat {
  readonly pid: number;
  readonly comm: string;
  readonly state: string;
  readonly ppid: number;
  readonly pgrp: number;
  readonly session: number;
  readonly ttyNr: number;
  readonly tpgid: number;
  readonly flags: number;
  readonly cpuTicks: number;
  readonly nice: number;
  readonly threads: number;
  readonly startTicks: number;
  readonly rssBytes: number;
}

/**
 * Selected fields of /proc/PID/status. `nsPids` runs from the reader's PID namespace to the innermost
 * namespace.
 */
export interface ProcStatus {
  readonly nsPids: readonly number[];
  readonly tracerPid: number;
  readonly uid: number;
  /** Covers all threads: whether any thread is in strict mode, and the largest filter count of any thread. */
  readonly seccomp: { readonly strict: boolean; readonly filters: number };
  readonly hugePagesBytes: number;
  /** Anonymous memory, including swapped pages. `sharedBytes` counts only resident shared memory. */
  readonly anonymousBytes: number;
  readonly sharedBytes: number;
  readonly lockedBytes: number;
}

/** A TCP, UDP or ping socket, or a Unix socket connection to a service that listens below /run. */
export interface NetworkSocket {
  /**
   * The local address, such as 10.0.0.1:80 or [::1]:80. Empty for a service connection. The port of a ping
   * socket is its ICMP echo identifier.
   */
  readonly local: string;
  /**
   * The peer's address, or empty if the socket is not connected. For a service connection, the inode of the
   * peer socket.
   */
  readonly remote: string;
  /**
   * The special states, if any:
   * - `closed`: the program has shut down its side of the connection.
   * - `ping`: a ping socket, which is recreated on the target node.
   * - `lost`: the peer no longer exists, as after a restart from a checkpoint.
   */
  readonly state: '' | 'closed' | 'ping' | 'lost';
}

/** A TCP or UDP socket that is bound to a port. */
export interface InternetSocket extends NetworkSocket {
  /** A noun phrase for error messages. */
  readonly description: string;
}

/**
 * An open descriptor, with fields from its /proc link, fdinfo and stat(2). The values come from
 * agent/platform/native/user-files.ts, because stat(2) can block on an unresponsive file system.
 */
export interface ProcFd {
  readonly fd: number;
  /** A /proc link that leads to the open file itself, even if the file's path now names another file. */
  readonly procPath: string;
  readonly link: string;
  readonly inode: number;
  readonly rdev: number;
  readonly dev: number;
  readonly mode: number;
  readonly flags: number;
  /** The `uniqueId` of the file that the user is known to have with the access mode in `flags`. */
  readonly verifiedId?: string | undefined;
  /**
   * The file offset. For a TCP connection, the cost of relaying its traffic through the home node: the bytes
   * transferred, plus a penalty for each small segment (native/migration/user-files/inet-sockets.c).
   */
  readonly pos: number;
  /**
   * The file size. For a socket, 1 means an unused TCP or UDP socket: not bound, not connected and without
   * unread data. For inotify, the size of the unread events.
   */
  readonly size: number;
  readonly mountId: number;
  readonly ttyIndex: number;
  /** The disk space that the file occupies. */
  readonly allocatedBytes: number;
  /** The number of hard links. */
  readonly linkCount: number;
  /** Set for a TCP or UDP socket that is bound to a port. */
  readonly internet?: InternetSocket | undefined;
  /** The kinds of locks held through this descriptor: FLOCK, POSIX, OFDLCK or LEASE. */
  readonly locks: readonly string[];
  /**
   * For inotify, the distinct devices of the watched files, in the kernel's format. For epoll, the inodes of the
   * targets whose descriptor number is not open in the process. A list of `MAX_WATCHED` entries may be incomplete.
   * For a directory with a dnotify watch, the directory's own inode.
   */
  readonly watched?: readonly number[];
  /** A state that decides whether CRIU can dump the socket; see proto/native/control.proto. */
  readonly socketState?: OpenDescriptor['socketState'];
  /** The name of an option of an Internet socket that a migration cannot preserve. */
  readonly unsupportedOption?: string | undefined;
  /** The UID in a Unix socket's SO_PEERCRED, unless that is root or the tree's user. */
  readonly foreignPeerUid?: number | undefined;
  /** A state of a pty that CRIU would not restore; see proto/native/control.proto. */
  readonly terminalState?: OpenDescriptor['terminalState'];
  /** The `f_type` of statfs(2), for a file that may be on a kernel-internal mount. */
  readonly fileSystem?: number | undefined;
  /** True for an eventfd with EFD_SEMAPHORE. Linux reports the flag since version 6.5. */
  readonly isSemaphore?: boolean | undefined;
  /** True for an eventfd whose count needs more than the 32 bits that CRIU restores. */
  readonly isCountLarge?: boolean | undefined;
  /** True for a deleted file or a memfd that has extended attributes of the class `user`. */
  readonly isAttributed?: boolean | undefined;
  /** For a pidfd, the outer PID of its process, or -1 if the process has been reaped. */
  readonly targetPid?: number | undefined;
}

/**
 * A memory mapping. `procPath` is the link in /proc/PID/map_files that leads to the mapped file, if there is
 * one.
 */
export interface ProcMap {
  readonly procPath: string;
  readonly perms: string;
  readonly dev: string;
  readonly inode: number;
  readonly path: string;
}

/** As in native/migration/user-files/user-files.h. */
export const MAX_WATCHED = 32;
export const TICK_MS = 10;
const PAGE_BYTES = 4096;
const NOBODY = 65_534;
/** SCHED_RESET_ON_FORK, a flag of the scheduling policy that /proc does not show. */
export const RESET_ON_FORK = 0x4000_0000;
/** The UID -1, which as a login UID means that the process has none. */
export const NO_USER = 0xffff_ffff;
const uptime = new OpenProcFile('/proc/uptime');

/** Keeps the first process of each process group, and drops processes that have exited. */
export function onePerProcessGroup<T extends { readonly outerPid: number }>(processes: readonly T[]): T[] {
  const groups = new Set<number | undefined>([undefined]);
  return processes.filter(({ outerPid }) => {
    const group = readStat(outerPid)?.pgrp;
    const isFirst = !groups.has(group);
    groups.add(group);
    return isFirst;
  });
}

/** Lists all PIDs in the caller's PID namespace. */
export function listPids(): number[] {
  const pids = readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0);
  forgetOtherProcesses(pids);
  return pids;
}

/**
 * Parses a /proc/PID/stat line. The command name can contain spaces and parentheses, so the name extends to
 * the last closing parenthesis.
 */
export function parseStat(text: string): ProcStat {
  const open = text.indexOf('(');
  const close = text.lastIndexOf(')');
  const field = text
    .slice(close + 2)
    .trim()
    .split(' ');
  // proc(5) numbers the fields from 1, and the array starts at field 3.
  const number = (index: number): number => Number(field[index - 3]);
  return {
    pid: Number(text.slice(0, open)),
    comm: text.slice(open + 1, close),
    state: field[0] ?? '?',
    ppid: number(4),
    pgrp: number(5),
    session: number(6),
    ttyNr: number(7),
    tpgid: number(8),
    flags: number(9),
    cpuTicks: number(14) + number(15),
    nice: number(19),
    threads: number(20),
    startTicks: number(22),
    rssBytes: number(24) * PAGE_BYTES,
  };
}

/** Returns whether all threads have exited. A running process has state Z too, once its main thread has exited. */
export function isZombie({ state, threads }: Pick<ProcStat, 'state' | 'threads'>): boolean {
  return state === 'Z' && threads <= 1;
}

/** Reads /proc/PID/stat. The fields of a stalled process can be outdated; see `readStatText`. */
export function readStat(pid: number): ProcStat | undefined {
  const text = readStatText(pid);
  return text === undefined ? undefined : parseStat(text);
}

/** Lists the thread IDs of a process. The list is empty if the process has exited. */
export function listTasks(pid: number): number[] {
  return attempt(() => readdirSync(`/proc/${pid}/task`).map(Number)) ?? [];
}

/** The bit of `ProcStat.flags` that marks a thread that is exiting or has exited (linux/sched.h). */
export const PF_EXITING = 0x00000004;

/** Returns the text of /proc/PID/status, or undefined if the process has exited. */
export function readStatusText(pid: number): string | undefined {
  return attempt(() => readStatusFile(`/proc/${pid}`));
}

/**
 * The limit on the status files of all threads that one step reads. A usual file has 1.5 KB, but a user can start tens
 * of thousands of threads, and can lengthen their files with groups.
 */
export const MAX_THREAD_STATUS_BYTES = isMainThread ? 1 << 20 : 64 << 20;

/**
 * Returns the text of the status file of each thread. The list is empty if the process has exited.
 *
 * @throws {TooLargeForMainThread} if the files together exceed `maxBytes`
 */
export function readThreadStatuses(pid: number, maxBytes = MAX_THREAD_STATUS_BYTES): string[] {
  const main = readStatusText(pid);
  if (main === undefined) return [];
  const others = /^Threads:\t1$/m.test(main) ? [] : listTasks(pid).filter((tid) => tid !== pid);
  let bytes = main.length;
  const read = (tid: number): string[] => {
    if (bytes > maxBytes) throw new TooLargeForMainThread();
    const text = attempt(() => readStatusFile(`/proc/${pid}/task/${tid}`));
    bytes += text?.length ?? 0;
    return text === undefined ? [] : [text];
  };
  return [main, ...others.flatMap(read)];
}

export function readStatus(pid: number): ProcStatus | undefined {
  return attempt(() => {
    const text = readStatusFile(`/proc/${pid}`);
    const field = (name: string): string => {
      const at = text.indexOf(`\n${name}:`);
      return at < 0 ? '' : text.slice(at + name.length + 2, text.indexOf('\n', at + 1)).trim();
    };
    const bytes = (name: string): number => 1024 * Number.parseInt(field(name) || '0', 10);
    return {
      nsPids: field('NSpid').split(/\s+/).map(Number),
      tracerPid: Number(field('TracerPid')),
      uid: Number(field('Uid').split(/\s+/)[0]),
      // Reads every thread, which most callers do not need. Throws as `readThreadStatuses` does.
      get seccomp() {
        return readSeccomp(pid, text);
      },
      hugePagesBytes: bytes('HugetlbPages'),
      anonymousBytes: bytes('RssAnon') + bytes('VmSwap'),
      sharedBytes: bytes('RssShmem'),
      lockedBytes: bytes('VmLck'),
    };
  });
}

/**
 * Returns the ID of the thread that traces a process, or 0 if the process is not traced or has exited. Parses
 * only this field, because callers scan many processes to find one tracee.
 */
export function readTracer(pid: number): number {
  const text = readStatusText(pid) ?? '';
  const index = text.indexOf('\nTracerPid:');
  return index < 0 ? 0 : Number.parseInt(text.slice(index + '\nTracerPid:'.length), 10);
}

/**
 * Returns the PID of the process to which thread `tid` belongs. Both numbers are those of the /proc that
 * process `pid` has mounted, which may show another PID namespace.
 */
export function readThreadGroup(pid: number | 'self', tid: number): number | undefined {
  const text = attempt(() => readStatusFile(`${rootOf(pid)}/proc/${tid}`));
  return text === undefined ? undefined : Number(/^Tgid:\t(\d+)$/m.exec(text)?.[1] ?? 0);
}

/**
 * Returns the file system user, file system group and supplementary groups of a process. Returns the user
 * `nobody` if the process has exited.
 */
export function readFileCredentials(pid: number): { uid: number; gid: number; groups: number[] } {
  const text = attempt(() => readStatusFile(`/proc/${pid}`)) ?? '';
  const numbers = (name: string): number[] =>
    (new RegExp(`^${name}:[ \\t]*(.*)$`, 'm').exec(text)?.[1] ?? '')
      .trim()
      .split(/\s+/)
      .filter(Boolean)
      .map(Number);
  return { uid: numbers('Uid')[3] ?? NOBODY, gid: numbers('Gid')[3] ?? NOBODY, groups: numbers('Groups') };
}

/**
 * Returns the audit login UID of a process, which is NO_USER for a system service. Returns undefined if the
 * process has exited, or if the kernel has no login UIDs.
 */
export function readLoginUid(pid: number): number | undefined {
  return attempt(() => Number(readProcFile(`/proc/${pid}/loginuid`)));
}

/**
 * Whether a process of user `uid` is non-dumpable, so that the user cannot read its memory. The kernel makes
 * root the owner of the /proc files of such a process.
 */
export function isNonDumpable(pid: number, uid: number): boolean {
  const owner = attempt(() => lstatSync(`/proc/${pid}/status`).uid);
  return owner !== undefined && owner !== uid;
}

/**
 * Returns the ID of a process's group in the agent's PID namespace (`outer`) and in the process's own (`inner`).
 * Returns undefined if the process has exited, or is in the agent's namespace.
 */
export function readGuestGroup(pid: number): { readonly outer: number; readonly inner: number } | undefined {
  const ids = /^NSpgid:\t(\d+)\t(?:.*\t)?(\d+)$/m.exec(readStatusText(pid) ?? '');
  return ids === null ? undefined : { outer: Number(ids[1]), inner: Number(ids[2]) };
}

// Seccomp filters are per thread, so the main thread's status does not cover the other threads.
function readSeccomp(pid: number, text: string): { strict: boolean; filters: number } {
  const threadStatuses = /^Threads:\t1$/m.test(text) ? [] : readThreadStatuses(pid);
  const all = [text, ...threadStatuses].map((status) => ({
    strict: /^Seccomp:\t1$/m.test(status),
    filters: Number(/^Seccomp_filters:\t(\d+)$/m.exec(status)?.[1] ?? 0),
  }));
  return {
    strict: all.some(({ strict }) => strict),
    filters: Math.max(...all.map(({ filters }) => filters)),
  };
}

/**
 * Returns the target of a link in /proc/PID, such as exe, cwd, root or ns/pid. See `readProcLinks` for the
 * encoding, and for the target in a stalled process.
 */
export function readProcLink(pid: number | 'self', name: string): string | undefined {
  return pid === 'self'
    ? attempt(() => textOf(readlinkSync(`/proc/self/${name}`, 'buffer')))
    : readProcLinks(pid, [name])[0];
}

/**
 * Whether a process runs krg-deputy, the relay that replaces a migrated process on its original node. The
 * deputy may not be listening yet.
 */
export function isDeputy(pid: number): boolean {
  return /\/krg-deputy( \(deleted\))?$/.test(readProcLink(pid, 'exe') ?? '');
}

/**
 * Returns the working directory of a process and the /proc link to that directory, or undefined if the
 * process has exited.
 */
export function readWorkingDirectory(pid: number): { path: string; procPath: string } | undefined {
  const path = readProcLink(pid, 'cwd');
  return path === undefined ? undefined : { path, procPath: `/proc/${pid}/cwd` };
}

/**
 * Returns the prefix under which a process's root directory and mounts are visible. The prefix is empty for
 * 'self'.
 */
export function rootOf(pid: number | 'self'): string {
  return pid === 'self' ? '' : `/proc/${pid}/root`;
}

/** Returns the cgroup v2 path of a process, relative to the caller's cgroup namespace. */
export function readCgroupPath(pid: number | 'self'): string | undefined {
  const text = attempt(() => readProcFile(`/proc/${pid}/cgroup`, 'names')) ?? '';
  return /(?:^|\n)0::([^\n]*)/.exec(text)?.[1];
}

/** Returns the address at which the stack of the main thread starts, or 0 if the process has exited. */
export function readStackStart(pid: number): number {
  const text = readStatText(pid) ?? '';
  return Number(text.slice(text.lastIndexOf(')') + 2).split(' ')[25] ?? 0); // field 28 in proc(5)
}

/** Whether any of the first 4096 descriptors of a process is a socket. */
export function hasSocket(pid: number): boolean {
  return readFdLinks(pid).some(({ link }) => link.startsWith('socket:['));
}

/**
 * Returns the link targets of the first 4096 descriptors of a process. This is a cheap way to find the other
 * holders of a pipe, and never accesses the underlying file systems.
 */
export function readFdLinks(pid: number): { fd: number; link: string }[] {
  const names = listFds(pid);
  const links = readProcLinks(
    pid,
    names.map((name) => `fd/${name}`),
  );
  return names.map((name, index) => ({ fd: Number(name), link: links[index] ?? '' }));
}

/**
 * Returns the access mode of a descriptor, which /proc shows as the permission bits of the descriptor's link.
 */
export function readFdAccess(pid: number, fd: number): { reads: boolean; writes: boolean } {
  const mode = readFdMode(pid, fd);
  return { reads: (mode & 0o400) !== 0, writes: (mode & 0o200) !== 0 };
}

/** Parses the text of /proc/PID/maps. Anonymous mappings have an empty path. */
export function parseMaps(text: string, pid: number): ProcMap[] {
  // A path can contain every line terminator of JavaScript except the newline.
  const line = /(?<=^|\n)0*(\w+)-0*(\w+) (\S+) \S+ (\S+) (\d+) *([^\n]*)/g;
  return [...text.matchAll(line)].map((match) => ({
    procPath: `/proc/${pid}/map_files/${match[1] ?? ''}-${match[2] ?? ''}`,
    perms: match[3] ?? '',
    dev: match[4] ?? '',
    inode: Number(match[5]),
    path: match[6] ?? '',
  }));
}

/** Converts a device number from the format of /proc/PID/maps ("fd:0a") to that of mountinfo ("253:10"). */
export function deviceToDecimal(device: string): string {
  return device
    .split(':')
    .map((number) => Number.parseInt(number, 16))
    .join(':');
}

/** Converts a device number from stat(2) to the format of mountinfo ("253:10"). */
export function statDeviceToDecimal(device: number): string {
  // stat(2) stores the major number in bits 8 to 19, and the minor number in bits 0 to 7 and 20 to 31.
  return `${(device >>> 8) & 0xfff}:${(device & 0xff) | ((device >>> 12) & 0xfff00)}`;
}

/** One line of /proc/PID/mountinfo; see proc(5). */
export interface Mount {
  /** The ID of the parent mount. */
  readonly parent: number;
  readonly path: string;
  readonly type: string;
  readonly source: string;
  /** The directory within the file system that forms the root of this mount. */
  readonly root: string;
  /** major:minor */
  readonly device: string;
  /** The options that homefs mirrors, `noexec` and `nosymfollow`. Undefined if the mount has neither. */
  readonly restrictions?: string | undefined;
}

// A migration reads the same table several times, also while the tree is frozen, and parsing is the slow part.
let lastMounts = { text: '', mounts: new Map<number, Mount>() };

/**
 * Returns the mounts of a process by mount ID, including mounts that other mounts cover.
 *
 * @throws {RefusalError} if the table is too large
 */
export function readMounts(pid: number | 'self' = 'self'): ReadonlyMap<number, Mount> {
  const { text = '', tooLarge } = attempt(() => readMountTable(pid)) ?? {};
  if (tooLarge !== undefined) throw new RefusalError(tooLarge);
  if (text !== lastMounts.text) lastMounts = { text, mounts: parseMounts(text) };
  return lastMounts.mounts;
}

/** Returns the size of the table that `readMounts` has read last. */
export function lastMountTableBytes(): number {
  return lastMounts.text.length;
}

/** Parses the text of a mountinfo file into a map by mount ID. */
export function parseMounts(text: string): Map<number, Mount> {
  const line = /(?<=^|\n)(\d+) (\d+) (\S+) ([^ ]+) ([^ ]+) ([^\n]*?) - ([^ ]+) ([^ ]*) /g;
  return new Map(
    [...text.matchAll(line)].map(([, id, parent, device = '', ...names]) => {
      const [root = '', path = '', options = '', type = '', source = ''] = names.map(unescapeOctal);
      const restrictions = options.match(/noexec|nosymfollow/g)?.join();
      return [Number(id), { parent: Number(parent), path, type, source, root, device, restrictions }];
    }),
  );
}

// mountinfo escapes spaces, tabs, newlines and backslashes in octal, such as \040.
function unescapeOctal(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 8)));
}

/**
 * Returns the mount point of the cgroup v2 hierarchy: /sys/fs/cgroup on most systems, and
 * /sys/fs/cgroup/unified on hybrid systems.
 */
export function findCgroup2Mount(): string | undefined {
  const { text } = readMountTable();
  const lines = text.split('\n').filter((line) => / - cgroup2 /.test(line));
  return lines.at(-1)?.split(' ')[4]; // a later mount covers an earlier mount
}

/**
 * The socket tables that krg reads from /proc/PID/net. The Unix socket table is excluded, because a user can
 * forge lines with a socket name that contains a newline.
 */
export type SocketFamily = 'raw' | 'raw6' | 'icmp' | 'icmp6' | 'packet' | 'netlink';

/** Returns the lines of a socket table in /proc/PID/net, without the header. Throws if the table is too large. */
export function readSocketTable(pid: number, family: SocketFamily): string[] {
  const text = requireProcTable(`/proc/${pid}/net/${family}`);
  return text
    .split('\n')
    .slice(1)
    .filter((line) => line !== '');
}

/** Returns the milliseconds since boot. Process start times use the same clock. */
export function readUptimeMs(): number {
  return 1000 * Number.parseFloat(uptime.read());
}

/**
 * Whether a process is still running the launcher krgrun, and has not yet executed the user's command or
 * krg-deputy.
 */
export function isKrgrun(pid: number): boolean {
  return /\/krgrun( \(deleted\))?$/.test(readProcLink(pid, 'exe') ?? '');
}
