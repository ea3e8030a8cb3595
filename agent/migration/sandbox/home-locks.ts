// Hands over file locks during migrations, on the home node. A migrated process accesses the home node's
// files through a krg-homefs file server, and that server holds the process's locks. When the process
// migrates again, the locks pass to the server for the new node.
import type { FileLockList, Refusal } from '../../../proto';
import type { Peers } from '../../cluster/rpc/peers';
import type { ProcessFd } from '../../platform/native/channel';
import { refusal } from '../../../proto/errors';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import { decodeControl, encodeControl, type LockHandover } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { NativeSockets } from '../../platform/native/native-sockets';
import type { UserFiles } from '../../platform/native/user-files';
import type { FileServers, RunningServer } from './file-servers';
import { sendArrivalOutcome } from './endpoint';
import type { ProcMap } from '../../platform/linux/proc/proc';
import { NO_PROCESS, type ProcessRef } from '../../platform/linux/proc/process-ref';

const LOCKS_TIMEOUT_MS = 4000; // below the deadline of the RPC FileLocks
const MAX_ANNOUNCED_MAPPINGS = 256; // the server claims any further file at its first page fault

/** A process of a migrating tree. */
type Server = Pick<RunningServer, 'id' | 'isFenced' | 'number' | 'link' | 'target'>;

/** The subset of FileServers that the lock handover needs. */
interface Servers extends Pick<FileServers, 'sandboxIdOf'> {
  findServer(matches: (server: Server) => boolean): Promise<Server | undefined>;
  serverOf(pid: number): Promise<Server | undefined>;
  pendingServerOf(pid: number): Server | undefined;
}

type MappedFile = Pick<ProcMap, 'inode' | 'path'>;

/** A lock handover whose migration is still undecided. */
interface PendingHandover {
  readonly server: Server;
  readonly processes: readonly number[];
  readonly mapped: readonly MappedFile[];
}

/** Transfers the file locks of this node's migrating process trees to and between file servers. */
export class HomeLocks {
  private readonly pendingHandovers = new Map<number, PendingHandover>();
  private readonly listings = new RequestCoalescer<FileLockList>();

  constructor(
    private readonly home: {
      readonly nativeSockets: Pick<NativeSockets, 'address'>;
      readonly files: Pick<UserFiles, 'run'>;
      readonly peers: Pick<Peers, 'self'>;
    },
    private readonly servers: Servers,
  ) {}

  /**
   * Lists the locks that the processes in a sandbox hold on this node's files, and their failed writebacks. The
   * list is empty unless the sandbox is on the node `caller`, because every local user can see a sandbox's ID.
   */
  async listInSandbox(sandboxId: string, caller: number | undefined): Promise<FileLockList> {
    const link = (await this.servers.findServer(({ id, target }) => id === sandboxId && target === caller))
      ?.link;
    if (link === undefined) return {};
    // One reply of the server resolves all waiting requests. Decoding the reply for each would stall the agent.
    return this.listings.run(sandboxId, async () => {
      const { locks, failedWritebacks } = decodeControl('HeldLocks', await requestLocks(link));
      return { locks: [...locks], failedWritebacks: [...failedWritebacks] };
    });
  }

  /**
   * Hands the locks of a frozen tree on this node to the file server for the tree's target.
   *
   * @param holders the tree's processes by PID
   * @param mapped the files of the tree's shared writable mappings, which the server claims after the commit
   */
  async takeFromLocal(
    holders: ReadonlyMap<number, ProcessRef>,
    descriptors: readonly ProcessFd[],
    mapped: readonly MappedFile[],
  ): Promise<void> {
    // Skip POSIX locks, which belong to a process and cannot be passed on. Two processes can hold the same
    // read lock, so the guest can acquire its own.
    const localLocks = descriptors
      .filter(({ fd }) => fd.locks.some((kind) => kind !== 'POSIX'))
      .map(({ pid, fd }) => ({
        pid,
        descriptor: { process: holders.get(pid) ?? NO_PROCESS, fd: fd.fd },
        isFlock: fd.locks.includes('FLOCK'),
      }));
    await this.handOver([...holders.keys()], undefined, { localLocks, servedLocks: [] }, mapped);
  }

  /** Returns the mapped files of a tree that is leaving this node, until the migration is settled. */
  mappedFilesOf(pid: number): readonly MappedFile[] {
    return this.pendingHandovers.get(pid)?.mapped ?? [];
  }

  /**
   * Hands the locks of an already migrated tree from its current file server to the server for `target`. A
   * tree that returns home collects its locks itself, so the current server only has to permit that.
   *
   * @returns a refusal if the current server is gone
   */
  async passToTarget(
    pid: number,
    target: number,
    processes: readonly number[],
    locks: readonly { readonly pid: number; readonly ownerId: number }[],
  ): Promise<Refusal | undefined> {
    const from = await this.servers.serverOf(pid);
    if (from === undefined) return refusal('file-server-gone');
    if (target === this.home.peers.self.id) {
      await this.home.files.run('locks', {
        from: this.addressOf(from.id),
        servedLocks: locks,
      });
      return undefined;
    }
    const servedLocks = [...new Map(locks.map((lock) => [`${lock.pid}:${lock.ownerId}`, lock])).values()];
    // List the tree's own PID first, because the first PID selects the server.
    await this.handOver([pid, ...processes.filter((item) => item !== pid)], from, {
      localLocks: [],
      servedLocks,
    });
    return undefined;
  }

  private async handOver(
    processes: readonly number[],
    from: Server | undefined,
    locks: Required<Pick<LockHandover, 'localLocks' | 'servedLocks'>>,
    mapped: readonly MappedFile[] = [],
  ): Promise<void> {
    const [root = 0] = processes;
    const server = this.servers.pendingServerOf(root);
    if (server === undefined) throw new Error('the home node runs no file server for that node');
    this.pendingHandovers.set(root, { server, processes, mapped });
    const mappedInodes = mapped.slice(0, MAX_ANNOUNCED_MAPPINGS).map(({ inode }) => inode);
    server.link.send(
      FRAME.migrationBegin,
      encodeControl('MigrationBegin', { pids: processes, mappedInodes }),
    );
    if (locks.localLocks.length + locks.servedLocks.length === 0) return;
    // The reply proves that the server has processed FRAME.migrationBegin. The server accepts locks only for
    // announced PIDs.
    await requestLocks(server.link);
    await this.home.files.run('locks', {
      to: this.addressOf(server.id),
      ...(from && { from: this.addressOf(from.id) }),
      ...locks,
    });
  }

  /** Reports the migration's outcome to the server that received the tree's locks. */
  settle(pid: number, hasArrived: boolean): void {
    const handover = this.pendingHandovers.get(pid);
    if (handover === undefined) return;
    this.pendingHandovers.delete(pid);
    sendArrivalOutcome(handover.server.link, hasArrived, handover.processes);
  }

  /**
   * Makes a server drop its copies of the locks of a tree that has returned home and holds the locks again.
   * Must complete before the tree runs, or the tree would conflict with its own locks.
   */
  async release(server: number, processes: readonly number[]): Promise<void> {
    const { link, isFenced } = (await this.servers.findServer(({ number }) => number === server)) ?? {};
    if (link === undefined || isFenced === true) return; // a fenced server holds no locks
    link.send(
      FRAME.migrationEnd,
      encodeControl('MigrationEnd', { arrival: 'RETURNED_HOME', pids: processes }),
    );
    await requestLocks(link); // the reply proves that the locks are released
  }

  /**
   * Returns the socket address from which a returning tree collects its locked open files, or an empty string
   * if the tree has no file server.
   */
  addressFor(pid: number): string {
    const id = this.servers.sandboxIdOf(pid);
    return id === undefined ? '' : this.addressOf(id);
  }

  private addressOf(id: string): string {
    return this.home.nativeSockets.address('homefs-locks', id);
  }
}

// Returns the server's locks as an undecoded HeldLocks message.
async function requestLocks(link: NativeLink): Promise<Buffer> {
  const answer = link.expect([FRAME.locks], LOCKS_TIMEOUT_MS);
  link.send(FRAME.locks);
  return (await answer).payload;
}
