// The client through which commands call the Local gRPC service of the agent (krgd) on their own node. The
// client applies deadlines, and converts gRPC errors and timeouts into refusals: expected failures with a
// message for the user.
import { status, type CallOptions, type ServiceError } from '@grpc/grpc-js';
import type {
  AddressReply__Output,
  AddressRequest,
  AuthorityReply__Output,
  AuthorityRequest,
  ControlReply__Output,
  ControlRequest,
  PendingJoinsReply__Output,
  PendingJoinsRequest,
  AwaitExitReply__Output,
  BalanceReply__Output,
  CapabilityReply__Output,
  CapabilityRequest,
  CheckpointList__Output,
  CheckpointReply__Output,
  CheckpointRequest,
  ClusterChange__Output,
  ConfigReply__Output,
  DestinationsReply__Output,
  DrainEvent__Output,
  DrainRequest,
  FinishedJobsReply__Output,
  FinishedJobsRequest,
  InventoryList__Output,
  JobList__Output,
  AttachReply__Output,
  KeepFilesReply__Output,
  ListRequest,
  LocalClient,
  LogEntries__Output,
  LogRequest,
  MigrateReply__Output,
  MigrateRequest,
  NetbootReply__Output,
  NetbootRequest,
  NodeList__Output,
  HistoryReply__Output,
  HistoryRequest,
  ProcessList__Output,
  ProgressReply__Output,
  ReclaimReply__Output,
  ReclaimRequest,
  Refusal__Output,
  RestartReply__Output,
  RestartRequest,
  SchedulerReply__Output,
  SchedulerRequest,
  TokenReply__Output,
  TokenRequest,
  WhyReply__Output,
} from '../../proto';
import {
  isRefusalCode,
  decodeRefusal,
  refuse,
  ok,
  refused,
  type Refused,
  type Result,
} from '../../proto/errors';
import { printable } from '../format/printable';

/**
 * The agent's API as seen by commands. Every call resolves to either the agent's reply or a refusal to show
 * to the user. A refusal inside a reply is returned in the same way as a transport error, so callers need
 * only one check.
 */
export interface LocalAgent {
  listProcesses(request: ListRequest): Promise<Result<ProcessList__Output>>;
  migrate(request: MigrateRequest): Promise<Result<MigrateReply__Output>>;
  checkpoint(request: CheckpointRequest): Promise<Result<CheckpointReply__Output>>;
  /**
   * Lists the checkpoints under a directory on this node. An empty string means the agent's default
   * directory.
   */
  checkpoints(directory: string): Promise<Result<CheckpointList__Output>>;
  /** Resolves to the checkpoints that were removed. */
  removeCheckpoints(request: RestartRequest): Promise<Result<CheckpointList__Output>>;
  /**
   * Lists the jobs (process trees that are checkpointed periodically and restarted after a failure) of all
   * home nodes.
   */
  jobs(): Promise<Result<JobList__Output>>;
  keepFiles(pid: number): Promise<Result<unknown>>;
  attach(pid: number): Promise<Result<AttachReply__Output>>;
  restart(request: RestartRequest): Promise<Result<RestartReply__Output>>;
  capabilities(request: CapabilityRequest): Promise<Result<CapabilityReply__Output>>;
  nodes(): Promise<Result<NodeList__Output>>;
  inventories(): Promise<Result<InventoryList__Output>>;
  log(request: LogRequest): Promise<Result<LogEntries__Output>>;
  /** Fetches one page of one home node's job history. */
  finishedJobs(request: FinishedJobsRequest): Promise<Result<FinishedJobsReply__Output>>;
  config(): Promise<Result<ConfigReply__Output>>;
  balance(on: boolean): Promise<Result<BalanceReply__Output>>;
  scheduler(request: SchedulerRequest): Promise<Result<SchedulerReply__Output>>;
  reclaim(request: ReclaimRequest): Promise<Result<ReclaimReply__Output>>;
  why(pid: number): Promise<Result<WhyReply__Output>>;
  createToken(request: TokenRequest): Promise<Result<TokenReply__Output>>;
  listTokens(): Promise<Result<TokenReply__Output>>;
  revokeToken(id: string): Promise<Result<TokenReply__Output>>;
  /**
   * Manages requests to join the cluster without a token. The `allow` action enables such requests, and the
   * reply gives the address to which machines send them.
   */
  pendingJoins(request: PendingJoinsRequest): Promise<Result<PendingJoinsReply__Output>>;
  /** Removes a node from the cluster. The reply names the nodes that could not be notified. */
  remove(node: number): Promise<Result<BalanceReply__Output>>;
  /** Reports on the cluster's certificate authority, or backs it up, restores it or moves it. */
  authority(request: AuthorityRequest): Promise<Result<AuthorityReply__Output>>;
  /** Reports or sets this node's address, or contacts a member at a new address. */
  address(request: AddressRequest): Promise<Result<AddressReply__Output>>;
  /**
   * Powers off or reboots (`action` is `poweroff` or `reboot`) all nodes, or only `node`, which must be
   * another node. The local node acts when this connection closes. The reply names the nodes that did not
   * respond.
   */
  power(
    action: string,
    node?: string,
    next?: { readonly image: string; readonly dryRun?: boolean },
  ): Promise<Result<BalanceReply__Output>>;
  /**
   * Controls the network boot service. Starting the service takes seconds, because the agent first probes the
   * network for other DHCP servers.
   */
  netboot(request: NetbootRequest): Promise<Result<NetbootReply__Output>>;
  control(request: ControlRequest): Promise<Result<ControlReply__Output>>;
  /** Resolves when the process has exited. This call has no deadline. */
  awaitExit(pid: number): Promise<Result<AwaitExitReply__Output>>;
  /**
   * Drains a node (migrates its processes elsewhere) and reports the progress to `onEvent`. After `stop` is
   * aborted, the agent starts no more migrations. Resolves when the agent has sent its last event.
   */
  drain(
    request: DrainRequest,
    onEvent: (event: DrainEvent__Output) => void,
    stop: AbortSignal,
  ): Promise<Result<undefined>>;
  /**
   * Subscribes to changes in the cluster until `stop` is aborted or the agent disconnects. The next change is
   * requested only after `onEvent` has finished, and reflects the newest state at that time.
   */
  watch(onEvent: ChangeHandler, stop: AbortSignal): Promise<Result<undefined>>;
  /** Lists the nodes to which a process could migrate. */
  destinations(pid: number): Promise<Result<DestinationsReply__Output>>;
  /** Returns the progress of the migration or checkpoint of a process. */
  progress(pid: number): Promise<Result<ProgressReply__Output>>;
  history(request: HistoryRequest): Promise<Result<HistoryReply__Output>>;
  close(): void;
}

export type ChangeHandler = (change: ClusterChange__Output) => void | Promise<void>;

/** RPC deadlines in milliseconds. */
export interface Deadlines {
  readonly listMs: number;
  readonly migrateMs: number;
  readonly otherMs: number;
  /** Deadline for signal and renice requests and other slow calls. Defaults to `otherMs`. */
  readonly controlMs?: number;
  /** Deadline for calls that can change the agent's persistent state. Defaults to `controlMs`. */
  readonly changeMs?: number;
}

const DEADLINES: Deadlines = {
  // The agent waits two seconds for a silent node. A request that arrives meanwhile waits for that listing and
  // then for its own, so a healthy agent can need four seconds.
  listMs: 7_000,
  // As long as the agent's own migration timeout. A shorter deadline would report a failure while the
  // migration is still running.
  migrateMs: 600_000,
  otherMs: 5_000, // Small queries; the slowest of them contacts every node.
  // The agent waits five seconds for other nodes, then reports which nodes did not respond.
  controlMs: 12_000,
  // A change takes effect even if the caller has given up. An approval of a node takes 14 calls of fsync, each
  // of which waits for a busy disk. Netboot first listens for eight seconds for another DHCP server.
  changeMs: 60_000,
};

type RpcCallback<T> = (error: ServiceError | null, reply?: T) => void;

/** Describes the agent's socket, for error messages only. */
export interface AgentEndpoint {
  readonly socketPath: string;
  /** Returns the refusal for a socket on which nothing listens. */
  readonly explainAbsence?: ((socketPath: string) => Refused) | undefined;
}

/** Wraps a gRPC client of the agent's Local service. */
export function createAgentClient(
  client: LocalClient,
  endpoint: AgentEndpoint,
  { listMs, migrateMs, otherMs, controlMs = otherMs, changeMs = controlMs }: Deadlines = DEADLINES,
): LocalAgent {
  const call = <T>(
    timeoutMs: number,
    start: (options: CallOptions, callback: RpcCallback<T>) => void,
  ): Promise<Result<T>> =>
    new Promise((resolve) => {
      start({ deadline: Date.now() + timeoutMs }, (error, reply) => {
        if (error === null && reply !== undefined) resolve(ok(reply));
        else resolve(toRefusal(error, endpoint, timeoutMs));
      });
    });
  // A request without an action is only a query, and must not wait as long as a change for a hung agent.
  const deadlineOf = ({ action = '' }: { readonly action?: string }): number =>
    action === '' ? controlMs : changeMs;
  return {
    listProcesses: (request) =>
      call(listMs, (options, callback) => client.listProcesses(request, options, callback)),
    migrate: async (request) =>
      unwrapRefusal(await call(migrateMs, (options, callback) => client.migrate(request, options, callback))),
    checkpoint: async (request) =>
      unwrapRefusal(
        await call(migrateMs, (options, callback) => client.checkpoint(request, options, callback)),
      ),
    checkpoints: async (directory) =>
      unwrapRefusal(
        await call(otherMs, (options, callback) => client.checkpoints({ directory }, options, callback)),
      ),
    removeCheckpoints: async (request) =>
      unwrapRefusal(
        await call(migrateMs, (options, callback) => client.removeCheckpoints(request, options, callback)),
      ),
    jobs: () => call(otherMs, (options, callback) => client.jobs({}, options, callback)),
    keepFiles: async (pid) =>
      unwrapRefusal(
        await call<KeepFilesReply__Output>(otherMs, (options, callback) =>
          client.keepFiles({ pid }, options, callback),
        ),
      ),
    attach: async (pid) =>
      unwrapRefusal(await call(otherMs, (options, callback) => client.attach({ pid }, options, callback))),
    restart: async (request) =>
      unwrapRefusal(await call(migrateMs, (options, callback) => client.restart(request, options, callback))),
    capabilities: async (request) =>
      unwrapRefusal(
        await call((request.changes?.length ?? 0) > 0 ? changeMs : otherMs, (options, callback) =>
          client.capabilities(request, options, callback),
        ),
      ),
    nodes: () => call(otherMs, (options, callback) => client.nodes({}, options, callback)),
    inventories: () => call(controlMs, (options, callback) => client.inventories({}, options, callback)),
    log: (request) => call(otherMs, (options, callback) => client.log(request, options, callback)),
    config: () => call(otherMs, (options, callback) => client.config({}, options, callback)),
    balance: (on) => call(changeMs, (options, callback) => client.balance({ on }, options, callback)),
    scheduler: async (request) =>
      unwrapRefusal(
        await call(changeMs, (options, callback) => client.scheduler(request, options, callback)),
      ),
    reclaim: async (request) =>
      unwrapRefusal(await call(migrateMs, (options, callback) => client.reclaim(request, options, callback))),
    why: async (pid) =>
      unwrapRefusal(await call(otherMs, (options, callback) => client.why({ pid }, options, callback))),
    createToken: async (request) =>
      unwrapRefusal(
        await call(changeMs, (options, callback) => client.createToken(request, options, callback)),
      ),
    listTokens: async () =>
      unwrapRefusal(await call(otherMs, (options, callback) => client.listTokens({}, options, callback))),
    revokeToken: async (id) =>
      unwrapRefusal(
        await call(changeMs, (options, callback) => client.revokeToken({ id }, options, callback)),
      ),
    pendingJoins: async (request) =>
      unwrapRefusal(
        await call(changeMs, (options, callback) => client.pendingJoins(request, options, callback)),
      ),
    remove: async (node) =>
      unwrapRefusal(await call(changeMs, (options, callback) => client.remove({ node }, options, callback))),
    authority: async (request) =>
      unwrapRefusal(
        await call(deadlineOf(request), (options, callback) => client.authority(request, options, callback)),
      ),
    address: async (request) =>
      unwrapRefusal(
        await call(deadlineOf(request), (options, callback) => client.address(request, options, callback)),
      ),
    power: async (action, node = '', next) =>
      unwrapRefusal(
        await call(changeMs, (options, callback) =>
          client.power({ action, node, ...next }, options, callback),
        ),
      ),
    netboot: async (request) =>
      unwrapRefusal(await call(changeMs, (options, callback) => client.netboot(request, options, callback))),
    control: (request) => call(controlMs, (options, callback) => client.control(request, options, callback)),
    awaitExit: async (pid) =>
      unwrapRefusal(
        await new Promise<Result<AwaitExitReply__Output>>((resolve) => {
          client.awaitExit({ pid }, (error, reply) =>
            resolve(error === null && reply !== undefined ? ok(reply) : toRefusal(error, endpoint, 0)),
          );
        }),
      ),
    drain: (request, onEvent, stop) => drain(client, endpoint, request, onEvent, stop),
    watch: (onEvent, stop) => watch(client, { endpoint, idleTimeoutMs: otherMs }, onEvent, stop),
    destinations: (pid) =>
      call(controlMs, (options, callback) => client.destinations({ pid }, options, callback)),
    progress: (pid) => call(otherMs, (options, callback) => client.progress({ pid }, options, callback)),
    finishedJobs: async (request) =>
      unwrapRefusal(
        await call<FinishedJobsReply__Output>(otherMs, (options, callback) =>
          client.finishedJobs(request, options, callback),
        ),
      ),
    history: (request) => call(otherMs, (options, callback) => client.history(request, options, callback)),
    close: () => client.close(),
  };
}

function drain(
  client: LocalClient,
  endpoint: AgentEndpoint,
  request: DrainRequest,
  onEvent: (event: DrainEvent__Output) => void,
  stop: AbortSignal,
): Promise<Result<undefined>> {
  const stream = client.drain();
  return new Promise((resolve) => {
    stream.on('data', (event: DrainEvent__Output) => {
      const result = unwrapRefusal(ok(event));
      if (result.ok) onEvent(printableEvent(event));
      else resolve(result);
    });
    stream.on('error', (error: ServiceError) => resolve(toRefusal(error, endpoint, 0)));
    stream.on('end', () => resolve(ok(undefined)));
    stop.addEventListener('abort', () => stream.end(), { once: true });
    stream.write(request);
  });
}

// Sanitizes an event for the terminal. A process can choose any name.
function printableEvent(event: DrainEvent__Output): DrainEvent__Output {
  const [comm, target] = [printable(event.comm), printable(event.target)];
  return { ...event, comm, target, reason: printable(event.reason), nodeName: printable(event.nodeName) };
}

function watch(
  client: LocalClient,
  { endpoint, idleTimeoutMs }: { readonly endpoint: AgentEndpoint; readonly idleTimeoutMs: number },
  onEvent: ChangeHandler,
  stop: AbortSignal,
): Promise<Result<undefined>> {
  const stream = client.watch();
  const cancel = (): void => stream.cancel();
  let idleTimer: NodeJS.Timeout | undefined;
  return new Promise<Result<undefined>>((resolve) => {
    // A healthy agent sends a change every second, so a long silence means that the agent is unreachable.
    const armIdleTimer = (): void => {
      idleTimer = setTimeout(() => {
        resolve(timeoutRefusal(endpoint.socketPath, idleTimeoutMs));
        cancel();
      }, idleTimeoutMs);
    };
    const handleChange = async (change: ClusterChange__Output): Promise<void> => {
      clearTimeout(idleTimer);
      await onEvent(change);
      if (stop.aborted || stream.destroyed) return;
      armIdleTimer();
      stream.write({});
    };
    stream.on('data', (change: ClusterChange__Output) => void handleChange(change));
    stream.on('error', (error: ServiceError) =>
      resolve(stop.aborted ? ok(undefined) : toRefusal(error, endpoint, 0)),
    );
    stream.on('end', () => resolve(ok(undefined)));
    stop.addEventListener('abort', cancel, { once: true });
    armIdleTimer();
    if (stop.aborted) cancel();
  }).finally(() => {
    clearTimeout(idleTimer);
    stop.removeEventListener('abort', cancel);
  });
}

// Turns a refusal inside a reply into a failed result. Some senders use an empty refusal to mean no refusal.
function unwrapRefusal<T extends { refusal: Refusal__Output | null }>(result: Result<T>): Result<T> {
  if (!result.ok || result.value.refusal === null) return result;
  const { refusal } = result.value;
  const { kind, message } = refusal;
  if (kind === '' && message === '') return result;
  return refused(decodeRefusal({ ...refusal, message: message === '' ? `refused (${kind})` : message }));
}

function toRefusal(error: ServiceError | null, endpoint: AgentEndpoint, timeoutMs: number): Refused {
  const { socketPath } = endpoint;
  switch (error?.code) {
    case status.UNAVAILABLE:
      return unavailableRefusal(endpoint, error.details);
    // Only `watch` cancels a call, and ignores the resulting error. So CANCELLED here means that the server
    // is shutting down and has aborted the pending calls.
    case status.CANCELLED:
      return refuse('agent-disconnected', { socketPath });
    case status.DEADLINE_EXCEEDED:
      return timeoutRefusal(socketPath, timeoutMs);
    case status.UNIMPLEMENTED:
      return refuse('agent-call-unsupported', { socketPath });
    case status.RESOURCE_EXHAUSTED:
      return refuse('agent-limit-reached', { error: error.details });
    case status.PERMISSION_DENIED:
      return denialOf(error.details);
    case status.INVALID_ARGUMENT:
      return refuse('agent-rejected-request', { error: error.details });
    default:
      return refuse('agent-call-failed', { socketPath, error: error?.details ?? 'empty reply' });
  }
}

// The check of local callers sends a complete refusal with its code. Other denials are calls reserved for root.
function denialOf(details: string): Refused {
  const [, message = '', code = ''] = /^(.*) \[([a-z-]+)\]$/.exec(details) ?? [];
  return isRefusalCode(code)
    ? { ok: false, error: { kind: 'not-permitted', code, message } }
    : refuse('agent-call-denied', { error: details });
}

// grpc-js distinguishes these causes of UNAVAILABLE only in the error text.
function unavailableRefusal({ socketPath, explainAbsence }: AgentEndpoint, details: string): Refused {
  if (/\bE(?:ACCES|PERM)\b/.test(details)) return refuse('agent-socket-denied', { socketPath });
  if (/No connection established/.test(details))
    return explainAbsence?.(socketPath) ?? refuse('agent-not-running', { socketPath });
  return refuse('agent-disconnected', { socketPath });
}

function timeoutRefusal(socketPath: string, timeoutMs: number): Refused {
  return refuse('agent-timeout', { socketPath, seconds: timeoutMs / 1000 });
}
