// The Peer service, which other agents call: gRPC over mutual TLS.
import { loadPackageDefinition, type handleUnaryCall, type ServerUnaryCall } from '@grpc/grpc-js';
import {
  packageDefinition,
  type DumpReply,
  type Outcome,
  type PeerHandlers,
  type PeerPackage,
  type TaskPackage,
  type Refusal,
  type RefusalMessage,
  type RenewRequest__Output,
  type Result,
} from '../../proto';
import type { Signals } from '../processes/signals';
import type { Agent } from '../tasks/agent';
import type { Waits } from '../processes/waits';
import type { Balancer } from '../balancing/balancer';
import type { PostcopyClient } from '../units/postcopy-client';
import { CallServer } from '../cluster/call-server';
import type { Jobs } from '../survival/jobs';
import type { Checkpoints } from '../checkpoint/checkpoints';
import type { DrainService } from '../evacuation/drain-service';
import type { Power } from '../evacuation/power';
import type { HomeLimits } from '../units/home-limits';
import type { Priorities } from '../units/priorities';
import type { Inventory } from '../cluster/inventory';
import type { Identity } from '../cluster/identity';
import { memberOf } from '../cluster/member-names';
import type { MigrationRequests } from '../processes/migration-requests';
import type { ProcessRequests } from '../processes/process-requests';
import type { RosterExchange } from '../membership/roster-exchange';
import { toMessage, type TlsFiles } from '../cluster/peer-client';
import { legacyRefusal, failure } from '../../proto/errors';
import type { Dumped, OutgoingMigrations } from '../migration/outgoing/outgoing-migrations';
import type { SourceOutcome } from '../migration/outgoing/source-outcome';
import type { PostcopyServer } from '../migration/outgoing/postcopy-server';
import type { SchedulerRequests } from '../balancing/scheduler-requests';
import type { UnitInspector } from '../migration/outgoing/unit-inspector';
import type { IncomingMigrations } from '../migration/incoming/incoming-migrations';
import { withTrace } from './move-trace';
import { guardMessages } from '../cluster/message-validation';
import { listenForPeers, type PeerListener } from '../cluster/peer-listener';
import { guardTaskHost, hostHandlers } from '../tasks/task-host';
import { whyNotSaid } from '../cluster/peer-authorization';
import type { AdminRequests } from '../membership/admin-requests';
import { attachRelay } from '../migration/incoming/relay-server';
import { receiveRound } from '../migration/round-transfer';
import { unary } from '../cluster/handlers';
import type { NodeWatch } from '../watch/node-watch';
import type { ViewSource } from '../procfs/node-view';

export interface PeerParts {
  readonly agent: Agent;
  readonly requests: ProcessRequests;
  readonly migrations: MigrationRequests;
  readonly inventory: Inventory;
  readonly scheduler: SchedulerRequests;
  readonly unitInspector: UnitInspector;
  readonly outgoingMigrations: OutgoingMigrations;
  readonly sourceOutcome: SourceOutcome;
  readonly incomingMigrations: IncomingMigrations;
  readonly balancer: Balancer;
  readonly expulsions: DrainService;
  readonly memory: PostcopyClient;
  readonly postcopyServer: PostcopyServer;
  readonly viewSource: ViewSource;
  readonly signals: Signals;
  readonly ends: Waits;
  readonly priorities: Priorities;
  readonly homeLimits: HomeLimits;
  readonly roster: RosterExchange;
  readonly power: Power;
  readonly membership: AdminRequests;
  readonly checkpoints: Checkpoints;
  readonly jobs: Pick<Jobs, 'own'>;
  readonly nodeWatch: NodeWatch;
}

/** A handler that answers that it was done, or why not. */
function done<Request>(
  act: (request: Request) => Promise<Refusal | undefined | void> | Refusal | undefined | void,
): handleUnaryCall<Request, Outcome> {
  return unary(async (request) => {
    try {
      return { refusal: toMessage((await act(request)) ?? undefined) };
    } catch (error) {
      return { refusal: toMessage(failure('the agent failed', error)) };
    }
  });
}

/** A handler that answers with what was asked for, or why there is none. */
function result<Request, Value, Reply>(
  act: (request: Request) => Promise<Result<Value>> | Result<Value>,
  toReply: (value: Value) => Reply,
): handleUnaryCall<Request, Reply | { refusal: RefusalMessage | null }> {
  return unary(async (request) => {
    const answer = await act(request);
    return answer.ok ? toReply(answer.value) : { refusal: toMessage(answer.error) };
  });
}

function toDumpReply({ description, ...rest }: Dumped): DumpReply {
  const { members = [], channels = [], ppid = 0, limits = null } = description;
  return { ...rest, members: members.map((member) => ({ ...member, args: [] })), channels, ppid, limits };
}

// The member in the certificate, 0 for none.
function callerOf(call: Pick<ServerUnaryCall<unknown, unknown>, 'getAuthContext'>): number {
  return memberOf(call.getAuthContext().sslPeerCertificate?.subject.CN)?.id ?? 0;
}

const NO_DATA = { port: 0, token: '', noLazy: '' };
const NO_UNIT = { pid: 0, incarnation: 0, move: 0 };

function handlers({
  agent,
  requests,
  migrations,
  inventory,
  scheduler,
  unitInspector,
  outgoingMigrations,
  sourceOutcome,
  incomingMigrations,
  balancer,
  memory,
  postcopyServer,
  expulsions,
  viewSource,
  signals,
  ends,
  priorities,
  homeLimits,
  roster,
  power,
  membership,
  checkpoints,
  jobs,
  nodeWatch,
}: PeerParts): PeerHandlers {
  return {
    Gossip: (stream) => agent.gossip.streams.accept(stream, callerOf(stream)),
    Roster: unary((request) => roster.answer(request)),
    Renew: (call, answer) =>
      unary(({ request }: RenewRequest__Output) => membership.renew(callerOf(call), request))(call, answer),
    ListProcesses: unary(async (request) => ({
      processes: await requests.ownProcesses(request),
      unreachable: [],
    })),
    View: unary((request) => viewSource.tell(request)),
    ViewFile: unary((request) => viewSource.one(request)),
    Log: unary((request) => requests.ownLog(request)),
    Watch: (stream) => nodeWatch.serve(stream),
    Past: unary((request) => requests.ownPast(request)),
    Inventory: unary(() => inventory.own()),
    Capabilities: unary(
      async (request) =>
        (await requests.ownCapabilities(request)) ?? {
          refusal: legacyRefusal('not-found', `process ${request.pid} has ended`),
        },
    ),
    SetBalance: unary(({ on }) => {
      requests.setOwnBalance(on);
      return {};
    }),
    Migrate: unary((request) => migrations.migrate(request)),
    Destinations: unary((request) => migrations.destinations(request)),
    Expel: (stream) => expulsions.serve(stream),
    Power: unary((request) => power.own(request)),
    Describe: result(
      (ref) => unitInspector.describe(ref),
      (description) => ({ description }),
    ),
    ExpectDump: unary(({ pid }) => {
      outgoingMigrations.expect(pid);
      return {};
    }),
    Dump: result(
      ({ unit, data, ...departure }) =>
        outgoingMigrations
          .dump(unit ?? NO_UNIT, { ...departure, data: data ?? NO_DATA })
          .finally(() => outgoingMigrations.forget(unit?.pid ?? 0)),
      toDumpReply,
    ),
    Thaw: done((ref) => {
      outgoingMigrations.forget(ref.pid);
      sourceOutcome.thaw(ref);
    }),
    Discard: done(({ pid, incarnation }) => sourceOutcome.discard(pid, incarnation)),
    Prepare: result(
      (request) => incomingMigrations.prepare(request),
      (prepared) => prepared,
    ),
    Consider: result(
      (request) => incomingMigrations.consider(request),
      (considered) => considered,
    ),
    Arrived: done((ref) => incomingMigrations.arrived(ref)),
    Transfer: (stream, callback) => {
      receiveRound(stream, (unit) => incomingMigrations.accept(unit)).then(
        (refusal) => callback(null, { refusal: toMessage(refusal) }),
        (error: unknown) => callback(null, { refusal: toMessage(failure('receiving memory failed', error)) }),
      );
    },
    AwaitHeld: result(
      (ref) => incomingMigrations.awaitHeld(ref),
      (steps) => ({ steps }),
    ),
    StillHeld: done((ref) => incomingMigrations.stillHeld(ref)),
    Go: done((ref) => incomingMigrations.go(ref)),
    Abort: done((ref) => incomingMigrations.abort(ref)),
    Settled: done(({ pid }) => memory.awaitComplete(pid)),
    Kept: done(({ pid, incarnation }) =>
      postcopyServer.isNeeded(pid, incarnation)
        ? undefined
        : legacyRefusal('not-found', `${agent.peers.self.name} does not have it any more`),
    ),
    Checkpoint: unary((request) => checkpoints.own(request)),
    Jobs: unary(() => jobs.own()),
    Save: unary((request) => checkpoints.save(request)),
    Reserve: unary((request) => balancer.reservations.reserveAsked(request)),
    Steal: unary((request) => balancer.reservations.stealAsked(request)),
    Scheduler: unary((request) => scheduler.own(request)),
    Why: unary(({ pid }) => scheduler.ownWhy(pid)),
    End: unary((request) => outgoingMigrations.end(request)),
    Act: unary((request) => signals.own(request)),
    Threads: unary((request) => signals.threadResolver.own(request)),
    Await: (call, answer) => ends.own(call, call.request.actor, answer),
    Renice: unary((request) => priorities.take(request)),
    Limit: unary((request) => homeLimits.take(request)),
    FileLocks: unary(async ({ id }) => ({ locks: await agent.homeLocks.inRoom(id) })),
    HandLocks: done(({ unit, target, members, locks }) =>
      agent.homeLocks.pass(unit?.pid ?? 0, target, members, locks),
    ),
    HandSockets: done(({ pid }) => agent.homeSockets.pass(pid)),
    MarkFiles: done(
      ({ token, rewritten, variables }) =>
        agent.awayUnits.marks.get(token)?.({ rewritten, variables }) ??
        legacyRefusal('not-found', 'its home does not save it'),
    ),
    LendFiles: result(
      ({ room, target, nodeNetwork }) => agent.fileServers.lend(room, target, nodeNetwork),
      (lent) => lent,
    ),
    RoomUse: unary(({ id }) => ({ used: agent.rooms.isUsed(id) || incomingMigrations.isExpecting })),
    Where: unary(({ pid }) => ({
      ...agent.awayUnits.locate(pid),
      ...(agent.tasks.nodeOf(pid) === undefined ? {} : { node: agent.tasks.nodeOf(pid) }),
    })),
  };
}

/** Starts serving calls and relays; resolves when the port is bound. */
export async function servePeers(parts: PeerParts, tls: TlsFiles | Identity): Promise<PeerListener> {
  const { agent } = parts;
  const ends = {
    sourceOf: (pid: number) => parts.incomingMigrations.expected(pid)?.source,
    targetOf: (pid: number) => parts.postcopyServer.targetOf(pid),
    hostOf: (pid: number) => agent.awayUnits.get(pid)?.record.node ?? agent.tasks.nodeOf(pid),
  };
  const guards = [
    guardMessages(
      'Peer',
      (method, message, caller, kind) => whyNotSaid(method, message, caller, ends, kind),
      agent.peers.self.id,
    ),
    guardTaskHost(),
  ];
  const definition = loadPackageDefinition(packageDefinition) as unknown as PeerPackage & TaskPackage;
  const calls = new CallServer(
    [
      { service: definition.krg.Peer.service, handlers: withTrace(handlers(parts), parts.agent.log) },
      { service: definition.krg.TaskHost.service, handlers: hostHandlers(parts.agent.taskHost) },
    ],
    guards,
    parts.agent.log,
  );
  const { address, port } = parts.agent.peers.self;
  const listener = await listenForPeers(address, port, tls, parts.agent.roster, {
    call: (socket, isBounded) => calls.take(socket, isBounded),
    relay: (socket, node) =>
      attachRelay(parts.agent, parts.sourceOutcome, parts.incomingMigrations, { socket, node }),
  });
  return {
    close: () => {
      calls.close();
      listener.close();
    },
  };
}
