// Builds, starts and stops the rootless agent (`krgd --user`). A rootless agent runs only tasks, which are
// JavaScript programs that migrate by serializing their state. The agent therefore needs only Node.js: no
// CRIU, cgroups, namespaces or programs from native/.
import { chmodSync, mkdirSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { installNodeWorkarounds } from './cluster/rpc/node-workarounds';
import { tryLoadCertificateFilter } from './platform/native/certificate-filter';
import {
  loadPackageDefinition,
  status,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import {
  ok,
  packageDefinition,
  type AuthorityHandover__Output,
  type LocalHandlers,
  type LocalPackage,
  type PeerHandlers,
  type PeerPackage,
  type Refusal,
  type RefusedCall,
  type RenewRequest__Output,
  type TaskPackage,
} from '../proto';
import { refusal } from '../proto/errors';
import type { ClusterContext } from './cluster/membership/cluster-context';
import { Balancer } from './scheduling/balancing/balancer';
import { calibrate } from './scheduling/balancing/cpu-benchmark';
import type { Caller } from './platform/native/peer-credentials';
import { RpcServer } from './cluster/rpc/rpc-server';
import { type Gossip } from './cluster/gossip/gossip';
import { runtimeOverrides } from './scheduling/balancing/overrides';
import { executeMigrationDecision } from './scheduling/balancing/execute-migration';
import { listenPrivately } from './platform/native/private-socket';
import { HomeTasks, createTasksService } from './migration/tasks/home-tasks';
import { actorOf, LocalService, viewerOf } from './api/services/local-service';
import { diagnoseHandler } from './api/doctor/diagnose-service';
import { Inventory } from './api/inventory/inventory';
import type { LiveConfig } from './platform/config/live-config';
import { guardMessages } from './cluster/rpc/message-validation';
import { startMembership, createClusterContext, type Membership } from './cluster/membership/membership';
import type { Owner } from './cluster/rpc/member-names';
import { isOwnerOrRoot, memberKindDenialReason } from './cluster/rpc/peer-authorization';
import {
  bindPort,
  listenForPeers,
  type ConnectionSource,
  type PeerListener,
} from './cluster/rpc/peer-listener';
import { listenAtOwnAddress } from './cluster/rpc/rebinding-listener';
import { every } from './platform/daemon/ticker';
import { SchedulerSettings } from './scheduling/balancing/scheduler-settings';
import { SettingsRequests } from './scheduling/balancing/settings-requests';
import { upgradeNode } from './upgrade/upgrade';
import { acquireInstanceLock } from './platform/daemon/instance-lock';
import {
  USAGE_REPORT_INTERVAL_MS,
  guardTaskHost,
  taskHostHandlers,
  TaskHost,
} from './migration/tasks/task-host';
import { TaskMemoryQuota } from './migration/tasks/task-memory';
import { TaskRequests } from './api/processes/task-requests';
import { callerNodeId, refuseService, unary, unaryFrom, type ServiceBinding } from './cluster/rpc/handlers';
import { ClusterWatch } from './api/watch/cluster-watch';
import { NodeWatch } from './api/watch/node-watch';
import { TaskProcessSource } from './api/watch/task-source';
import { RootlessWorkload } from './scheduling/balancing/rootless-workload';

// Root agents accept no reservation or work-stealing requests from a rootless agent. They decide on each task
// when the task arrives.
const NO_NEGOTIATION = { reserve: false, pull: false };
const TASKS_ONLY = {
  code: status.PERMISSION_DENIED,
  details: 'this agent is rootless (krgd --user) and runs only tasks',
};
const services = loadPackageDefinition(packageDefinition) as unknown as LocalPackage &
  PeerPackage &
  TaskPackage;

/**
 * Starts an agent for the current user. Resolves once the agent serves requests.
 *
 * @param onRemoved called when the node has been removed from the cluster and has no tasks left
 * @returns a function that stops the agent
 */
export async function startRootlessAgent(
  liveConfig: LiveConfig,
  nativeDirectory: string,
  onRemoved: () => void,
): Promise<() => Promise<void>> {
  const { config } = liveConfig;
  const { run } = config.paths;
  mkdirSync(config.paths.state, { recursive: true, mode: 0o700 });
  chmodSync(run, 0o700); // anyone who can reach the socket can run programs as this user
  acquireInstanceLock(run);
  const upgradeNotes = upgradeNode(liveConfig, true);
  const filterError = tryLoadCertificateFilter(nativeDirectory); // before the first TLS context
  installNodeWorkarounds();
  const context = createClusterContext(config);
  const { journal, peers, gossip, log } = context;
  for (const note of upgradeNotes) journal.add('note', note);
  if (filterError !== undefined)
    log.warn(
      { error: filterError },
      'anybody who reaches the cluster port can stall this agent, because the certificate filter is not built',
    );
  // The scheduler and the tasks depend on each other. Closures break the cycle, and must not be called
  // before `balancer` and `requests` exist.
  const memory = new TaskMemoryQuota();
  const taskHost = new TaskHost(
    {
      admit: (start) => balancer.admitTask(start),
      recordArrival: (pid, isHere) => balancer.onArrivalFinished(pid, isHere),
    },
    memory,
  );
  const tasks = new HomeTasks(
    { peers, localHost: taskHost },
    journal,
    (spec) => balancer.place(spec),
    memory,
    () => ok({ credentials: Buffer.alloc(0), limits: null }),
  );
  const membership = await startMembership(context, () => taskHost.count + tasks.count === 0, onRemoved);
  const balancer: Balancer = new Balancer(
    context,
    new SchedulerSettings(config, calibrate, peers.self.owner === undefined ? {} : NO_NEGOTIATION),
    new RootlessWorkload(peers.self.id, taskHost, tasks, config.balance.cpus),
    (decision) =>
      executeMigrationDecision(
        { context, requests, balancer, recordDowntime: (downtimeMs) => taskHost.recordMigration(downtimeMs) },
        decision,
      ),
  );
  const requests: TaskRequests = new TaskRequests(context, balancer, tasks);
  const scheduler = new SettingsRequests(context, balancer);
  const nodeWatch = new NodeWatch(context, new TaskProcessSource(tasks));
  const clusterWatch = new ClusterWatch(context, balancer, nodeWatch);
  const inventory = new Inventory(peers, (id) => gossip.failureDetector.isReachable(id));
  const listener = await serveTaskPeers(context, [
    {
      service: services.krg.Peer.service,
      handlers: peerHandlers({
        context,
        requests,
        inventory,
        gossip,
        membership,
        balancer,
        scheduler,
        nodeWatch,
        owner: peers.self.owner,
      }),
    },
    { service: services.krg.TaskHost.service, handlers: taskHostHandlers(taskHost) },
  ]);
  const server = new LocalService((caller) => [
    {
      service: services.krg.Local.service,
      handlers: localHandlers(
        { requests, inventory, liveConfig, membership, scheduler, clusterWatch },
        caller,
      ),
    },
    createTasksService(tasks, { ...caller, isOwner: true }),
  ]);
  const socketListener = await listenPrivately(join(run, 'krgd.sock'), server, log);
  balancer.start();
  liveConfig.attach({
    journal,
    setBalance: (on) => balancer.setBalance(on),
    configure: () => balancer.configure(),
    runtimeOverrides: () => runtimeOverrides(config, balancer),
  });
  const loops = [
    every(
      USAGE_REPORT_INTERVAL_MS,
      log,
      () => taskHost.reportUsage(),
      () => taskHost.count > 0,
    ),
    ...membership.loops,
    nodeWatch.start(log),
    clusterWatch.start(),
  ];
  journal.add('node', `${config.node.name} is up and runs only tasks`);
  return async () => {
    for (const stop of loops) stop();
    balancer.stop();
    tasks.close();
    await gossip.stop();
    for (const part of [socketListener, server, membership, listener, taskHost, peers]) part.close();
  };
}

// Completes `handlers` so that every other method of the service fails with PERMISSION_DENIED.
function tasksOnly(service: ServiceDefinition, handlers: object): UntypedServiceImplementation {
  return { ...refuseService(service, TASKS_ONLY), ...handlers };
}

interface SharedServices {
  readonly requests: TaskRequests;
  readonly inventory: Inventory;
  readonly membership: Membership;
  readonly scheduler: SettingsRequests;
}

interface PeerServices extends SharedServices {
  readonly context: ClusterContext;
  readonly gossip: Gossip;
  readonly balancer: Balancer;
  readonly nodeWatch: NodeWatch;
  /** The agent's user, if the agent belongs to a cluster of root agents, which also serve other users. */
  readonly owner: Owner | undefined;
}

function peerHandlers({
  context,
  requests,
  inventory,
  gossip,
  membership: { exchange, requests: members },
  scheduler,
  balancer,
  nodeWatch,
  owner,
}: PeerServices): UntypedServiceImplementation {
  const forbidden = (pid: number): { refusal: Refusal } => ({
    refusal: refusal('process-not-permitted', { pid }),
  });
  const handlers: Partial<PeerHandlers> = {
    Gossip: (stream) => gossip.streams.accept(stream, callerNodeId(stream)),
    Renew: (call, answer) =>
      unary((request: RenewRequest__Output) => members.renew(callerNodeId(call), request))(call, answer),
    TakeAuthority: (call, answer) =>
      unary(({ backup }: AuthorityHandover__Output) => members.takeAuthority(callerNodeId(call), backup))(
        call,
        answer,
      ),
    Roster: unary((request) => exchange.handleRoster(request)),
    ListProcesses: unary(async (request) => ({
      processes: await requests.localProcesses(request),
      unreachable: [],
    })),
    Log: unary((request) => requests.localLog(request)),
    Watch: (stream) => nodeWatch.serve(stream),
    History: unary((request) => requests.localHistory(request)),
    Inventory: unaryFrom((caller) => inventory.shownTo(caller)),
    Diagnose: diagnoseHandler(context),
    Migrate: unary((request) =>
      isOwnerOrRoot(request.actor, owner) ? requests.migrate(request) : forbidden(request.pid),
    ),
    Control: unary((request) =>
      isOwnerOrRoot(request.actor, owner)
        ? requests.act(request)
        : { results: request.targets.map(() => ({ errno: constants.errno.EPERM })) },
    ),
    Reserve: unary((request) => balancer.reservations.handleReserve(request)),
    Steal: unary((request) => balancer.reservations.handleSteal(request)),
    Scheduler: unary((request) => scheduler.handleLocal(request)),
    SetBalance: unary(({ on }) => {
      balancer.setBalance(on);
      return {};
    }),
    Why: unary(({ pid }) => requests.explainLocalPlacement(pid)),
    AwaitExit: (call, callback) =>
      isOwnerOrRoot(call.request.actor, owner)
        ? requests.waitForExit(call, callback)
        : callback(null, forbidden(call.request.pid)),
  };
  return tasksOnly(services.krg.Peer.service, handlers);
}

function localHandlers(
  {
    requests,
    inventory,
    liveConfig,
    membership: { requests: members },
    scheduler,
    clusterWatch,
  }: SharedServices & { readonly liveConfig: LiveConfig; readonly clusterWatch: ClusterWatch },
  caller: Caller,
): UntypedServiceImplementation {
  const actor = actorOf(caller);
  const { service } = services.krg.Local;
  const refused = (): RefusedCall[] =>
    Object.keys(service)
      .filter((call) => !(call in handlers))
      .map((call) => ({ call, message: TASKS_ONLY.details }));
  const handlers: Partial<LocalHandlers> = {
    ListProcesses: unary((request) => requests.clusterProcesses(request)),
    Migrate: unary((request) => requests.migrate({ ...request, actor })),
    Control: unary((request) => requests.act({ ...request, actor })),
    Nodes: unary(() => requests.nodes()),
    Inventories: unary(() => inventory.ofCluster()),
    Log: unary((request) => requests.clusterLog(request)),
    Watch: (stream) => clusterWatch.serve(stream, viewerOf(actor, refused())),
    History: unary((request) => requests.clusterHistory(request)),
    Scheduler: unary((request) => scheduler.handleCluster(request)),
    Balance: unary(async ({ on }) => ({ unreachable: await requests.setClusterBalance(on) })),
    Why: unary(({ pid }) => requests.explainPlacement(pid)),
    AwaitExit: (call, callback) => requests.waitForExit(call, callback),
    Config: unary(() => liveConfig.describeAll()),
    CreateToken: unary((request) => members.createToken(request)),
    ListTokens: unary(() => members.listTokens()),
    RevokeToken: unary(({ id }) => members.revokeToken(id)),
    Remove: unary(({ node }) => members.remove(node)),
    Authority: unary((request) => members.manageAuthority(request)),
    Address: unary((request) => members.manageAddress(request)),
  };
  return tasksOnly(service, handlers);
}

async function serveTaskPeers(
  { identity: tls, roster, peers, log }: ClusterContext,
  offers: readonly ServiceBinding[],
): Promise<PeerListener> {
  const { port, owner } = peers.self;
  const calls = new RpcServer(
    offers,
    [guardMessages('Peer', memberKindDenialReason), guardTaskHost(owner)],
    log,
  );
  const source: ConnectionSource = (accept) =>
    listenAtOwnAddress({ peers, roster, log }, (address) => bindPort(address, port)(accept));
  const listener = await listenForPeers(source, tls, roster, {
    call: (socket, sender) => calls.accept(socket, sender),
    relay: (socket) => socket.destroy(),
  });
  return {
    close: () => {
      calls.close();
      listener.close();
    },
  };
}
