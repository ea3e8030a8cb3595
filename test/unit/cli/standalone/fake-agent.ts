// Test helper: a fake agent (krgd) for the tests of the command-line tools. The fake is a real gRPC server on
// a Unix socket, and each test supplies stubs for the RPCs that the test needs.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import * as grpc from '@grpc/grpc-js';
import {
  packageDefinition,
  type AddressReply,
  type AddressRequest__Output,
  type AuthorityReply,
  type AuthorityRequest__Output,
  type ControlReply,
  type ControlRequest__Output,
  type PendingJoinsReply,
  type PendingJoinsRequest__Output,
  type AwaitExitReply,
  type AwaitExitRequest__Output,
  type BalanceReply,
  type CapabilityReply,
  type CapabilityRequest__Output,
  type ConfigReply,
  type DrainEvent,
  type DrainRequest__Output,
  type FinishedJobsReply,
  type FinishedJobsRequest__Output,
  type InventoryList,
  type JobList,
  type ListRequest__Output,
  type LocalHandlers,
  type LocalPackage,
  type LogEntries,
  type LogRequest__Output,
  type MigrateReply,
  type MigrateRequest__Output,
  type NetbootReply,
  type NetbootRequest__Output,
  type NodeList,
  type ProcessList,
  type SchedulerReply,
  type SchedulerRequest__Output,
  type WhyReply,
  type CheckpointList,
  type CheckpointListRequest__Output,
  type CheckpointReply,
  type CheckpointRequest__Output,
  type RestartReply,
  type RestartRequest__Output,
  type Empty__Output,
  type PowerRequest__Output,
  type RemoveRequest__Output,
  type RevokeRequest__Output,
  type TokenReply,
  type TokenRequest__Output,
  type ClusterChange,
  type DestinationsReply,
  type DestinationsRequest__Output,
  type HistoryReply,
  type HistoryRequest__Output,
  type WatchRequest__Output,
} from '../../../../proto';

/** Returns a reply, a gRPC error (recognized by its `details`), or 'silence' to leave the call unanswered. */
type Stub<Request, Reply> = (
  request: Request,
) => Reply | Promise<Reply> | Partial<grpc.ServiceError> | 'silence';

export interface AgentStubs {
  listProcesses?: Stub<ListRequest__Output, ProcessList>;
  migrate?: Stub<MigrateRequest__Output, MigrateReply>;
  capabilities?: Stub<CapabilityRequest__Output, CapabilityReply>;
  nodes?: Stub<unknown, NodeList>;
  inventories?: Stub<unknown, InventoryList>;
  log?: Stub<LogRequest__Output, LogEntries>;
  finishedJobs?: Stub<FinishedJobsRequest__Output, FinishedJobsReply>;
  config?: Stub<unknown, ConfigReply>;
  balance?: Stub<{ on: boolean }, BalanceReply>;
  scheduler?: Stub<SchedulerRequest__Output, SchedulerReply>;
  why?: Stub<{ pid: number }, WhyReply>;
  act?: Stub<ControlRequest__Output, ControlReply>;
  createToken?: Stub<TokenRequest__Output, TokenReply>;
  listTokens?: Stub<Empty__Output, TokenReply>;
  checkpoint?: Stub<CheckpointRequest__Output, CheckpointReply>;
  checkpoints?: Stub<CheckpointListRequest__Output, CheckpointList>;
  restart?: Stub<RestartRequest__Output, RestartReply>;
  jobs?: Stub<Empty__Output, JobList>;
  revokeToken?: Stub<RevokeRequest__Output, TokenReply>;
  joinRequests?: Stub<PendingJoinsRequest__Output, PendingJoinsReply>;
  remove?: Stub<RemoveRequest__Output, BalanceReply>;
  authority?: Stub<AuthorityRequest__Output, AuthorityReply>;
  address?: Stub<AddressRequest__Output, AddressReply>;
  power?: Stub<PowerRequest__Output, BalanceReply>;
  netboot?: Stub<NetbootRequest__Output, NetbootReply>;
  awaitEnd?: Stub<AwaitExitRequest__Output, AwaitExitReply>;
  destinations?: Stub<DestinationsRequest__Output, DestinationsReply>;
  history?: Stub<HistoryRequest__Output, HistoryReply>;
  watch?: (stream: grpc.ServerDuplexStream<WatchRequest__Output, ClusterChange>) => void;
  /**
   * Handles the Drain RPC by writing events to `stream`. The stream emits 'end' when the client closes its
   * side.
   */
  expel?: (
    request: DrainRequest__Output,
    stream: grpc.ServerDuplexStream<DrainRequest__Output, DrainEvent>,
  ) => void;
}

export interface FakeAgent {
  readonly socketPath: string;
  stop(): void;
}

/**
 * Starts a fake agent on a temporary socket and points KRG_SOCKET at that socket until `stop` is called. A
 * unary RPC without a stub fails with UNIMPLEMENTED.
 */
export async function startFakeAgent(stubs: AgentStubs): Promise<FakeAgent> {
  const directory = mkdtempSync(path.join(tmpdir(), 'krg-fake-agent-'));
  const socketPath = path.join(directory, 'krgd.sock');
  const server = new grpc.Server();
  const service = grpc.loadPackageDefinition(packageDefinition) as unknown as LocalPackage;
  const handlers: LocalHandlers = {
    ListProcesses: unaryHandler(stubs.listProcesses),
    Migrate: unaryHandler(stubs.migrate),
    Capabilities: unaryHandler(stubs.capabilities),
    Checkpoint: unaryHandler(stubs.checkpoint),
    Checkpoints: unaryHandler(stubs.checkpoints),
    RemoveCheckpoints: unaryHandler(undefined),
    Attach: unaryHandler(undefined),
    KeepFiles: unaryHandler(undefined),
    Restart: unaryHandler(stubs.restart),
    Jobs: unaryHandler(stubs.jobs),
    Nodes: unaryHandler(stubs.nodes),
    Inventories: unaryHandler(stubs.inventories),
    Log: unaryHandler(stubs.log),
    FinishedJobs: unaryHandler(stubs.finishedJobs),
    Config: unaryHandler(stubs.config),
    Balance: unaryHandler(stubs.balance),
    Scheduler: unaryHandler(stubs.scheduler),
    Reclaim: unaryHandler(undefined),
    Why: unaryHandler(stubs.why),
    CreateToken: unaryHandler(stubs.createToken),
    ListTokens: unaryHandler(stubs.listTokens),
    RevokeToken: unaryHandler(stubs.revokeToken),
    PendingJoins: unaryHandler(stubs.joinRequests),
    Remove: unaryHandler(stubs.remove),
    Authority: unaryHandler(stubs.authority ?? (() => ({ node: 1, name: 'n1' }))),
    Address: unaryHandler(stubs.address),
    Power: unaryHandler(stubs.power),
    Netboot: unaryHandler(stubs.netboot),
    Control: unaryHandler(stubs.act),
    AwaitExit: unaryHandler(stubs.awaitEnd),
    Destinations: unaryHandler(stubs.destinations),
    Progress: unaryHandler(undefined),
    History: unaryHandler(stubs.history),
    Watch: (stream) => stubs.watch?.(stream),
    Drain: (stream) =>
      void stream
        .once('data', (request: DrainRequest__Output) => stubs.expel?.(request, stream))
        .on('error', () => undefined),
  };
  server.addService(service.krg.Local.service, handlers);
  await new Promise<void>((resolve, reject) => {
    server.bindAsync(`unix:${socketPath}`, grpc.ServerCredentials.createInsecure(), (error) =>
      error ? reject(error) : resolve(),
    );
  });
  const previousSocket = process.env['KRG_SOCKET'];
  process.env['KRG_SOCKET'] = socketPath;
  return {
    socketPath,
    stop: () => {
      server.forceShutdown();
      rmSync(directory, { recursive: true, force: true });
      if (previousSocket === undefined) delete process.env['KRG_SOCKET'];
      else process.env['KRG_SOCKET'] = previousSocket;
    },
  };
}

function unaryHandler<Request, Reply>(
  stub: Stub<Request, Reply> | undefined,
): grpc.handleUnaryCall<Request, Reply> {
  return (call, callback) => {
    if (stub === undefined) return callback({ code: grpc.status.UNIMPLEMENTED });
    const reply = stub(call.request);
    if (reply === 'silence') return;
    if (reply instanceof Promise) void reply.then((value: Reply) => callback(null, value));
    else if (typeof reply === 'object' && reply !== null && 'details' in reply) callback(reply);
    else callback(null, reply as Reply);
  };
}
