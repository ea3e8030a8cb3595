// The agent's access to users' files, through a pool of krg-user-files helper processes (native/user-files/).
// The agent never opens or stats a user's file itself, because a file system can block a caller forever. A
// blocked helper is killed after a timeout.
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { bytesOf, textOf } from '../../../proto/byte-text';
import { constants } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { getSystemErrorName } from 'node:util';
import type { FileRange__Output } from '../../../proto';
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';
import { captureStderr, spawn } from '../linux/child-process';
import { describeExit, HelperRestarts, type CrashLog } from './helper-restarts';
import { ProcMemoryReader } from './proc-memory-reader';
import { readStat, type ProcFd } from '../linux/proc/proc';
import type { FileUser } from '../linux/proc/credentials';
import { parseInternetSocket, parseUnixSockets, type UnixSockets } from '../linux/sockets';

// Per query. Most queries take less than a millisecond, and the command-line tools wait only 3 s for the
// agent.
const QUERY_TIMEOUT_MS = 1_000;
const POLL_INTERVAL_MS = 100;
const MAX_QUERY_MS = 10_000; // for a helper that is runnable but starved of CPU
const RUN_TIMEOUT_MS = 10_000;
const DONE = /(?:^|\n)0$/; // ends the output of a successful `run` (native/user-files/queries.c)
const BACKOFF_MS = 10_000; // how long a mount is skipped after a timeout
const MAX_RESTART_DELAY_MS = 100; // short, because a frozen process may be waiting for the query
const MAX_HELPERS = 16;
// Helpers that are blocked on a dead file server can survive SIGKILL. While this many are stuck, new queries
// fail.
const MAX_STUCK_HELPERS = 16;
const MAX_DESCRIPTORS = 8192; // per process tree; a tree with more is refused

/** Root's credentials, for unrestricted lookups. */
const ROOT: FileUser = { uid: 0, gid: 0, groups: [] };

/**
 * The open descriptors of each of several processes, or the reason why the descriptors could not be listed.
 */
export type OpenFiles = { readonly open: readonly (readonly ProcFd[])[] } | { readonly reason: Refusal };

/** The result of a path lookup. */
export interface FoundFile {
  readonly mountId: number;
  readonly dev: number;
  readonly inode: number;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly sizeBytes: number;
  /** The time of the file's last change, in seconds. */
  readonly changed: string;
  /** The file is a regular file that the user may execute. */
  readonly isExecutable: boolean;
  /** Whether the user may open the file for reading, and for writing. */
  readonly mayRead: boolean;
  readonly mayWrite: boolean;
  /** The path with all symbolic links resolved. */
  readonly path: string;
  /** The first 64 KiB of a regular file, if requested and readable. Otherwise empty. */
  readonly head: Buffer;
}

/** A query timed out. `partialRecords` is the part of the reply that had arrived. */
class HelperTimeout extends RefusalError {
  constructor(readonly partialRecords: readonly string[]) {
    super(refusal('file-query-timeout'));
  }
}

/**
 * The pool of helpers, with one method per query. A method rejects if its query times out, unless stated
 * otherwise.
 */
export class UserFiles {
  private readonly helpers = new Set<Helper>();
  private readonly idle = new Set<Helper>();
  private readonly waiters: ((helper: Helper) => void)[] = [];
  private readonly restarts: HelperRestarts;
  private stuckCount = 0;
  private readonly backoffUntilMs = new Map<number, number>();
  private kernelId: Promise<string> | undefined;
  /** Reads the /proc files that depend on a process's memory, such as cmdline. */
  readonly procMemory = new ProcMemoryReader((args) => this.query(args));

  constructor(
    private readonly nativeDirectory: string,
    log?: CrashLog,
  ) {
    this.restarts = new HelperRestarts('krg-user-files', log, MAX_RESTART_DELAY_MS);
  }

  /**
   * Lists the open descriptors of each process, in order. The PIDs are in the agent's namespace. On a
   * timeout, returns a refusal and skips the responsible mount for a while.
   */
  async descriptors(outerPids: readonly number[]): Promise<OpenFiles> {
    const wanted = [MAX_DESCRIPTORS, ...outerPids].join(' ');
    try {
      return readDescriptors(await this.query(['descriptors', wanted, ...this.unresponsiveMounts()]));
    } catch (error) {
      if (!(error instanceof HelperTimeout)) throw error;
      const mount = Number(
        error.partialRecords
          .filter((record) => record.startsWith('checking '))
          .at(-1)
          ?.split(' ')[1] ?? -1,
      );
      this.backoffUntilMs.set(mount, performance.now() + BACKOFF_MS);
      return { reason: refusal('file-system-timeout', { path: 'an open file' }) };
    }
  }

  private unresponsiveMounts(): string[] {
    for (const [mount, untilMs] of this.backoffUntilMs)
      if (untilMs < performance.now()) this.backoffUntilMs.delete(mount);
    return [...this.backoffUntilMs.keys()].map(String);
  }

  /**
   * Each group has the form "PID FD PID FD ...". For each descriptor, returns the index of the first
   * descriptor in its group with the same open file description.
   */
  async compare(groups: readonly string[]): Promise<number[][]> {
    if (groups.length === 0) return [];
    return (await this.query(['same-files', ...groups])).map((line) => line.split(' ').map(Number));
  }

  /**
   * Looks up paths with the credentials of `user` (null for root). The directory `root` acts as /, and
   * symbolic links cannot escape from that directory. An entry is undefined if the lookup fails. Rejects if a
   * file system does not respond.
   */
  find(
    user: FileUser | null,
    root: string,
    names: readonly string[],
    withHead = false,
  ): Promise<(FoundFile | undefined)[]> {
    return this.statFiles(user ?? ROOT, root === '' ? '/' : root, names, withHead);
  }

  /**
   * Looks up paths that the kernel has reported, for files that root is to reopen on a user's behalf. If a
   * user other than root could have replaced a directory in the path, the file is reported as neither
   * readable nor writable.
   */
  async findForRoot(root: string, names: readonly string[]): Promise<(FoundFile | undefined)[]> {
    if (names.length === 0) return [];
    return readFound(await this.query(['root-opened', '0 0', root === '' ? '/' : root, ...names]));
  }

  /**
   * Looks up /proc links that lead directly to an open file, such as `ProcFd.procPath`, with root's
   * credentials.
   */
  follow(names: readonly string[], withHead = false): Promise<(FoundFile | undefined)[]> {
    return this.statFiles(ROOT, '-', names, withHead);
  }

  /**
   * Returns the window size and termios of the terminal behind a descriptor, formatted for `tty=` in the
   * START frame (docs/reference/native-protocol.md). Rejects if the descriptor is not a terminal.
   */
  async terminal(outerPid: number, fd: number): Promise<string> {
    const [settings = ''] = await this.query(['terminals', `${outerPid} ${fd}`]);
    if (settings === '') throw new Error(`descriptor ${fd} is no longer a terminal`);
    return settings;
  }

  /**
   * For files that a migrated process has open through homefs, krg's remote file system: returns the number
   * that the file server has assigned to the locks of each open file. An entry is empty if there are no
   * locks.
   */
  async lockNumbers(
    open: readonly { readonly outerPid: number; readonly fd: number }[],
  ): Promise<readonly string[]> {
    return open.length === 0
      ? []
      : this.query(['locks', ...open.map(({ outerPid, fd }) => `${outerPid} ${fd}`)]);
  }

  /**
   * For each socket path, returns the creation time of the containing directory as Unix time in milliseconds.
   * The entry is 0 unless only the process's user can access the directory. The paths are resolved as process
   * `outerPid` sees them.
   */
  async privateSince(outerPid: number, sockets: readonly string[]): Promise<number[]> {
    const replies = await this.query(['sockets', ...sockets.map((path) => `${outerPid} inspect ${path}`)]);
    return replies.map(Number);
  }

  /**
   * Changes the socket files of a process. `park` renames the files out of the way, `restore` renames them
   * back, and `unlink` removes them. Rejects if any change fails.
   */
  async changeSockets(
    action: 'park' | 'restore' | 'unlink',
    outerPid: number,
    paths: readonly string[],
  ): Promise<void> {
    const replies = await this.query(['sockets', ...paths.map((path) => `${outerPid} ${action} ${path}`)]);
    const failed = replies.findIndex((error) => error !== '0');
    if (failed < 0) return;
    const errorName = getSystemErrorName(-Number(replies[failed] || constants.errno.ESRCH));
    throw new Error(`cannot rename the socket file ${paths[failed] ?? ''} (${errorName})`);
  }

  /** Lists the Unix sockets in the network namespace of a process. */
  async unixSockets(outerPid: number): Promise<UnixSockets> {
    return parseUnixSockets(await this.query(['unix', String(outerPid)]));
  }

  /**
   * Returns the socket options that CRIU does not preserve, in the format that the `options` command of
   * krg-user-files accepts. An entry is empty if the socket has no such options.
   */
  async socketOptions(
    open: readonly { readonly outerPid: number; readonly fd: number }[],
  ): Promise<readonly string[]> {
    if (open.length === 0) return [];
    const replies = await this.query(['options', ...open.map(({ outerPid, fd }) => `${outerPid} ${fd}`)]);
    return replies.map((options) => (options === '-' ? '' : options));
  }

  /** Returns the ranges of memory-mapped files that are resident in the given processes. */
  async residentRanges(outerPids: readonly number[]): Promise<FileRange__Output[]> {
    const replies = await this.query(['resident', ...outerPids.map(String)]);
    return replies.map((range) => {
      const [offset, bytes, ...path] = range.split(' ');
      return { path: path.join(' '), offset: Number(offset), bytes: Number(bytes) };
    });
  }

  /**
   * Runs a command of krg-user-files (native/user-files/main.c). Resolves with the command's warnings, or
   * rejects with its error message.
   */
  async run(args: readonly string[], timeoutMs = RUN_TIMEOUT_MS): Promise<string> {
    const line = ['krg-user-files', ...args].map((arg) => `=${arg}`);
    const replies = await this.query(['run', ...line], timeoutMs).catch((error: unknown) => {
      throw error instanceof HelperTimeout
        ? new Error(`krg-user-files timed out after ${timeoutMs} ms`)
        : error;
    });
    const [output = ''] = replies;
    const messages = output
      .replace(DONE, '')
      .trim()
      .replaceAll(/^krg-user-files: /gm, '')
      .replaceAll('\n', '; ');
    if (!DONE.test(output)) throw new Error(messages || 'krg-user-files was killed');
    return messages;
  }

  /**
   * Clears the robust futex lists of frozen processes that are about to be killed because they continue as
   * copies elsewhere. Otherwise, other processes would get EOWNERDEAD for the mutexes that these processes
   * hold in shared memory. Errors are ignored.
   */
  async clearRobustLists(outerPids: readonly number[]): Promise<void> {
    if (outerPids.length > 0)
      await this.run(['clear-robust-lists', ...outerPids.map(String)]).catch(() => undefined);
  }

  /**
   * Reads a struct timespec from each address in a process's memory, and returns the values in milliseconds.
   * An entry is undefined if the address is unreadable.
   */
  async readTimespecs(
    addresses: readonly { readonly outerPid: number; readonly address: bigint }[],
  ): Promise<(number | undefined)[]> {
    if (addresses.length === 0) return [];
    const replies = await this.query([
      'timespecs',
      ...addresses.map(({ outerPid, address }) => `${outerPid} ${address}`),
    ]);
    return replies.map((ms) => (ms === '' ? undefined : Number(ms)));
  }

  /** Returns an ID of the running kernel. Virtual nodes on one machine have the same ID. */
  kernel(): Promise<string> {
    return (this.kernelId ??= this.query(['boot-id']).then(([id = '']) => id));
  }

  private async statFiles(
    { uid, gid, groups }: FileUser,
    root: string,
    names: readonly string[],
    withHead: boolean,
  ): Promise<(FoundFile | undefined)[]> {
    if (names.length === 0) return [];
    const args = withHead ? names.map((name) => `+${name}`) : names;
    return readFound(await this.query(['files', [uid, gid, ...groups].join(' '), root, ...args]));
  }

  // Rejects arguments that contain a NUL, the protocol's separator. Some arguments come from other nodes,
  // which could otherwise inject a query that runs as root.
  private async query(args: readonly string[], timeoutMs = QUERY_TIMEOUT_MS): Promise<string[]> {
    if (args.some((arg) => arg.includes('\0')))
      throw new Error('an argument for krg-user-files contains a NUL byte');
    const helper = await this.acquireHelper();
    try {
      return await helper.query(args, timeoutMs);
    } catch (error) {
      this.abandonHelper(helper);
      throw error;
    } finally {
      this.releaseHelper(helper);
    }
  }

  private async acquireHelper(): Promise<Helper> {
    if (this.idle.size === 0 && this.restarts.remainingMs > 0) await delay(this.restarts.remainingMs);
    if (this.stuckCount >= MAX_STUCK_HELPERS) throw new Error('too many file systems are not responding');
    const [idle] = this.idle;
    if (idle !== undefined) this.idle.delete(idle);
    if (idle !== undefined || this.helpers.size < MAX_HELPERS) return idle ?? this.startHelper();
    return new Promise((resolve) => this.waiters.push(resolve)); // the running queries end or time out
  }

  private startHelper(): Helper {
    const helper = new Helper(join(this.nativeDirectory, 'krg-user-files'), (crash) => {
      if (crash !== undefined) this.restarts.recordCrash(crash);
      this.idle.delete(helper);
      if (!this.helpers.delete(helper)) this.stuckCount--;
    });
    this.helpers.add(helper);
    return helper;
  }

  // Counts a failed helper as stuck until it exits, which happens as soon as the kernel unblocks the process.
  private abandonHelper(helper: Helper): void {
    if (this.helpers.delete(helper)) this.stuckCount++;
  }

  // Passes the helper to the next waiting query, or starts a replacement if the helper is gone.
  private releaseHelper(helper: Helper): void {
    const next = this.waiters.shift();
    const isAlive = this.helpers.has(helper);
    if (next !== undefined) next(isAlive ? helper : this.startHelper());
    else if (isAlive) this.idle.add(helper);
  }

  close(): void {
    for (const helper of this.helpers) helper.end();
  }
}

/** One `krg-user-files serve` process, which handles one query at a time. */
class Helper {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly readStderr: () => string;
  private chunks: Buffer[] = [];
  private onData: () => void = () => undefined;

  /** `ended` receives the reason for a crash, or undefined if the agent has ended or killed the helper. */
  constructor(program: string, ended: (crash: string | undefined) => void) {
    this.child = spawn(program, ['serve'], { stdio: 'pipe' });
    this.readStderr = captureStderr(this.child);
    this.child.stdin.on('error', () => undefined); // the `exit` event reports the failure
    this.child.once('error', ({ message }) => ended(message));
    this.child.once('exit', (code, signal) =>
      ended(code === 0 || this.child.killed ? undefined : describeExit(code, signal)),
    );
    this.child.stdout.on('data', (bytes: Buffer) => {
      this.chunks.push(bytes);
      this.onData();
    });
    this.child.unref();
  }

  query(args: readonly string[], timeoutMs: number): Promise<string[]> {
    this.chunks = [];
    return new Promise((resolve, reject) => {
      const fail = (): void => {
        clearTimeout(timer);
        reject(new Error(this.readStderr() || 'krg-user-files exited'));
      };
      const startedMs = performance.now();
      let wasWaiting = false;
      // Times out only if the helper is blocked at two consecutive checks, or after `MAX_QUERY_MS`. A
      // runnable helper is waiting for a CPU, not for a file system. A helper that sleeps at only one check
      // may have sent a reply that the busy agent has not read yet.
      const checkProgress = (): void => {
        const isWaiting = readStat(this.child.pid ?? 0)?.state !== 'R';
        if ((!isWaiting || !wasWaiting) && performance.now() - startedMs < MAX_QUERY_MS) {
          wasWaiting = isWaiting;
          timer = setTimeout(checkProgress, POLL_INTERVAL_MS);
          return;
        }
        this.child.off('exit', fail).off('error', fail).kill('SIGKILL');
        reject(new HelperTimeout(this.records()));
      };
      let timer = setTimeout(checkProgress, timeoutMs);
      this.child.once('exit', fail).once('error', fail);
      this.onData = () => {
        // An empty record ends the reply: two NULs, or a single NUL if the reply has no records.
        const end = Buffer.concat(this.chunks.slice(-2)).subarray(-2);
        if (end.some((byte) => byte !== 0)) return;
        clearTimeout(timer);
        this.child.off('exit', fail).off('error', fail);
        resolve(this.records().slice(0, -2));
      };
      this.child.stdin.write(bytesOf([...args, '', ''].join('\0')));
    });
  }

  // File names in the records need not be UTF-8, so other bytes are escaped (byte-text.ts).
  private records(): string[] {
    return textOf(Buffer.concat(this.chunks)).split('\0');
  }

  end(): void {
    this.child.stdin.end();
  }
}

const DESCRIPTOR_FIELDS = 14; // fields of a descriptor record before the link target
const NO_LOCKS = '-';

function statFailureReason(link: string, errno: number): Refusal {
  return errno === constants.errno.ETIMEDOUT
    ? refusal('file-system-timeout', { path: link })
    : refusal('file-stat-failed', { path: link, error: getSystemErrorName(-errno) });
}

function readDescriptors(records: readonly string[]): OpenFiles {
  if (records.at(-1) === 'many')
    return { reason: refusal('too-many-descriptors', { limit: MAX_DESCRIPTORS }) };
  const open: ProcFd[][] = [];
  let pid = '';
  for (const record of records) {
    if (record.startsWith('of ')) {
      pid = record.slice('of '.length);
      open.push([]);
    }
    if (!/^\d/.test(record)) continue;
    const args = record.split(' ');
    const link = args.slice(DESCRIPTOR_FIELDS).join(' ');
    if (args[1] !== '0') return { reason: statFailureReason(link, Number(args[1])) };
    open.at(-1)?.push({ ...readDescriptor(args, link), procPath: `/proc/${pid}/fd/${args[0]}` });
  }
  return { open };
}

// The field order is defined in native/user-files/descriptors.c.
function readDescriptor(args: readonly string[], link: string): Omit<ProcFd, 'procPath'> {
  const number = (index: number): number => Number(args[index]);
  const locks = args[DESCRIPTOR_FIELDS - 1] ?? NO_LOCKS;
  const isSocket = link.startsWith('socket:[');
  const [name, ...details] = isSocket ? args.slice(DESCRIPTOR_FIELDS) : [link];
  return {
    fd: number(0),
    link: name ?? link,
    internet: details.length > 0 ? parseInternetSocket(details) : undefined,
    pos: number(2),
    flags: number(3),
    mountId: number(4),
    ttyIndex: number(5),
    inode: number(6),
    rdev: number(7),
    dev: number(8),
    mode: number(9),
    size: number(10),
    allocatedBytes: number(11) * 512,
    linkCount: number(12),
    locks: locks === NO_LOCKS ? [] : locks.split(','),
  };
}

function readFound(records: readonly string[]): (FoundFile | undefined)[] {
  const files: (FoundFile | undefined)[] = [];
  let head = Buffer.alloc(0);
  for (const record of records) {
    if (record.startsWith('=')) {
      head = Buffer.from(record.slice(1), 'hex');
      continue;
    }
    const [
      errno,
      mountId = '',
      dev,
      inode,
      mode,
      uid,
      gid,
      size,
      changed = '',
      executable,
      reads,
      writes,
      ...path
    ] = record.split(' ');
    files.push(
      errno !== '0'
        ? undefined
        : {
            mountId: Number(mountId),
            dev: Number(dev),
            inode: Number(inode),
            mode: Number(mode),
            uid: Number(uid),
            gid: Number(gid),
            sizeBytes: Number(size),
            changed,
            isExecutable: executable === '1',
            mayRead: reads === '1',
            mayWrite: writes === '1',
            path: path.join(' '),
            head,
          },
    );
    head = Buffer.alloc(0);
  }
  return files;
}
