// The entry point of the code shared by the agent and the tools. Exports the TypeScript types of the protobuf
// services and of most messages (the rest are in generated/krg/), and `packageDefinition`, from which clients
// and servers load the services into grpc-js.
import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import { Root, Service, type Method, type Namespace, type Type } from 'protobufjs/light';
import definitions from './generated/krg.json';
import { NameReader, NameWriter } from './name-codec';

/**
 * Decoding options, which must match those that scripts/generate-proto.cjs generates the types with: plain
 * numbers for 64-bit fields (krg's values stay far below 2^53), every field present, and null for an absent
 * message.
 */
const FORMAT = { longs: Number, enums: String, defaults: true, oneofs: true };
import { callPath } from './protocol-versions';

const PROCESSES_PER_BATCH = 64;

/** The definitions of all of krg's messages and services. */
export const protoSchema = Root.fromJSON(definitions).get('krg') as Namespace;

/**
 * All of krg's services, for `grpc.loadPackageDefinition`. Built by hand because @grpc/proto-loader would
 * also create descriptors for all messages, which are never used and would add 60 ms to every command.
 */
export const packageDefinition: Readonly<Record<string, ServiceDefinition>> = Object.fromEntries(
  protoSchema.nestedArray
    .filter((nested) => nested instanceof Service)
    .map((service) => [service.fullName.slice(1), defineService(service)]),
);

function defineService(service: Service): ServiceDefinition {
  return Object.fromEntries(
    service.methodsArray.map((method) => [method.name, defineMethod(service, method)]),
  );
}

function defineMethod(service: Service, method: Method): MethodDefinition<object, object> {
  const request = codecOf(method.resolvedRequestType);
  const response = codecOf(method.resolvedResponseType);
  return {
    path: callPath(service.fullName.slice(1), method.name),
    requestStream: method.requestStream === true,
    responseStream: method.responseStream === true,
    requestSerialize: request.serialize,
    requestDeserialize: request.deserialize,
    responseSerialize: response.serialize,
    responseDeserialize: response.deserialize,
    originalName: method.name.charAt(0).toLowerCase() + method.name.slice(1),
  };
}

/** Returns a message as its receiver would decode it: every omitted field has its default value. */
export function withDefaults<Decoded>(typeName: string, message: object): Decoded {
  const { serialize, deserialize } = codecOf(protoSchema.lookupType(typeName));
  return deserialize(serialize(message)) as Decoded;
}

function codecOf(type: Type | null): {
  serialize: (value: object) => Buffer;
  deserialize: (bytes: Buffer) => object;
} {
  if (type === null)
    throw new Error('an RPC method has no message type; regenerate krg.json with generate-proto.cjs');
  const encode = (value: object): Buffer =>
    type.encode(type.fromObject(value), new NameWriter()).finish() as Buffer;
  return {
    serialize: type.name === 'ProcessList' ? (value) => encodeInBatches(value, encode) : encode,
    deserialize: (bytes) => type.toObject(type.decode(new NameReader(bytes)), FORMAT),
  };
}

// protobufjs copies every nested object before it encodes a message. With thousands of processes, those
// copies would make the agent collect its whole heap many times. Concatenated messages decode as one message.
function encodeInBatches(
  { processes = [], ...rest }: { processes?: object[] },
  encode: (value: object) => Buffer,
): Buffer {
  const parts: Buffer[] = [];
  for (let start = 0; start < processes.length; start += PROCESSES_PER_BATCH)
    parts.push(encode({ processes: processes.slice(start, start + PROCESSES_PER_BATCH) }));
  return Buffer.concat([...parts, encode(rest)]);
}

export type { ProtoGrpcType as LocalPackage } from './generated/local';
export type { ProtoGrpcType as PeerPackage } from './generated/peer';
export type { ProtoGrpcType as JoinPackage } from './generated/joining';
export type { JoinClient, JoinHandlers } from './generated/krg/Join';
export type { LocalClient, LocalDefinition, LocalHandlers } from './generated/krg/Local';
export type { PeerClient, PeerDefinition, PeerHandlers } from './generated/krg/Peer';
export type { ProtoGrpcType as TaskPackage } from './generated/task';
export type { TasksClient, TasksHandlers } from './generated/krg/Tasks';
export type { TaskHostClient, TaskHostHandlers } from './generated/krg/TaskHost';

export type * from './generated/krg/ControlReply';
export type * from './generated/krg/ControlRequest';
export type * from './generated/krg/ControlResult';
export type * from './generated/krg/ControlTarget';
export type * from './generated/krg/Actor';
export type * from './generated/krg/ApprovalReply';
export type * from './generated/krg/ApprovalRequest';
export type * from './generated/krg/PendingJoin';
export type * from './generated/krg/PendingJoinsReply';
export type * from './generated/krg/PendingJoinsRequest';
export type * from './generated/krg/AddressAnnouncement';
export type * from './generated/krg/AddressReply';
export type * from './generated/krg/AddressRequest';
export type * from './generated/krg/AuthorityHandover';
export type * from './generated/krg/AuthorityRecord';
export type * from './generated/krg/AuthorityReply';
export type * from './generated/krg/AuthorityRequest';
export type * from './generated/krg/AwaitExitReply';
export type * from './generated/krg/AwaitExitRequest';
export type * from './generated/krg/BalanceReply';
export type * from './generated/krg/BalanceRequest';
export type * from './generated/krg/CapabilityChange';
export type * from './generated/krg/CapabilityReply';
export type * from './generated/krg/CapabilityRequest';
export type * from './generated/krg/Channel';
export type * from './generated/krg/GossipHello';
export type * from './generated/krg/GossipMessage';
export type * from './generated/krg/CgroupLimits';
export type * from './generated/krg/AttestReply';
export type * from './generated/krg/AttestRequest';
export type * from './generated/krg/SharedLimits';
export type * from './generated/krg/Checkpoint';
export type * from './generated/krg/CheckpointList';
export type * from './generated/krg/CheckpointListRequest';
export type * from './generated/krg/CheckpointReply';
export type * from './generated/krg/CheckpointRequest';
export type * from './generated/krg/Clocks';
export type * from './generated/krg/ConfigReply';
export type * from './generated/krg/ConfigValue';
export type * from './generated/krg/DataEndpoint';
export type * from './generated/krg/DescribeReply';
export type * from './generated/krg/DumpReply';
export type * from './generated/krg/DumpRequest';
export type * from './generated/krg/Empty';
export type * from './generated/krg/TerminateRequest';
export type * from './generated/krg/DrainEvent';
export type * from './generated/krg/DrainRequest';
export type * from './generated/krg/FileIdentity';
export type * from './generated/krg/FileRange';
export type * from './generated/krg/HomeFiles';
export type * from './generated/krg/SandboxRef';
export type * from './generated/krg/FileLock';
export type * from './generated/krg/FileLockList';
export type * from './generated/krg/HomeMount';
export type * from './generated/krg/TargetFiles';
export type * from './generated/krg/ImageChunk';
export type * from './generated/krg/Diagnosis';
export type * from './generated/krg/Inventory';
export type * from './generated/krg/InventoryList';
export type * from './generated/krg/Job';
export type * from './generated/krg/JobList';
export type * from './generated/krg/JoinReply';
export type * from './generated/krg/JoinRequest';
export type * from './generated/krg/AttachReply';
export type * from './generated/krg/KeepFilesReply';
export type * from './generated/krg/ListedProcess';
export type * from './generated/krg/ListRequest';
export type * from './generated/krg/LoadReport';
export type * from './generated/krg/LoadWindow';
export type * from './generated/krg/Location';
export type * from './generated/krg/LogEntries';
export type * from './generated/krg/LogEntry';
export type * from './generated/krg/LogRequest';
export type * from './generated/krg/ProgressReply';
export type * from './generated/krg/ProgressRequest';
export type * from './generated/krg/ReclaimReply';
export type * from './generated/krg/ReclaimRequest';
export type * from './generated/krg/LoggedMigration';
export type * from './generated/krg/ProcessDescription';
export type * from './generated/krg/MemberRumor';
export type * from './generated/krg/SwimPacket';
export type * from './generated/krg/MigrateReply';
export type * from './generated/krg/MigrateRequest';
export type * from './generated/krg/NetbootReply';
export type * from './generated/krg/NetbootRequest';
export type * from './generated/krg/NodeFacts';
export type * from './generated/krg/NodeList';
export type * from './generated/krg/NodeScheduler';
export type * from './generated/krg/NodeStatus';
export type * from './generated/krg/Outcome';
export type * from './generated/krg/PowerRequest';
export type * from './generated/krg/PrepareReply';
export type * from './generated/krg/PrepareRequest';
export type * from './generated/krg/Process';
export type * from './generated/krg/ProcessList';
export type * from './generated/krg/Removal';
export type * from './generated/krg/RemoveRequest';
export type * from './generated/krg/RenewReply';
export type * from './generated/krg/RenewRequest';
export type * from './generated/krg/SetLimitsRequest';
export type * from './generated/krg/AttributeChanges';
export type * from './generated/krg/ReserveReply';
export type * from './generated/krg/ReserveRequest';
export type * from './generated/krg/RestartReply';
export type * from './generated/krg/RestartRequest';
export type * from './generated/krg/RevokeRequest';
export type * from './generated/krg/Roster';
export type * from './generated/krg/SchedulerKnob';
export type * from './generated/krg/SchedulerReply';
export type * from './generated/krg/SchedulerRequest';
export type * from './generated/krg/SchedulerSetting';
export type * from './generated/krg/StealReply';
export type * from './generated/krg/StealRequest';
export type * from './generated/krg/Step';
export type * from './generated/krg/ProcessRelations';
export type * from './generated/krg/Terminals';
export type * from './generated/krg/TaskChunk';
export type * from './generated/krg/TaskStart';
export type * from './generated/krg/ThreadsReply';
export type * from './generated/krg/ThreadsRequest';
export type * from './generated/krg/TokenReply';
export type * from './generated/krg/TokenRequest';
export type * from './generated/krg/TokenStatus';
export type * from './generated/krg/ThreadScheduling';
export type * from './generated/krg/TransferEnd';
export type * from './generated/krg/TreeDescription';
export type * from './generated/krg/TreeRef';
export type * from './generated/krg/UserCredentials';
export type * from './generated/krg/JobUsageReply';
export type * from './generated/krg/ProcFileReply';
export type * from './generated/krg/ProcFileRequest';
export type * from './generated/krg/ProcViewReply';
export type * from './generated/krg/ProcViewRequest';
export type * from './generated/krg/ProcText';
export type * from './generated/krg/WhyReply';
export type * from './generated/krg/WhyRequest';
export type * from './generated/krg/ClusterChange';
export type * from './generated/krg/Destination';
export type * from './generated/krg/DestinationsReply';
export type * from './generated/krg/DestinationsRequest';
export type * from './generated/krg/IdleCount';
export type * from './generated/krg/ActiveMigration';
export type * from './generated/krg/NodeLoadHistory';
export type * from './generated/krg/HistoryReply';
export type * from './generated/krg/HistoryRequest';
export type * from './generated/krg/HistorySpan';
export type * from './generated/krg/FinishedJob';
export type * from './generated/krg/FinishedJobsReply';
export type * from './generated/krg/FinishedJobsRequest';
export type * from './generated/krg/TreeUsage';
export type * from './generated/krg/QueueExchangeReply';
export type * from './generated/krg/QueueExchangeRequest';
export type * from './generated/krg/RefusedCall';
export type * from './generated/krg/Viewer';
export type * from './generated/krg/WatchRequest';

// These two messages are renamed, because errors.ts and capabilities.ts export in-memory types with the same
// names.
export type { Refusal as RefusalMessage, Refusal__Output } from './generated/krg/Refusal';
export type {
  CapabilitySets as CapabilitySetsMessage,
  CapabilitySets__Output,
} from './generated/krg/CapabilitySets';

export * from './capabilities';
export * from './capability-cgroup';
export * from './capability-show';
export * from './errors';
export * from './migration-mode';
export * from './node-list';
export * from './owner';
export * from './pid';
