// The Peer service of a root agent, which the agents of other nodes call using gRPC over mutual TLS. This
// module connects each call in proto/peer.proto to the component that implements the call, and opens the
// listening port.
import { loadPackageDefinition, type handleUnaryCall } from '@grpc/grpc-js';
import { FOREIGN_TIMEOUT_MS } from '../../migration/sandbox/tree-barriers';
import {
  packageDefinition,
  type AuthorityHandover__Output,
  type DumpReply,
  type Outcome,
  type PeerHandlers,
  type PeerPackage,
  type TaskPackage,
  type Refusal,
  type RefusalMessage,
  type QueueExchangeRequest__Output,
  type RenewRequest__Output,
  type SandboxRef__Output,
  type Result,
} from '../../../proto';
import type { Signals } from '../processes/signals';
import type { RootAgentContext } from '../../root-context';
import type { ProcessWaits } from '../processes/waits';
import type { Balancer } from '../../scheduling/balancing/balancer';
import type { PostcopyClient } from '../../migration/target/postcopy-client';
import { createOwnCalls } from '../../cluster/rpc/own-calls';
import { RpcServer } from '../../cluster/rpc/rpc-server';
import type { Jobs } from '../../checkpoint/jobs/jobs';
import { measureJobs } from '../../scheduling/queue/job-usage';
import type { Checkpoints } from '../../checkpoint/checkpoints';
import type { DrainService } from '../../scheduling/drain/drain-service';
import type { PowerControl } from '../../scheduling/drain/power';
import type { LimitSync } from '../../migration/trees/limit-sync';
import { changeGuestAttributes, type FrozenProcesses } from '../../migration/trees/guest-attributes';
import type { Inventory } from '../inventory/inventory';
import type { HistoryRequests } from '../../scheduling/history/history-requests';
import type { QueueService } from '../../scheduling/queue/queue-service';
import type { Identity } from '../../cluster/rpc/identity';
import type { MigrationRequests } from '../processes/migration-requests';
import type { ProcessRequests } from '../processes/process-requests';
import type { RosterExchange } from '../../cluster/membership/roster-exchange';
import { toRefusalMessage, type TlsFiles } from '../../cluster/rpc/peer-client';
import { refusal, failure, formatRefusal } from '../../../proto/errors';
import type { DumpResult, OutgoingMigrations } from '../../migration/source/outgoing-migrations';
import type { SourceOutcome } from '../../migration/source/source-outcome';
import type { PostcopyServer } from '../../migration/source/postcopy-server';
import type { SchedulerRequests } from '../../scheduling/balancing/scheduler-requests';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';
import { withTrace } from './migration-trace';
import { guardMessages } from '../../cluster/rpc/message-validation';
import { listenForPeers, type ConnectionSource, type PeerListener } from '../../cluster/rpc/peer-listener';
import { guardTaskHost, taskHostHandlers } from '../../migration/tasks/task-host';
import { callDenialReason } from '../../cluster/rpc/peer-authorization';
import type { AdminRequests } from '../../cluster/membership/admin-requests';
import { attachRelay } from '../../migration/target/relay-server';
import { receiveRound } from '../../migration/common/round-transfer';
import { callerNodeId, unary, unaryFrom } from '../../cluster/rpc/handlers';
import { diagnoseHandler } from '../doctor/diagnose-service';
import type { NodeWatch } from '../watch/node-watch';
import type { ViewSource } from '../procfs/node-view';
import type { ProgressRequests } from '../processes/progress-requests';
import { guardActors } from './actor-guard';
import { hideFromRootless } from './hide-other-users';

type Dependencies = Pick<
  RootAgentContext,
  | 'cgroups'
  | 'config'
  | 'fileServers'
  | 'gossip'
  | 'guests'
  | 'homeLocks'
  | 'homeSockets'
  | 'identity'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'peers'
  | 'remoteTrees'
  | 'roster'
  | 'sandboxes'
  | 'table'
  | 'taskHost'
  | 'tasks'
>;

export interface PeerServiceDeps {
  readonly agent: Dependencies;
  readonly requests: ProcessRequests;
  readonly migrations: MigrationRequests;
  readonly progress: ProgressRequests;
  readonly inventory: Inventory;
  readonly history: HistoryRequests;
  readonly queue: Pick<QueueService, 'serveExchange'>;
  readonly scheduler: SchedulerRequests;
  readonly treeInspector: TreeInspector;
  readonly outgoingMigrations: OutgoingMigrations;
  readonly sourceOutcome: SourceOutcome;
  readonly incomingMigrations: IncomingMigrations;
  readonly balancer: Balancer;
  readonly drainService: DrainService;
  readonly postcopyClient: PostcopyClient;
  readonly postcopyServer: PostcopyServer;
  readonly viewSource: ViewSource;
  readonly signals: Signals;
  readonly waits: ProcessWaits;
  readonly frozenTrees: FrozenProcesses;
  readonly homeLimits: LimitSync;
  readonly roster: RosterExchange;
  readonly power: PowerControl;
  readonly membership: AdminRequests;
  readonly checkpoints: Checkpoints;
  readonly jobs: Pick<Jobs, 'listLocal'>;
  readonly nodeWatch: NodeWatch;
}

/**
 * Creates a handler whose reply is empty on success. A returned refusal or a thrown error becomes the reply's
 * refusal.
 */
function outcomeHandler<Request>(
  action: (request: Request) => Promise<Refusal | undefined | void> | Refusal | undefined | void,
): handleUnaryCall<Request, Outcome> {
  return unary(async (request) => {
    try {
      return { refusal: toRefusalMessage((await action(request)) ?? undefined) };
    } catch (error) {
      return { refusal: toRefusalMessage(failure('internal agent error', error)) };
    }
  });
}

/** Creates a handler that replies with `toReply` of the action's value, or with the action's refusal. */
function resultHandler<Request, Value, Reply>(
  action: (request: Request) => Promise<Result<Value>> | Result<Value>,
  toReply: (value: Value) => Reply,
): handleUnaryCall<Request, Reply | { refusal: RefusalMessage | null }> {
  return unary(async (request) => {
    const answer = await action(request);
    return answer.ok ? toReply(answer.value) : { refusal: toRefusalMessage(answer.error) };
  });
}

function toDumpReply({ description, ...rest }: DumpResult): DumpReply {
  const { processes = [], channels = [], ppid = 0, limits = null } = description;
  return {
    ...rest,
    processes: processes.map((treeProcess) => ({ ...treeProcess, args: [] })),
    channels,
    ppid,
    limits,
  };
}

const NO_DATA_ENDPOINT = { token: '', noPostcopyReason: '' };
const NO_TREE = { pid: 0, generation: 0, migrationId: 0 };

function createPeerHandlers({
  agent,
  requests,
  migrations,
  inventory,
  scheduler,
  treeInspector,
  outgoingMigrations,
  sourceOutcome,
  incomingMigrations,
  balancer,
  postcopyClient,
  postcopyServer,
  drainService,
  progress,
  viewSource,
  history,
  queue,
  signals,
  waits,
  frozenTrees,
  homeLimits,
  roster,
  power,
  membership,
  checkpoints,
  jobs,
  nodeWatch,
}: PeerServiceDeps): PeerHandlers {
  return {
    Gossip: (stream) => agent.gossip.streams.accept(stream, callerNodeId(stream)),
    Roster: unary((request) => roster.handleRoster(request)),
    Renew: (call, answer) =>
      unary((request: RenewRequest__Output) => membership.renew(callerNodeId(call), request))(call, answer),
    TakeAuthority: (call, answer) =>
      unary(({ backup }: AuthorityHandover__Output) => membership.takeAuthority(callerNodeId(call), backup))(
        call,
        answer,
      ),
    ListProcesses: unary(async (request) => ({
      processes: await requests.localProcesses(request),
      unreachable: [],
    })),
    ProcView: unary((request) => viewSource.snapshotDelta(request)),
    ProcFile: unary((request) => viewSource.readFile(request)),
    Log: unary((request) => requests.localLog(request)),
    FinishedJobs: unary((request) => history.queryLocal(request)),
    Watch: (stream) => nodeWatch.serve(stream),
    History: unary((request) => requests.localHistory(request)),
    Inventory: unaryFrom((caller) => inventory.shownTo(caller)),
    Diagnose: diagnoseHandler(agent),
    Capabilities: unary(
      async (request) =>
        (await requests.localCapabilities(request)) ?? {
          refusal: refusal('process-exited', { pid: request.pid }),
        },
    ),
    SetBalance: unary(({ on }) => {
      requests.setLocalBalance(on);
      return {};
    }),
    Migrate: unary((request) => migrations.migrate(request)),
    Progress: unary((request) => progress.query(request)),
    Destinations: unary((request) => migrations.destinations(request)),
    Drain: (stream) => drainService.serve(stream),
    Power: unary((request) => power.shutDownLocal(request)),
    Describe: resultHandler(
      (ref) => treeInspector.describe(ref),
      (description) => ({ description }),
    ),
    ExpectDump: unary(({ pid }) => {
      outgoingMigrations.expectDump(pid);
      return {};
    }),
    Dump: resultHandler(
      ({ tree, data, ...dumpOptions }) =>
        outgoingMigrations
          .dump(tree ?? NO_TREE, { ...dumpOptions, data: data ?? NO_DATA_ENDPOINT })
          .finally(() => outgoingMigrations.cancelExpectedDump(tree?.pid ?? 0)),
      toDumpReply,
    ),
    CheckFiles: outcomeHandler((ref) => outgoingMigrations.checkFiles(ref)),
    Thaw: outcomeHandler((ref) => {
      outgoingMigrations.cancelExpectedDump(ref.pid);
      return sourceOutcome.thaw(ref);
    }),
    Discard: outcomeHandler(({ pid, generation }) => sourceOutcome.discard(pid, generation)),
    Prepare: resultHandler(
      (request) => incomingMigrations.prepare(request),
      (prepared) => prepared,
    ),
    CheckTarget: resultHandler(
      (request) => incomingMigrations.consider(request),
      (considered) => considered,
    ),
    FinishTransfer: outcomeHandler((request) => {
      if (request.checkpointToken === '') return incomingMigrations.arrived(request);
      const receiver = agent.remoteTrees.checkpointManifests.get(request.checkpointToken);
      receiver?.add(request);
      return receiver
        ? undefined
        : refusal('images-not-expected', { node: agent.peers.self.name, pid: request.pid });
    }),
    Transfer: (stream, callback) => {
      const sender = callerNodeId(stream);
      receiveRound(stream, (tree) => incomingMigrations.acceptPrecopyRound(tree, sender)).then(
        (cause) => callback(null, { refusal: toRefusalMessage(cause) }),
        (error: unknown) =>
          callback(null, { refusal: toRefusalMessage(failure('receiving memory failed', error)) }),
      );
    },
    AwaitPaused: resultHandler(
      (ref) => incomingMigrations.awaitPaused(ref),
      (vote) => vote,
    ),
    StillPaused: outcomeHandler((ref) => incomingMigrations.stillPaused(ref)),
    Resume: outcomeHandler((ref) => incomingMigrations.resume(ref)),
    Abort: outcomeHandler((ref) => incomingMigrations.abort(ref)),
    AwaitMemory: outcomeHandler(({ pid }) => postcopyClient.awaitComplete(pid)),
    CheckSourcePages: outcomeHandler(({ pid, generation }) =>
      postcopyServer.isNeeded(pid, generation)
        ? undefined
        : refusal('source-pages-released', { node: agent.peers.self.name, pid }),
    ),
    Checkpoint: unary((request) => checkpoints.checkpointAtHome(request)),
    Jobs: unary(() => jobs.listLocal()),
    WriteCheckpoint: unary((request) => checkpoints.checkpointLocal(request)),
    Reserve: unary((request) => balancer.reservations.handleReserve(request)),
    Steal: unary((request) => balancer.reservations.handleSteal(request)),
    Scheduler: unary((request) => scheduler.handleLocal(request)),
    Why: unary(({ pid }) => scheduler.explainLocal(pid)),
    Terminate: unary((request) => outgoingMigrations.endProcess(request)),
    Control: unary((request) => signals.actLocally(request)),
    CheckActor: unary(() => ({})), // guardActors does the work
    ResolveThreads: unary((request) => signals.threadResolver.resolveLocally(request)),
    AwaitExit: (call, answer) => unary(() => waits.waitLocally(call, call.request.actor))(call, answer),
    ChangeAttributes: unary((request) => changeGuestAttributes(agent, frozenTrees, request)),
    SetLimits: unary((request) => homeLimits.applyLimits(request)),
    FileLocks: (call, answer) =>
      unaryFrom((caller) => agent.homeLocks.listInSandbox(call.request.id, caller?.id))(call, answer),
    TransferLocks: outcomeHandler(({ tree, target, treePids, locks }) =>
      agent.homeLocks.passToTarget(tree?.pid ?? 0, target, treePids, locks),
    ),
    TransferSockets: outcomeHandler(({ pid }) => agent.homeSockets.passToTarget(pid)),
    CreateSavepoint: outcomeHandler(
      ({ token, readWriteFiles, writtenFiles, writtenInodes, orphanCount, reopenedPaths }) =>
        agent.remoteTrees.savepointCallbacks.get(token)?.(
          { rewritten: readWriteFiles, written: writtenFiles, inodes: writtenInodes },
          orphanCount,
          reopenedPaths,
        ) ?? refusal('savepoint-not-expected'),
    ),
    ExportFiles: resultHandler(
      ({ sandbox, target, nodeNetwork }) => agent.fileServers.shareWithNode(sandbox, target, nodeNetwork),
      (exported) => exported,
    ),
    FileBarrier: outcomeHandler(async ({ target, uid }) => {
      await agent.fileServers.passBarriers(target, uid, FOREIGN_TIMEOUT_MS);
      return undefined;
    }),
    JobUsage: unary(({ pids }) => measureJobs(agent.table, pids)),
    ExchangeQueues: (call, answer) =>
      unary((request: QueueExchangeRequest__Output) => queue.serveExchange(callerNodeId(call), request))(
        call,
        answer,
      ),
    SandboxUsage: unary(({ id }) => ({ used: agent.sandboxes.isUsed(id) || incomingMigrations.hasIncoming })),
    EndSandbox: (call, answer) =>
      unary(async ({ id }: SandboxRef__Output) => {
        await agent.sandboxes.end(id, callerNodeId(call));
        return {};
      })(call, answer),
    Locate: unary(({ pid }) => ({
      ...agent.remoteTrees.locate(pid),
      ...(agent.tasks.nodeOf(pid) === undefined ? {} : { node: agent.tasks.nodeOf(pid) }),
    })),
  };
}

/**
 * Starts serving gRPC calls and relay connections (the stream traffic of migrated processes). Resolves when
 * the port is bound.
 */
export async function servePeers(
  deps: PeerServiceDeps,
  tls: TlsFiles | Identity,
  source: ConnectionSource,
): Promise<PeerListener> {
  const { agent } = deps;
  const migrationEndpoints = {
    sourceOf: (pid: number) => deps.incomingMigrations.expected(pid)?.source,
    targetOf: (pid: number) => deps.postcopyServer.targetOf(pid),
    remoteNodeOf: (pid: number) => agent.remoteTrees.liveNodeOf(pid),
  };
  const guards = [
    guardMessages(
      'Peer',
      (method, message, caller, kind) => callDenialReason(method, message, caller, migrationEndpoints, kind),
      agent.peers.self.id,
    ),
    guardTaskHost(),
  ];
  const definition = loadPackageDefinition(packageDefinition) as unknown as PeerPackage & TaskPackage;
  const handlers = withTrace(
    guardActors(hideFromRootless(createPeerHandlers(deps), deps), agent),
    deps.agent.log,
  );
  const callServer = new RpcServer(
    [
      { service: definition.krg.Peer.service, handlers },
      { service: definition.krg.TaskHost.service, handlers: taskHostHandlers(deps.agent.taskHost) },
    ],
    guards,
    deps.agent.log,
  );
  const listener = await listenForPeers(source, tls, deps.agent.roster, {
    call: (socket, sender) => callServer.accept(socket, sender),
    relay: (socket, node) =>
      attachRelay(deps.agent, deps.sourceOutcome, deps.incomingMigrations, { socket, node }),
    retired: (reason, address) => agent.journal.add('node', `refused ${address}: ${formatRefusal(reason)}`),
  });
  const self = agent.peers.self.id;
  agent.peers.ownCalls = createOwnCalls(handlers, (method, request) =>
    callDenialReason(method, request, self, migrationEndpoints, {}),
  );
  return {
    close: () => {
      agent.peers.ownCalls = new Map();
      callServer.close();
      listener.close();
    },
  };
}
