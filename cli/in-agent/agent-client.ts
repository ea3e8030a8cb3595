// What the commands ask of the agent of their machine, and what its answers and its silence mean.
import { status, type CallOptions, type ServiceError } from '@grpc/grpc-js';
import type {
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
  InventoryList__Output,
  JobList__Output,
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
  Refusal__Output,
  RestartReply__Output,
  RestartRequest,
  SchedulerReply__Output,
  SchedulerRequest,
  TokenReply__Output,
  TokenRequest,
  WhyReply__Output,
} from '../../proto';
import { decodeRefusal, refuse, ok, refused, type Refused, type Result } from '../../proto/errors';
import { printable } from '../format/printable';

/**
 * What the tools ask of the agent. Every answer is the agent's reply or the sentence to show instead of it; a
 * refusal inside a reply is such a sentence too, so that callers have one place to look.
 */
export interface LocalAgent {
  listProcesses(request: ListRequest): Promise<Result<ProcessList__Output>>;
  migrate(request: MigrateRequest): Promise<Result<MigrateReply__Output>>;
  checkpoint(request: CheckpointRequest): Promise<Result<CheckpointReply__Output>>;
  /** What was saved below a directory of this node; empty: the agent's own. */
  checkpoints(directory: string): Promise<Result<CheckpointList__Output>>;
  /** Answers what was removed. */
  removeCheckpoints(request: RestartRequest): Promise<Result<CheckpointList__Output>>;
  /** Programs that survive their machines, of all homes. */
  jobs(): Promise<Result<JobList__Output>>;
  restart(request: RestartRequest): Promise<Result<RestartReply__Output>>;
  capabilities(request: CapabilityRequest): Promise<Result<CapabilityReply__Output>>;
  nodes(): Promise<Result<NodeList__Output>>;
  inventories(): Promise<Result<InventoryList__Output>>;
  log(request: LogRequest): Promise<Result<LogEntries__Output>>;
  config(): Promise<Result<ConfigReply__Output>>;
  balance(on: boolean): Promise<Result<BalanceReply__Output>>;
  scheduler(request: SchedulerRequest): Promise<Result<SchedulerReply__Output>>;
  why(pid: number): Promise<Result<WhyReply__Output>>;
  createToken(request: TokenRequest): Promise<Result<TokenReply__Output>>;
  listTokens(): Promise<Result<TokenReply__Output>>;
  revokeToken(id: string): Promise<Result<TokenReply__Output>>;
  /** Machines that ask to join without a token: `{ act: 'allow' }` lets them ask, and tells where. */
  pendingJoins(request: PendingJoinsRequest): Promise<Result<PendingJoinsReply__Output>>;
  /** Resolves with the names of the nodes that could not be told. */
  remove(node: number): Promise<Result<BalanceReply__Output>>;
  /**
   * Ends all nodes, `poweroff` or `reboot`, the own one when this connection is closed, or another `node`
   * alone. Resolves with the names of those that did not answer.
   */
  power(
    action: string,
    node?: string,
    next?: { readonly image: string; readonly dryRun?: boolean },
  ): Promise<Result<BalanceReply__Output>>;
  /** Machines that boot from the network; to start takes seconds, for others in it are asked. */
  netboot(request: NetbootRequest): Promise<Result<NetbootReply__Output>>;
  control(request: ControlRequest): Promise<Result<ControlReply__Output>>;
  /** Resolves when the process has ended, however long that takes. */
  awaitExit(pid: number): Promise<Result<AwaitExitReply__Output>>;
  /** Resolves when the node's agent has nothing more to tell; until `stop` it begins moves. */
  drain(
    request: DrainRequest,
    onEvent: (event: DrainEvent__Output) => void,
    stop: AbortSignal,
  ): Promise<Result<undefined>>;
  /**
   * Hears what goes on in the cluster until `stop`, or until the agent has gone. The next change comes when `hear` is
   * done with one, and is the newest then.
   */
  watch(onEvent: ChangeHandler, stop: AbortSignal): Promise<Result<undefined>>;
  /** Where a process could go. */
  destinations(pid: number): Promise<Result<DestinationsReply__Output>>;
  history(request: HistoryRequest): Promise<Result<HistoryReply__Output>>;
  close(): void;
}

export type ChangeHandler = (change: ClusterChange__Output) => void | Promise<void>;

/** How long an answer may take, in milliseconds. */
export interface Deadlines {
  readonly listMs: number;
  readonly migrateMs: number;
  readonly otherMs: number;
  /** Of signals and priorities; default that of other questions. */
  readonly controlMs?: number;
  readonly netbootMs?: number;
}

const DEADLINES: Deadlines = {
  listMs: 3_000, // a person waits for it; a node that is slower than this is as good as gone
  // as long as the agent itself waits for a move; less would call a move failed that goes on
  migrateMs: 600_000,
  otherMs: 5_000, // small questions, the slowest of which goes round all nodes
  controlMs: 12_000, // the agent itself waits for others for five seconds, and then says which
  netbootMs: 30_000, // two programs are started, after eight seconds without a word of a DHCP server
};

type RpcCallback<T> = (error: ServiceError | null, reply?: T) => void;

/** The agent behind a client of its Local service. `socketPath` is for sentences about it. */
export function createAgentClient(
  client: LocalClient,
  socketPath: string,
  { listMs, migrateMs, otherMs, controlMs = otherMs, netbootMs = controlMs }: Deadlines = DEADLINES,
): LocalAgent {
  const call = <T>(
    timeoutMs: number,
    start: (options: CallOptions, callback: RpcCallback<T>) => void,
  ): Promise<Result<T>> =>
    new Promise((resolve) => {
      start({ deadline: Date.now() + timeoutMs }, (error, reply) => {
        if (error === null && reply !== undefined) resolve(ok(reply));
        else resolve(toRefusal(error, socketPath, timeoutMs));
      });
    });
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
    restart: async (request) =>
      unwrapRefusal(await call(migrateMs, (options, callback) => client.restart(request, options, callback))),
    capabilities: async (request) =>
      unwrapRefusal(
        await call(otherMs, (options, callback) => client.capabilities(request, options, callback)),
      ),
    nodes: () => call(otherMs, (options, callback) => client.nodes({}, options, callback)),
    inventories: () => call(controlMs, (options, callback) => client.inventories({}, options, callback)),
    log: (request) => call(otherMs, (options, callback) => client.log(request, options, callback)),
    config: () => call(otherMs, (options, callback) => client.config({}, options, callback)),
    balance: (on) => call(otherMs, (options, callback) => client.balance({ on }, options, callback)),
    scheduler: async (request) =>
      unwrapRefusal(await call(otherMs, (options, callback) => client.scheduler(request, options, callback))),
    why: async (pid) =>
      unwrapRefusal(await call(otherMs, (options, callback) => client.why({ pid }, options, callback))),
    createToken: async (request) =>
      unwrapRefusal(
        await call(otherMs, (options, callback) => client.createToken(request, options, callback)),
      ),
    listTokens: async () =>
      unwrapRefusal(await call(otherMs, (options, callback) => client.listTokens({}, options, callback))),
    revokeToken: async (id) =>
      unwrapRefusal(
        await call(otherMs, (options, callback) => client.revokeToken({ id }, options, callback)),
      ),
    pendingJoins: async (request) =>
      unwrapRefusal(
        await call(otherMs, (options, callback) => client.pendingJoins(request, options, callback)),
      ),
    remove: async (node) =>
      unwrapRefusal(await call(controlMs, (options, callback) => client.remove({ node }, options, callback))),
    power: async (action, node = '', next) =>
      unwrapRefusal(
        await call(controlMs, (options, callback) =>
          client.power({ action, node, ...next }, options, callback),
        ),
      ),
    netboot: async (request) =>
      unwrapRefusal(await call(netbootMs, (options, callback) => client.netboot(request, options, callback))),
    control: (request) => call(controlMs, (options, callback) => client.control(request, options, callback)),
    awaitExit: async (pid) =>
      unwrapRefusal(
        await new Promise<Result<AwaitExitReply__Output>>((resolve) => {
          client.awaitExit({ pid }, (error, reply) =>
            resolve(error === null && reply !== undefined ? ok(reply) : toRefusal(error, socketPath, 0)),
          );
        }),
      ),
    drain: (request, onEvent, stop) => drain(client, socketPath, request, onEvent, stop),
    watch: (onEvent, stop) => watch(client, { socketPath, idleTimeoutMs: otherMs }, onEvent, stop),
    destinations: (pid) =>
      call(controlMs, (options, callback) => client.destinations({ pid }, options, callback)),
    history: (request) => call(otherMs, (options, callback) => client.history(request, options, callback)),
    close: () => client.close(),
  };
}

function drain(
  client: LocalClient,
  socketPath: string,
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
    stream.on('error', (error: ServiceError) => resolve(toRefusal(error, socketPath, 0)));
    stream.on('end', () => resolve(ok(undefined)));
    stop.addEventListener('abort', () => stream.end(), { once: true });
    stream.write(request);
  });
}

// What runs there may call itself anything, and so may a host whose root is somebody else.
function printableEvent(event: DrainEvent__Output): DrainEvent__Output {
  const [comm, target] = [printable(event.comm), printable(event.target)];
  return { ...event, comm, target, reason: printable(event.reason), nodeName: printable(event.nodeName) };
}

function watch(
  client: LocalClient,
  { socketPath, idleTimeoutMs }: { readonly socketPath: string; readonly idleTimeoutMs: number },
  onEvent: ChangeHandler,
  stop: AbortSignal,
): Promise<Result<undefined>> {
  const stream = client.watch();
  const cancel = (): void => stream.cancel();
  let idleTimer: NodeJS.Timeout | undefined;
  return new Promise<Result<undefined>>((resolve) => {
    // An agent that lives has something to say every second.
    const armIdleTimer = (): void => {
      idleTimer = setTimeout(() => {
        resolve(timeoutRefusal(socketPath, idleTimeoutMs));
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
      resolve(stop.aborted ? ok(undefined) : toRefusal(error, socketPath, 0)),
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

// An empty refusal is how some senders say "none".
function unwrapRefusal<T extends { refusal: Refusal__Output | null }>(result: Result<T>): Result<T> {
  if (!result.ok || result.value.refusal === null) return result;
  const { refusal } = result.value;
  const { kind, message } = refusal;
  if (kind === '' && message === '') return result;
  return refused(decodeRefusal({ ...refusal, message: message === '' ? `refused (${kind})` : message }));
}

function toRefusal(error: ServiceError | null, socketPath: string, timeoutMs: number): Refused {
  switch (error?.code) {
    case status.UNAVAILABLE:
      return unavailableRefusal(socketPath, error.details);
    // Nobody here cancels: it is how a server that shuts down ends what is under way.
    case status.CANCELLED:
      return refuse('agent-disconnected', { socketPath });
    case status.DEADLINE_EXCEEDED:
      return timeoutRefusal(socketPath, timeoutMs);
    case status.UNIMPLEMENTED:
      return refuse('agent-call-unsupported', { socketPath });
    case status.RESOURCE_EXHAUSTED:
      return refuse('agent-limit-reached', { error: error.details });
    case status.PERMISSION_DENIED:
      return refuse('agent-call-denied', { error: error.details });
    case status.INVALID_ARGUMENT:
      return refuse('agent-rejected-request', { error: error.details });
    default:
      return refuse('agent-call-failed', { socketPath, error: error?.details ?? 'empty reply' });
  }
}

// grpc-js tells these cases apart only in its text.
function unavailableRefusal(socketPath: string, details: string): Refused {
  if (/\bE(?:ACCES|PERM)\b/.test(details)) return refuse('agent-socket-denied', { socketPath });
  if (/No connection established/.test(details)) return refuse('agent-not-running', { socketPath });
  return refuse('agent-disconnected', { socketPath });
}

function timeoutRefusal(socketPath: string, timeoutMs: number): Refused {
  return refuse('agent-timeout', { socketPath, seconds: timeoutMs / 1000 });
}
