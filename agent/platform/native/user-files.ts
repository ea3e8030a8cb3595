// The agent's access to users' files, through a pool of krg-user-files helper processes (native/migration/user-files/).
// The agent never opens or stats a user's file itself, because a file system can block a caller forever. A
// blocked helper is killed after a timeout.
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { constants } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { getSystemErrorName } from 'node:util';
import type { FileRange__Output } from '../../../proto';
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';
import { captureStderr, spawn } from '../linux/child-process';
import {
  decodeControl,
  encodeControl,
  type DescriptorRef,
  type DescriptorsResult__Output,
  type FoundFile,
  type Outputs,
  type PathsQuery,
  type SocketFilesQuery,
  type WatchesQuery,
} from '../wire/control';
import type { ChannelPlan } from './channel';
import { encodeFrame, FRAME, FrameReader, type Frame } from '../wire/frames';
import { describeExit, HelperRestarts, type CrashLog } from './helper-restarts';
import { ProcMemoryReader, type MemoryFile } from './proc-memory-reader';
import { SecurityLabels } from './security-labels';
import { encodeCommand, type CommandName, type RequestOf } from './user-file-commands';
import { attempt, readFileCredentials, readStat, type ProcFd } from '../linux/proc/proc';
import { readThreadTimes } from '../linux/proc/threads';
import type { FileUser } from '../linux/proc/credentials';
import { parseInternetSocket, parseUnixSockets, type UnixSockets } from '../linux/sockets';
import { chargedUidOf } from '../linux/subordinate-ids';
import type { ProcessRef } from '../linux/proc/process-ref';
import { readProcFile, unlessOutOfDescriptors } from '../linux/proc/read-text';

// How long a query may stay blocked. Most queries take less than a millisecond, and the command-line tools wait only 3 s for the
// agent.
const QUERY_TIMEOUT_MS = 1_000;
const POLL_INTERVAL_MS = 100;
const MAX_QUERY_MS = 10_000; // for a helper that is runnable but starved of CPU
const RUN_TIMEOUT_MS = 10_000;
const DISK_TIMEOUT_MS = 300_000; // a slow disk may have gigabytes of dirty pages to write
const BACKOFF_MS = 10_000; // how long a mount is skipped after a timeout
const MAX_RESTART_DELAY_MS = 100; // short, because a frozen process may be waiting for the query
const MAX_HELPERS = 16;
// Helpers that are blocked on a file server can survive SIGKILL, and any user can run such a server. At this
// number of stuck helpers for one user, new queries about the user's files time out immediately.
const MAX_STUCK_HELPERS = 16;
const NO_UID = -1;
// The results of one query. A user chooses the number of processes, mappings and sockets that a query lists.
const MAX_RESULT_BYTES = 32 << 20;
const RESULT_OVERHEAD_BYTES = 64;
export const MAX_DESCRIPTORS = 8192; // per process tree; a tree with more is refused

const SOCKET_ACTIONS = { park: 'PARK', restore: 'RESTORE', unlink: 'REMOVE' } as const;

/** Root's credentials, for unrestricted lookups. */
const ROOT: FileUser = { uid: 0, gid: 0, groups: [] };

/**
 * The open descriptors of each of several processes, or the reason why the descriptors could not be listed.
 */
export type OpenFiles =
  | {
      readonly open: readonly (readonly ProcFd[])[];
      /** The PIDs of the processes that have exited or gained privileges. Their lists are empty. */
      readonly rejected: readonly number[];
      /** The PIDs of the processes in which a thread has its own descriptors, working directory or namespace. */
      readonly withPrivateThread: readonly number[];
      /** True if a search for unlinked files has ended at one of its bounds. */
      readonly isTruncated?: boolean;
      /** The links of the unlinked files that a search has omitted, because their mounts do not respond. */
      readonly silentLinks?: readonly string[];
    }
  | { readonly reason: Refusal };

/** A process that resolves the paths of socket files, with the group that its tree was verified to have. */
export interface SocketOwner {
  readonly process: ProcessRef;
  readonly gid: number;
}

/** A descriptor of a process that the helper verifies. */
type ProcessDescriptor = ProcessRef & { readonly fd: number };

function encodeDescriptors(descriptors: readonly ProcessDescriptor[]): Buffer {
  return encodeControl('ExpectedDescriptors', {
    descriptors: descriptors.map((descriptor) => ({ process: descriptor, fd: descriptor.fd })),
  });
}

export type { FoundFile };

/** A query timed out. `partialResults` are the encoded results that had arrived. */
export class HelperTimeout extends RefusalError {
  constructor(readonly partialResults: readonly Buffer[]) {
    super(refusal('file-query-timeout'));
  }
}

/**
 * The pool of helpers, with one method per query. A method rejects if its query times out or has too many
 * results, unless stated otherwise.
 */
export class UserFiles {
  private readonly helpers = new Set<Helper>();
  private readonly idle = new Set<Helper>();
  private readonly waiters: ((helper: Helper) => void)[] = [];
  private readonly restarts: HelperRestarts;
  /** Maps each killed helper that has not exited to the UID of the helper's last query. */
  private readonly stuck = new Map<Helper, number>();
  private readonly backoffUntilMs = new Map<`${number}:${number}`, number>(); // by UID:MOUNT
  private kernelId: Promise<string> | undefined;
  /** Reads the /proc files that depend on a process's memory, such as cmdline. */
  readonly procMemory = new ProcMemoryReader((...args) => this.readProcFiles(...args));
  readonly labels = new SecurityLabels(
    new ProcMemoryReader((...args) =>
      (this.labelPool ??= new UserFiles(this.nativeDirectory)).readProcFiles(...args),
    ),
  );
  /** Every caller needs a label, so the reads of labels must not wait behind a user's slow queries. */
  private labelPool: UserFiles | undefined;

  constructor(
    private readonly nativeDirectory: string,
    log?: CrashLog,
  ) {
    this.restarts = new HelperRestarts('krg-user-files', log, MAX_RESTART_DELAY_MS);
  }

  /**
   * Lists the open descriptors of each process, in order. The helper verifies each process before and
   * after the listing. On a timeout, returns a refusal and skips the responsible mount for a while,
   * but only for the same user, who may have stopped the helper.
   *
   * @param filter the helper neither lists nor accesses other descriptors than those in a non-empty `onlyFds`,
   *   or with `onlyUnlinked` than those of deleted files and memfds
   */
  async descriptors(
    processes: readonly ProcessRef[],
    filter: { readonly onlyFds?: readonly number[]; readonly onlyUnlinked?: boolean } = {},
  ): Promise<OpenFiles> {
    const uid = chargedUidOf(uidOf(processes[0]));
    const request = encodeControl('DescriptorsQuery', {
      processes,
      ...filter,
      maxDescriptors: MAX_DESCRIPTORS,
      unresponsiveMounts: this.unresponsiveMounts(uid),
    });
    try {
      const results = await this.query(FRAME.queryDescriptors, request, 'DescriptorsResult', uid);
      return filter.onlyUnlinked === true ? readUnlinkedFiles(results) : readDescriptors(results);
    } catch (error) {
      if (!(error instanceof HelperTimeout)) throw error;
      const mount =
        error.partialResults
          .flatMap((result) => decodeControl('DescriptorsResult', result).checkingMount ?? [])
          .at(-1) ?? -1;
      this.backoffUntilMs.set(`${uid}:${mount}`, performance.now() + BACKOFF_MS);
      return { reason: refusal('file-system-timeout', { path: 'an open file' }) };
    }
  }

  private unresponsiveMounts(uid: number): number[] {
    for (const [key, untilMs] of this.backoffUntilMs)
      if (untilMs < performance.now()) this.backoffUntilMs.delete(key);
    return [...this.backoffUntilMs.keys()]
      .filter((key) => key.startsWith(`${uid}:`))
      .map((key) => Number(key.split(':')[1]));
  }

  /**
   * For each descriptor, returns the index of the first descriptor in its group with the same open file
   * description.
   */
  async compare(groups: readonly (readonly DescriptorRef[])[]): Promise<number[][]> {
    if (groups.length === 0) return [];
    const request = encodeControl('DescriptorGroups', {
      groups: groups.map((descriptors) => ({ descriptors })),
    });
    return (await this.query(FRAME.querySameFiles, request, 'FirstMatches')).map(({ indexes }) => [
      ...indexes,
    ]);
  }

  /**
   * Looks up paths with the credentials of `user`. The directory `root` acts as /, and
   * symbolic links cannot escape from that directory. An entry is undefined if the lookup fails. Rejects if a
   * file system does not respond.
   */
  find(
    user: FileUser | 'root',
    root: string,
    paths: readonly string[],
    withHead = false,
  ): Promise<(FoundFile | undefined)[]> {
    return this.lookUp({ user: user === 'root' ? ROOT : user, root: root || '/', paths, withHead });
  }

  /** Looks up paths in order, with the credentials of `user`. Reports a final symbolic link itself, like lstat(2). */
  findEntries(user: FileUser | 'root', paths: readonly string[]): Promise<(FoundFile | undefined)[]> {
    return this.lookUp({ user: user === 'root' ? ROOT : user, root: '/', paths, noFollow: true });
  }

  /**
   * Looks up paths that the kernel has reported, for files that root is to reopen on a user's behalf. If a
   * user other than root could have replaced a directory in the path, the file is reported as neither
   * readable nor writable.
   */
  findForRoot(root: string, paths: readonly string[]): Promise<(FoundFile | undefined)[]> {
    return this.lookUp({ user: ROOT, root: root || '/', paths, isRootOpened: true });
  }

  /**
   * Looks up /proc links that lead directly to an open file, such as `ProcFd.procPath`, with root's
   * credentials.
   */
  follow(paths: readonly string[], withHead = false): Promise<(FoundFile | undefined)[]> {
    return this.lookUp({ user: ROOT, paths, withHead });
  }

  /**
   * Like `follow`, but the kernel reports the access of `user`. Mode bits alone cannot tell, because an ACL
   * can deny what the bits grant.
   */
  followFor(user: FileUser, paths: readonly string[]): Promise<(FoundFile | undefined)[]> {
    return this.lookUp({ user, paths, isFollowedByRoot: true });
  }

  /**
   * Returns the window size and termios of the terminal behind a descriptor, formatted for `Channel.tty` in
   * proto/peer.proto. Returns undefined if the descriptor is closed, has been hung up or is not a terminal,
   * or if the process is not the expected one.
   */
  async terminal(process: ProcessRef, fd: number): Promise<string | undefined> {
    const request = encodeControl('ExpectedDescriptor', { process, fd });
    const [settings] = await this.query(FRAME.queryTerminal, request, 'TerminalSettings', uidOf(process));
    if (settings === undefined) return undefined;
    const { rows, columns, xPixels, yPixels } = settings.size;
    return [rows, columns, xPixels, yPixels, settings.termios.toString('hex')].join(':');
  }

  /**
   * Returns the value of `Channel.tty` for a channel of `process`.
   *
   * @throws {RefusalError} if the channel's terminal has been closed or hung up
   */
  async channelTerminal(process: ProcessRef, { kind, pid, fd, path }: ChannelPlan): Promise<string> {
    const settings = kind === 'tty' ? await this.terminal(process, fd) : '';
    if (settings === undefined) throw new RefusalError(refusal('terminal-hung-up', { pid, fd, path }));
    return settings;
  }

  /**
   * For files that a migrated process has open through homefs, krg's remote file system: returns the number
   * that the file server has assigned to the locks of each open file. An entry is empty if there are no
   * locks.
   */
  async lockNumbers(descriptors: readonly ProcessDescriptor[]): Promise<readonly string[]> {
    if (descriptors.length === 0) return [];
    const request = encodeDescriptors(descriptors);
    return (await this.query(FRAME.queryLockNumbers, request, 'LockNumber', uidOf(descriptors[0]))).map(
      ({ number }) => String(number ?? ''),
    );
  }

  /**
   * For each socket path, returns the creation time of the containing directory as Unix time in milliseconds.
   * The entry is 0 unless only the process's user can access the directory. The paths are resolved as
   * `owner` sees them.
   */
  privateSince(owner: SocketOwner, sockets: readonly string[]): Promise<number[]> {
    return this.actOnSocketFiles({ ...owner, action: 'INSPECT', paths: sockets });
  }

  /**
   * Changes the socket files of a process. `park` renames the files out of the way, `restore` renames them
   * back, and `unlink` removes them. Rejects if any change fails.
   */
  async changeSockets(
    action: 'park' | 'restore' | 'unlink',
    owner: SocketOwner,
    paths: readonly string[],
  ): Promise<void> {
    const replies = await this.actOnSocketFiles({ ...owner, action: SOCKET_ACTIONS[action], paths });
    const failed = replies.findIndex((error) => error !== 0);
    if (failed < 0) return;
    const errorName = getSystemErrorName(-(replies[failed] ?? 0));
    throw new Error(`cannot rename the socket file ${paths[failed] ?? ''} (${errorName})`);
  }

  /** Lists the Unix sockets in the network namespace of a process. */
  async unixSockets(process: ProcessRef): Promise<UnixSockets> {
    const request = encodeControl('ExpectedProcess', process);
    return parseUnixSockets(await this.query(FRAME.queryUnixSockets, request, 'UnixSocketInfo'));
  }

  /**
   * Returns the socket options that CRIU does not preserve, as "LEVEL.NAME=VALUE,..." for a tree's
   * description (proto/peer.proto). An entry is empty if the socket has no such options.
   */
  async socketOptions(descriptors: readonly ProcessDescriptor[]): Promise<readonly string[]> {
    if (descriptors.length === 0) return [];
    const request = encodeDescriptors(descriptors);
    return (await this.query(FRAME.queryOptions, request, 'SocketOptions', uidOf(descriptors[0]))).map(
      ({ options }) => options.map(({ level, name, value }) => `${level}.${name}=${value}`).join(','),
    );
  }

  /**
   * Returns the paths of the files that an inotify instance watches. Omits the watches that the helper cannot
   * examine, and all watches after the first 4096 or the first 0.5 s.
   */
  watchedFiles(query: WatchesQuery): Promise<Outputs['WatchedFile'][]> {
    return this.query(FRAME.queryWatches, encodeControl('WatchesQuery', query), 'WatchedFile');
  }

  /** Returns the ranges of memory-mapped files that are resident in the given processes. */
  async residentRanges(processes: readonly ProcessRef[]): Promise<FileRange__Output[]> {
    return this.query(
      FRAME.queryResident,
      encodeControl('ExpectedProcesses', { processes }),
      'ResidentRange',
    );
  }

  /**
   * Runs a command of krg-user-files. Resolves with the command's replies, for `decodeReplies`, or rejects with
   * the command's error message.
   */
  async run<Name extends CommandName>(
    name: Name,
    message: RequestOf<Name>,
    timeoutMs = RUN_TIMEOUT_MS,
  ): Promise<Buffer> {
    const request = encodeControl('CommandCall', { name, request: encodeCommand(name, message) });
    const [result] = await this.query(FRAME.queryRun, request, 'CommandResult', NO_UID, timeoutMs).catch(
      (error: unknown) => {
        throw error instanceof HelperTimeout
          ? new Error(`krg-user-files timed out after ${timeoutMs} ms`)
          : error;
      },
    );
    if (result?.hasSucceeded === true) return result.replies;
    const messages = (result?.output ?? '')
      .trim()
      .replaceAll(/^krg-user-files: /gm, '')
      .replaceAll('\n', '; ');
    throw new Error(messages || 'krg-user-files was killed');
  }

  /** Like `run`, for a command that waits for a disk. Uses a separate helper, so that no query has to wait. */
  async runAlone<Name extends CommandName>(name: Name, message: RequestOf<Name>): Promise<Buffer> {
    const pool = new UserFiles(this.nativeDirectory);
    return pool.run(name, message, DISK_TIMEOUT_MS).finally(() => pool.close());
  }

  /**
   * Clears the robust futex lists of frozen processes that are about to be killed because they continue as
   * copies elsewhere. Otherwise, other processes would get EOWNERDEAD for the mutexes that these processes
   * hold in shared memory. Errors are ignored.
   */
  async clearRobustLists(processes: readonly ProcessRef[]): Promise<void> {
    if (processes.length > 0) await this.run('clear-robust-lists', { processes }).catch(() => undefined);
  }

  /**
   * Reads a struct timespec from each address in a process's memory, and returns the values in milliseconds.
   * An entry is undefined if the address is unreadable, or if the process is not the expected one.
   */
  async readTimespecs(
    addresses: readonly (ProcessRef & { readonly address: bigint })[],
  ): Promise<(number | undefined)[]> {
    if (addresses.length === 0) return [];
    // An address that a number cannot hold exactly is not a user address.
    const toNumber = (address: bigint): number => (address <= Number.MAX_SAFE_INTEGER ? Number(address) : 0);
    const request = encodeControl('MemoryAddresses', {
      addresses: addresses.map(({ address, ...process }) => ({ process, address: toNumber(address) })),
    });
    return (await this.query(FRAME.queryTimespecs, request, 'Timespec')).map(({ ms }) => ms);
  }

  /** Returns an ID of the running kernel. Virtual nodes on one machine have the same ID. */
  kernel(): Promise<string> {
    return (this.kernelId ??= this.query(FRAME.queryBootId, undefined, 'BootId').then(
      ([result]) => result?.id ?? '',
    ));
  }

  private async lookUp(query: PathsQuery): Promise<(FoundFile | undefined)[]> {
    if (query.paths?.length === 0) return [];
    const [, holder] = /^\/proc\/(\d+)\//.exec(query.paths?.[0] ?? '') ?? [];
    const uid = holder === undefined ? NO_UID : uidOf({ outerPid: Number(holder) });
    return (await this.query(FRAME.queryPaths, encodeControl('PathsQuery', query), 'PathResult', uid)).map(
      ({ file }) => file,
    );
  }

  private async actOnSocketFiles(query: SocketFilesQuery): Promise<number[]> {
    const request = encodeControl('SocketFilesQuery', query);
    return (await this.query(FRAME.querySocketFiles, request, 'SocketFileResult')).map(({ value }) => value);
  }

  private async readProcFiles(
    name: MemoryFile,
    outerPids: readonly number[],
    maxBytes: number,
    expected: readonly ProcessRef[],
  ): Promise<Buffer[]> {
    const request = encodeControl('ProcFilesQuery', { name, outerPids, maxBytes, expected });
    const parts = outerPids.map((): Buffer[] => []);
    for (const { index, data } of await this.query(FRAME.queryProcFiles, request, 'ProcFilePart'))
      parts[index]?.push(data);
    return parts.map((list) => Buffer.concat(list));
  }

  private async query<Name extends keyof Outputs>(
    type: number,
    request: Buffer | undefined,
    resultName: Name,
    uid = NO_UID,
    timeoutMs = QUERY_TIMEOUT_MS,
  ): Promise<Outputs[Name][]> {
    const results = await this.exchange(encodeFrame(type, request), uid, timeoutMs);
    return results.map((result) => decodeControl(resultName, result));
  }

  /**
   * Sends an encoded query to a helper, and resolves with the encoded results. For relayed-files.ts.
   *
   * @param uid the user whose open files the helper accesses directly. `NO_UID` marks a query that cannot
   *   leave the helper stuck, because the query reads only kernel state or runs in a child process.
   */
  async exchange(frame: Buffer, uid: number, timeoutMs: number): Promise<Buffer[]> {
    if (this.stuck.size >= MAX_STUCK_HELPERS && this.countStuck(chargedUidOf(uid)) >= MAX_STUCK_HELPERS)
      throw new HelperTimeout([]);
    const helper = await this.acquireHelper();
    try {
      return await helper.query(frame, timeoutMs);
    } catch (error) {
      this.abandonHelper(helper, uid);
      throw error;
    } finally {
      this.releaseHelper(helper);
    }
  }

  private async acquireHelper(): Promise<Helper> {
    if (this.idle.size === 0 && this.restarts.remainingMs > 0) await delay(this.restarts.remainingMs);
    const [idle] = this.idle;
    if (idle !== undefined) this.idle.delete(idle);
    if (idle !== undefined || this.helpers.size < MAX_HELPERS) return idle ?? this.startHelper();
    return new Promise((resolve) => this.waiters.push(resolve)); // the running queries end or time out
  }

  private startHelper(): Helper {
    const helper = new Helper(join(this.nativeDirectory, 'krg-user-files'), (crash) => {
      if (crash !== undefined) this.restarts.recordCrash(crash);
      this.idle.delete(helper);
      this.helpers.delete(helper);
      this.stuck.delete(helper);
    });
    this.helpers.add(helper);
    return helper;
  }

  // Counts a failed helper as stuck until it exits, which happens as soon as the kernel unblocks the process.
  private abandonHelper(helper: Helper, uid: number): void {
    if (this.helpers.delete(helper)) this.stuck.set(helper, chargedUidOf(uid));
  }

  private countStuck(account: number): number {
    return [...this.stuck.values()].filter((uid) => uid === account).length;
  }

  // Passes the helper to the next waiting query, or starts a replacement if the helper is gone.
  private releaseHelper(helper: Helper): void {
    const next = this.waiters.shift();
    const isAlive = this.helpers.has(helper);
    if (next !== undefined) next(isAlive ? helper : this.startHelper());
    else if (isAlive) this.idle.add(helper);
  }

  close(): void {
    this.labelPool?.close();
    for (const helper of this.helpers) helper.end();
  }
}

function uidOf(process: { readonly outerPid: number } | undefined): number {
  return readFileCredentials(process?.outerPid ?? 0).uid;
}

/** One `krg-user-files serve` process, which handles one query at a time. */
class Helper {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly readStderr: () => string;
  private onFrame: (frame: Frame) => void = () => undefined;

  /** `ended` receives the reason for a crash, or undefined if the agent has ended or killed the helper. */
  constructor(program: string, ended: (crash: string | undefined) => void) {
    this.child = spawn(program, ['serve'], { stdio: 'pipe' });
    this.readStderr = captureStderr(this.child);
    this.child.stdin.on('error', () => undefined); // the `exit` event reports the failure
    this.child.once('error', ({ message }) => ended(message));
    this.child.once('exit', (code, signal) =>
      ended(code === 0 || this.child.killed ? undefined : describeExit(code, signal)),
    );
    const reader = new FrameReader();
    this.child.stdout.on('data', (bytes: Buffer) => {
      try {
        for (const frame of reader.push(bytes)) this.onFrame(frame);
      } catch {
        this.child.kill('SIGKILL'); // the framing is lost; the `exit` event fails the query
      }
    });
    this.child.unref();
  }

  /** Sends an encoded frame, and resolves with the payloads of the results. */
  query(request: Buffer, timeoutMs: number): Promise<Buffer[]> {
    const results: Buffer[] = [];
    let resultBytes = 0;
    return new Promise((resolve, reject) => {
      const fail = (): void => {
        clearTimeout(timer);
        reject(new Error(this.readStderr() || 'krg-user-files exited'));
      };
      const abort = (error: Error): void => {
        clearTimeout(timer);
        this.onFrame = () => undefined;
        this.child.off('exit', fail).off('error', fail).kill('SIGKILL');
        reject(error);
      };
      const maxMs = Math.max(MAX_QUERY_MS, timeoutMs);
      let [activity, idlePolls, polls] = ['', 0, 0];
      // Times out only after `timeoutMs` without any activity, or after `MAX_QUERY_MS`. On a busy machine,
      // a healthy query can spend seconds waiting for a CPU. The helper also waits while the agent is
      // too busy to read the results, so the idle time is counted in polls, between which the agent reads.
      const checkProgress = (): void => {
        const current = unlessOutOfDescriptors(() => activityOf(this.child.pid ?? 0));
        [activity, idlePolls] = [current ?? '', current === activity ? idlePolls + 1 : 0];
        if (idlePolls * POLL_INTERVAL_MS < timeoutMs && ++polls * POLL_INTERVAL_MS < maxMs) {
          timer = setTimeout(checkProgress, POLL_INTERVAL_MS);
          return;
        }
        abort(new HelperTimeout(results));
      };
      let timer = setTimeout(checkProgress, POLL_INTERVAL_MS);
      this.child.once('exit', fail).once('error', fail);
      this.onFrame = ({ type, payload }) => {
        resultBytes += RESULT_OVERHEAD_BYTES + payload.length;
        if (resultBytes > MAX_RESULT_BYTES) return abort(new RefusalError(refusal('too-much-to-inspect')));
        if (type === FRAME.queryResult) return void results.push(payload);
        // A helper that has lost the framing must not serve another query.
        if (type !== FRAME.queryEnd || payload.length > 0)
          return abort(new Error(`krg-user-files sent an invalid frame of type ${type}`));
        clearTimeout(timer);
        this.child.off('exit', fail).off('error', fail);
        resolve(results);
      };
      this.child.stdin.write(request);
    });
  }

  end(): void {
    this.child.stdin.end();
  }
}

// Returns a value that changes whenever the helper or one of its children has run, or undefined while one of
// them is runnable. The helper forks a child for each lookup with a user's credentials.
function activityOf(pid: number): string | undefined {
  if (readStat(pid)?.state === 'R') return undefined;
  const children = attempt(() => readProcFile(`/proc/${pid}/task/${pid}/children`)) ?? '';
  const activities = (children.match(/\d+/g) ?? []).map((child) => activityOf(Number(child)));
  return activities.includes(undefined) ? undefined : JSON.stringify([readThreadTimes(pid, pid), activities]);
}

function statFailureReason(link: string, errno: number): Refusal {
  return errno === constants.errno.ETIMEDOUT
    ? refusal('file-system-timeout', { path: link })
    : refusal('file-stat-failed', { path: link, error: getSystemErrorName(-errno) });
}

function readDescriptors(results: readonly DescriptorsResult__Output[]): OpenFiles {
  const processes: ProcFd[][] = [];
  const rejected: number[] = [];
  const withPrivateThread: number[] = [];
  let pid = 0;
  for (const { isTooMany, isRejected, hasPrivateThread, outerPid, open } of results) {
    if (isTooMany === true) return { reason: refusal('too-many-descriptors', { limit: MAX_DESCRIPTORS }) };
    if (outerPid !== undefined) {
      pid = outerPid;
      processes.push([]);
    }
    if (isRejected === true) {
      rejected.push(pid);
      processes.at(-1)?.splice(0);
    }
    if (hasPrivateThread === true) withPrivateThread.push(pid);
    if (open === undefined) continue;
    const { error, internet, ...fields } = open;
    if (error !== 0) return { reason: statFailureReason(open.link, error) };
    processes.at(-1)?.push({
      ...fields,
      internet: internet && parseInternetSocket(internet),
      procPath: `/proc/${pid}/fd/${open.fd}`,
    });
  }
  return { open: processes, rejected, withPrivateThread };
}

// The preflight refuses a tree with a file for which stat(2) fails, such as a stale NFS file. An outside
// process therefore cannot share such a file with a migrating tree.
function readUnlinkedFiles(results: readonly DescriptorsResult__Output[]): OpenFiles {
  const files = readDescriptors(
    results.filter(({ isTooMany, open }) => isTooMany !== true && (open?.error ?? 0) === 0),
  );
  if ('reason' in files) return files;
  return {
    ...files,
    isTruncated: results.some(({ isTooMany }) => isTooMany),
    silentLinks: results.flatMap(({ open }) => (open?.error === constants.errno.ETIMEDOUT ? open.link : [])),
  };
}
