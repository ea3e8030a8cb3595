// Files that belong to users, as krg-files tells of them: the agent itself neither opens nor stats one. A file
// system may let whoever asks wait for ever; then krg-files waits, and is ended.
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { bytesOf, textOf } from '../../proto/byte-text';
import { constants } from 'node:os';
import { join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import type { FileRange__Output } from '../../proto';
import { refusal, type Refusal } from '../../proto/errors';
import { hearStderr, spawn } from '../linux/child-process';
import { MemoryTexts } from './memory-texts';
import { readStat, type ProcFd } from '../linux/proc/proc';
import type { FileUser } from '../linux/proc/user-rights';
import { internetSocket, parseUnixSockets, type UnixSockets } from '../linux/sockets';

const LIMIT_MS = 1_000; // for one question; most take less than one millisecond, and tools wait for 3 s
const LOOK_AGAIN_MS = 100;
const MOST_MS = 10_000; // for one that finds no CPU on a busy machine
const RUN_LIMIT_MS = 10_000;
const DONE = /(?:^|\n)0$/; // native/files/answer.c
const SILENT_MS = 10_000; // a file system that did not answer is not asked again for so long
const MOST_HELPERS = 16; // at a time
const MOST_STUCK = 16; // that wait for dead servers, and may outlive their signals
const MOST_DESCRIPTORS = 8192; // of one unit: more are not looked at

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
  readonly beginning: Buffer;
}

/** Did not answer in time. `heard`: what it said until then. */
class Silence extends Error {
  constructor(readonly heard: readonly string[]) {
    super('the file system of one of its files does not answer');
  }
}

export class UserFiles {
  private readonly all = new Set<Helper>();
  private readonly idle = new Set<Helper>();
  private readonly waiting: ((helper: Helper) => void)[] = [];
  private stuck = 0;
  private readonly silentUntil = new Map<number, number>();
  private kernelId: Promise<string> | undefined;
  /** What the kernel reads in the memory of processes. */
  readonly memory = new MemoryTexts((words) => this.ask(words));

  constructor(private readonly nativeDirectory: string) {}

  /** What these processes have open, by their PIDs here and in this order. */
  async descriptors(hostPids: readonly number[]): Promise<OpenFiles> {
    const wanted = [MOST_DESCRIPTORS, ...hostPids].join(' ');
    try {
      return readDescriptors(await this.ask(['descriptors', wanted, ...this.silent()]));
    } catch (error) {
      if (!(error instanceof Silence)) throw error;
      const mount = Number(
        error.heard
          .filter((record) => record.startsWith('asking '))
          .at(-1)
          ?.split(' ')[1] ?? -1,
      );
      this.silentUntil.set(mount, performance.now() + SILENT_MS);
      return { reason: refusal('file-system-timeout', { path: 'an open file' }) };
    }
  }

  private silent(): string[] {
    for (const [mount, untilMs] of this.silentUntil)
      if (untilMs < performance.now()) this.silentUntil.delete(mount);
    return [...this.silentUntil.keys()].map(String);
  }

  /** Of each group "PID FD PID FD ...", for every descriptor, the index of the first with the same open file. */
  async compare(groups: readonly string[]): Promise<number[][]> {
    if (groups.length === 0) return [];
    return (await this.ask(['same', ...groups])).map((line) => line.split(' ').map(Number));
  }

  /**
   * What is there under these names for this user (null: root); undefined where he finds nothing. `root`: the
   * directory that stands for /, of which no link leads out. Rejects when a file system does not answer.
   */
  find(
    user: FileUser | null,
    root: string,
    names: readonly string[],
    withBeginning = false,
  ): Promise<(FoundFile | undefined)[]> {
    return this.look(user ?? ROOT, root === '' ? '/' : root, names, withBeginning);
  }

  /**
   * What root finds there under names that the kernel has told. Where somebody else could have exchanged a
   * directory on the way it may be opened for nothing.
   */
  async findForRoot(root: string, names: readonly string[]): Promise<(FoundFile | undefined)[]> {
    if (names.length === 0) return [];
    return readFound(await this.ask(['entrusted', '0 0', root === '' ? '/' : root, ...names]));
  }

  /** The same for names in /proc that lead to the very file (`at` of ProcFd), with root's rights. */
  follow(names: readonly string[], withBeginning = false): Promise<(FoundFile | undefined)[]> {
    return this.look(ROOT, '-', names, withBeginning);
  }

  /** Settings of the terminal behind a descriptor, as START's tty= wants them. Rejects when it is none. */
  async terminal(hostPid: number, fd: number): Promise<string> {
    const [settings = ''] = await this.ask(['terminals', `${hostPid} ${fd}`]);
    if (settings === '') throw new Error(`its descriptor ${fd} is no terminal any more`);
    return settings;
  }

  /** The numbers that its home has for the locks of these open files, as text; empty where there is none. */
  async lockNumbers(
    open: readonly { readonly hostPid: number; readonly fd: number }[],
  ): Promise<readonly string[]> {
    return open.length === 0 ? [] : this.ask(['locks', ...open.map(({ hostPid, fd }) => `${hostPid} ${fd}`)]);
  }

  /**
   * Since when the directories around these sockets have been there, in ms since 1970, where they are open to their
   * user alone; else 0. The paths are those that this process has.
   */
  async privateSince(hostPid: number, sockets: readonly string[]): Promise<number[]> {
    const told = await this.ask(['sockets', ...sockets.map((path) => `${hostPid} look ${path}`)]);
    return told.map(Number);
  }

  /** Gives socket files of a process other names, `aside`, or takes that `back`, or makes an `end` of them. */
  async changeSockets(
    how: 'aside' | 'back' | 'end',
    hostPid: number,
    paths: readonly string[],
  ): Promise<void> {
    const told = await this.ask(['sockets', ...paths.map((path) => `${hostPid} ${how} ${path}`)]);
    const failed = told.findIndex((error) => error !== '0');
    if (failed < 0) return;
    const why = getSystemErrorName(-Number(told[failed] || constants.errno.ESRCH));
    throw new Error(`its socket ${paths[failed] ?? ''} cannot get another name (${why})`);
  }

  /** Of the network that this process has. */
  async unixSockets(hostPid: number): Promise<UnixSockets> {
    return parseUnixSockets(await this.ask(['unix', String(hostPid)]));
  }

  /** Options of these sockets that CRIU forgets, as `options` of krg-files wants them; empty where there are none. */
  async socketOptions(
    open: readonly { readonly hostPid: number; readonly fd: number }[],
  ): Promise<readonly string[]> {
    if (open.length === 0) return [];
    const told = await this.ask(['options', ...open.map(({ hostPid, fd }) => `${hostPid} ${fd}`)]);
    return told.map((options) => (options === '-' ? '' : options));
  }

  /** What these processes have in memory of files that are mapped there. */
  async resident(hostPids: readonly number[]): Promise<FileRange__Output[]> {
    const told = await this.ask(['resident', ...hostPids.map(String)]);
    return told.map((range) => {
      const [offset, bytes, ...path] = range.split(' ');
      return { path: path.join(' '), offset: Number(offset), bytes: Number(bytes) };
    });
  }

  /** Runs a command of krg-files (native/files/main.c). Resolves with what it warns of, rejects with why it has failed. */
  async run(words: readonly string[], limitMs = RUN_LIMIT_MS): Promise<string> {
    const line = ['krg-files', ...words].map((word) => `=${word}`);
    const told = await this.ask(['run', ...line], limitMs).catch((error: unknown) => {
      throw error instanceof Silence ? new Error('handing it over takes too long') : error;
    });
    const [said = ''] = told;
    const sentences = said
      .replace(DONE, '')
      .trim()
      .replaceAll(/^krg-files: /gm, '')
      .replaceAll('\n', '; ');
    if (!DONE.test(said)) throw new Error(sentences || 'krg-files was ended');
    return sentences;
  }

  /**
   * For frozen processes that are to be killed, and live on as other copies: others must not hear that who had locked
   * memory which they share has died.
   */
  async forgetLocks(hostPids: readonly number[]): Promise<void> {
    if (hostPids.length > 0) await this.run(['forget', ...hostPids.map(String)]).catch(() => undefined);
  }

  /** The times of so many ms that stand in the memory of processes; undefined where there is none. */
  async times(
    places: readonly { readonly hostPid: number; readonly address: bigint }[],
  ): Promise<(number | undefined)[]> {
    if (places.length === 0) return [];
    const told = await this.ask(['times', ...places.map(({ hostPid, address }) => `${hostPid} ${address}`)]);
    return told.map((ms) => (ms === '' ? undefined : Number(ms)));
  }

  /** Names the kernel that runs here, which several nodes of one machine have in common. */
  kernel(): Promise<string> {
    return (this.kernelId ??= this.ask(['kernel']).then(([id = '']) => id));
  }

  private async look(
    { uid, gid, groups }: FileUser,
    root: string,
    names: readonly string[],
    withBeginning: boolean,
  ): Promise<(FoundFile | undefined)[]> {
    if (names.length === 0) return [];
    const words = withBeginning ? names.map((name) => `+${name}`) : names;
    return readFound(await this.ask(['files', [uid, gid, ...groups].join(' '), root, ...words]));
  }

  // What other nodes say of a program is among the words, and behind a NUL would stand a question of theirs to root.
  private async ask(words: readonly string[], limitMs = LIMIT_MS): Promise<string[]> {
    if (words.some((word) => word.includes('\0'))) throw new Error('krg-files cannot be asked with a NUL');
    const helper = await this.take();
    try {
      return await helper.ask(words, limitMs);
    } catch (error) {
      this.drop(helper);
      throw error;
    } finally {
      this.pass(helper);
    }
  }

  private async take(): Promise<Helper> {
    if (this.stuck >= MOST_STUCK) throw new Error('too many file systems do not answer');
    const [idle] = this.idle;
    if (idle !== undefined) this.idle.delete(idle);
    if (idle !== undefined || this.all.size < MOST_HELPERS) return idle ?? this.start();
    return new Promise((resolve) => this.waiting.push(resolve)); // none is busy for longer than the limit
  }

  private start(): Helper {
    const helper = new Helper(join(this.nativeDirectory, 'krg-files'), () => {
      this.idle.delete(helper);
      if (!this.all.delete(helper)) this.stuck--;
    });
    this.all.add(helper);
    return helper;
  }

  // It ends as soon as the kernel lets it.
  private drop(helper: Helper): void {
    if (this.all.delete(helper)) this.stuck++;
  }

  // To who waits for one; another takes the place of one that is gone.
  private pass(helper: Helper): void {
    const next = this.waiting.shift();
    const isThere = this.all.has(helper);
    if (next !== undefined) next(isThere ? helper : this.start());
    else if (isThere) this.idle.add(helper);
  }

  close(): void {
    for (const helper of this.all) helper.end();
  }
}

/** A krg-files that answers one question after the other. */
class Helper {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly said: () => string;
  private heard: Buffer[] = [];
  private hear: () => void = () => undefined;

  constructor(program: string, ended: () => void) {
    this.child = spawn(program, ['answer'], { stdio: 'pipe' });
    this.said = hearStderr(this.child);
    this.child.stdin.on('error', () => undefined); // its end is heard of by `exit`
    this.child.once('exit', ended).once('error', ended);
    this.child.stdout.on('data', (bytes: Buffer) => {
      this.heard.push(bytes);
      this.hear();
    });
    this.child.unref();
  }

  ask(words: readonly string[], limitMs: number): Promise<string[]> {
    this.heard = [];
    return new Promise((resolve, reject) => {
      const fail = (): void => {
        clearTimeout(timer);
        reject(new Error(this.said() || 'krg-files ended'));
      };
      const askedMs = performance.now();
      let wasWaiting = false;
      // Who wants nothing but a CPU waits for no file system; and its answer may be here, unread by a busy agent.
      const look = (): void => {
        const isWaiting = readStat(this.child.pid ?? 0)?.state !== 'R';
        if ((!isWaiting || !wasWaiting) && performance.now() - askedMs < MOST_MS) {
          wasWaiting = isWaiting;
          timer = setTimeout(look, LOOK_AGAIN_MS);
          return;
        }
        this.child.off('exit', fail).off('error', fail).kill('SIGKILL');
        reject(new Silence(this.records()));
      };
      let timer = setTimeout(look, limitMs);
      this.child.once('exit', fail).once('error', fail);
      this.hear = () => {
        const end = Buffer.concat(this.heard.slice(-2)).subarray(-2); // an empty record, or nothing but one
        if (end.some((byte) => byte !== 0)) return;
        clearTimeout(timer);
        this.child.off('exit', fail).off('error', fail);
        resolve(this.records().slice(0, -2));
      };
      this.child.stdin.write(bytesOf([...words, '', ''].join('\0')));
    });
  }

  // Names in them are in any encoding.
  private records(): string[] {
    return textOf(Buffer.concat(this.heard)).split('\0');
  }

  end(): void {
    this.child.stdin.end();
  }
}

const FACTS = 14; // of a descriptor, before its link
const NO_LOCKS = '-';

function unseenReason(link: string, failed: number): Refusal {
  return failed === constants.errno.ETIMEDOUT
    ? refusal('file-system-timeout', { path: link })
    : refusal('file-stat-failed', { path: link, error: getSystemErrorName(-failed) });
}

function readDescriptors(records: readonly string[]): OpenFiles {
  if (records.at(-1) === 'many')
    return { reason: refusal('too-many-descriptors', { limit: MOST_DESCRIPTORS }) };
  const open: ProcFd[][] = [];
  let pid = '';
  for (const record of records) {
    if (record.startsWith('of ')) {
      pid = record.slice('of '.length);
      open.push([]);
    }
    if (!/^\d/.test(record)) continue;
    const words = record.split(' ');
    const link = words.slice(FACTS).join(' ');
    if (words[1] !== '0') return { reason: unseenReason(link, Number(words[1])) };
    open.at(-1)?.push({ ...readDescriptor(words, link), at: `/proc/${pid}/fd/${words[0]}` });
  }
  return { open };
}

// In the order of native/files/descriptors.c.
function readDescriptor(words: readonly string[], link: string): Omit<ProcFd, 'at'> {
  const number = (index: number): number => Number(words[index]);
  const locks = words[FACTS - 1] ?? NO_LOCKS;
  const isSocket = link.startsWith('socket:[');
  const [name, ...about] = isSocket ? words.slice(FACTS) : [link];
  return {
    fd: number(0),
    link: name ?? link,
    internet: about.length > 0 ? internetSocket(about) : undefined,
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
    names: number(12),
    locks: locks === NO_LOCKS ? [] : locks.split(','),
  };
}

function readFound(records: readonly string[]): (FoundFile | undefined)[] {
  const files: (FoundFile | undefined)[] = [];
  let beginning = Buffer.alloc(0);
  for (const record of records) {
    if (record.startsWith('=')) {
      beginning = Buffer.from(record.slice(1), 'hex');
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
            beginning,
          },
    );
    beginning = Buffer.alloc(0);
  }
  return files;
}
