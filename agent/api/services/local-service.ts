// The Local gRPC service, which the command-line tools on this node call over a Unix socket. Each connection
// gets its own gRPC server, whose handlers are bound to the caller's credentials. An identity claimed inside
// a request is ignored.
import type { Socket } from 'node:net';
import { loadPackageDefinition, Server, ServerCredentials, status } from '@grpc/grpc-js';
import {
  packageDefinition,
  type Actor__Output,
  type CapabilityReply,
  type LocalHandlers,
  type LocalPackage,
  type RefusedCall,
  type TaskPackage,
  type Viewer,
} from '../../../proto';
import { formatRefusal, type Refusal } from '../../../proto/errors';
import type { PidHolders } from '../processes/pid-holders';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { Signals } from '../processes/signals';
import type { ProcessWaits } from '../processes/waits';
import type { Caller, LocalCaller } from '../../platform/native/peer-credentials';
import type { Jobs } from '../../checkpoint/jobs/jobs';
import type { Checkpoints } from '../../checkpoint/checkpoints';
import type { DrainService } from '../../scheduling/drain/drain-service';
import type { Workstation } from '../../scheduling/workstation/workstation';
import { guardCaller } from './caller-guard';
import { hideOtherUsers } from './hide-other-users';
import { guardRootOnly, refusedCalls } from './local-authorization';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import { guardMessages } from '../../cluster/rpc/message-validation';
import type { AdminRequests } from '../../cluster/membership/admin-requests';
import type { Inventory } from '../inventory/inventory';
import type { HistoryRequests } from '../../scheduling/history/history-requests';
import type { LiveConfig } from '../../platform/config/live-config';
import type { PowerControl } from '../../scheduling/drain/power';
import type { Netboot } from '../../cluster/netboot/netboot';
import { userNames } from '../../platform/linux/user-names';
import { readStatus } from '../../platform/linux/proc/proc';
import type { MigrationRequests } from '../processes/migration-requests';
import type { ProcessRequests } from '../processes/process-requests';
import type { Restarts } from '../../checkpoint/restarts';
import type { SchedulerRequests } from '../../scheduling/balancing/scheduler-requests';
import { rejectScanFailures, scanRequests } from './decode-requests';
import type { ClusterWatch } from '../watch/cluster-watch';
import {
  addServices,
  refuseService,
  unary,
  type CallError,
  type ServiceBinding,
} from '../../cluster/rpc/handlers';
import type { ProgressRequests } from '../processes/progress-requests';
import { FrameFilter } from '../../cluster/rpc/frame-filter';

const SERVER_OPTIONS = {
  interceptors: [rejectScanFailures, guardMessages('Local'), guardMessages('Tasks')],
  'grpc.max_receive_message_length': 1 << 20,
  'grpc.max_send_message_length': 64 << 20,
  'grpc.max_concurrent_streams': 100,
  'grpc.enable_channelz': 0,
};

const LISTING_METHODS = /^(ListProcesses|History|Log|Inventories)$/;

/** The components that implement the calls. */
export interface LocalServiceDeps {
  readonly requests: ProcessRequests;
  readonly migrations: MigrationRequests;
  readonly progress: ProgressRequests;
  readonly liveConfig: LiveConfig;
  readonly inventory: Inventory;
  readonly history: HistoryRequests;
  readonly scheduler: SchedulerRequests;
  readonly drainService: DrainService;
  readonly workstation: Workstation;
  readonly membership: AdminRequests;
  readonly pidHolders: PidHolders;
  readonly signals: Signals;
  readonly waits: ProcessWaits;
  readonly power: PowerControl;
  readonly checkpoints: Checkpoints;
  readonly jobs: Jobs;
  readonly netboot: Netboot;
  readonly restarts: Restarts;
  readonly clusterWatch: ClusterWatch;
}

// Builds the handlers for one caller. `disconnected` resolves when the caller closes the connection.
function handlers(
  {
    requests,
    migrations,
    progress,
    liveConfig,
    inventory,
    history,
    scheduler,
    drainService,
    workstation,
    membership,
    pidHolders,
    signals,
    waits,
    power,
    checkpoints,
    jobs,
    netboot,
    restarts,
    clusterWatch,
  }: LocalServiceDeps,
  caller: Caller,
  disconnected: Promise<void>,
): LocalHandlers {
  const actor = {
    ...actorOf(caller),
    // The name is looked up before each call, and is not known yet.
    get userName(): string {
      return caller.userName ?? '';
    },
  };
  const unlessAmbiguous = async <Reply>(pid: number, act: () => Promise<Reply>) => {
    const ambiguity = await pidHolders.whyAmbiguous(pid);
    await awaitUserTurn(chargedUidOf(caller.uid)); // many calls can share the query
    return ambiguity === undefined ? act() : { refusal: toRefusalMessage(ambiguity) };
  };
  return {
    ListProcesses: unary((request) => requests.clusterProcesses(request)),
    Migrate: unary((request) =>
      unlessAmbiguous(request.pid, () => migrations.migrate({ ...request, actor })),
    ),
    Capabilities: unary((request) => {
      const change = (): Promise<CapabilityReply> => requests.changeCapabilities({ ...request, actor });
      // The client's deadline for a read leaves no time for a further query of a slow node.
      return request.changes.length === 0 ? change() : unlessAmbiguous(request.pid, change);
    }),
    Nodes: unary(() => requests.nodes()),
    Inventories: unary(() => inventory.ofCluster()),
    Log: unary((request) => requests.clusterLog(request)),
    FinishedJobs: unary((request) => history.query(request, actor)),
    Balance: unary(async ({ on }) => ({ unreachable: await requests.setClusterBalance(on) })),
    Scheduler: unary((request) => scheduler.handleCluster(request)),
    Why: unary(({ pid }) => scheduler.explain(pid)),
    Drain: (stream) => drainService.serve(stream),
    Reclaim: unary((request) => workstation.reclaim(request, caller)),
    CreateToken: unary((request) => membership.createToken(request)),
    ListTokens: unary(() => membership.listTokens()),
    RevokeToken: unary(({ id }) => membership.revokeToken(id)),
    PendingJoins: unary((request) => membership.manageJoinRequests(request)),
    Remove: unary(({ node }) => membership.remove(node)),
    Authority: unary((request) => membership.manageAuthority(request)),
    Address: unary((request) => membership.manageAddress(request)),
    Power: unary((request) =>
      request.node === '' ? power.shutDownCluster(request.action, disconnected) : power.shutDownNode(request),
    ),
    Control: unary((request) => signals.actOnCluster({ ...request, actor })),
    Config: unary(() => liveConfig.describeAll()),
    AwaitExit: (call, answer) => unary(() => waits.waitForCaller(call, actor, caller.pid))(call, answer),
    Checkpoint: unary((request) =>
      unlessAmbiguous(request.pid, () => checkpoints.checkpointAnywhere({ ...request, actor })),
    ),
    Checkpoints: unary((request) => restarts.list(request, actor)),
    RemoveCheckpoints: unary((request) => restarts.remove(request, actor)),
    Restart: unary((request) => restarts.plan(request, caller)),
    Jobs: unary(() => jobs.listCluster()),
    KeepFiles: unary(({ pid }) => jobs.keepFiles(pid, actor)),
    Attach: unary(({ pid }) => jobs.attach(pid, actor)),
    Netboot: unary((request) => netboot.handleRequest(request)),
    Watch: (stream) => clusterWatch.serve(stream, viewerOf(actor)),
    Progress: unary(({ pid }) => progress.query({ pid, localOnly: false })),
    Destinations: unary(({ pid }) => migrations.destinations({ pid, actor })),
    History: unary((request) => requests.clusterHistory(request)),
  };
}

/** Creates the services for one caller. `disconnected` resolves when the caller closes the connection. */
export type ServiceFactory = (caller: Caller, disconnected: Promise<void>) => readonly ServiceBinding[];

const definition = loadPackageDefinition(packageDefinition) as unknown as LocalPackage & TaskPackage;

/** Returns the factory for the full Local service of a root agent. */
export function localServiceFactory(deps: LocalServiceDeps): ServiceFactory {
  return (caller, disconnected) => [
    {
      service: definition.krg.Local.service,
      handlers: guardRootOnly(
        hideOtherUsers(handlers(deps, caller, disconnected), () => caller, deps.requests),
        caller.uid,
      ),
    },
  ];
}

/**
 * Returns the identity on whose behalf a caller's requests are made. The PID is the caller's PID in its own
 * PID namespace, which the receiver of a signal should see as the sender, or 0 if unknown.
 */
export function actorOf({ uid, gid, pid, userName = '' }: Caller): Actor__Output {
  return { uid, gid, pid: (pid > 0 ? readStatus(pid)?.nsPids.at(-1) : undefined) ?? 0, userName };
}

/** Describes the user of a Watch stream: UID, user name, and the calls that the user may not make. */
export function viewerOf({ uid }: Actor__Output, refused: RefusedCall[] = refusedCalls(uid)): Viewer {
  return { uid, name: userNames().get(uid) ?? '', refused };
}

const serializedReplies = new WeakMap<object, Buffer>();

// Concurrent calls can share a reply, and serializing a long listing takes longer than computing the listing.
function serializeListingsOnce(binding: ServiceBinding): ServiceBinding {
  const methods = Object.entries(binding.service).map(([name, method]) => {
    const responseSerialize = (reply: object): Buffer =>
      serializedReplies.getOrInsertComputed(reply, method.responseSerialize);
    return [name, LISTING_METHODS.test(name) ? { ...method, responseSerialize } : method] as const;
  });
  return { ...binding, service: Object.fromEntries(methods) };
}

/** Runs one gRPC server per accepted connection. */
export class LocalService {
  private readonly servers = new Set<Server>();

  private readonly factories: readonly ServiceFactory[];

  constructor(...factories: readonly ServiceFactory[]) {
    this.factories = factories;
  }

  /** Serves a connection with the caller's credentials until the connection closes. */
  serve(socket: Socket, caller: LocalCaller): void {
    const disconnected = new Promise<void>((resolve) => socket.once('close', () => resolve()));
    this.startServer(
      socket,
      this.factories
        .flatMap((factory) => factory(caller, disconnected))
        .map((boundService) => guardCaller(serializeListingsOnce(scanRequests(boundService)), caller)),
      `user ${caller.limitsUid}`,
    );
  }

  /** Fails every call on the connection with RESOURCE_EXHAUSTED and `message`. */
  refuse(socket: Socket, message: string): void {
    this.failAllCalls(socket, { code: status.RESOURCE_EXHAUSTED, details: message });
  }

  /** Fails every call on the connection with PERMISSION_DENIED and the reason. */
  deny(socket: Socket, reason: Refusal): void {
    this.failAllCalls(socket, { code: status.PERMISSION_DENIED, details: formatRefusal(reason) });
  }

  private failAllCalls(socket: Socket, error: CallError): void {
    const services = [definition.krg.Local, definition.krg.Tasks].map(({ service }) =>
      scanRequests({ service, handlers: refuseService(service, error) }),
    );
    this.startServer(socket, services, 'rejected connection');
  }

  private startServer(socket: Socket, services: readonly ServiceBinding[], caller: string): void {
    const server = new Server(SERVER_OPTIONS);
    addServices(server, services, caller);
    this.servers.add(server);
    socket.once('close', () => {
      this.servers.delete(server);
      server.forceShutdown();
    });
    server
      .createConnectionInjector(ServerCredentials.createInsecure())
      .injectConnection(new FrameFilter(socket, 'client'));
  }

  close(): void {
    for (const server of this.servers) server.forceShutdown();
  }
}
