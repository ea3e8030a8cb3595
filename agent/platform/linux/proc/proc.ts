// The only folder that knows /proc: reads it and returns plain values. What has vanished reads as undefined.
import { lstatSync, opendirSync, readFileSync, readdirSync, readlinkSync, statSync } from 'node:fs';
import { textOf } from '../../../../proto/byte-text';
import { OpenProcFile, readProcFile } from './read-text';

/** One line of /proc/PID/stat; times in clock ticks (USER_HZ, always 100 on Linux), sizes as named. */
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

/** What /proc/PID/status adds. `nsPids` runs from the reader's PID namespace to the innermost. */
export interface ProcStatus {
  readonly nsPids: readonly number[];
  readonly tracerPid: number;
  readonly uid: number;
  /** Of all its threads: whether any is in strict mode, and the largest number of filters on one. */
  readonly seccomp: { readonly strict: boolean; readonly filters: number };
  readonly hugePagesBytes: number;
  /** Memory no file backs, swapped out or not; shared memory that is present. */
  readonly anonymousBytes: number;
  readonly sharedBytes: number;
  readonly lockedBytes: number;
}

/** A TCP, UDP or ping socket, or a connection with a service in /run. */
export interface NetworkSocket {
  /** Such as 10.0.0.1:80, or [::1]:80; empty: a service's. The port of a ping socket is the number it asks by. */
  readonly local: string;
  /** Of a connection, else empty; of a service's the inode of the socket at its other end. */
  readonly remote: string;
  /** Of a connection: whether the program has closed its half. A ping socket is made anew where the program goes; `lost`: who was at its other end was left behind. */
  readonly state: '' | 'closed' | 'connecting' | 'ping' | 'lost';
}

/** One of TCP or UDP that has a port. */
export interface InternetSocket extends NetworkSocket {
  /** In a sentence. */
  readonly description: string;
}

/**
 * An open descriptor: link text, device and inode, flags of the open file (octal in fdinfo), offset, mount.
 * Asked of native/user-files.ts, for a file system may let whoever asks for it wait.
 */
export interface ProcFd {
  readonly fd: number;
  /** A name in /proc that leads to the very file, whatever its own name leads to now. */
  readonly procPath: string;
  readonly link: string;
  readonly inode: number;
  readonly rdev: number;
  readonly dev: number;
  readonly mode: number;
  readonly flags: number;
  /** Of a TCP connection: how many bytes have gone over it, a short message counted as many. */
  readonly pos: number;
  /** Of a socket 1 if it is of TCP or UDP, neither bound nor connected, and nothing is unread. */
  readonly size: number;
  readonly mountId: number;
  readonly ttyIndex: number;
  /** What is on the disk of it. */
  readonly allocatedBytes: number;
  /** How many names the file has. */
  readonly linkCount: number;
  /** Of a socket of TCP or UDP that has a port. */
  readonly internet?: InternetSocket | undefined;
  /** Kinds of the locks held through this descriptor: FLOCK, POSIX, OFDLCK, LEASE. */
  readonly locks: readonly string[];
}

/** A mapping of a process that has a file behind it, or is shared; `at` as of a descriptor. */
export interface ProcMap {
  readonly procPath: string;
  readonly perms: string;
  readonly dev: string;
  readonly inode: number;
  readonly path: string;
}

export const TICK_MS = 10;
const PAGE_BYTES = 4096;
const MAX_FDS = 4096;
const NOBODY = 65_534;
const NO_USER = 0xffff_ffff;
const uptime = new OpenProcFile('/proc/uptime');

/** What `read` returns, or undefined when it throws. */
export function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined; // the process ended while it was being read: as if it had not been there
  }
}

/** The first of each process group; those that have ended are in none. */
export function onePerProcessGroup<T extends { readonly outerPid: number }>(processes: readonly T[]): T[] {
  const groups = new Set<number | undefined>([undefined]);
  return processes.filter(({ outerPid }) => {
    const group = readStat(outerPid)?.pgrp;
    const isFirst = !groups.has(group);
    groups.add(group);
    return isFirst;
  });
}

/** Every PID of the reader's namespace. */
export function listPids(): number[] {
  return readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0);
}

/**
 * Parses one line of a stat file; the name may contain spaces and parentheses, so it is cut at the last one.
 */
export function parseStat(text: string): ProcStat {
  const open = text.indexOf('(');
  const close = text.lastIndexOf(')');
  const field = text
    .slice(close + 2)
    .trim()
    .split(' ');
  // proc(5) counts fields from 1; the third is first here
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

export function readStat(pid: number): ProcStat | undefined {
  return attempt(() => parseStat(readProcFile(`/proc/${pid}/stat`)));
}

/** The threads of a process; none when it has ended. */
export function listTasks(pid: number): number[] {
  return attempt(() => readdirSync(`/proc/${pid}/task`).map(Number)) ?? [];
}

/** All of /proc/PID/status; undefined when it has ended. */
export function readStatusText(pid: number): string | undefined {
  return attempt(() => readProcFile(`/proc/${pid}/status`));
}

export function readStatus(pid: number): ProcStatus | undefined {
  return attempt(() => {
    const text = readProcFile(`/proc/${pid}/status`);
    const field = (name: string): string => new RegExp(`^${name}:\\s*(.*)$`, 'm').exec(text)?.[1] ?? '';
    const bytes = (name: string): number => 1024 * Number.parseInt(field(name) || '0', 10);
    return {
      nsPids: field('NSpid').split(/\s+/).map(Number),
      tracerPid: Number(field('TracerPid')),
      uid: Number(field('Uid').split(/\s+/)[0]),
      seccomp: readSeccomp(pid, text),
      hugePagesBytes: bytes('HugetlbPages'),
      anonymousBytes: bytes('RssAnon') + bytes('VmSwap'),
      sharedBytes: bytes('RssShmem'),
      lockedBytes: bytes('VmLck'),
    };
  });
}

/**
 * The thread that traces a process; 0: none, or the process has ended. Many are asked for the sake of one, so
 * nothing else is parsed.
 */
export function readTracer(pid: number): number {
  const text = readStatusText(pid) ?? '';
  const index = text.indexOf('TracerPid:');
  return index < 0 ? 0 : Number.parseInt(text.slice(index + 'TracerPid:'.length), 10);
}

/**
 * The process a thread belongs to, by their numbers in the PID namespace of a /proc: this one's, or that of
 * another process's mounts.
 */
export function readThreadGroup(pid: number | 'self', tid: number): number | undefined {
  const text = attempt(() => readProcFile(`${rootOf(pid)}/proc/${tid}/status`));
  return text === undefined ? undefined : Number(/^Tgid:\t(\d+)$/m.exec(text)?.[1] ?? 0);
}

/** Whose files a process may open: its user, group and other groups for files; nobody's when it has ended. */
export function readFileCredentials(pid: number): { uid: number; gid: number; groups: number[] } {
  const text = attempt(() => readProcFile(`/proc/${pid}/status`)) ?? '';
  const numbers = (name: string): number[] =>
    (new RegExp(`^${name}:[ \\t]*(.*)$`, 'm').exec(text)?.[1] ?? '')
      .trim()
      .split(/\s+/)
      .filter(Boolean)
      .map(Number);
  return { uid: numbers('Uid')[3] ?? NOBODY, gid: numbers('Gid')[3] ?? NOBODY, groups: numbers('Groups') };
}

/** Who logged in for it, of which the kernel keeps account; undefined: nobody, as for what the system starts. */
export function readLoginUser(pid: number): number | undefined {
  const uid = Number(attempt(() => readProcFile(`/proc/${pid}/loginuid`)) ?? NO_USER);
  return uid === NO_USER ? undefined : uid;
}

/** Whether its own user may not look into its memory: the kernel gives its files to root then. */
export function isNonDumpable(pid: number, uid: number): boolean {
  const owner = attempt(() => lstatSync(`/proc/${pid}/status`).uid);
  return owner !== undefined && owner !== uid;
}

/** The process group of a process as its own PID namespace numbers it; 0 when it has ended. */
export function readInnerGroup(pid: number): number {
  return Number(/^NSpgid:.*?(\d+)$/m.exec(readStatusText(pid) ?? '')?.[1] ?? 0);
}

// Filters belong to a thread; that of the process says nothing of the others.
function readSeccomp(pid: number, text: string): { strict: boolean; filters: number } {
  const threadStatuses = /^Threads:\t1$/m.test(text)
    ? []
    : listTasks(pid).map((task) => attempt(() => readProcFile(`/proc/${pid}/task/${task}/status`)) ?? '');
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
 * The arguments of a process of krg's own, or of one that is frozen; the kernel waits for its memory. Those of
 * others native/memory-texts.ts tells.
 */
export function readArgs(pid: number): string[] {
  const text = attempt(() => readProcFile(`/proc/${pid}/cmdline`, 'utf8')) ?? '';
  return text === '' ? [] : text.replace(/\0$/, '').split('\0');
}

/** Target of one of the links exe, cwd, root, ns/pid, ns/net, ns/mnt... of a process; in bytes as byte-text.ts has them. */
export function readProcLink(pid: number | 'self', name: string): string | undefined {
  return attempt(() => textOf(readlinkSync(`/proc/${pid}/${name}`, 'buffer')));
}

/** Whether there is such a link in /proc, wherever it leads: whose it is has not ended, and has it open. */
export function hasLink(name: string): boolean {
  return attempt(() => readlinkSync(name)) !== undefined;
}

/** Whether a process is a deputy, listening or not. */
export function isDeputy(pid: number): boolean {
  return /\/krg-deputy( \(deleted\))?$/.test(readProcLink(pid, 'exe') ?? '');
}

/** The working directory of a process and the name in /proc that leads to it; undefined when it has ended. */
export function readWorkingDirectory(pid: number): { path: string; procPath: string } | undefined {
  const path = readProcLink(pid, 'cwd');
  return path === undefined ? undefined : { path, procPath: `/proc/${pid}/cwd` };
}

/** The directory that is / for a process, with its mounts; empty for the reader's own. */
export function rootOf(pid: number | 'self'): string {
  return pid === 'self' ? '' : `/proc/${pid}/root`;
}

/** Path of a process inside the cgroup v2 hierarchy, as the reader's cgroup namespace sees it. */
export function readCgroupPath(pid: number | 'self'): string | undefined {
  const text = attempt(() => readProcFile(`/proc/${pid}/cgroup`, 'names')) ?? '';
  return /^0::(.*)$/m.exec(text)?.[1];
}

/** Whether locks are held through a descriptor; false when it is closed. */
export function holdsLocks(pid: number, fd: number): boolean {
  return /^lock:/m.test(attempt(() => readProcFile(`/proc/${pid}/fdinfo/${fd}`)) ?? '');
}

/** What an epoll descriptor watches: the descriptor by which it was told, and the inode. */
export function readEpollTargets(pid: number, fd: number): { readonly fd: number; readonly inode: number }[] {
  const info = attempt(() => readProcFile(`/proc/${pid}/fdinfo/${fd}`)) ?? '';
  return [...info.matchAll(/^tfd: *(\d+) .* ino:([0-9a-f]+) /gm)].map(([, watched, inode = '']) => ({
    fd: Number(watched),
    inode: Number.parseInt(inode, 16),
  }));
}

/** Whether a lock on this byte alone was taken through the descriptor. */
export function hasLockAt(pid: number, fd: number, type: 'READ' | 'WRITE', offset: number): boolean {
  const info = attempt(() => readProcFile(`/proc/${pid}/fdinfo/${fd}`)) ?? '';
  return new RegExp(`^lock:.* ${type} .* ${offset} ${offset}$`, 'm').test(info);
}

// The kernel tells their number since Linux 6.2. Whoever has very many shall not hold up who looks.
function listFds(pid: number): string[] {
  const path = `/proc/${pid}/fd`;
  const count = statSync(path).size;
  if (count > 0 && count <= MAX_FDS) return readdirSync(path);
  const directory = opendirSync(path);
  try {
    const names: string[] = [];
    for (let entry = directory.readSync(); entry !== null; entry = directory.readSync())
      if (names.push(entry.name) === MAX_FDS) break;
    return names;
  } finally {
    directory.closeSync();
  }
}

/** Whether it has any: of a process with many it is not the last that is found. */
export function hasSocket(pid: number): boolean {
  const names = attempt(() => listFds(pid)) ?? [];
  return names.some((name) => readProcLink(pid, `fd/${name}`)?.startsWith('socket:[') === true);
}

/**
 * Only the link texts of a process's descriptors, of the first 4096: the cheap question "who else holds this
 * pipe?". No file system is asked for that.
 */
export function readFdLinks(pid: number): { fd: number; link: string }[] {
  const names = attempt(() => listFds(pid)) ?? [];
  return names.map((name) => ({
    fd: Number(name),
    link: readProcLink(pid, `fd/${name}`) ?? '',
  }));
}

/** Whether a descriptor is open for reading and for writing, which are the permissions of its link. */
export function readFdAccess(pid: number, fd: number): { reads: boolean; writes: boolean } {
  const mode = attempt(() => lstatSync(`/proc/${pid}/fd/${fd}`).mode) ?? 0;
  return { reads: (mode & 0o400) !== 0, writes: (mode & 0o200) !== 0 };
}

/** Parses a maps file of this process; nameless mappings have an empty path. */
export function parseMaps(text: string, pid: number): ProcMap[] {
  const line = /^0*(\w+)-0*(\w+) (\S+) \S+ (\S+) (\d+) *(.*)$/gm;
  return [...text.matchAll(line)].map((match) => ({
    procPath: `/proc/${pid}/map_files/${match[1] ?? ''}-${match[2] ?? ''}`,
    perms: match[3] ?? '',
    dev: match[4] ?? '',
    inode: Number(match[5]),
    path: match[6] ?? '',
  }));
}

/** The text of maps or, with flags, of smaps, for which the kernel walks all the memory. */
export function readMapsText(pid: number, withFlags: boolean): string {
  return attempt(() => readFileSync(`/proc/${pid}/${withFlags ? 'smaps' : 'maps'}`, 'utf8')) ?? '';
}

/** A mount as mountinfo has it (proc(5)). */
export interface Mount {
  /** The number of the mount it stands on. */
  readonly parent: number;
  readonly path: string;
  readonly type: string;
  readonly source: string;
  /** The directory of the file system that is seen there. */
  readonly root: string;
  /** major:minor */
  readonly device: string;
}

/** The mounts that a process sees, by their numbers; those that others cover are among them. */
export function readMounts(pid: number | 'self' = 'self'): Map<number, Mount> {
  return parseMounts(attempt(() => readFileSync(`/proc/${pid}/mountinfo`, 'utf8')) ?? '');
}

export function parseMounts(text: string): Map<number, Mount> {
  const line = /^(\d+) (\d+) (\S+) (\S+) (\S+) .*? - (\S+) (\S*) /gm;
  return new Map(
    [...text.matchAll(line)].map(([, id, parent, device = '', ...names]) => {
      const [root = '', path = '', type = '', source = ''] = names.map(unescapeOctal);
      return [Number(id), { parent: Number(parent), path, type, source, root, device }];
    }),
  );
}

// Spaces, tabs, line ends and backslashes stand there as \040 and the like.
function unescapeOctal(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 8)));
}

/**
 * Mount point of the cgroup v2 hierarchy: /sys/fs/cgroup on most systems, /sys/fs/cgroup/unified on hybrid
 * ones.
 */
export function findCgroup2Mount(): string | undefined {
  const text = readFileSync('/proc/self/mountinfo', 'utf8');
  const lines = text.split('\n').filter((line) => / - cgroup2 /.test(line));
  return lines.at(-1)?.split(' ')[4]; // the last one mounted there is the one seen
}

/** No Unix sockets: whoever gives one a name with a line break forges lines of the table. */
export type SocketFamily = 'raw' | 'raw6' | 'icmp' | 'icmp6' | 'packet' | 'netlink';

/** The raw lines of a table of /proc/PID/net, without its heading. */
export function readSocketTable(pid: number, family: SocketFamily): string[] {
  const text = attempt(() => readFileSync(`/proc/${pid}/net/${family}`, 'latin1')) ?? '';
  return text
    .split('\n')
    .slice(1)
    .filter((line) => line !== '');
}

/** Milliseconds since boot, on which process start times are counted. */
export function readUptimeMs(): number {
  return 1000 * Number.parseFloat(uptime.read());
}

/** Whether a process is krgrun, and so neither its command yet nor the deputy that it was told to become. */
export function isKrgrun(pid: number): boolean {
  return /\/krgrun( \(deleted\))?$/.test(readProcLink(pid, 'exe') ?? '');
}
