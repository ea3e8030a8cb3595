// Manages the sandboxes on a remote node. A sandbox is a set of namespaces in which the guests (migrated
// processes) of one user and one home node see the home node's files and network. krg-homefs provides the
// files (native/sandbox/homefs), and krg-netproxy provides the network (native/sandbox/netproxy).
import { setTimeout as pause } from 'node:timers/promises';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import type { HomeFiles__Output, UserCredentials__Output } from '../../../proto';
import { dialAddress, type DataRoute, type DialingHelpers } from '../../cluster/rpc/data-route';
import type { Peers } from '../../cluster/rpc/peers';
import type { Config } from '../../platform/config/config';
import type { Journal } from '../../platform/daemon/log';
import { RecordStore, type SandboxRecord } from '../../platform/daemon/record-store';
import type { GpuFiles } from '../../platform/linux/gpus';
import type { GuestNamespace } from '../../platform/linux/guest-namespace';
import { updateFileWaits, type FileWaits } from '../../../scheduler/load/file-waits';
import { decodeControl, encodeControl, type HandedSocket, type Transport } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { UserFiles } from '../../platform/native/user-files';
import { sandboxIdFromToken } from './file-servers';
import { stopEndpoint, findEndpoint, startEndpoint, type EndpointContext } from './endpoint';
import { holderArgument, isSandboxAlive, readLiveHelper } from './holder';
import { idsOf } from '../../platform/linux/proc/credentials';
import { userNamespaceFor } from '../../platform/linux/mapped-users';

interface Sandbox {
  readonly record: SandboxRecord;
  readonly link: NativeLink;
  /** The performance.now() time at which the connection to the home node broke; undefined while connected. */
  silentSinceMs: number | undefined;
  /** The network proxy of a sandbox that also has homefs. Resolves with undefined if the proxy is gone. */
  network?: Promise<NativeLink | undefined>;
}

type ProxySettings = Pick<HomeFiles__Output, 'addresses' | 'token'>;

/** The latest network proxy of a sandbox with homefs, and the settings with which any agent can restart it. */
interface ProxyRecord extends ProxySettings {
  readonly id: string;
  readonly holderPid: number;
  /** The proxy's PID in the guest namespace. */
  readonly pid: number;
}

const HOME_DISCONNECT_GRACE_MS = 2000; // a brief interruption heals sooner than this
const END_POLL_INTERVAL_MS = 100;
const PROXY_START_INTERVAL_MS = 1000; // limits the restarts of a proxy that keeps crashing
const PROXY_RETRY_INTERVAL_MS = 10_000;
const COUNTS_TIMEOUT_MS = 2000;
const CLAIM_TIMEOUT_MS = 100; // the home node waits for the result

interface SandboxContext extends EndpointContext {
  readonly config: Pick<Config, 'paths'>;
  readonly peers: Pick<Peers, 'nodes' | 'self'>;
  readonly files: Pick<UserFiles, 'run'>;
  readonly dialingHelpers: DialingHelpers;
  readonly guestNamespace: GuestNamespace;
  readonly journal: Journal;
}

// Returns an error message if /dev/net/tun is unusable. Without TUN, guests use this node's own network.
function checkTunDevice(): string | undefined {
  try {
    closeSync(openSync('/dev/net/tun', 'r+'));
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** The sandboxes on this node, by sandbox ID. */
export class Sandboxes {
  private readonly sandboxes = new Map<string, Promise<Sandbox>>();
  private readonly waits = new Map<string, FileWaits>();
  private readonly claimedWaits = new Map<string, number>();
  /** Keyed by the PID of the sandbox's holder. */
  private readonly proxyStore: RecordStore<ProxyRecord>;
  private readonly proxies: Map<string, ProxyRecord>;
  private isClosing = false;
  /** Called when a sandbox has ended or its network proxy has exited. Set by the root agent. */
  onHelperExit: (id: string) => void = () => undefined;

  private readonly tunError = checkTunDevice();

  /** @param isUsed returns whether any process runs in the sandbox with the given ID */
  constructor(
    private readonly context: SandboxContext,
    readonly isUsed: (id: string) => boolean,
  ) {
    this.proxyStore = new RecordStore(join(context.config.paths.state, 'proxies'), 'agent');
    this.proxies = new Map(this.proxyStore.readAll().map((proxy) => [proxy.id, proxy]));
    if (this.tunError !== undefined)
      context.journal.add(
        'note',
        `TUN is unavailable (${this.tunError}): processes with network sockets cannot migrate to this node, and other guests use this node's network`,
      );
  }

  /**
   * Returns the sandbox for a home node's file server, and creates the sandbox if necessary. Rejects if the
   * creation fails.
   *
   * @param route leads from this node to the home node
   * @param user the guests' credentials
   * @param shared mount points of the file systems that this node has too, which bypass the file server
   * @param gpuFiles the files of this node that a new sandbox contains for its job's GPUs
   */
  async open(
    route: DataRoute,
    files: HomeFiles__Output,
    user: UserCredentials__Output | 'root',
    shared: readonly string[],
    gpuFiles?: GpuFiles,
  ): Promise<SandboxRecord> {
    const id = sandboxIdFromToken(files.token);
    const found = this.sandboxes.get(id);
    const creating = found ?? this.create(id, route, files, user, shared, gpuFiles);
    if (found === undefined) this.register(id, creating);
    const sandbox = await creating;
    if (found !== undefined) await this.ensureNetwork(sandbox, route, files);
    return sandbox.record;
  }

  private async create(
    id: string,
    route: DataRoute,
    files: HomeFiles__Output,
    user: UserCredentials__Output | 'root',
    shared: readonly string[],
    gpuFiles: GpuFiles | undefined,
  ): Promise<Sandbox> {
    const { commandPrefix } = this.context.guestNamespace;
    const hasNetwork = files.hasNetwork && this.tunError === undefined;
    const userNamespace = userNamespaceFor(this.context.config, idsOf(user));
    const { link, payload } = await startEndpoint(this.context, 'homefs-remote', id, {
      type: FRAME.connect,
      payload: encodeControl('HomefsConnect', {
        transport: await transportTo(route, files.token),
        user: { uid: idsOf(user).uid, gid: idsOf(user).gid },
        name: files.hostName,
        hasNetwork,
        sharedPaths: shared,
        gpuDevices: gpuFiles?.devices,
        gpuLibraries: gpuFiles?.libraries,
        userNamespace,
      }),
      answer: FRAME.sandbox,
      route,
      enter: commandPrefix,
    });
    this.context.dialingHelpers.add(link, route.to.id);
    const holder = decodeControl('SandboxReady', payload);
    const record = {
      id,
      home: route.to.id,
      ...holder,
      hasFiles: true,
      hasNetwork,
      ...(user === 'root' && { servesRoot: true }),
      ...(userNamespace && { mappedUid: idsOf(user).uid }),
    };
    const sandbox = { record, link, silentSinceMs: undefined };
    try {
      await this.ensureNetwork(sandbox, route, files);
    } catch (error) {
      stopEndpoint(link);
      throw error;
    }
    return sandbox;
  }

  // Starts the sandbox's network proxy unless the proxy is running. Rejects if the proxy fails to start.
  private async ensureNetwork(sandbox: Sandbox, route: DataRoute, files: ProxySettings): Promise<void> {
    const { record, network: previous } = sandbox;
    if (!record.hasNetwork) return;
    const starting = (async (): Promise<NativeLink> => {
      const running = await previous;
      if (running?.closed === false) return running;
      const { id, holderPid } = record;
      const { link: network, payload } = await this.startNetwork(id, route, files, record);
      const { proxyPid: pid = 0 } = decodeControl('SandboxReady', payload);
      const proxy = { id, holderPid, pid, token: files.token, addresses: files.addresses };
      this.proxies.set(id, proxy);
      this.superviseNetwork(sandbox, network);
      if (sandbox.link.closed)
        this.forgetProxy(record); // the sandbox has ended during the start
      else this.proxyStore.write(holderPid, proxy);
      return network;
    })();
    sandbox.network = starting.catch(() => undefined);
    await starting;
  }

  private superviseNetwork(sandbox: Sandbox, network: NativeLink): void {
    const startMs = performance.now();
    this.stopNetworkWithSandbox(sandbox.link, network);
    network.on('close', () => {
      if (this.isClosing) return;
      this.onHelperExit(sandbox.record.id);
      const delayMs = Math.max(0, startMs + PROXY_START_INTERVAL_MS - performance.now());
      setTimeout(() => this.restartNetwork(sandbox), delayMs).unref();
    });
  }

  // Retries until the sandbox ends, because only a new proxy aborts the connections of the previous proxy.
  private restartNetwork(sandbox: Sandbox): void {
    const { journal, peers } = this.context;
    const { record, link } = sandbox;
    const proxy = this.proxies.get(record.id);
    const to = peers.nodes.find(({ id }) => id === record.home);
    if (this.isClosing || link.closed || proxy === undefined || to === undefined) return;
    this.ensureNetwork(sandbox, { from: peers.self, to }, proxy).catch((error: unknown) => {
      if (!link.closed) journal.add('error', `cannot restart the network proxy: ${String(error)}`);
      setTimeout(() => this.restartNetwork(sandbox), PROXY_RETRY_INTERVAL_MS).unref();
    });
  }

  /**
   * Returns why a guest cannot continue in its sandbox, or undefined. A guest that cannot restart from a
   * checkpoint continues after the death of the network proxy, and loses only its connections.
   */
  findFailure(record: SandboxRecord, isRestartable: boolean): string | undefined {
    const { initPid } = this.context.guestNamespace;
    if (!isSandboxAlive(initPid, record)) return 'its sandbox has ended';
    const proxy = isRestartable ? this.proxies.get(record.id) : undefined;
    return proxy !== undefined && readLiveHelper(initPid, proxy.pid) === undefined
      ? 'its network proxy exited'
      : undefined;
  }

  /** Ends a sandbox at the request of the node `home`. Does nothing unless that node serves the sandbox. */
  async end(id: string, home: number): Promise<void> {
    const sandbox = await this.sandboxes.get(id)?.catch(() => undefined);
    if (sandbox?.record.home === home) stopEndpoint(sandbox.link, true);
  }

  /**
   * Returns a sandbox with only the home node's network, for a home node whose files this node already has.
   * Creates the sandbox if necessary, and rejects if the creation fails.
   */
  openNetworkOnly(route: DataRoute, files: HomeFiles__Output): Promise<SandboxRecord> {
    const id = sandboxIdFromToken(files.token);
    const found = this.sandboxes.get(id);
    const creating = found ?? this.createNetworkOnly(id, route, files);
    if (found === undefined) this.register(id, creating);
    return creating.then(({ record }) => record);
  }

  private async createNetworkOnly(id: string, route: DataRoute, files: HomeFiles__Output): Promise<Sandbox> {
    if (this.tunError !== undefined) throw new Error(`TUN is unavailable (${this.tunError})`);
    const { link, payload } = await this.startNetwork(id, route, files);
    const { proxyPid: _proxyPid, ...holder } = decodeControl('SandboxReady', payload);
    const record = { id, home: route.to.id, ...holder, hasFiles: false, hasNetwork: true };
    return { record, link, silentSinceMs: undefined };
  }

  // Without an `existing` sandbox, krg-netproxy creates its own.
  private async startNetwork(
    id: string,
    route: DataRoute,
    { addresses, token }: ProxySettings,
    existing?: SandboxRecord,
  ): Promise<{ readonly link: NativeLink; readonly payload: Buffer }> {
    const { guestNamespace, nativeSockets } = this.context;
    const started = await startEndpoint(this.context, 'netproxy-remote', id, {
      type: FRAME.connect,
      payload: encodeControl('NetproxyConnect', {
        transport: await transportTo(route, token),
        sockets: nativeSockets.address('netproxy-leaving', id),
        sandboxHolder: existing && holderArgument(existing),
        mappedUid: existing?.mappedUid,
        servesRoot: existing?.servesRoot,
        homeAddresses: addresses,
        isRestart: this.proxies.has(id),
      }),
      answer: FRAME.sandbox,
      followUp: FRAME.connected, // so that the first process already finds the home node's services
      route,
      enter: guestNamespace.commandPrefix,
    });
    this.context.dialingHelpers.add(started.link, route.to.id);
    return started;
  }

  // The network proxy has no users once the sandbox is gone.
  private stopNetworkWithSandbox(sandbox: NativeLink, network: NativeLink): void {
    const stop = (): void => (this.isClosing ? network.close() : stopEndpoint(network));
    if (sandbox.closed) stop();
    else sandbox.on('close', stop);
  }

  // If this agent has closed the link, the holder exits only afterward.
  private async reportEnd(record: SandboxRecord): Promise<void> {
    while (!this.isClosing && isSandboxAlive(this.context.guestNamespace.initPid, record))
      await pause(END_POLL_INTERVAL_MS, undefined, { ref: false });
    if (!this.isClosing) this.onHelperExit(record.id);
  }

  private register(id: string, creating: Promise<Sandbox>): void {
    this.sandboxes.set(id, creating);
    const forget = (): void =>
      void (this.sandboxes.delete(id), this.waits.delete(id), this.claimedWaits.delete(id));
    creating.then((sandbox) => {
      const { link } = sandbox;
      link.on('close', () => {
        forget();
        if (this.isClosing) return;
        this.forgetProxy(sandbox.record);
        void this.reportEnd(sandbox.record);
      });
      link.on('frame', ({ type }) => {
        if (type === FRAME.connected) sandbox.silentSinceMs = undefined;
        if (type === FRAME.disconnected) sandbox.silentSinceMs ??= performance.now();
      });
      if (!link.closed) return;
      forget();
      this.forgetProxy(sandbox.record);
    }, forget);
  }

  /**
   * Reconnects to a sandbox that an earlier agent created. `pid` is a guest in the sandbox, for the error
   * message.
   */
  async adopt(record: SandboxRecord, pid: number): Promise<void> {
    if (this.sandboxes.has(record.id)) return;
    const files = record.hasFiles ? await findEndpoint(this.context, 'homefs-remote', record.id) : undefined;
    const network = record.hasNetwork
      ? await findEndpoint(this.context, 'netproxy-remote', record.id)
      : undefined;
    for (const found of [files, network])
      if (found !== undefined) this.context.dialingHelpers.add(found, record.home);
    const link = record.hasFiles ? files : network;
    if (link === undefined) {
      this.context.journal.add('error', `${pid} lost the connection to its home node's files or network`);
      return;
    }
    const sandbox = { record, link, silentSinceMs: undefined, network: Promise.resolve(network) };
    this.register(record.id, Promise.resolve(sandbox));
    if (files === undefined) return;
    if (network === undefined) this.restartNetwork(sandbox);
    else this.superviseNetwork(sandbox, network);
  }

  /** Removes the proxy records of the sandboxes that were not adopted. */
  removeStaleRecords(): void {
    for (const proxy of this.proxies.values()) if (!this.sandboxes.has(proxy.id)) this.forgetProxy(proxy);
  }

  // A sandbox outlives a stopping agent, and the next agent needs the record.
  private forgetProxy({ id, holderPid }: Pick<ProxyRecord, 'id' | 'holderPid'>): void {
    if (!this.isClosing && this.proxies.delete(id)) this.proxyStore.remove(holderPid);
  }

  /** Stops the sandboxes that are empty and disconnected from their home node. Called periodically. */
  async stopAbandoned(nowMs: number): Promise<void> {
    for (const [id, creating] of [...this.sandboxes]) {
      const sandbox = await creating.catch(() => undefined);
      if (sandbox?.silentSinceMs === undefined || nowMs - sandbox.silentSinceMs < HOME_DISCONNECT_GRACE_MS)
        continue;
      if (!this.isUsed(id)) stopEndpoint(sandbox.link);
    }
  }

  /** Samples how long each sandbox's processes have waited for the home node's files. Called periodically. */
  async sampleFileWaits(): Promise<void> {
    for (const id of [...this.sandboxes.keys()]) {
      const counts = await this.readWaitCounts(id, COUNTS_TIMEOUT_MS);
      if (counts !== undefined)
        this.waits.set(id, updateFileWaits(this.waits.get(id), counts.waitedUs / 1000, performance.now()));
    }
  }

  /**
   * Returns about how often a guest that has just ended has waited for the home node's files. A sandbox counts
   * only the total, so the guest gets an equal share of the waits that no earlier guest has claimed.
   *
   * @param sharers the number of the sandbox's guests, including the guest that has ended
   * @returns undefined if the sandbox does not report its total
   */
  async claimRoundTrips(id: string, sharers: number): Promise<number | undefined> {
    const counts = await this.readWaitCounts(id, CLAIM_TIMEOUT_MS);
    const claimed = this.claimedWaits.get(id) ?? 0;
    if (counts === undefined) return undefined;
    // The count restarts with the homefs worker.
    const share = Math.round(Math.max(0, counts.waits - claimed) / sharers);
    this.claimedWaits.set(id, Math.min(claimed + share, counts.waits));
    return share;
  }

  private async readWaitCounts(
    id: string,
    timeoutMs: number,
  ): Promise<{ readonly waits: number; readonly waitedUs: number } | undefined> {
    const sandbox = await this.sandboxes.get(id)?.catch(() => undefined);
    if (sandbox?.record.hasFiles !== true || sandbox.link.closed) return undefined;
    const answer = sandbox.link.expect([FRAME.stats], timeoutMs);
    sandbox.link.send(FRAME.stats);
    const counts = await answer.catch(() => undefined);
    return counts && decodeControl('HomefsStats', counts.payload);
  }

  /**
   * Returns the fraction of the last few seconds that the sandbox's processes spent waiting for the home
   * node's files.
   */
  fileWaitFraction(id: string): number {
    return this.waits.get(id)?.share ?? 0;
  }

  /**
   * Sends the data that a frozen tree has not yet read from these sockets back to the home node. Rejects on
   * failure.
   */
  async detachSockets(
    { id }: Pick<SandboxRecord, 'id'>,
    pid: number,
    sockets: readonly HandedSocket[],
  ): Promise<void> {
    const address = this.context.nativeSockets.address('netproxy-leaving', id);
    await this.context.files.run('hand-over-remote', { to: address, treePid: pid, sockets });
  }

  /**
   * Connects the restored sockets of an incoming tree to the home node's services that the tree was using.
   * Rejects on failure.
   */
  async attachSockets(
    { id }: Pick<SandboxRecord, 'id'>,
    pid: number,
    sockets: readonly HandedSocket[],
  ): Promise<void> {
    const address = this.context.nativeSockets.address('netproxy-leaving', id);
    await this.context.files.run('hand-over-services', { to: address, treePid: pid, sockets });
  }

  get count(): number {
    return this.sandboxes.size;
  }

  /** Returns the IDs of all sandboxes. */
  ids(): string[] {
    return [...this.sandboxes.keys()];
  }

  /** Disconnects when the agent stops. The sandboxes keep running. */
  close(): void {
    this.isClosing = true;
    for (const creating of this.sandboxes.values())
      creating.then(
        ({ link }) => link.close(),
        () => undefined,
      );
  }
}

async function transportTo({ to }: DataRoute, token: string): Promise<Transport> {
  return { address: await dialAddress(to), token: Buffer.from(token, 'hex') };
}
