// Manages the servers that give this node's migrated processes access to this node's files. Runs on the home
// node. Trees with the same remote node, user and network option share a server, which consists of a
// `krg-homefs home` process and, usually, a `krg-netproxy home` process for the network. The server's client
// is a sandbox: the namespaces in which the guests (the migrated processes) run on the remote node. A job
// shares no server.
//
// A server stops some time after the last process has left its sandbox. Children that outlive the migrated
// process count too.
import { createHash, randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { ok, type HomeFiles, type Result } from '../../../proto';
import { refuse } from '../../../proto/errors';
import { isSameHolder, tenureOf } from '../../cluster/rpc/member-names';
import type { Peers } from '../../cluster/rpc/peers';
import type { Config } from '../../platform/config/config';
import { makeGhostDirectory } from '../../platform/criu/ghost-directory';
import type { Logger } from '../../platform/daemon/log';
import {
  allowsFailover,
  RecordStore,
  type HomeRecord,
  type FileServerSavepoint,
} from '../../platform/daemon/record-store';
import { globalAddresses } from '../../platform/linux/local-addresses';
import { attempt, readMounts } from '../../platform/linux/proc/proc';
import { identifyProcesses, isDying, type StartedProcess } from '../../platform/linux/proc/process-ref';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { homeDirectory } from '../../platform/linux/user-names';
import { userNameOf } from '../../platform/linux/visiting-users';
import { endpointDirectory } from '../../platform/native/dispatcher';
import {
  decodeControl,
  encodeControl,
  type Rollback,
  type RollbackResult,
  type Transport,
  type User,
  type TreeSavepoint,
} from '../../platform/wire/control';
import { FRAME, type Frame } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { UserFiles } from '../../platform/native/user-files';
import { DeadlockProbeRelay } from './deadlock-probes';
import { stopEndpoint, findEndpoint, startEndpoint, type EndpointContext } from './endpoint';
import { MAX_TIMER_MS, settlesWithin } from '../../platform/daemon/bounded-wait';
import { ServerBarrier, type Barrier } from './file-barrier';
import { servedRunPaths } from './run-paths';
import { visibleMounts } from './shared-mounts';
import { rollBackFromDisk, ROLLBACK_TIMEOUT_MS, UndoLogs } from './undo-logs';

const TOKEN_BYTES = 32;
const RPC_TIMEOUT_MS = 2000;
// Keeps a server alive until the caller of shareWithNode() has contacted the target node, which then reports
// the sandbox as used.
const SHARE_GRACE_MS = 5000;
// Limits a barrier that precedes a call to the remote node, so that the call still reports a dead node promptly.
const BRIEF_BARRIER_MS = 1000;
const STARTUP_GRACE_MS = 1000; // time for a new sandbox's first process to start

interface FileServerRecord {
  readonly number: number;
  readonly target: number;
  /** Which holder of the ID `target` the server belongs to; see `NamedMember.tenure`. */
  readonly tenure?: number;
  /** The server's credentials, as "uid:gid:group,group". */
  readonly user: string;
  /** Whether the server includes krg-netproxy. If not, the guests use the remote node's own network. */
  readonly hasNetwork: boolean;
  readonly token: string;
  /** True if the guests use the remote node's own network because they were launched with that option. */
  readonly nodeNetwork?: boolean;
  /** Paths that the server hides, in addition to /proc, /sys, /dev and /run. */
  readonly hidden: readonly string[];
  /**
   * A digest of the mount table and of the served parts of /run at the server's start. The server follows
   * only the mounts that propagate, and the sandbox's shared mounts are fixed.
   */
  readonly mounts: string;
  /** The PID of the job that has this server to itself, so that fencing the job harms no other tree. */
  readonly jobPid?: number;
  /** The PID of the job that has this server to itself, because the job's sandbox contains the job's GPUs. */
  readonly gpuPid?: number;
  /** True if the sandbox gets even the file systems that the remote node mounts itself from this server. */
  readonly servesAllMounts?: boolean;
  /** The process that replaces the server's worker. Undefined while the server starts. */
  readonly supervisor?: StartedProcess | undefined;
  /** True if the server only keeps its undo log, and serves no requests. */
  isFenced?: boolean;
}

/** Guests with equal keys share a server, and therefore a sandbox. */
type ServerKey = Pick<
  FileServerRecord,
  'target' | 'tenure' | 'user' | 'nodeNetwork' | 'jobPid' | 'gpuPid' | 'servesAllMounts'
>;

/** A server's record together with its runtime state. */
export interface RunningServer extends FileServerRecord {
  /** The sandbox ID, which names the server's krg-homefs and krg-netproxy. */
  readonly id: string;
  readonly link: NativeLink;
  readonly barrier: ServerBarrier;
  /** The connection to krg-netproxy. Replaced when a killed krg-netproxy is restarted. */
  network: NativeLink | undefined;
  /** The number of migrations in progress that rely on this server. */
  borrowers: number;
  /** A performance.now() timestamp. */
  lastNeededMs: number;
  /** True if no process is left in the sandbox, according to checkWhetherUnused(). */
  isUnused: boolean;
  /** True if this node has declared the remote node dead, or the remote node was removed. */
  isAbandoned: boolean;
  /** Set while the server is being fenced, and after that has succeeded. */
  fencing?: Promise<unknown> | undefined;
  /** The latest savepoint that this agent knows the server to have. */
  lastSavepoint: number;
}

/** A process tree that is about to run on another node and needs a file server. */
export interface Borrower {
  readonly pid: number;
  readonly target: number;
  /** The tree's credentials. */
  readonly user: FileUser | 'root';
  /** True if the tree uses the target node's own network. */
  readonly nodeNetwork: boolean;
  /** True if a process of the tree has the capability SURVIVE. */
  readonly isJob?: boolean;
  /** True if the target allocates GPUs to the tree. */
  readonly hasGpus?: boolean;
  /** See `FileServerRecord.servesAllMounts`. */
  readonly servesAllMounts?: boolean;
}

/**
 * A file server that keeps running at least until release(), and afterwards while any process needs the
 * server.
 */
export interface BorrowedServer {
  readonly number: number;
  readonly hasNetwork: boolean;
  readonly token: string;
  readonly hidden: readonly string[];
  readonly barrier: Barrier;
  /** Call as soon as the migration has committed or failed. */
  release(): void;
}

interface HomeContext extends EndpointContext {
  readonly files: UserFiles;
  readonly log: Logger;
  readonly config: Pick<Config, 'limits' | 'paths' | 'sandbox'>;
  readonly peers: Pick<Peers, 'call' | 'isSelfRemoved' | 'nodes' | 'self'>;
}

/** The file servers of this home node. */
export class FileServers {
  private readonly servers = new Map<string, Promise<RunningServer>>();
  private readonly recordStore: RecordStore<FileServerRecord>;
  /** The server that each migrating tree will use on its target, by the tree's PID. */
  private readonly pendingByPid = new Map<number, RunningServer>();
  private readonly deadlockProbes = new DeadlockProbeRelay();
  private readonly undoLogs: UndoLogs;
  private lastNumber = 0;
  private isClosing = false;
  /**
   * True once any server has been started or adopted, which shows that some node does not share this node's
   * files.
   */
  hasServedFiles = false;
  /** Receives the payload of each FRAME.recall, with the server that sent the frame. */
  onRecall: (server: Pick<RunningServer, 'link' | 'number'>, payload: Buffer) => void = () => undefined;
  /** Called when a tree needs a new checkpoint, because the undo log nears its quota or lacks a change. */
  onUndoLogFull: (pid: number) => void = () => undefined;

  /**
   * @param remoteRecords returns the records of this node's migrated trees, each with the number of the
   *   server in use
   */
  constructor(
    private readonly home: HomeContext,
    private readonly remoteRecords: () => readonly Pick<HomeRecord, 'pid' | 'fileServer' | 'checkpoint'>[],
  ) {
    this.recordStore = new RecordStore(join(home.config.paths.state, 'file-servers'), 'agent');
    this.undoLogs = new UndoLogs(home.config.paths);
  }

  /** Reconnects to the servers that an earlier agent started. */
  async adopt(): Promise<void> {
    this.lastNumber = Math.max(this.lastNumber, await this.undoLogs.adopt());
    for (const record of this.recordStore.readAll()) {
      this.lastNumber = Math.max(this.lastNumber, record.number);
      const link = await findEndpoint(this.home, 'homefs-home', idOf(record));
      const network = record.hasNetwork
        ? await findEndpoint(this.home, 'netproxy-home', idOf(record))
        : undefined;
      const hasLostNetwork = record.hasNetwork && network === undefined;
      const isRetired =
        hasLostNetwork || record.isFenced === true || this.servers.has(formatServerKey(record));
      const name = isRetired ? `${formatServerKey(record)} ${record.number}` : formatServerKey(record);
      if (link !== undefined) {
        this.register(name, Promise.resolve(this.trackRunning(record, link, network)));
        continue;
      }
      if (network !== undefined) stopEndpoint(network);
      void this.removeExited(record);
    }
  }

  /** Returns the data that a remote node needs to decide whether it already has this node's files. */
  async describe(): Promise<HomeFiles> {
    return {
      token: '',
      hostName: hostname(),
      kernelId: await this.home.files.kernel(),
      mounts: visibleMounts(readMounts('self')),
      addresses: globalAddresses(),
    };
  }

  /** Borrows the existing server for this tree. Returns undefined if there is none. */
  async find(borrower: Borrower): Promise<BorrowedServer | undefined> {
    const serverKey = this.withTenure(serverKeyOf(borrower));
    await this.retireStale(serverKey);
    const found = this.servers.get(formatServerKey(serverKey));
    return found === undefined ? undefined : this.borrow(await found, borrower);
  }

  /** Borrows the server for this tree, and starts one if necessary. Rejects if the server fails to start. */
  async open(borrower: Borrower): Promise<BorrowedServer> {
    return this.borrow(await this.serverFor(serverKeyOf(borrower)), borrower);
  }

  private async borrow(server: RunningServer, { pid, user }: Borrower): Promise<BorrowedServer> {
    // Without the directory, only the restore of a tree with deleted files fails.
    attempt(() => makeGhostDirectory(user));
    const unpin = pin(server);
    // An earlier holder of the PID may have been fenced.
    server.link.send(FRAME.fenceTree, encodeControl('TreeFence', { pid, isFenced: false }));
    await settlesWithin(server.barrier.pass(), BRIEF_BARRIER_MS); // the target is about to open the tree's files
    this.pendingByPid.set(pid, server);
    const release = (): void => {
      this.pendingByPid.delete(pid);
      unpin();
    };
    const { number, hasNetwork, token, hidden } = server;
    return { number, hasNetwork, token, hidden, barrier: server.barrier.pass, release };
  }

  /**
   * Gives `target` access to the same files as an existing sandbox, for a child that was forked in the
   * sandbox and migrates separately. Returns the connection details for the target.
   *
   * @param nodeNetwork whether the child uses the target's own network; treated as true if the existing
   *   sandbox uses its node's network
   */
  async shareWithNode(
    sandboxId: string,
    target: number,
    nodeNetwork: boolean,
  ): Promise<Result<{ files: HomeFiles; userName: string }>> {
    const sourceServer = await this.findServer(({ id }) => id === sandboxId);
    if (sourceServer === undefined) return refuse('file-server-gone');
    if (sourceServer.user === formatUserArg('root') && !this.home.config.sandbox.allow_root)
      return refuse('root-files-withdrawn');
    if (!this.home.peers.nodes.some(({ id }) => id === target))
      return refuse('unknown-node-argument', { node: String(target) });
    const home = this.home.peers.self.id;
    const files = { ...(await this.describe()), home };
    if (target === home) return ok({ files, userName: '' });
    const userName = await userNameOf(this.home.config, Number.parseInt(sourceServer.user));
    const server = await this.serverFor({
      target,
      user: sourceServer.user,
      nodeNetwork: nodeNetwork || sourceServer.nodeNetwork === true,
    });
    setTimeout(pin(server), SHARE_GRACE_MS).unref();
    await settlesWithin(server.barrier.pass(), BRIEF_BARRIER_MS);
    const { token, hasNetwork } = server;
    return ok({ files: { ...files, token, hasNetwork }, userName });
  }

  private withTenure(key: ServerKey): ServerKey {
    return { ...key, tenure: tenureOf(this.home.peers.nodes.find(({ id }) => id === key.target)) };
  }

  private async serverFor(request: ServerKey): Promise<RunningServer> {
    const serverKey = this.withTenure(request);
    await this.retireStale(serverKey);
    const name = formatServerKey(serverKey);
    const found = this.servers.get(name);
    const starting = found ?? this.start(serverKey);
    if (found === undefined) this.register(name, starting);
    return starting;
  }

  // Retires a server that is not reusable (see isReusable()), so that the next guest gets a new server. A
  // server that is still in use is kept, because the next guest may need to share memory and locks with the
  // other guests.
  private async retireStale(serverKey: ServerKey): Promise<void> {
    const name = formatServerKey(serverKey);
    const starting = this.servers.get(name);
    const server = await starting?.catch(() => undefined);
    if (server === undefined || this.isNeeded(server) || isReusable(server)) return;
    if (this.servers.get(name) === starting) this.retire(name, server);
  }

  // Moves a server to a unique key. The server keeps running, but new guests get a new server.
  private retire(name: string, server: RunningServer): void {
    const starting = this.servers.get(name);
    if (starting === undefined) return;
    this.servers.delete(name);
    this.servers.set(`${name} ${server.number}`, starting);
  }

  private register(name: string, starting: Promise<RunningServer>): void {
    this.hasServedFiles = true;
    this.servers.set(name, starting);
    const forget = (): void => {
      for (const [key, item] of this.servers) if (item === starting) this.servers.delete(key);
    };
    starting.then((server) => {
      const { link, number } = server;
      this.watchNetwork(server, () => {
        if (this.servers.get(name) === starting) this.retire(name, server);
      });
      link.on('close', () => {
        forget();
        if (this.isClosing || server.isUnused || server.isAbandoned) this.recordStore.remove(number);
        else void this.removeExited(server);
      });
      if (link.closed) forget();
    }, forget);
  }

  // A sandbox cannot tell a dead server from a partition, and would wait forever. The record stays until the
  // sandbox has ended, so that a restarted agent repeats the request.
  private async removeExited(record: FileServerRecord): Promise<void> {
    if (await this.endSandbox(record)) attempt(() => this.recordStore.remove(record.number));
  }

  // Has the remote node end the server's sandbox, whose trees are then lost. Retries while a tree uses the
  // server. Resolves with false if the agent stops first.
  private async endSandbox(record: FileServerRecord): Promise<boolean> {
    const { peers } = this.home;
    while (
      !(await peers.call(record.target, 'EndSandbox', { id: idOf(record) }, RPC_TIMEOUT_MS)).ok &&
      this.treesOf(record).length > 0
    ) {
      if (this.isClosing) return false;
      await pause(RPC_TIMEOUT_MS, undefined, { ref: false });
    }
    return true;
  }

  private treesOf({ number }: FileServerRecord): Pick<HomeRecord, 'checkpoint'>[] {
    return this.remoteRecords().filter(({ fileServer }) => fileServer === number);
  }

  // Restarts krg-netproxy with the same token after an exit, so that the remote node can reconnect. The guests
  // see their connections reset, and can open new ones. Calls `onAbandoned` instead if krg-netproxy exits
  // soon after starting, or cannot start. If all trees can restart from checkpoints, the sandbox ends
  // instead, because a reset could make a job fail.
  private watchNetwork(server: RunningServer, onAbandoned: () => void): void {
    const startMs = performance.now();
    server.network?.on('close', () => {
      if (this.isClosing || server.link.closed || server.isAbandoned) return;
      server.network = undefined;
      const trees = this.treesOf(server);
      if (trees.length > 0 && trees.every(({ checkpoint }) => allowsFailover(checkpoint))) {
        void this.endSandbox(server);
        return onAbandoned();
      }
      if (performance.now() - startMs < STARTUP_GRACE_MS) return onAbandoned();
      this.startNetwork(server).then(({ link }) => {
        if (this.isClosing) return link.close(); // the next agent adopts the proxy
        // The server may have ended during the start, and nothing else would stop the new proxy.
        if (server.link.closed || server.isAbandoned) return stopEndpoint(link, true);
        server.network = link;
        this.watchNetwork(server, onAbandoned);
      }, onAbandoned);
    });
  }

  private startNetwork({
    token,
    user,
  }: Pick<FileServerRecord, 'token' | 'user'>): ReturnType<typeof startEndpoint> {
    const id = sandboxIdFromToken(token);
    const { nativeSockets } = this.home;
    return startEndpoint(this.home, 'netproxy-home', id, {
      type: FRAME.listen,
      answer: FRAME.listening,
      payload: encodeControl('NetproxyListen', {
        ...this.listenSettings({ token, user }),
        sockets: nativeSockets.address('netproxy-sockets', id),
        fileBarrier: nativeSockets.address('homefs-barrier', id),
      }),
    });
  }

  private listenSettings({ token, user }: Pick<FileServerRecord, 'token' | 'user'>): {
    transport: Transport;
    user: User;
  } {
    const endpoints = endpointDirectory(this.home.config.paths.run);
    return { transport: { endpoints, token: Buffer.from(token, 'hex') }, user: parseUserArg(user) };
  }

  // A tree's record can name a server that died before this agent started. Another user's server must not get
  // that number.
  private allocateNumber(): number {
    for (const { fileServer = 0, checkpoint } of this.remoteRecords()) {
      const servers = checkpoint?.savepoints.map(({ server }) => server) ?? [];
      this.lastNumber = Math.max(this.lastNumber, fileServer, ...servers);
    }
    return ++this.lastNumber;
  }

  private async start(key: ServerKey): Promise<RunningServer> {
    const { target, tenure = 0, user, nodeNetwork, jobPid, gpuPid, servesAllMounts } = key;
    const hidden = await this.hiddenPathsFor(user);
    const record = {
      number: this.allocateNumber(),
      target,
      tenure,
      user,
      nodeNetwork,
      jobPid,
      gpuPid,
      servesAllMounts,
      mounts: mountTableDigest(),
      token: randomBytes(TOKEN_BYTES).toString('hex'),
      hidden,
      hasNetwork: this.home.config.sandbox.network && nodeNetwork !== true,
    };
    // The record comes first, because no agent would ever stop a server that lacks a record.
    this.recordStore.write(record.number, record);
    let link: NativeLink | undefined;
    try {
      const started = await this.startFiles(record);
      link = started.link;
      const [supervisor] = identifyProcesses([
        decodeControl('HomefsListening', started.payload).supervisorPid,
      ]);
      this.recordStore.write(record.number, { ...record, supervisor });
      const network = record.hasNetwork ? await this.startNetwork(record) : undefined;
      return this.trackRunning({ ...record, supervisor }, link, network?.link);
    } catch (error) {
      if (link !== undefined) stopEndpoint(link);
      this.recordStore.remove(record.number);
      throw error;
    }
  }

  private async startFiles(record: FileServerRecord): ReturnType<typeof startEndpoint> {
    const { hidden, jobPid } = record;
    const id = idOf(record);
    const locks = this.home.nativeSockets.address('homefs-locks', id);
    return startEndpoint(this.home, 'homefs-home', id, {
      type: FRAME.listen,
      answer: FRAME.listening,
      payload: encodeControl('HomefsListen', {
        ...this.listenSettings(record),
        locks,
        barrier: this.home.nativeSockets.address('homefs-barrier', id),
        hiddenPaths: hidden,
        undoDirectory: jobPid === undefined ? undefined : await this.undoLogs.reserve(record.number),
      }),
    });
  }

  /**
   * Sets a savepoint for the tree `pid` on server `number`, so that the tree's later file changes can be
   * rolled back. Called when the tree is being checkpointed or is arriving in the sandbox. The tree must not
   * run before the promise resolves. Returns an empty list if `number` is undefined.
   *
   * @param supersedesEarlier forbids a rollback to the tree's earlier savepoints
   */
  async setSavepoint(
    number: number | undefined,
    pid: number,
    supersedesEarlier = false,
  ): Promise<FileServerSavepoint[]> {
    if (number === undefined) return [];
    const server = await this.findServer((item) => item.number === number);
    if (server === undefined) throw new Error('the file server of the process is no longer running');
    const tree = { pid, supersedesEarlier };
    const savepoint = (await sendSavepoint(server, tree)) ?? (await sendSavepoint(server, tree));
    if (savepoint === undefined) throw new Error('the file server could not create a savepoint');
    return [{ server: number, savepoint }];
  }

  /**
   * Fences the server of a node that was declared dead, so that guests that still run there cannot change
   * files any more. The server keeps its undo log for as long as a tree may need a rollback.
   */
  async fence(number: number): Promise<void> {
    for (const [name, starting] of [...this.servers]) {
      const server = await starting.catch(() => undefined);
      if (server?.number === number) await this.fenceServer(name, server);
    }
  }

  /**
   * Makes a server fail one tree's file changes with EIO, until another tree with the same PID borrows the
   * server. The promise never rejects.
   */
  async fenceTree(number: number | undefined, pid: number): Promise<void> {
    const server = await this.findServer((item) => item.number === number);
    const fenced = server?.link.expect([FRAME.fenceTree], RPC_TIMEOUT_MS);
    server?.link.send(FRAME.fenceTree, encodeControl('TreeFence', { pid, isFenced: true }));
    await fenced?.catch(() => undefined);
  }

  private fenceServer(name: string, server: RunningServer): Promise<unknown> {
    if (server.fencing !== undefined) return server.fencing;
    if (server.isFenced !== true) this.retire(name, server);
    server.isFenced = true;
    abandon(server);
    server.fencing = server.link.expect([FRAME.fence], ROLLBACK_TIMEOUT_MS);
    server.fencing.catch(() => (server.fencing = undefined));
    server.link.send(FRAME.fence);
    const record = this.recordStore.get(server.number);
    if (record !== undefined) this.recordStore.write(server.number, { ...record, isFenced: true });
    return server.fencing;
  }

  /**
   * Rolls back all of a tree's file changes on this server since the savepoint, or reports the obstacle.
   *
   * @param user the tree's credentials, with which the undo log is read if the server has died
   */
  async rollBack(number: number, rollback: Rollback, user: FileUser | 'root'): Promise<RollbackResult> {
    const server = await this.findServer((item) => item.number === number);
    if (server === undefined)
      return rollBackFromDisk(this.home.nativeDirectory, {
        user: parseUserArg(formatUserArg(user)),
        hiddenPaths: await this.hidden(user),
        directory: this.undoLogs.pathOf(number),
        rollback,
      });
    // A timeout would not stop the rollback, which could then undo the work of the restarted job. The wait
    // ends early only if the server exits, or if a new worker reports that it is listening.
    const reply = server.link.expect([FRAME.rollback, FRAME.listening], MAX_TIMER_MS);
    server.link.send(FRAME.rollback, encodeControl('Rollback', rollback));
    const { type, payload } = await reply;
    if (type === FRAME.listening) throw new Error("the file server's worker was killed during the rollback");
    return decodeControl('RollbackResult', payload);
  }

  /** Returns the configured paths (`sandbox.hidden`) that a new server hides from this user's guests. */
  hidden(user: FileUser | 'root'): Promise<string[]> {
    return this.hiddenPathsFor(formatUserArg(user));
  }

  private async hiddenPathsFor(user: string): Promise<string[]> {
    const { hidden } = this.home.config.sandbox;
    const home = hidden.some(isInHome) ? await homeDirectory(Number.parseInt(user)) : undefined;
    return hidden.flatMap((path) =>
      !isInHome(path) ? path : home === undefined ? [] : join(home, path.slice(1)),
    );
  }

  private trackRunning(
    server: FileServerRecord,
    link: NativeLink,
    network: NativeLink | undefined,
  ): RunningServer {
    const running: RunningServer = {
      ...server,
      id: idOf(server),
      link,
      barrier: new ServerBarrier(() => findEndpoint(this.home, 'homefs-barrier', idOf(server))),
      network,
      borrowers: 0,
      lastNeededMs: performance.now(),
      isUnused: false,
      isAbandoned: false,
      lastSavepoint: 0,
    };
    link.on('frame', ({ type, payload }: Frame) => {
      if (type === FRAME.recall) this.onRecall(running, payload);
      if (type !== FRAME.undoLogFull) return;
      const { pid } = decodeControl('TreeSavepoint', payload);
      if (this.numberOf(pid) === server.number) this.onUndoLogFull(pid);
    });
    this.deadlockProbes.add(link, Number.parseInt(server.user));
    const handleExit = (): void => {
      running.barrier.close();
      if (this.isClosing) return;
      if (running.network !== undefined) stopEndpoint(running.network, running.isAbandoned);
    };
    // The server may have exited while its network proxy was starting.
    if (link.closed) handleExit();
    else link.on('close', handleExit);
    return running;
  }

  /**
   * Stops the servers whose last guest exited or left long enough ago, and removes the undo logs that no tree
   * needs. Called periodically, while `hasCleanupWork` is true.
   */
  async stopIdle(nowMs: number): Promise<void> {
    await Promise.all([...this.servers].map(([name, starting]) => this.stopIfIdle(name, starting, nowMs)));
    // A server that starts during the wait has a higher number.
    const { lastNumber } = this;
    const running = await Promise.all(this.all());
    await this.undoLogs.removeUnless(
      (number) =>
        number > lastNumber ||
        running.some((server) => server?.number === number) ||
        this.remoteRecords().some((tree) => dependsOnServer(tree, number)),
    );
  }

  private async stopIfIdle(name: string, starting: Promise<RunningServer>, nowMs: number): Promise<void> {
    const server = await starting.catch(() => undefined);
    if (server === undefined) return;
    if (this.isRevoked(server)) return this.revoke(name, server);
    if (this.isNeeded(server)) markNeeded(server);
    const idleMs = nowMs - server.lastNeededMs;
    if (idleMs <= STARTUP_GRACE_MS) return;
    if (!server.isUnused) await this.checkWhetherUnused(server, idleMs);
    if (!server.isUnused) return;
    // Only a reusable server stays for `cache_ttl_s`. An outdated server could keep an unmounted disk busy.
    if (
      idleMs <= 1000 * this.home.config.sandbox.cache_ttl_s &&
      isReusable(server) &&
      this.isForMember(server)
    )
      return;
    stopEndpoint(server.link);
    if (this.servers.get(name) === starting) this.servers.delete(name);
  }

  // Ends a removed or dead node's access to files and to the network. A server whose undo log a tree may still need is
  // only fenced, and stops later.
  private revoke(name: string, server: RunningServer): void {
    if (this.isNeeded(server)) return void this.fenceServer(name, server);
    abandon(server);
    stopEndpoint(server.link);
    this.servers.delete(name);
  }

  // A node that was removed itself no longer knows who the members are.
  private isRevoked(server: RunningServer): boolean {
    return server.isFenced === true || (!this.isForMember(server) && !this.home.peers.isSelfRemoved);
  }

  private isForMember({ target: id, tenure = 0 }: RunningServer): boolean {
    return this.home.peers.nodes.some((node) => isSameHolder(node, { id, tenure }));
  }

  private isNeeded({ borrowers, number }: RunningServer): boolean {
    return borrowers > 0 || this.remoteRecords().some((tree) => dependsOnServer(tree, number));
  }

  // Asks the remote node whether the sandbox is still in use. The home node knows nothing about children that
  // outlived a migrated process.
  private async checkWhetherUnused(server: RunningServer, idleMs: number): Promise<void> {
    const { id, target, lastNeededMs } = server;
    const { config, peers } = this.home;
    const reply = await peers.call(target, 'SandboxUsage', { id }, RPC_TIMEOUT_MS);
    const isUsed = reply.ok ? reply.value.used : undefined;
    if (isUsed === true) markNeeded(server);
    // a guest may have arrived during the call
    if (server.lastNeededMs !== lastNeededMs || this.isNeeded(server)) return;
    server.isUnused = isUsed === false || idleMs > 1000 * config.limits.remote_timeout_s;
  }

  /**
   * Returns one promise per server. A promise resolves when the server runs, or with undefined if the server
   * fails to start.
   */
  all(): Promise<RunningServer | undefined>[] {
    return [...this.servers.values()].map((starting) => starting.catch(() => undefined));
  }

  async findServer(matches: (server: RunningServer) => boolean): Promise<RunningServer | undefined> {
    const servers = await Promise.all(this.all());
    return servers.find((server) => server !== undefined && matches(server));
  }

  /**
   * Waits for a barrier (file-barrier.ts) on the servers for the user `uid` on the node `target`. Also resolves
   * after the timeout.
   */
  async passBarriers(target: number, uid: number | 'all', timeoutMs: number): Promise<void> {
    const deadlineMs = performance.now() + timeoutMs;
    const barriers = [...this.servers.values()].map(async (starting) => {
      if (!(await settlesWithin(starting, timeoutMs))) return;
      const server = await starting.catch(() => undefined);
      if (server?.target === target && (uid === 'all' || Number.parseInt(server.user) === uid))
        await settlesWithin(server.barrier.pass(), Math.max(1, Math.ceil(deadlineMs - performance.now())));
    });
    await Promise.all(barriers);
  }

  /** Returns the server that the migrated tree `pid` uses. */
  serverOf(pid: number): Promise<RunningServer | undefined> {
    const number = this.numberOf(pid);
    return this.findServer((server) => server.number === number);
  }

  private numberOf(pid: number): number | undefined {
    return this.remoteRecords().find((tree) => tree.pid === pid)?.fileServer;
  }

  /**
   * Returns the sandbox ID of the server that the tree `pid` uses. Reads the records, and so works even
   * without a connection to the server.
   */
  sandboxIdOf(pid: number): string | undefined {
    const number = this.numberOf(pid);
    const record = number === undefined ? undefined : this.recordStore.get(number);
    return record === undefined ? undefined : idOf(record);
  }

  /** Returns the server that the tree `pid` will use if the migration in progress commits. */
  pendingServerOf(pid: number): RunningServer | undefined {
    return this.pendingByPid.get(pid);
  }

  /** Returns the sandbox IDs of all recorded servers, including those of an earlier agent. */
  ids(): string[] {
    return this.recordStore.readAll().map(idOf);
  }

  get hasCleanupWork(): boolean {
    return this.count + this.undoLogs.count > 0;
  }

  get count(): number {
    return this.servers.size;
  }

  /**
   * Disconnects when the agent stops. Stops each unused server; all other servers keep running.
   */
  close(): void {
    this.isClosing = true;
    for (const starting of this.servers.values())
      starting.then(
        ({ link, network, isUnused }) => {
          for (const endpoint of network === undefined ? [link] : [link, network])
            if (isUnused) stopEndpoint(endpoint);
            else endpoint.close();
        },
        () => undefined,
      );
  }
}

// Savepoints are increasing timestamps. Returns undefined if the server already has a later savepoint, from
// an agent whose clock was ahead. The new savepoint is then useless, and the caller must retry.
async function sendSavepoint(
  server: RunningServer,
  tree: Omit<TreeSavepoint, 'savepoint'>,
): Promise<number | undefined> {
  const savepoint = (server.lastSavepoint = Math.max(server.lastSavepoint + 1, Date.now()));
  let acknowledged = 0;
  const isAcknowledged = ({ type, payload: answer }: Frame): boolean => {
    if (type === FRAME.savepoint) acknowledged = decodeControl('LatestSavepoint', answer).savepoint;
    return acknowledged >= savepoint;
  };
  const acknowledgment = server.link.until(isAcknowledged, RPC_TIMEOUT_MS);
  server.link.send(FRAME.savepoint, encodeControl('TreeSavepoint', { ...tree, savepoint }));
  await acknowledgment;
  server.lastSavepoint = Math.max(server.lastSavepoint, acknowledged);
  return acknowledged === savepoint ? savepoint : undefined;
}

// Stops the network proxy at once, because open connections would keep the ports bound.
function abandon(server: RunningServer): void {
  server.isAbandoned = true;
  if (server.network !== undefined) stopEndpoint(server.network, true);
  server.network = undefined;
}

// Returns whether the tree uses the server now, or could restart from a checkpoint that has a savepoint on
// the server.
function dependsOnServer(
  { fileServer, checkpoint }: Pick<HomeRecord, 'fileServer' | 'checkpoint'>,
  number: number,
): boolean {
  return fileServer === number || checkpoint?.savepoints.some(({ server }) => server === number) === true;
}

// IDs become part of socket addresses and must never repeat. A server number can be reused after the records
// are gone, but a token cannot.
function idOf({ token }: Pick<FileServerRecord, 'token'>): string {
  return sandboxIdFromToken(token);
}

/** Derives the ID that names a sandbox and its server in socket addresses, without revealing the token. */
export function sandboxIdFromToken(token: string): string {
  return createHash('sha256').update(token).digest('hex').slice(0, 16);
}

function isInHome(path: string): boolean {
  return path.startsWith('~');
}

// Keeps the server running until the returned function is called.
function pin(server: RunningServer): () => void {
  server.borrowers++;
  markNeeded(server);
  return () => {
    server.borrowers--;
    markNeeded(server);
  };
}

function markNeeded(server: RunningServer): void {
  Object.assign(server, { lastNeededMs: performance.now(), isUnused: false });
}

function serverKeyOf({
  pid,
  target,
  user,
  nodeNetwork,
  isJob,
  hasGpus,
  servesAllMounts,
}: Borrower): ServerKey {
  const key = {
    target,
    user: formatUserArg(user),
    nodeNetwork,
    ...(servesAllMounts === true && { servesAllMounts }),
  };
  return { ...key, ...(isJob === true && { jobPid: pid }), ...(hasGpus === true && { gpuPid: pid }) };
}

function formatServerKey({
  target,
  tenure = 0,
  user,
  nodeNetwork,
  jobPid,
  gpuPid,
  servesAllMounts,
}: ServerKey): string {
  const gpus = gpuPid === undefined ? '' : `-gpus-${gpuPid}`;
  const network = `${nodeNetwork === true ? 'node' : 'home'}${jobPid === undefined ? '' : `-job-${jobPid}`}${gpus}`;
  return `${target}.${tenure} ${user} ${network}${servesAllMounts === true ? '-all-mounts' : ''}`;
}

// The digest includes the mount options, because a remount does not propagate to a server's mount namespace.
function mountTableDigest(): string {
  const all = readMounts('self');
  const visible = visibleMounts(all);
  const served = new Set(['/dev/shm', ...visible.map(({ path }) => path)]);
  const options = [...all.values()].flatMap(({ path, restrictions }) =>
    restrictions !== undefined && served.has(path) ? [path, restrictions] : [],
  );
  return createHash('sha256')
    .update(JSON.stringify([visible, options, servedRunPaths()]))
    .digest('base64');
}

// A server is reusable only if its mount table is current. A job's server has no next guest. A new sandbox needs
// a new worker, which only the supervisor can start.
function isReusable({ jobPid, gpuPid, mounts, supervisor }: FileServerRecord): boolean {
  if (supervisor !== undefined && isDying(supervisor)) return false;
  if ((jobPid ?? gpuPid) !== undefined) return false;
  return attempt(() => mounts === mountTableDigest()) === true; // the table may be too large
}

function formatUserArg(user: FileUser | 'root'): string {
  return user === 'root' ? '0:0:' : `${user.uid}:${user.gid}:${user.groups.join(',')}`;
}

// The inverse of formatUserArg(). An invalid ID becomes NaN, which encodeControl() rejects.
function parseUserArg(text: string): User {
  const [uid = NaN, gid = NaN, ...groups] = text
    .replace(/:$/, '')
    .split(/[:,]/)
    .map((id) => Number.parseInt(id));
  return { uid, gid, groups };
}
