// The table of contents of an agent without root: it hosts tasks and nothing else, and needs no CRIU, no
// cgroups and no namespaces.
import { chmodSync, mkdirSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import {
  loadPackageDefinition,
  status,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import {
  ok,
  packageDefinition,
  type LocalHandlers,
  type LocalPackage,
  type PeerHandlers,
  type PeerPackage,
  type Refusal,
  type RefusedCall,
  type TaskPackage,
} from '../proto';
import { legacyRefusal } from '../proto/errors';
import type { ClusterAgent } from './membership/cluster-agent';
import { Balancer } from './balancing/balancer';
import { calibrate } from './balancing/cpu-benchmark';
import type { Caller } from './native/peer-credentials';
import { CallServer } from './cluster/call-server';
import { type Gossip } from './gossip/gossip';
import { setByHand } from './balancing/overrides';
import { moveDecided } from './balancing/decided-move';
import { SocketListener } from './native/socket-listener';
import { HomeTasks, taskOffer } from './tasks/home-tasks';
import { actorOf, LocalService, viewerOf } from './services/local-service';
import { Inventory } from './cluster/inventory';
import type { LiveConfig } from './config/live-config';
import { guardMessages } from './cluster/message-validation';
import { beMember, openMember, type Membership } from './membership/membership';
import { memberOf, type Owner } from './cluster/member-names';
import { isHis, whyNotOfKind } from './cluster/peer-authorization';
import { listenForPeers, type PeerListener } from './cluster/peer-listener';
import { every } from './daemon/ticker';
import { SchedulerSettings } from './balancing/scheduler-settings';
import { SettingsRequests } from './balancing/settings-requests';
import { acquireInstanceLock } from './daemon/instance-lock';
import { FIGURES_INTERVAL_MS, guardTaskHost, hostHandlers, TaskHost } from './tasks/task-host';
import { TaskMemory } from './tasks/task-memory';
import { TaskRequests } from './processes/task-requests';
import { refuseService, unary, type Offer } from './cluster/handlers';
import { ClusterWatch } from './watch/cluster-watch';
import { NodeWatch } from './watch/node-watch';
import { TaskProcesses } from './watch/task-processes';
import { UserWorkload } from './balancing/user-workload';

// In a cluster of machines those answer no questions of a user's agent, for room or for work: they judge each
// task when it comes.
const UNASKED = { reserve: false, pull: false };
const TASKS_ONLY = {
  code: status.PERMISSION_DENIED,
  details: 'this agent runs without root (krgd --user): it hosts tasks and does nothing else',
};
const services = loadPackageDefinition(packageDefinition) as unknown as LocalPackage &
  PeerPackage &
  TaskPackage;

/**
 * Starts an agent of the user who runs this; resolves, once it serves, with what stops it. `removed` as of
 * beMember.
 */
export async function startUserAgent(
  live: LiveConfig,
  nativeDirectory: string,
  removed: () => void,
): Promise<() => Promise<void>> {
  const { config } = live;
  const { run } = config.paths;
  mkdirSync(config.paths.state, { recursive: true, mode: 0o700 });
  chmodSync(run, 0o700); // whoever reaches the socket runs programs as this user
  acquireInstanceLock(run);
  const member = openMember(config);
  const { journal, peers, gossip, log } = member;
  // the scheduler looks at tasks, and they ask it: first when this serves
  const memory = new TaskMemory();
  const host = new TaskHost(
    {
      admit: (start) => balancer.admit(start),
      arrived: (pid, isHere) => balancer.arrived(pid, isHere),
    },
    memory,
    ({ directory }) => [join(nativeDirectory, 'krg-become'), `directory=${directory}`, '--'],
  );
  const tasks = new HomeTasks(
    { peers, own: host },
    journal,
    (spec) => balancer.place(spec),
    memory,
    () => ok([]),
  );
  const membership = await beMember(member, () => host.count + tasks.count === 0, removed);
  const balancer: Balancer = new Balancer(
    member,
    new SchedulerSettings(config, calibrate, peers.self.owner === undefined ? {} : UNASKED),
    new UserWorkload(peers.self.id, host, tasks),
    (decision) =>
      moveDecided({ member, requests, balancer, noteMove: (frozenMs) => host.noteMove(frozenMs) }, decision),
  );
  const requests: TaskRequests = new TaskRequests(member, balancer, tasks);
  const scheduler = new SettingsRequests(member, balancer);
  const nodeWatch = new NodeWatch(member, new TaskProcesses(tasks));
  const clusterWatch = new ClusterWatch(member, balancer, nodeWatch);
  const inventory = new Inventory(peers, (id) => gossip.failureDetector.isThere(id));
  const listener = await serveTaskPeers(member, [
    {
      service: services.krg.Peer.service,
      handlers: peerAnswers({
        requests,
        inventory,
        gossip,
        membership,
        balancer,
        scheduler,
        nodeWatch,
        own: peers.self.owner,
      }),
    },
    { service: services.krg.TaskHost.service, handlers: hostHandlers(host) },
  ]);
  const server = new LocalService((caller) => [
    {
      service: services.krg.Local.service,
      handlers: toolAnswers({ requests, inventory, live, membership, scheduler, clusterWatch }, caller),
    },
    taskOffer(tasks, caller),
  ]);
  const socketListener = new SocketListener(
    nativeDirectory,
    [{ path: join(run, 'krgd.sock'), service: server }],
    log,
  );
  await socketListener.open();
  balancer.start();
  live.attach({
    journal,
    setBalance: (on) => balancer.setBalance(on),
    configure: () => balancer.configure(),
    setByHand: () => setByHand(config, balancer),
  });
  const loops = [
    every(
      FIGURES_INTERVAL_MS,
      log,
      () => host.sendFigures(),
      () => host.count > 0,
    ),
    ...membership.loops,
    nodeWatch.start(log),
    clusterWatch.start(),
  ];
  journal.add('node', `${config.node.name} is up and hosts tasks`);
  return async () => {
    for (const stop of loops) stop();
    balancer.stop();
    tasks.close();
    await gossip.stop();
    for (const part of [socketListener, server, membership, listener, host, peers]) part.close();
  };
}

// What is not among the answers is told that it is not to be had here.
function tasksOnly(service: ServiceDefinition, answers: object): UntypedServiceImplementation {
  return { ...refuseService(service, TASKS_ONLY), ...answers };
}

interface Answering {
  readonly requests: TaskRequests;
  readonly inventory: Inventory;
  readonly membership: Membership;
  readonly scheduler: SettingsRequests;
}

interface AnsweringPeers extends Answering {
  readonly gossip: Gossip;
  readonly balancer: Balancer;
  readonly nodeWatch: NodeWatch;
  /** Whose agent this is in a cluster of machines, where others have users too. */
  readonly own: Owner | undefined;
}

function peerAnswers({
  requests,
  inventory,
  gossip,
  membership: { exchange },
  scheduler,
  balancer,
  nodeWatch,
  own,
}: AnsweringPeers): UntypedServiceImplementation {
  const forbidden = (pid: number): { refusal: Refusal } => ({
    refusal: legacyRefusal('not-permitted', `(${pid}): Operation not permitted`),
  });
  const answers: Partial<PeerHandlers> = {
    Gossip: (stream) =>
      gossip.streams.accept(
        stream,
        memberOf(stream.getAuthContext().sslPeerCertificate?.subject.CN)?.id ?? 0,
      ),
    Roster: unary((request) => exchange.answer(request)),
    ListProcesses: unary(async (request) => ({
      processes: await requests.ownProcesses(request),
      unreachable: [],
    })),
    Log: unary((request) => requests.ownLog(request)),
    Watch: (stream) => nodeWatch.serve(stream),
    Past: unary((request) => requests.ownPast(request)),
    Inventory: unary(() => inventory.own()),
    Migrate: unary((request) =>
      isHis(request.actor, own) ? requests.migrate(request) : forbidden(request.pid),
    ),
    Act: unary((request) =>
      isHis(request.actor, own)
        ? requests.act(request)
        : { results: request.targets.map(() => ({ errno: constants.errno.EPERM })) },
    ),
    Reserve: unary((request) => balancer.reservations.reserveAsked(request)),
    Steal: unary((request) => balancer.reservations.stealAsked(request)),
    Scheduler: unary((request) => scheduler.own(request)),
    SetBalance: unary(({ on }) => {
      balancer.setBalance(on);
      return {};
    }),
    Why: unary(({ pid }) => requests.ownWhy(pid)),
    Await: (call, answer) =>
      isHis(call.request.actor, own)
        ? requests.await(call, answer)
        : answer(null, forbidden(call.request.pid)),
  };
  return tasksOnly(services.krg.Peer.service, answers);
}

function toolAnswers(
  {
    requests,
    inventory,
    live,
    membership: { requests: members },
    scheduler,
    clusterWatch,
  }: Answering & { readonly live: LiveConfig; readonly clusterWatch: ClusterWatch },
  caller: Caller,
): UntypedServiceImplementation {
  const actor = actorOf(caller);
  const { service } = services.krg.Local;
  const refused = (): RefusedCall[] =>
    Object.keys(service)
      .filter((call) => !(call in answers))
      .map((call) => ({ call, sentence: TASKS_ONLY.details }));
  const answers: Partial<LocalHandlers> = {
    ListProcesses: unary((request) => requests.clusterProcesses(request)),
    Migrate: unary((request) => requests.migrate({ ...request, actor })),
    Act: unary((request) => requests.act({ ...request, actor })),
    Nodes: unary(() => requests.nodes()),
    Inventories: unary(() => inventory.cluster()),
    Log: unary((request) => requests.clusterLog(request)),
    Watch: (stream) => clusterWatch.serve(stream, viewerOf(actor, refused())),
    Past: unary((request) => requests.clusterPast(request)),
    Scheduler: unary((request) => scheduler.cluster(request)),
    Balance: unary(async ({ on }) => ({ unreachable: await requests.setClusterBalance(on) })),
    Why: unary(({ pid }) => requests.why(pid)),
    Await: (call, answer) => requests.await(call, answer),
    Config: unary(() => live.shown()),
    CreateToken: unary((request) => members.createToken(request)),
    ListTokens: unary(() => members.listTokens()),
    RevokeToken: unary(({ id }) => members.revokeToken(id)),
    Remove: unary(({ node }) => members.remove(node)),
  };
  return tasksOnly(service, answers);
}

async function serveTaskPeers(
  { identity: tls, roster, peers, log }: ClusterAgent,
  offers: readonly Offer[],
): Promise<PeerListener> {
  const { address, port, owner } = peers.self;
  const calls = new CallServer(offers, [guardMessages('Peer', whyNotOfKind), guardTaskHost(owner)], log);
  const listener = await listenForPeers(address, port, tls, roster, {
    call: (socket, isBounded) => calls.take(socket, isBounded),
    relay: (socket) => socket.destroy(),
  });
  return {
    close: () => {
      calls.close();
      listener.close();
    },
  };
}
