// The files of this home where its programs run: a krg-homefs for each host and user who has programs there, and a
// krg-netproxy beside it. It ends a while after the last of them, children included that outlived who took them there.
import { bytesOf } from '../../../proto/byte-text';
import { createHash, randomBytes } from 'node:crypto';
import { hostname, networkInterfaces } from 'node:os';
import { once } from 'node:events';
import { join } from 'node:path';
import { ok, type HomeFiles, type Result } from '../../../proto';
import { refuse } from '../../../proto/errors';
import { resolveAddress } from '../../cluster/rpc/numeric-address';
import type { Peers } from '../../cluster/rpc/peers';
import type { Config } from '../../platform/config/config';
import { RecordStore, type HomeRecord, type FileServerSavepoint } from '../../platform/daemon/record-store';
import { readMounts } from '../../platform/linux/proc/proc';
import type { FileUser } from '../../platform/linux/proc/credentials';
import { homeDirectory, reportedUserName } from '../../platform/linux/user-names';
import { FRAME, type Frame } from '../../platform/native/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { UserFiles } from '../../platform/native/user-files';
import { stopEndpoint, findEndpoint, startEndpoint, type EndpointContext } from './endpoint';
import { isExported } from './exported-paths';
import { visibleMounts } from './shared-mounts';

const TOKEN_BYTES = 32;
const TEMP_DIRECTORIES = ['/tmp', '/var/tmp', '/dev/shm'];
const RPC_TIMEOUT_MS = 2000;
const ROLLBACK_TIMEOUT_MS = 60_000; // it may write hundreds of MiB
const EXPORT_GRACE_MS = 5000; // until who asked for it has asked the target as well, which says then that somebody comes
const STARTUP_GRACE_MS = 1000; // whoever is to live there has begun by then

interface FileServerRecord {
  readonly number: number;
  readonly target: number;
  /** Whose files: user and groups as text. */
  readonly user: string;
  readonly port: number;
  /** Where its network is; 0: programs have that of the node on which they run. */
  readonly networkPort: number;
  readonly token: string;
  /** Its programs have the network of the node on which they run because they were started so. */
  readonly nodeNetwork?: boolean;
  /** What it never serves, besides /proc, /sys, /dev and /run. */
  readonly hidden: readonly string[];
  /** What was mounted when it began: it sees no other, and holds these. */
  readonly mounts: string;
  /** Of one for a host, where others may be root: it serves these and what everybody may read. */
  readonly exportedPaths?: readonly string[];
}

/** Programs that may share a server, and so a room. */
type ServerKey = Pick<FileServerRecord, 'target' | 'user' | 'nodeNetwork'>;

/** One that runs. */
export interface RunningServer extends FileServerRecord {
  /** What its krg-homefs is called by, and its krg-netproxy. */
  readonly id: string;
  readonly link: NativeLink;
  /** Another one when it was killed. */
  network: NativeLink | undefined;
  /** Moves under way that count on it. */
  borrowers: number;
  /** On performance.now()'s clock. */
  lastNeededMs: number;
  /** Nobody lives in its room, by the word of the node where that is. */
  isUnused: boolean;
  /** Its host has died, as far as this home is concerned. */
  isAbandoned: boolean;
  /** The last that it has had, as far as this agent knows. */
  lastSavepoint: number;
  exportedPaths?: readonly string[];
}

/** A unit that is to run on another node. */
export interface Borrower {
  readonly pid: number;
  readonly target: number;
  /** null: root. */
  readonly user: FileUser | null;
  /** It has the network of that node. */
  readonly nodeNetwork: boolean;
  /** What it stands in and has open, as far as that is believed. */
  readonly files: readonly string[];
}

/** A file server that does not end until it is given back; then as soon as no program needs it. */
export interface BorrowedServer {
  readonly number: number;
  readonly port: number;
  readonly networkPort: number;
  readonly token: string;
  readonly hidden: readonly string[];
  release(): void;
}

/** `mark`: since when its changes are to be undone. */
export interface ProgramSavepoint {
  readonly savepoint: number;
  readonly pid: number;
}

interface FencedServer {
  /** By PID: how many changes were not undone, until somebody has been told. */
  readonly notRolledBack: Map<number, number>;
  readonly exportedPaths: readonly string[];
}

interface HomeContext extends EndpointContext {
  readonly files: UserFiles;
  readonly config: Pick<Config, 'limits' | 'paths' | 'sandbox'>;
  readonly peers: Pick<Peers, 'call' | 'nodes' | 'self'>;
}

export class FileServers {
  private readonly servers = new Map<string, Promise<RunningServer>>();
  private readonly recordStore: RecordStore<FileServerRecord>;
  /** By PID of a unit under way: the one that it will have. */
  private readonly pendingByPid = new Map<number, RunningServer>();
  /** By number: what came of those whose host was given up, for each of its programs that is begun again. */
  private readonly fenced = new Map<number, Promise<FencedServer | undefined>>();
  private lastNumber = 0;
  private isClosing = false;
  /** Some node has not got the files of this one. */
  isWanted = false;

  /** `away`: the units of this home that are away, and the number of the server by which they are. */
  constructor(
    private readonly home: HomeContext,
    private readonly remoteRecords: () => readonly Pick<HomeRecord, 'pid' | 'fileServer' | 'checkpoint'>[],
  ) {
    this.recordStore = new RecordStore(join(home.config.paths.state, 'file-servers'), 'agent');
  }

  /** Finds those of an earlier agent again. */
  async adopt(): Promise<void> {
    for (const record of this.recordStore.readAll()) {
      this.lastNumber = Math.max(this.lastNumber, record.number);
      const link = await findEndpoint(this.home, 'homefs-home', idOf(record));
      const network =
        record.networkPort > 0 ? await findEndpoint(this.home, 'netproxy-home', idOf(record)) : undefined;
      const hasLostNetwork = record.networkPort > 0 && network === undefined;
      const isRetired = hasLostNetwork || this.servers.has(formatServerKey(record));
      const name = isRetired ? `${formatServerKey(record)} ${record.number}` : formatServerKey(record);
      if (link === undefined) this.recordStore.remove(record.number);
      else this.register(name, Promise.resolve(this.trackRunning(record, link, network)));
    }
  }

  /** What a host needs to know to tell whether it has the same files itself. */
  async describe(): Promise<HomeFiles> {
    return {
      port: 0,
      token: '',
      hostName: hostname(),
      kernelId: await this.home.files.kernel(),
      mounts: visibleMounts(readMounts('self')),
      addresses: localAddresses(),
    };
  }

  /** The server for this unit, if there is one. */
  async find(borrower: Borrower): Promise<BorrowedServer | undefined> {
    const serverKey = serverKeyOf(borrower);
    await this.retireStale(serverKey);
    const found = this.servers.get(formatServerKey(serverKey));
    return found === undefined ? undefined : this.borrow(await found, borrower);
  }

  /** The same, and starts one if there is none. Rejects with why it does not come up. */
  async open(borrower: Borrower): Promise<BorrowedServer> {
    return this.borrow(await this.serverFor(serverKeyOf(borrower)), borrower);
  }

  private async borrow(server: RunningServer, { pid, files }: Borrower): Promise<BorrowedServer> {
    const unpin = pin(server);
    await this.exportPaths(server, [...files, ...(await this.exportedPathsOf(pid))]).catch(
      (error: unknown) => {
        unpin();
        throw error;
      },
    );
    this.pendingByPid.set(pid, server);
    const release = (): void => {
      this.pendingByPid.delete(pid);
      unpin();
    };
    const { number, port, networkPort, token, hidden } = server;
    return { number, port, networkPort, token, hidden, release };
  }

  // What a program had on a host it has on the next, also if that was given up.
  private async exportedPathsOf(pid: number): Promise<readonly string[]> {
    const server = (await this.serverOf(pid)) ?? (await this.fenced.get(this.numberOf(pid) ?? 0));
    return server?.exportedPaths ?? [];
  }

  private async exportPaths(server: RunningServer, files: readonly string[]): Promise<void> {
    const { exportedPaths, link, number } = server;
    const added =
      exportedPaths === undefined ? [] : [...new Set(files)].filter((path) => !exportedPaths.includes(path));
    if (exportedPaths === undefined || added.length === 0) return;
    const acknowledged = link.expect([FRAME.exportPaths], RPC_TIMEOUT_MS);
    link.send(FRAME.exportPaths, bytesOf(added.map((path) => `path=${path}\0`).join('')));
    await acknowledged;
    server.exportedPaths = [...exportedPaths, ...added];
    const record = this.recordStore.readAll().find((item) => item.number === number);
    if (record !== undefined)
      this.recordStore.write(number, { ...record, exportedPaths: server.exportedPaths });
  }

  private isUntrusted(node: number): boolean {
    return this.home.peers.nodes.find(({ id }) => id === node)?.isUntrusted === true;
  }

  /**
   * What `target` needs to know to have the files that are in this room now, for a child that was born there and
   * moves by itself. `nodeNetwork`: it shall have the network of that node; it does if who started it has one's.
   */
  async shareWithNode(
    sandboxId: string,
    target: number,
    nodeNetwork: boolean,
  ): Promise<Result<{ files: HomeFiles; userName: string }>> {
    const sourceServer = await this.findServer(({ id }) => id === sandboxId);
    if (sourceServer === undefined) return refuse('file-server-gone');
    if (sourceServer.user === formatUserArg(null) && !this.home.config.sandbox.allow_root)
      return refuse('root-files-withdrawn');
    if (this.isUntrusted(target)) return refuse('files-not-exported-to-untrusted');
    const home = this.home.peers.self.id;
    const files = { ...(await this.describe()), home };
    const userName = reportedUserName(Number.parseInt(sourceServer.user));
    if (target === home) return ok({ files, userName });
    const server = await this.serverFor({
      target,
      user: sourceServer.user,
      nodeNetwork: nodeNetwork || sourceServer.nodeNetwork === true,
    });
    setTimeout(pin(server), EXPORT_GRACE_MS).unref();
    const { port, token, networkPort } = server;
    return ok({ files: { ...files, port, token, networkPort }, userName });
  }

  private async serverFor(serverKey: ServerKey): Promise<RunningServer> {
    await this.retireStale(serverKey);
    const name = formatServerKey(serverKey);
    const found = this.servers.get(name);
    const starting = found ?? this.start(serverKey);
    if (found === undefined) this.register(name, starting);
    return starting;
  }

  // Unless somebody is there with whom it has to share memory and locks, the next program sees what is mounted by now.
  private async retireStale(serverKey: ServerKey): Promise<void> {
    const name = formatServerKey(serverKey);
    const starting = this.servers.get(name);
    const server = await starting?.catch(() => undefined);
    if (server === undefined || this.isNeeded(server) || isReusable(server)) return;
    if (this.servers.get(name) === starting) this.retire(name, server);
  }

  // Whoever comes now gets another one.
  private retire(name: string, server: RunningServer): void {
    const starting = this.servers.get(name);
    if (starting === undefined) return;
    this.servers.delete(name);
    this.servers.set(`${name} ${server.number}`, starting);
  }

  private register(name: string, starting: Promise<RunningServer>): void {
    this.isWanted = true;
    this.servers.set(name, starting);
    const forget = (): void => {
      for (const [key, item] of this.servers) if (item === starting) this.servers.delete(key);
    };
    starting.then((trackRunning) => {
      const { link, number } = trackRunning;
      this.watchNetwork(trackRunning, () => {
        if (this.servers.get(name) === starting) this.retire(name, trackRunning);
      });
      link.on('close', () => {
        forget();
        this.recordStore.remove(number);
      });
      if (link.closed) forget();
    }, forget);
  }

  // Who lives there hears that his connections are reset, and begins new ones by way of the next krg-netproxy, which the
  // host finds at the same port. One that ends again and again is followed by none: `giveUp`.
  private watchNetwork(trackRunning: RunningServer, onAbandoned: () => void): void {
    const startMs = performance.now();
    trackRunning.network?.on('close', () => {
      if (this.isClosing || trackRunning.link.closed) return;
      trackRunning.network = undefined;
      if (performance.now() - startMs < STARTUP_GRACE_MS) return onAbandoned();
      this.startNetwork(trackRunning, trackRunning.networkPort).then(({ link }) => {
        trackRunning.network = link;
        this.watchNetwork(trackRunning, onAbandoned);
      }, onAbandoned);
    });
  }

  private async startNetwork(
    { target, token, user }: Pick<FileServerRecord, 'target' | 'token' | 'user'>,
    port: number,
  ): ReturnType<typeof startEndpoint> {
    const id = sandboxIdFromToken(token);
    const { nativeSockets } = this.home;
    return startEndpoint(this.home, 'netproxy-home', id, {
      type: FRAME.listen,
      answer: FRAME.listening,
      strings: [
        ...(await this.listenArguments({ token, user }, port)),
        `sockets=${nativeSockets.address('netproxy-sockets', id)}`,
        ...(this.isUntrusted(target) ? ['filter-addresses=1'] : []),
      ],
    });
  }

  private async listenArguments(
    { token, user }: Pick<FileServerRecord, 'token' | 'user'>,
    port: number,
  ): Promise<string[]> {
    const address = await resolveAddress(this.home.peers.self.address);
    return [`address=${address}`, `port=${port}`, `token=${token}`, `user=${user}`];
  }

  private async start({ target, user, nodeNetwork }: ServerKey): Promise<RunningServer> {
    const token = randomBytes(TOKEN_BYTES).toString('hex');
    const hidden = await this.hiddenPathsFor(user);
    const isLimited = this.isUntrusted(target);
    const userHome = isLimited ? await homeDirectory(Number.parseInt(user)) : undefined;
    const record = {
      ...{ number: ++this.lastNumber, target, user, nodeNetwork, mounts: mountTableDigest(), token, hidden },
      ...(isLimited ? { exportedPaths: [] } : {}),
    };
    const id = sandboxIdFromToken(token);
    const locks = this.home.nativeSockets.address('homefs-locks', id);
    const { link, payload } = await startEndpoint(this.home, 'homefs-home', id, {
      type: FRAME.listen,
      answer: FRAME.listening,
      strings: [
        ...(await this.listenArguments(record, 0)),
        `locks=${locks}`,
        ...hidden.map((path) => `hide=${path}`),
        ...(isLimited ? ['exports_only=1'] : []),
        ...(userHome === undefined ? [] : [`home=${userHome}`]),
      ],
    });
    const hasNetwork = this.home.config.sandbox.network && nodeNetwork !== true;
    const network = hasNetwork ? await this.startNetwork(record, 0) : undefined;
    const networkPort = network?.payload.readUInt16LE(0) ?? 0;
    const server = { ...record, port: payload.readUInt16LE(0), networkPort };
    this.recordStore.write(server.number, server);
    const trackRunning = this.trackRunning(server, link, network?.link);
    await this.exportPaths(trackRunning, TEMP_DIRECTORIES);
    return trackRunning;
  }

  /**
   * What the program with this PID does to files of this server from now on is told from what came before. It is being saved, or comes
   * there, and does not run before this resolves.
   */
  async setSavepoint(number: number | undefined, pid: number): Promise<FileServerSavepoint[]> {
    if (number === undefined) return [];
    const server = await this.findServer((item) => item.number === number);
    if (server === undefined) throw new Error('the file server of the process is no longer running');
    const savepoint = (await sendSavepoint(server, pid)) ?? (await sendSavepoint(server, pid));
    if (savepoint === undefined) throw new Error('the file server could not create a savepoint');
    return [{ server: number, savepoint }];
  }

  /**
   * Whoever still uses this server on a host that was given up changes no file here any more, and those to which its
   * `programs` appended after they were marked are as long again as then, as `undo` has it. Resolves with how much is
   * left of the one with this `pid`, once. Rejects when it does not end.
   */
  async fenceAndRollBack(
    number: number,
    programs: readonly ProgramSavepoint[],
    pid: number,
  ): Promise<number> {
    const fencing = this.fenced.get(number) ?? this.fenceNow(number, programs);
    this.fenced.set(number, fencing);
    fencing.catch(() => this.fenced.delete(number));
    const notRolledBack = (await fencing)?.notRolledBack;
    const count = notRolledBack?.get(pid) ?? 0;
    notRolledBack?.delete(pid);
    return count;
  }

  private async fenceNow(
    number: number,
    programs: readonly ProgramSavepoint[],
  ): Promise<FencedServer | undefined> {
    const server = await this.findServer((item) => item.number === number);
    if (server === undefined) return undefined;
    const notRolledBack = await requestRollback(server, FRAME.fence, programs);
    server.isAbandoned = true; // else its ports are not free for as long as it has connections
    stopEndpoint(server.link);
    if (!server.link.closed)
      await once(server.link, 'close', { signal: AbortSignal.timeout(RPC_TIMEOUT_MS) });
    return { notRolledBack, exportedPaths: server.exportedPaths ?? [] };
  }

  /**
   * What a program has changed by this server since it was marked is as it was then. Resolves with how much is
   * not, since others have changed it as well. `untilMs`: when it went elsewhere (Unix time), if it did.
   */
  async rollBack(number: number, program: ProgramSavepoint, leftAtMs = Infinity): Promise<number> {
    const server = await this.findServer((item) => item.number === number);
    const until = Buffer.alloc(8, 0xff);
    if (leftAtMs < Infinity) until.writeBigUInt64LE(BigInt(leftAtMs));
    if (server === undefined) return 1; // it was killed, and knew
    return (await requestRollback(server, FRAME.rollback, [program], until)).get(program.pid) ?? 0;
  }

  /** Resolves with what tells whether a program could have this file open to write to, where that server serves it. */
  async createWriteCheck(number: number): Promise<(path: string) => boolean> {
    const server = await this.findServer((item) => item.number === number);
    if (server?.exportedPaths === undefined) return () => server !== undefined;
    const { exportedPaths, user } = server;
    const userHome = await homeDirectory(Number.parseInt(user));
    return (path) => isExported(path, exportedPaths, userHome);
  }

  /** What no server shows a unit of this user. */
  hidden(user: FileUser | null): Promise<string[]> {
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
    const trackRunning: RunningServer = {
      ...server,
      id: idOf(server),
      link,
      network,
      borrowers: 0,
      lastNeededMs: performance.now(),
      isUnused: false,
      isAbandoned: false,
      lastSavepoint: 0,
    };
    link.on('close', () => {
      if (trackRunning.network !== undefined && !this.isClosing)
        stopEndpoint(trackRunning.network, trackRunning.isAbandoned);
    });
    return trackRunning;
  }

  /** Ends those whose last program ended or came home long ago. Periodic. */
  async stopIdle(nowMs: number): Promise<void> {
    await Promise.all([...this.servers].map(([name, starting]) => this.stopIfIdle(name, starting, nowMs)));
  }

  private async stopIfIdle(name: string, starting: Promise<RunningServer>, nowMs: number): Promise<void> {
    const server = await starting.catch(() => undefined);
    if (server === undefined) return;
    if (this.isNeeded(server)) markNeeded(server);
    const idleMs = nowMs - server.lastNeededMs;
    if (idleMs <= STARTUP_GRACE_MS) return;
    if (!server.isUnused) await this.checkWhetherUnused(server, idleMs);
    if (!server.isUnused) return;
    // A disk that was taken out stays in use until it ends.
    if (idleMs <= 1000 * this.home.config.sandbox.cache_ttl_s && isReusable(server)) return;
    stopEndpoint(server.link);
    if (this.servers.get(name) === starting) this.servers.delete(name);
  }

  private isNeeded({ borrowers, number }: RunningServer): boolean {
    return borrowers > 0 || this.remoteRecords().some((tree) => dependsOnServer(tree, number));
  }

  // By children too that outlived who took them there, of whom nothing is known here. A host could say for ever that
  // somebody lives there.
  private async checkWhetherUnused(server: RunningServer, idleMs: number): Promise<void> {
    const { id, target, exportedPaths, lastNeededMs } = server;
    const { config, peers } = this.home;
    const reply =
      exportedPaths === undefined
        ? await peers.call(target, 'SandboxUsage', { id }, RPC_TIMEOUT_MS)
        : undefined;
    const isUsed = reply?.ok === true ? reply.value.used : undefined;
    if (isUsed === true) markNeeded(server);
    if (server.lastNeededMs !== lastNeededMs || this.isNeeded(server)) return; // somebody may have come meanwhile
    server.isUnused =
      isUsed === false || exportedPaths !== undefined || idleMs > 1000 * config.limits.remote_timeout_s;
  }

  /** Each resolves when it runs; undefined: it does not come up. */
  all(): Promise<RunningServer | undefined>[] {
    return [...this.servers.values()].map((starting) => starting.catch(() => undefined));
  }

  async findServer(matches: (server: RunningServer) => boolean): Promise<RunningServer | undefined> {
    const servers = await Promise.all(this.all());
    return servers.find((server) => server !== undefined && matches(server));
  }

  /** The one by which a unit is away. */
  serverOf(pid: number): Promise<RunningServer | undefined> {
    const number = this.numberOf(pid);
    return this.findServer((server) => server.number === number);
  }

  private numberOf(pid: number): number | undefined {
    return this.remoteRecords().find((tree) => tree.pid === pid)?.fileServer;
  }

  /** What the krg-homefs of that is called by, also while it is not heard. */
  sandboxIdOf(pid: number): string | undefined {
    const number = this.numberOf(pid);
    const record = this.recordStore.readAll().find((item) => item.number === number);
    return record === undefined ? undefined : idOf(record);
  }

  /** The one that a unit will have when its move, which is under way, is made. */
  pendingServerOf(pid: number): RunningServer | undefined {
    return this.pendingByPid.get(pid);
  }

  /** What their krg-rooms are called by, of those that an earlier agent has left. */
  ids(): string[] {
    return this.recordStore.readAll().map(idOf);
  }

  get count(): number {
    return this.servers.size;
  }

  /** The agent goes; the servers do not, but those that nobody needs. */
  close(): void {
    this.isClosing = true;
    for (const starting of this.servers.values())
      starting.then(
        ({ link, network, isUnused }) => {
          if (isUnused) return stopEndpoint(link); // and network with it
          link.close();
          network?.close();
        },
        () => undefined,
      );
  }
}

// Resolves with undefined if it has had a later one, from an agent whose clock was ahead: then this one tells nothing.
async function sendSavepoint(server: RunningServer, pid: number): Promise<number | undefined> {
  const savepoint = (server.lastSavepoint = Math.max(server.lastSavepoint + 1, Date.now()));
  let acknowledged = 0;
  const isAcknowledged = ({ type, payload: answer }: Frame): boolean => {
    if (type === FRAME.savepoint) acknowledged = Number(answer.readBigUInt64LE());
    return acknowledged >= savepoint;
  };
  const acknowledgment = server.link.until(isAcknowledged, RPC_TIMEOUT_MS);
  server.link.send(FRAME.savepoint, encodeProgramSavepoint({ savepoint, pid }));
  await acknowledgment;
  server.lastSavepoint = Math.max(server.lastSavepoint, acknowledged);
  return acknowledged === savepoint ? savepoint : undefined;
}

// Resolves with how many changes of each are left, by PID.
async function requestRollback(
  { link }: RunningServer,
  type: number,
  programs: readonly ProgramSavepoint[],
  head = Buffer.alloc(0),
): Promise<Map<number, number>> {
  const result = link.expect([type], ROLLBACK_TIMEOUT_MS);
  link.send(type, Buffer.concat([head, ...programs.map(encodeProgramSavepoint)]));
  const { payload } = await result;
  return new Map(programs.map(({ pid }, index) => [pid, payload.readUInt32LE(4 * index)]));
}

/** As MARK, CUT and UNDO name it. */
export function encodeProgramSavepoint({ savepoint, pid }: ProgramSavepoint): Buffer {
  const bytes = Buffer.alloc(12);
  bytes.writeBigUInt64LE(BigInt(savepoint));
  bytes.writeUInt32LE(pid, 8);
  return bytes;
}

// Whether it has its files from this server, or could have to be begun again as it was when it had.
function dependsOnServer(
  { fileServer, checkpoint }: Pick<HomeRecord, 'fileServer' | 'checkpoint'>,
  number: number,
): boolean {
  return fileServer === number || checkpoint?.savepoints.some(({ server }) => server === number) === true;
}

// Addresses are for ever: a number may come again after the records are gone, a token does not.
function idOf({ token }: Pick<FileServerRecord, 'token'>): string {
  return sandboxIdFromToken(token);
}

/** Names a room and its server in addresses, without telling the token. */
export function sandboxIdFromToken(token: string): string {
  return createHash('sha256').update(token).digest('hex').slice(0, 16);
}

// Those that others can reach as well, and so programs may tell each other.
function localAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.filter(({ internal, scopeid = 0 }) => !internal && scopeid === 0).map(({ address }) => address);
}

function isInHome(path: string): boolean {
  return path.startsWith('~');
}

// It does not end until what is returned is called.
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

function serverKeyOf({ target, user, nodeNetwork }: Borrower): ServerKey {
  return { target, user: formatUserArg(user), nodeNetwork };
}

function formatServerKey({ target, user, nodeNetwork }: ServerKey): string {
  return `${target} ${user} ${nodeNetwork === true ? 'node' : 'home'}`;
}

function mountTableDigest(): string {
  return createHash('sha256')
    .update(JSON.stringify(visibleMounts(readMounts('self'))))
    .digest('base64');
}

// What a host was lent for one program is not there for the next.
function isReusable({ exportedPaths, mounts }: FileServerRecord): boolean {
  return exportedPaths === undefined && mounts === mountTableDigest();
}

function formatUserArg(user: FileUser | null): string {
  return user === null ? '0:0:' : `${user.uid}:${user.gid}:${user.groups.join(',')}`;
}
