// Locks that programs of this home have elsewhere on its files: the krg-homefs that serves the files holds them, and they
// go from one to the next when their program moves.
import type { FileLock, Refusal } from '../../../proto';
import type { Peers } from '../../cluster/rpc/peers';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import { textOf } from '../../../proto/byte-text';
import { refusal } from '../../../proto/errors';
import { FRAME } from '../../platform/native/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { NativeSockets } from '../../platform/native/native-sockets';
import type { UserFiles } from '../../platform/native/user-files';
import type { FileServers, RunningServer } from './file-servers';
import { encodePids, sendArrivalOutcome } from './endpoint';

const LOCKS_TIMEOUT_MS = 2000;
const ARRIVED_AT_HOME = 2; // native/homefs/home/incoming-locks.c

/** Processes of a unit that moves, and what some of them have locked files by. */
type Holder = Pick<NodeProcess, 'pid' | 'outerPid'>;

type Server = Pick<RunningServer, 'id' | 'number' | 'link'>;

/** Of the file servers as much as locks need. */
interface Servers extends Pick<FileServers, 'sandboxIdOf'> {
  findServer(matches: (server: Server) => boolean): Promise<Server | undefined>;
  serverOf(pid: number): Promise<Server | undefined>;
  pendingServerOf(pid: number): Server | undefined;
}

/** A unit on its way with locks. */
interface PendingHandover {
  readonly server: Server;
  readonly processes: readonly number[];
}

export class HomeLocks {
  private readonly pendingHandovers = new Map<number, PendingHandover>();

  constructor(
    private readonly home: {
      readonly nativeSockets: Pick<NativeSockets, 'address'>;
      readonly files: Pick<UserFiles, 'run'>;
      readonly peers: Pick<Peers, 'self'>;
    },
    private readonly servers: Servers,
  ) {}

  /** Those that programs in this room have on their files. */
  async listInSandbox(sandboxId: string): Promise<FileLock[]> {
    const link = (await this.servers.findServer(({ id }) => id === sandboxId))?.link;
    return link === undefined ? [] : listLocks(link);
  }

  /** Has the server for where a unit of this home goes hold the locks that its frozen processes have, and `others`. */
  async takeFromLocal(
    processes: readonly Holder[],
    descriptors: readonly ProcessFd[],
    extraArgs: readonly string[],
  ): Promise<void> {
    const outerPids = new Map(processes.map(({ pid, outerPid }) => [pid, outerPid]));
    // POSIX locks are their process's own: for reading two can have them.
    const wanted = descriptors
      .filter(({ fd }) => fd.locks.some((kind) => kind !== 'POSIX'))
      .map(({ pid, fd }) => `${pid}:${fd.fd}:${outerPids.get(pid)}:${Number(fd.locks.includes('FLOCK'))}`);
    const pids = processes.map(({ pid }) => pid);
    await this.handOver(pids, '', [...wanted, ...extraArgs]);
  }

  /**
   * The same for a unit that is away and goes on to `target`. One that comes home takes them itself, and need only be
   * let. Resolves with why it cannot.
   */
  async passToTarget(
    pid: number,
    target: number,
    processes: readonly number[],
    locks: readonly { readonly pid: number; readonly ownerId: number }[],
  ): Promise<Refusal | undefined> {
    const from = await this.servers.serverOf(pid);
    if (from === undefined) return refusal('file-server-gone');
    const wanted = locks.map((lock) => `${lock.pid}:${lock.ownerId}`);
    if (target === this.home.peers.self.id) await this.runLockTransfer('', this.addressOf(from.id), wanted);
    // by its own number: its host could name another program that is just being moved
    else
      await this.handOver([pid, ...processes.filter((item) => item !== pid)], this.addressOf(from.id), [
        ...new Set(wanted),
      ]);
    return undefined;
  }

  private async handOver(
    processes: readonly number[],
    from: string,
    wanted: readonly string[],
  ): Promise<void> {
    const [root = 0] = processes;
    const server = this.servers.pendingServerOf(root);
    if (server === undefined) throw new Error('the home node runs no file server for that node');
    this.pendingHandovers.set(root, { server, processes });
    server.link.send(FRAME.migrationBegin, encodePids(processes));
    if (wanted.length === 0) return;
    await listLocks(server.link); // with its answer it has heard who comes: it keeps no locks for others
    await this.runLockTransfer(this.addressOf(server.id), from, wanted);
  }

  private async runLockTransfer(to: string, from: string, wanted: readonly string[]): Promise<void> {
    await this.home.files.run(['locks', to, from, ...wanted]);
  }

  /** A unit runs now where its locks were handed to, or does not come. */
  settle(pid: number, hasArrived: boolean): void {
    const handover = this.pendingHandovers.get(pid);
    if (handover === undefined) return;
    this.pendingHandovers.delete(pid);
    sendArrivalOutcome(handover.server.link, hasArrived, handover.processes);
  }

  /**
   * A unit is at home again, and has its locks there: the server that kept them lets go of them before it runs, or it
   * would be refused its own.
   */
  async release(server: number, processes: readonly number[]): Promise<void> {
    const link = (await this.servers.findServer(({ number }) => number === server))?.link;
    if (link === undefined) return;
    link.send(FRAME.migrationEnd, Buffer.concat([Buffer.of(ARRIVED_AT_HOME), encodePids(processes)]));
    await listLocks(link); // with its answer it has done so
  }

  /** Where a unit that comes home gets its open files that are locked; empty: nowhere. */
  addressFor(pid: number): string {
    const id = this.servers.sandboxIdOf(pid);
    return id === undefined ? '' : this.addressOf(id);
  }

  private addressOf(id: string): string {
    return this.home.nativeSockets.address('homefs-locks', id);
  }
}

async function listLocks(link: NativeLink): Promise<FileLock[]> {
  const answer = link.expect([FRAME.locks], LOCKS_TIMEOUT_MS);
  link.send(FRAME.locks);
  return textOf((await answer).payload)
    .split('\0')
    .filter(Boolean)
    .map(parseLock);
}

// As native/homefs/home/locks.h has it.
function parseLock(text: string): FileLock {
  const [number, pid, kind = '', type, start, end = '', inode, ...path] = text.split(' ');
  return {
    ownerId: Number(number),
    pid: Number(pid),
    kind,
    write: type === 'WRITE',
    start: Number(start),
    length: end === 'EOF' ? 0 : Number(end) + 1 - Number(start),
    inode: Number(inode),
    path: path.join(' '),
  };
}
