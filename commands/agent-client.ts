// What the commands ask of the agent of their machine, and what its answers and its silence mean.
import { status, type CallOptions, type ServiceError } from '@grpc/grpc-js';
import type {
  ActReply__Output,
  ActRequest,
  AskingReply__Output,
  AskingRequest,
  AwaitReply__Output,
  BalanceReply__Output,
  CapabilityReply__Output,
  CapabilityRequest,
  CheckpointList__Output,
  CheckpointReply__Output,
  CheckpointRequest,
  ClusterChange__Output,
  ConfigReply__Output,
  DestinationsReply__Output,
  ExpelEvent__Output,
  ExpelRequest,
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
  PastReply__Output,
  PastRequest,
  ProcessList__Output,
  Refusal__Output,
  RestartReply__Output,
  RestartRequest,
  SchedulerReply__Output,
  SchedulerRequest,
  TokenReply__Output,
  TokenRequest,
  WhyReply__Output,
} from '../proto';
import { decodeRefusal, legacyRefuse, ok, refused, type Refused, type Result } from '../proto/errors';
import { printable } from '../text/printable';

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
  asking(request: AskingRequest): Promise<Result<AskingReply__Output>>;
  /** Resolves with the names of the nodes that could not be told. */
  remove(node: number): Promise<Result<BalanceReply__Output>>;
  /**
   * Ends all nodes, `poweroff` or `reboot`, the own one when this connection is closed, or another `node`
   * alone. Resolves with the names of those that did not answer.
   */
  power(
    ending: string,
    node?: string,
    next?: { readonly image: string; readonly onlyAsk?: boolean },
  ): Promise<Result<BalanceReply__Output>>;
  /** Machines that boot from the network; to start takes seconds, for others in it are asked. */
  netboot(request: NetbootRequest): Promise<Result<NetbootReply__Output>>;
  act(request: ActRequest): Promise<Result<ActReply__Output>>;
  /** Resolves when the process has ended, however long that takes. */
  awaitEnd(pid: number): Promise<Result<AwaitReply__Output>>;
  /** Resolves when the node's agent has nothing more to tell; until `stop` it begins moves. */
  expel(
    request: ExpelRequest,
    hear: (event: ExpelEvent__Output) => void,
    stop: AbortSignal,
  ): Promise<Result<undefined>>;
  /**
   * Hears what goes on in the cluster until `stop`, or until the agent has gone. The next change comes when `hear` is
   * done with one, and is the newest then.
   */
  watch(hear: HearChange, stop: AbortSignal): Promise<Result<undefined>>;
  /** Where a process could go. */
  destinations(pid: number): Promise<Result<DestinationsReply__Output>>;
  past(request: PastRequest): Promise<Result<PastReply__Output>>;
  close(): void;
}

export type HearChange = (change: ClusterChange__Output) => void | Promise<void>;

/** How long an answer may take, in milliseconds. */
export interface Deadlines {
  readonly listMs: number;
  readonly migrateMs: number;
  readonly otherMs: number;
  /** Of signals and priorities; default that of other questions. */
  readonly actMs?: number;
  readonly netbootMs?: number;
}

const DEADLINES: Deadlines = {
  listMs: 3_000, // a person waits for it; a node that is slower than this is as good as gone
  // as long as the agent itself waits for a move; less would call a move failed that goes on
  migrateMs: 600_000,
  otherMs: 5_000, // small questions, the slowest of which goes round all nodes
  actMs: 12_000, // the agent itself waits for others for five seconds, and then says which
  netbootMs: 30_000, // two programs are started, after eight seconds without a word of a DHCP server
};

type Answer<T> = (error: ServiceError | null, reply?: T) => void;

/** The agent behind a client of its Local service. `socketPath` is for sentences about it. */
export function agentBehind(
  client: LocalClient,
  socketPath: string,
  { listMs, migrateMs, otherMs, actMs = otherMs, netbootMs = actMs }: Deadlines = DEADLINES,
): LocalAgent {
  const ask = <T>(
    timeoutMs: number,
    start: (options: CallOptions, answer: Answer<T>) => void,
  ): Promise<Result<T>> =>
    new Promise((resolve) => {
      start({ deadline: Date.now() + timeoutMs }, (error, reply) => {
        if (error === null && reply !== undefined) resolve(ok(reply));
        else resolve(explain(error, socketPath, timeoutMs));
      });
    });
  return {
    listProcesses: (request) =>
      ask(listMs, (options, answer) => client.listProcesses(request, options, answer)),
    migrate: async (request) =>
      unfold(await ask(migrateMs, (options, answer) => client.migrate(request, options, answer))),
    checkpoint: async (request) =>
      unfold(await ask(migrateMs, (options, answer) => client.checkpoint(request, options, answer))),
    checkpoints: async (directory) =>
      unfold(await ask(otherMs, (options, answer) => client.checkpoints({ directory }, options, answer))),
    removeCheckpoints: async (request) =>
      unfold(await ask(migrateMs, (options, answer) => client.removeCheckpoints(request, options, answer))),
    jobs: () => ask(otherMs, (options, answer) => client.jobs({}, options, answer)),
    restart: async (request) =>
      unfold(await ask(migrateMs, (options, answer) => client.restart(request, options, answer))),
    capabilities: async (request) =>
      unfold(await ask(otherMs, (options, answer) => client.capabilities(request, options, answer))),
    nodes: () => ask(otherMs, (options, answer) => client.nodes({}, options, answer)),
    inventories: () => ask(actMs, (options, answer) => client.inventories({}, options, answer)),
    log: (request) => ask(otherMs, (options, answer) => client.log(request, options, answer)),
    config: () => ask(otherMs, (options, answer) => client.config({}, options, answer)),
    balance: (on) => ask(otherMs, (options, answer) => client.balance({ on }, options, answer)),
    scheduler: async (request) =>
      unfold(await ask(otherMs, (options, answer) => client.scheduler(request, options, answer))),
    why: async (pid) => unfold(await ask(otherMs, (options, answer) => client.why({ pid }, options, answer))),
    createToken: async (request) =>
      unfold(await ask(otherMs, (options, answer) => client.createToken(request, options, answer))),
    listTokens: async () =>
      unfold(await ask(otherMs, (options, answer) => client.listTokens({}, options, answer))),
    revokeToken: async (id) =>
      unfold(await ask(otherMs, (options, answer) => client.revokeToken({ id }, options, answer))),
    asking: async (request) =>
      unfold(await ask(otherMs, (options, answer) => client.asking(request, options, answer))),
    remove: async (node) =>
      unfold(await ask(actMs, (options, answer) => client.remove({ node }, options, answer))),
    power: async (ending, node = '', next) =>
      unfold(await ask(actMs, (options, answer) => client.power({ ending, node, ...next }, options, answer))),
    netboot: async (request) =>
      unfold(await ask(netbootMs, (options, answer) => client.netboot(request, options, answer))),
    act: (request) => ask(actMs, (options, answer) => client.act(request, options, answer)),
    awaitEnd: async (pid) =>
      unfold(
        await new Promise<Result<AwaitReply__Output>>((resolve) => {
          client.await({ pid }, (error, reply) =>
            resolve(error === null && reply !== undefined ? ok(reply) : explain(error, socketPath, 0)),
          );
        }),
      ),
    expel: (request, hear, stop) => expel(client, socketPath, request, hear, stop),
    watch: (hear, stop) => watch(client, { socketPath, silentMs: otherMs }, hear, stop),
    destinations: (pid) => ask(actMs, (options, answer) => client.destinations({ pid }, options, answer)),
    past: (request) => ask(otherMs, (options, answer) => client.past(request, options, answer)),
    close: () => client.close(),
  };
}

function expel(
  client: LocalClient,
  socketPath: string,
  request: ExpelRequest,
  hear: (event: ExpelEvent__Output) => void,
  stop: AbortSignal,
): Promise<Result<undefined>> {
  const stream = client.expel();
  return new Promise((resolve) => {
    stream.on('data', (event: ExpelEvent__Output) => {
      const told = unfold(ok(event));
      if (told.ok) hear(printableEvent(event));
      else resolve(told);
    });
    stream.on('error', (error: ServiceError) => resolve(explain(error, socketPath, 0)));
    stream.on('end', () => resolve(ok(undefined)));
    stop.addEventListener('abort', () => stream.end(), { once: true });
    stream.write(request);
  });
}

// What runs there may call itself anything, and so may a host whose root is somebody else.
function printableEvent(event: ExpelEvent__Output): ExpelEvent__Output {
  const [comm, target] = [printable(event.comm), printable(event.target)];
  return { ...event, comm, target, reason: printable(event.reason), nodeName: printable(event.nodeName) };
}

function watch(
  client: LocalClient,
  { socketPath, silentMs }: { readonly socketPath: string; readonly silentMs: number },
  hear: HearChange,
  stop: AbortSignal,
): Promise<Result<undefined>> {
  const stream = client.watch();
  const cancel = (): void => stream.cancel();
  let silence: NodeJS.Timeout | undefined;
  return new Promise<Result<undefined>>((resolve) => {
    // An agent that lives has something to say every second.
    const listen = (): void => {
      silence = setTimeout(() => {
        resolve(legacyRefuse('unreachable', silent(socketPath, silentMs)));
        cancel();
      }, silentMs);
    };
    const take = async (change: ClusterChange__Output): Promise<void> => {
      clearTimeout(silence);
      await hear(change);
      if (stop.aborted || stream.destroyed) return;
      listen();
      stream.write({});
    };
    stream.on('data', (change: ClusterChange__Output) => void take(change));
    stream.on('error', (error: ServiceError) =>
      resolve(stop.aborted ? ok(undefined) : explain(error, socketPath, 0)),
    );
    stream.on('end', () => resolve(ok(undefined)));
    stop.addEventListener('abort', cancel, { once: true });
    listen();
    if (stop.aborted) cancel();
  }).finally(() => {
    clearTimeout(silence);
    stop.removeEventListener('abort', cancel);
  });
}

// An empty refusal is how some senders say "none".
function unfold<T extends { refusal: Refusal__Output | null }>(answer: Result<T>): Result<T> {
  if (!answer.ok || answer.value.refusal === null) return answer;
  const { refusal } = answer.value;
  const { kind, sentence } = refusal;
  if (kind === '' && sentence === '') return answer;
  return refused(decodeRefusal({ ...refusal, sentence: sentence === '' ? `refused (${kind})` : sentence }));
}

function explain(error: ServiceError | null, socketPath: string, timeoutMs: number): Refused {
  const agent = `the agent at ${socketPath}`;
  switch (error?.code) {
    case status.UNAVAILABLE:
      return legacyRefuse('unreachable', unavailable(agent, error.details));
    // Nobody here cancels: it is how a server that shuts down ends what is under way.
    case status.CANCELLED:
      return legacyRefuse('unreachable', lost(agent));
    case status.DEADLINE_EXCEEDED:
      return legacyRefuse('unreachable', silent(socketPath, timeoutMs));
    case status.UNIMPLEMENTED:
      return legacyRefuse(
        'failed',
        `${agent} is of another version and does not know this question; restart it`,
      );
    case status.RESOURCE_EXHAUSTED:
      return legacyRefuse('busy', error.details);
    case status.PERMISSION_DENIED:
      return legacyRefuse('not-permitted', error.details);
    case status.INVALID_ARGUMENT:
      return legacyRefuse('bad-input', error.details);
    default:
      return legacyRefuse('failed', `${agent} failed: ${error?.details ?? 'it answered nothing'}`);
  }
}

// grpc-js tells these cases apart only in its text.
function unavailable(agent: string, details: string): string {
  if (/\bE(?:ACCES|PERM)\b/.test(details)) return `cannot reach ${agent}: permission denied`;
  if (/No connection established/.test(details)) return `cannot reach ${agent}: is krgd running?`;
  return lost(agent);
}

function silent(socketPath: string, timeoutMs: number): string {
  return `the agent at ${socketPath} did not answer within ${timeoutMs / 1000} s`;
}

function lost(agent: string): string {
  return `lost ${agent} before it answered; krgadm log may say what became of it`;
}
