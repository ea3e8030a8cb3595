// Files that belong to users, as krg-user-files tells of them: the agent itself neither opens nor stats one. A file
// system may let whoever asks wait for ever; then krg-user-files waits, and is ended.
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { bytesOf, textOf } from '../../../proto/byte-text';
import { constants } from 'node:os';
import { join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import type { FileRange__Output } from '../../../proto';
import { refusal, RefusalError, type Refusal } from '../../../proto/errors';
import { captureStderr, spawn } from '../linux/child-process';
import { ProcMemoryReader } from './proc-memory-reader';
import { readStat, type ProcFd } from '../linux/proc/proc';
import type { FileUser } from '../linux/proc/credentials';
import { parseInternetSocket, parseUnixSockets, type UnixSockets } from '../linux/sockets';

const QUERY_TIMEOUT_MS = 1_000; // for one question; most take less than one millisecond, and tools wait for 3 s
const POLL_INTERVAL_MS = 100;
const MAX_QUERY_MS = 10_000; // for one that finds no CPU on a busy machine
const RUN_TIMEOUT_MS = 10_000;
const DONE = /(?:^|\n)0$/; // native/user-files/queries.c
const BACKOFF_MS = 10_000; // a file system that did not answer is not asked again for so long
const MAX_HELPERS = 16; // at a time
const MAX_STUCK_HELPERS = 16; // that wait for dead servers, and may outlive their signals
const MAX_DESCRIPTORS = 8192; // of one unit: more are not looked at

/** Who may look everywhere. */
const ROOT: FileUser = { uid: 0, gid: 0, groups: [] };

/** What each of several processes has open, or why that cannot be told: a sentence about them without an end. */
export type OpenFiles = { readonly open: readonly (readonly ProcFd[])[] } | { readonly reason: Refusal };

/** What is there under a name. */
export interface FoundFile {
  readonly mountId: number;
  readonly dev: number;
  readonly inode: number;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly sizeBytes: number;
  /** Of its last change, in seconds. */
  readonly changed: string;
  /** It is a regular file that this user may execute. */
  readonly isExecutable: boolean;
  /** What this user may open it for. */
  readonly mayRead: boolean;
  readonly mayWrite: boolean;
  /** Its name without links. */
  readonly path: string;
  /** The first 64 KiB of a regular file, where they were asked for and may be read. */
  readonly head: Buffer;
}

/** Did not answer in time. `heard`: what it said until then. */
class HelperTimeout extends RefusalError {
  constructor(readonly partialRecords: readonly string[]) {
    super(refusal('file-query-timeout'));
  }
}

export class UserFiles {
  private readonly helpers = new Set<Helper>();
  private readonly idle = new Set<Helper>();
  private readonly waiters: ((helper: Helper) => void)[] = [];
  private stuckCount = 0;
  private readonly backoffUntilMs = new Map<number, number>();
  private kernelId: Promise<string> | undefined;
  /** What the kernel reads in the memory of processes. */
  readonly quota = new ProcMemoryReader((args) => this.query(args));

  constructor(private readonly nativeDirectory: string) {}

  /** What these processes have open, by their PIDs here and in this order. */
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

  /** Of each group "PID FD PID FD ...", for every descriptor, the index of the first with the same open file. */
  async compare(groups: readonly string[]): Promise<number[][]> {
    if (groups.length === 0) return [];
    return (await this.query(['same-files', ...groups])).map((line) => line.split(' ').map(Number));
  }

  /**
   * What is there under these names for this user (null: root); undefined where he finds nothing. `root`: the
   * directory that stands for /, of which no link leads out. Rejects when a file system does not answer.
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
   * What root finds there under names that the kernel has told. Where somebody else could have exchanged a
   * directory on the way it may be opened for nothing.
   */
  async findForRoot(root: string, names: readonly string[]): Promise<(FoundFile | undefined)[]> {
    if (names.length === 0) return [];
    return readFound(await this.query(['root-opened', '0 0', root === '' ? '/' : root, ...names]));
  }

  /** The same for names in /proc that lead to the very file (`at` of ProcFd), with root's rights. */
  follow(names: readonly string[], withHead = false): Promise<(FoundFile | undefined)[]> {
    return this.statFiles(ROOT, '-', names, withHead);
  }

  /** Settings of the terminal behind a descriptor, as START's tty= wants them. Rejects when it is none. */
  async terminal(outerPid: number, fd: number): Promise<string> {
    const [settings = ''] = await this.query(['terminals', `${outerPid} ${fd}`]);
    if (settings === '') throw new Error(`descriptor ${fd} is no longer a terminal`);
    return settings;
  }

  /** The numbers that its home has for the locks of these open files, as text; empty where there is none. */
  async lockNumbers(
    open: readonly { readonly outerPid: number; readonly fd: number }[],
  ): Promise<readonly string[]> {
    return open.length === 0
      ? []
      : this.query(['locks', ...open.map(({ outerPid, fd }) => `${outerPid} ${fd}`)]);
  }

  /**
   * Since when the directories around these sockets have been there, in ms since 1970, where they are open to their
   * user alone; else 0. The paths are those that this process has.
   */
  async privateSince(outerPid: number, sockets: readonly string[]): Promise<number[]> {
    const replies = await this.query(['sockets', ...sockets.map((path) => `${outerPid} inspect ${path}`)]);
    return replies.map(Number);
  }

  /** Gives socket files of a process other names, `aside`, or takes that `back`, or makes an `end` of them. */
  async changeSockets(
    how: 'park' | 'restore' | 'unlink',
    outerPid: number,
    paths: readonly string[],
  ): Promise<void> {
    const replies = await this.query(['sockets', ...paths.map((path) => `${outerPid} ${how} ${path}`)]);
    const failed = replies.findIndex((error) => error !== '0');
    if (failed < 0) return;
    const errorName = getSystemErrorName(-Number(replies[failed] || constants.errno.ESRCH));
    throw new Error(`cannot rename the socket file ${paths[failed] ?? ''} (${errorName})`);
  }

  /** Of the network that this process has. */
  async unixSockets(outerPid: number): Promise<UnixSockets> {
    return parseUnixSockets(await this.query(['unix', String(outerPid)]));
  }

  /** Options of these sockets that CRIU forgets, as `options` of krg-user-files wants them; empty where there are none. */
  async socketOptions(
    open: readonly { readonly outerPid: number; readonly fd: number }[],
  ): Promise<readonly string[]> {
    if (open.length === 0) return [];
    const replies = await this.query(['options', ...open.map(({ outerPid, fd }) => `${outerPid} ${fd}`)]);
    return replies.map((options) => (options === '-' ? '' : options));
  }

  /** What these processes have in memory of files that are mapped there. */
  async residentRanges(outerPids: readonly number[]): Promise<FileRange__Output[]> {
    const replies = await this.query(['resident', ...outerPids.map(String)]);
    return replies.map((range) => {
      const [offset, bytes, ...path] = range.split(' ');
      return { path: path.join(' '), offset: Number(offset), bytes: Number(bytes) };
    });
  }

  /** Runs a command of krg-user-files (native/user-files/main.c). Resolves with what it warns of, rejects with why it has failed. */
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
   * For frozen processes that are to be killed, and live on as other copies: others must not hear that who had locked
   * memory which they share has died.
   */
  async clearRobustLists(outerPids: readonly number[]): Promise<void> {
    if (outerPids.length > 0)
      await this.run(['clear-robust-lists', ...outerPids.map(String)]).catch(() => undefined);
  }

  /** The times of so many ms that stand in the memory of processes; undefined where there is none. */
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

  /** Names the kernel that runs here, which several nodes of one machine have in common. */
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

  // What other nodes say of a program is among the words, and behind a NUL would stand a question of theirs to root.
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
    if (this.stuckCount >= MAX_STUCK_HELPERS) throw new Error('too many file systems are not responding');
    const [idle] = this.idle;
    if (idle !== undefined) this.idle.delete(idle);
    if (idle !== undefined || this.helpers.size < MAX_HELPERS) return idle ?? this.startHelper();
    return new Promise((resolve) => this.waiters.push(resolve)); // none is busy for longer than the limit
  }

  private startHelper(): Helper {
    const helper = new Helper(join(this.nativeDirectory, 'krg-user-files'), () => {
      this.idle.delete(helper);
      if (!this.helpers.delete(helper)) this.stuckCount--;
    });
    this.helpers.add(helper);
    return helper;
  }

  // It ends as soon as the kernel lets it.
  private abandonHelper(helper: Helper): void {
    if (this.helpers.delete(helper)) this.stuckCount++;
  }

  // To who waits for one; another takes the place of one that is gone.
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

/** A krg-user-files that answers one question after the other. */
class Helper {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly readStderr: () => string;
  private chunks: Buffer[] = [];
  private onData: () => void = () => undefined;

  constructor(program: string, ended: () => void) {
    this.child = spawn(program, ['serve'], { stdio: 'pipe' });
    this.readStderr = captureStderr(this.child);
    this.child.stdin.on('error', () => undefined); // its end is heard of by `exit`
    this.child.once('exit', ended).once('error', ended);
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
      // Who wants nothing but a CPU waits for no file system; and its answer may be here, unread by a busy agent.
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
        const end = Buffer.concat(this.chunks.slice(-2)).subarray(-2); // an empty record, or nothing but one
        if (end.some((byte) => byte !== 0)) return;
        clearTimeout(timer);
        this.child.off('exit', fail).off('error', fail);
        resolve(this.records().slice(0, -2));
      };
      this.child.stdin.write(bytesOf([...args, '', ''].join('\0')));
    });
  }

  // Names in them are in any encoding.
  private records(): string[] {
    return textOf(Buffer.concat(this.chunks)).split('\0');
  }

  end(): void {
    this.child.stdin.end();
  }
}

const DESCRIPTOR_FIELDS = 14; // of a descriptor, before its link
const NO_LOCKS = '-';

function statFailureReason(link: string, failed: number): Refusal {
  return failed === constants.errno.ETIMEDOUT
    ? refusal('file-system-timeout', { path: link })
    : refusal('file-stat-failed', { path: link, error: getSystemErrorName(-failed) });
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

// In the order of native/user-files/descriptors.c.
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
      failed,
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
      failed !== '0'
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
