// Original file: proto/peer.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { ActReply as _krg_ActReply, ActReply__Output as _krg_ActReply__Output } from '../krg/ActReply';
import type { ActRequest as _krg_ActRequest, ActRequest__Output as _krg_ActRequest__Output } from '../krg/ActRequest';
import type { AwaitReply as _krg_AwaitReply, AwaitReply__Output as _krg_AwaitReply__Output } from '../krg/AwaitReply';
import type { AwaitRequest as _krg_AwaitRequest, AwaitRequest__Output as _krg_AwaitRequest__Output } from '../krg/AwaitRequest';
import type { BalanceRequest as _krg_BalanceRequest, BalanceRequest__Output as _krg_BalanceRequest__Output } from '../krg/BalanceRequest';
import type { CapabilityReply as _krg_CapabilityReply, CapabilityReply__Output as _krg_CapabilityReply__Output } from '../krg/CapabilityReply';
import type { CapabilityRequest as _krg_CapabilityRequest, CapabilityRequest__Output as _krg_CapabilityRequest__Output } from '../krg/CapabilityRequest';
import type { CheckpointReply as _krg_CheckpointReply, CheckpointReply__Output as _krg_CheckpointReply__Output } from '../krg/CheckpointReply';
import type { CheckpointRequest as _krg_CheckpointRequest, CheckpointRequest__Output as _krg_CheckpointRequest__Output } from '../krg/CheckpointRequest';
import type { ClusterChange as _krg_ClusterChange, ClusterChange__Output as _krg_ClusterChange__Output } from '../krg/ClusterChange';
import type { DescribeReply as _krg_DescribeReply, DescribeReply__Output as _krg_DescribeReply__Output } from '../krg/DescribeReply';
import type { DestinationsReply as _krg_DestinationsReply, DestinationsReply__Output as _krg_DestinationsReply__Output } from '../krg/DestinationsReply';
import type { DestinationsRequest as _krg_DestinationsRequest, DestinationsRequest__Output as _krg_DestinationsRequest__Output } from '../krg/DestinationsRequest';
import type { DumpReply as _krg_DumpReply, DumpReply__Output as _krg_DumpReply__Output } from '../krg/DumpReply';
import type { DumpRequest as _krg_DumpRequest, DumpRequest__Output as _krg_DumpRequest__Output } from '../krg/DumpRequest';
import type { Empty as _krg_Empty, Empty__Output as _krg_Empty__Output } from '../krg/Empty';
import type { EndRequest as _krg_EndRequest, EndRequest__Output as _krg_EndRequest__Output } from '../krg/EndRequest';
import type { ExpelEvent as _krg_ExpelEvent, ExpelEvent__Output as _krg_ExpelEvent__Output } from '../krg/ExpelEvent';
import type { ExpelRequest as _krg_ExpelRequest, ExpelRequest__Output as _krg_ExpelRequest__Output } from '../krg/ExpelRequest';
import type { FileLockList as _krg_FileLockList, FileLockList__Output as _krg_FileLockList__Output } from '../krg/FileLockList';
import type { GossipMessage as _krg_GossipMessage, GossipMessage__Output as _krg_GossipMessage__Output } from '../krg/GossipMessage';
import type { HandLocksRequest as _krg_HandLocksRequest, HandLocksRequest__Output as _krg_HandLocksRequest__Output } from '../krg/HandLocksRequest';
import type { ImageChunk as _krg_ImageChunk, ImageChunk__Output as _krg_ImageChunk__Output } from '../krg/ImageChunk';
import type { Inventory as _krg_Inventory, Inventory__Output as _krg_Inventory__Output } from '../krg/Inventory';
import type { JobList as _krg_JobList, JobList__Output as _krg_JobList__Output } from '../krg/JobList';
import type { LendReply as _krg_LendReply, LendReply__Output as _krg_LendReply__Output } from '../krg/LendReply';
import type { LendRequest as _krg_LendRequest, LendRequest__Output as _krg_LendRequest__Output } from '../krg/LendRequest';
import type { LimitRequest as _krg_LimitRequest, LimitRequest__Output as _krg_LimitRequest__Output } from '../krg/LimitRequest';
import type { ListRequest as _krg_ListRequest, ListRequest__Output as _krg_ListRequest__Output } from '../krg/ListRequest';
import type { Location as _krg_Location, Location__Output as _krg_Location__Output } from '../krg/Location';
import type { LogEntries as _krg_LogEntries, LogEntries__Output as _krg_LogEntries__Output } from '../krg/LogEntries';
import type { LogRequest as _krg_LogRequest, LogRequest__Output as _krg_LogRequest__Output } from '../krg/LogRequest';
import type { MarkRequest as _krg_MarkRequest, MarkRequest__Output as _krg_MarkRequest__Output } from '../krg/MarkRequest';
import type { MigrateReply as _krg_MigrateReply, MigrateReply__Output as _krg_MigrateReply__Output } from '../krg/MigrateReply';
import type { MigrateRequest as _krg_MigrateRequest, MigrateRequest__Output as _krg_MigrateRequest__Output } from '../krg/MigrateRequest';
import type { Outcome as _krg_Outcome, Outcome__Output as _krg_Outcome__Output } from '../krg/Outcome';
import type { PastReply as _krg_PastReply, PastReply__Output as _krg_PastReply__Output } from '../krg/PastReply';
import type { PastRequest as _krg_PastRequest, PastRequest__Output as _krg_PastRequest__Output } from '../krg/PastRequest';
import type { PowerRequest as _krg_PowerRequest, PowerRequest__Output as _krg_PowerRequest__Output } from '../krg/PowerRequest';
import type { PrepareReply as _krg_PrepareReply, PrepareReply__Output as _krg_PrepareReply__Output } from '../krg/PrepareReply';
import type { PrepareRequest as _krg_PrepareRequest, PrepareRequest__Output as _krg_PrepareRequest__Output } from '../krg/PrepareRequest';
import type { ProcessList as _krg_ProcessList, ProcessList__Output as _krg_ProcessList__Output } from '../krg/ProcessList';
import type { RenewReply as _krg_RenewReply, RenewReply__Output as _krg_RenewReply__Output } from '../krg/RenewReply';
import type { RenewRequest as _krg_RenewRequest, RenewRequest__Output as _krg_RenewRequest__Output } from '../krg/RenewRequest';
import type { ReniceRequest as _krg_ReniceRequest, ReniceRequest__Output as _krg_ReniceRequest__Output } from '../krg/ReniceRequest';
import type { ReserveReply as _krg_ReserveReply, ReserveReply__Output as _krg_ReserveReply__Output } from '../krg/ReserveReply';
import type { ReserveRequest as _krg_ReserveRequest, ReserveRequest__Output as _krg_ReserveRequest__Output } from '../krg/ReserveRequest';
import type { RoomRef as _krg_RoomRef, RoomRef__Output as _krg_RoomRef__Output } from '../krg/RoomRef';
import type { RoomUseReply as _krg_RoomUseReply, RoomUseReply__Output as _krg_RoomUseReply__Output } from '../krg/RoomUseReply';
import type { Roster as _krg_Roster, Roster__Output as _krg_Roster__Output } from '../krg/Roster';
import type { SchedulerReply as _krg_SchedulerReply, SchedulerReply__Output as _krg_SchedulerReply__Output } from '../krg/SchedulerReply';
import type { SchedulerRequest as _krg_SchedulerRequest, SchedulerRequest__Output as _krg_SchedulerRequest__Output } from '../krg/SchedulerRequest';
import type { StealReply as _krg_StealReply, StealReply__Output as _krg_StealReply__Output } from '../krg/StealReply';
import type { StealRequest as _krg_StealRequest, StealRequest__Output as _krg_StealRequest__Output } from '../krg/StealRequest';
import type { ThreadsReply as _krg_ThreadsReply, ThreadsReply__Output as _krg_ThreadsReply__Output } from '../krg/ThreadsReply';
import type { ThreadsRequest as _krg_ThreadsRequest, ThreadsRequest__Output as _krg_ThreadsRequest__Output } from '../krg/ThreadsRequest';
import type { UnitRef as _krg_UnitRef, UnitRef__Output as _krg_UnitRef__Output } from '../krg/UnitRef';
import type { ViewFileReply as _krg_ViewFileReply, ViewFileReply__Output as _krg_ViewFileReply__Output } from '../krg/ViewFileReply';
import type { ViewFileRequest as _krg_ViewFileRequest, ViewFileRequest__Output as _krg_ViewFileRequest__Output } from '../krg/ViewFileRequest';
import type { ViewReply as _krg_ViewReply, ViewReply__Output as _krg_ViewReply__Output } from '../krg/ViewReply';
import type { ViewRequest as _krg_ViewRequest, ViewRequest__Output as _krg_ViewRequest__Output } from '../krg/ViewRequest';
import type { WatchRequest as _krg_WatchRequest, WatchRequest__Output as _krg_WatchRequest__Output } from '../krg/WatchRequest';
import type { WhyReply as _krg_WhyReply, WhyReply__Output as _krg_WhyReply__Output } from '../krg/WhyReply';
import type { WhyRequest as _krg_WhyRequest, WhyRequest__Output as _krg_WhyRequest__Output } from '../krg/WhyRequest';

export interface PeerClient extends grpc.Client {
  Abort(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Abort(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Abort(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Abort(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  abort(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  abort(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  abort(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  abort(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * To the home of the processes: signals and priorities reach a body by way of its deputy.
   */
  Act(argument: _krg_ActRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  Act(argument: _krg_ActRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  Act(argument: _krg_ActRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  Act(argument: _krg_ActRequest, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  /**
   * To the home of the processes: signals and priorities reach a body by way of its deputy.
   */
  act(argument: _krg_ActRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  act(argument: _krg_ActRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  act(argument: _krg_ActRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  act(argument: _krg_ActRequest, callback: grpc.requestCallback<_krg_ActReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * from the source; answers when the images are complete, and has them restored
   */
  Arrived(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Arrived(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Arrived(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Arrived(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * from the source; answers when the images are complete, and has them restored
   */
  arrived(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  arrived(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  arrived(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  arrived(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  Await(argument: _krg_AwaitRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  Await(argument: _krg_AwaitRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  Await(argument: _krg_AwaitRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  Await(argument: _krg_AwaitRequest, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  await(argument: _krg_AwaitRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  await(argument: _krg_AwaitRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  await(argument: _krg_AwaitRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  await(argument: _krg_AwaitRequest, callback: grpc.requestCallback<_krg_AwaitReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * answers when it is restored, or made, and held; or that this failed, and nothing of it is left
   */
  AwaitHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  AwaitHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  AwaitHeld(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  AwaitHeld(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * answers when it is restored, or made, and held; or that this failed, and nothing of it is left
   */
  awaitHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  awaitHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  awaitHeld(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  awaitHeld(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  Capabilities(argument: _krg_CapabilityRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  Capabilities(argument: _krg_CapabilityRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  Capabilities(argument: _krg_CapabilityRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  Capabilities(argument: _krg_CapabilityRequest, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  capabilities(argument: _krg_CapabilityRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  capabilities(argument: _krg_CapabilityRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  capabilities(argument: _krg_CapabilityRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  capabilities(argument: _krg_CapabilityRequest, callback: grpc.requestCallback<_krg_CapabilityReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * anybody to the home of the PID
   */
  Checkpoint(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  Checkpoint(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  Checkpoint(argument: _krg_CheckpointRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  Checkpoint(argument: _krg_CheckpointRequest, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  /**
   * anybody to the home of the PID
   */
  checkpoint(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  checkpoint(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  checkpoint(argument: _krg_CheckpointRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  checkpoint(argument: _krg_CheckpointRequest, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * whether it would be taken, by the same checks; nothing is promised
   */
  Consider(argument: _krg_PrepareRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  Consider(argument: _krg_PrepareRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  Consider(argument: _krg_PrepareRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  Consider(argument: _krg_PrepareRequest, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  /**
   * whether it would be taken, by the same checks; nothing is promised
   */
  consider(argument: _krg_PrepareRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  consider(argument: _krg_PrepareRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  consider(argument: _krg_PrepareRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  consider(argument: _krg_PrepareRequest, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * The home to where the unit runs now.
   */
  Describe(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  Describe(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  Describe(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  Describe(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  /**
   * The home to where the unit runs now.
   */
  describe(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  describe(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  describe(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  describe(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_DescribeReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * the same: where that could go
   */
  Destinations(argument: _krg_DestinationsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  Destinations(argument: _krg_DestinationsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  Destinations(argument: _krg_DestinationsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  Destinations(argument: _krg_DestinationsRequest, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  /**
   * the same: where that could go
   */
  destinations(argument: _krg_DestinationsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  destinations(argument: _krg_DestinationsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  destinations(argument: _krg_DestinationsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  destinations(argument: _krg_DestinationsRequest, callback: grpc.requestCallback<_krg_DestinationsReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * after the commit: the copy there is history
   */
  Discard(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Discard(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Discard(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Discard(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * after the commit: the copy there is history
   */
  discard(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  discard(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  discard(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  discard(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  Dump(argument: _krg_DumpRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  Dump(argument: _krg_DumpRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  Dump(argument: _krg_DumpRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  Dump(argument: _krg_DumpRequest, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  dump(argument: _krg_DumpRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  dump(argument: _krg_DumpRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  dump(argument: _krg_DumpRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  dump(argument: _krg_DumpRequest, callback: grpc.requestCallback<_krg_DumpReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * The home to the node a unit runs on: a deputy is gone, so this member must end too (it may have ended already).
   */
  End(argument: _krg_EndRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  End(argument: _krg_EndRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  End(argument: _krg_EndRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  End(argument: _krg_EndRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * The home to the node a unit runs on: a deputy is gone, so this member must end too (it may have ended already).
   */
  end(argument: _krg_EndRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  end(argument: _krg_EndRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  end(argument: _krg_EndRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  end(argument: _krg_EndRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * a Dump will follow: starts what would take time while the unit is frozen. Thaw takes it back
   */
  ExpectDump(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  ExpectDump(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  ExpectDump(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  ExpectDump(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  /**
   * a Dump will follow: starts what would take time while the unit is frozen. Thaw takes it back
   */
  expectDump(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  expectDump(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  expectDump(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  expectDump(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  
  /**
   * as the tools ask it of their own agent
   */
  Expel(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_ExpelRequest, _krg_ExpelEvent__Output>;
  Expel(options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_ExpelRequest, _krg_ExpelEvent__Output>;
  /**
   * as the tools ask it of their own agent
   */
  expel(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_ExpelRequest, _krg_ExpelEvent__Output>;
  expel(options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_ExpelRequest, _krg_ExpelEvent__Output>;
  
  /**
   * The source of a move, where the unit has its home's files, to its home: the locks that programs there have on them.
   */
  FileLocks(argument: _krg_RoomRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  FileLocks(argument: _krg_RoomRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  FileLocks(argument: _krg_RoomRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  FileLocks(argument: _krg_RoomRef, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  /**
   * The source of a move, where the unit has its home's files, to its home: the locks that programs there have on them.
   */
  fileLocks(argument: _krg_RoomRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  fileLocks(argument: _krg_RoomRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  fileLocks(argument: _krg_RoomRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  fileLocks(argument: _krg_RoomRef, callback: grpc.requestCallback<_krg_FileLockList__Output>): grpc.ClientUnaryCall;
  
  Go(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Go(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Go(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Go(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  go(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  go(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  go(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  go(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * One stream for each pair of nodes that talk, on a connection of its own, whoever opened it: loads and who is alive.
   */
  Gossip(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_GossipMessage, _krg_GossipMessage__Output>;
  Gossip(options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_GossipMessage, _krg_GossipMessage__Output>;
  /**
   * One stream for each pair of nodes that talk, on a connection of its own, whoever opened it: loads and who is alive.
   */
  gossip(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_GossipMessage, _krg_GossipMessage__Output>;
  gossip(options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_GossipMessage, _krg_GossipMessage__Output>;
  
  /**
   * The same: these are the unit's, and go with it.
   */
  HandLocks(argument: _krg_HandLocksRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  HandLocks(argument: _krg_HandLocksRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  HandLocks(argument: _krg_HandLocksRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  HandLocks(argument: _krg_HandLocksRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * The same: these are the unit's, and go with it.
   */
  handLocks(argument: _krg_HandLocksRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  handLocks(argument: _krg_HandLocksRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  handLocks(argument: _krg_HandLocksRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  handLocks(argument: _krg_HandLocksRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * The same: what it has not read of its connections is at home, which hands its sockets on.
   */
  HandSockets(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  HandSockets(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  HandSockets(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  HandSockets(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * The same: what it has not read of its connections is at home, which hands its sockets on.
   */
  handSockets(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  handSockets(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  handSockets(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  handSockets(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  Inventory(argument: _krg_Empty, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  Inventory(argument: _krg_Empty, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  Inventory(argument: _krg_Empty, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  Inventory(argument: _krg_Empty, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  inventory(argument: _krg_Empty, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  inventory(argument: _krg_Empty, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  inventory(argument: _krg_Empty, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  inventory(argument: _krg_Empty, callback: grpc.requestCallback<_krg_Inventory__Output>): grpc.ClientUnaryCall;
  
  /**
   * whose home is the node that is asked
   */
  Jobs(argument: _krg_Empty, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  Jobs(argument: _krg_Empty, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  Jobs(argument: _krg_Empty, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  Jobs(argument: _krg_Empty, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  /**
   * whose home is the node that is asked
   */
  jobs(argument: _krg_Empty, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  jobs(argument: _krg_Empty, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  jobs(argument: _krg_Empty, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  jobs(argument: _krg_Empty, callback: grpc.requestCallback<_krg_JobList__Output>): grpc.ClientUnaryCall;
  
  /**
   * The target of a committed move to its source, whose memory it still needs: a refusal says that it is gone for good.
   */
  Kept(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Kept(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Kept(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Kept(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * The target of a committed move to its source, whose memory it still needs: a refusal says that it is gone for good.
   */
  kept(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  kept(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  kept(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  kept(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * The home of a child that was born in a room, before it moves: the target needs the same files.
   */
  LendFiles(argument: _krg_LendRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  LendFiles(argument: _krg_LendRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  LendFiles(argument: _krg_LendRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  LendFiles(argument: _krg_LendRequest, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  /**
   * The home of a child that was born in a room, before it moves: the target needs the same files.
   */
  lendFiles(argument: _krg_LendRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  lendFiles(argument: _krg_LendRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  lendFiles(argument: _krg_LendRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  lendFiles(argument: _krg_LendRequest, callback: grpc.requestCallback<_krg_LendReply__Output>): grpc.ClientUnaryCall;
  
  Limit(argument: _krg_LimitRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Limit(argument: _krg_LimitRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Limit(argument: _krg_LimitRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Limit(argument: _krg_LimitRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  limit(argument: _krg_LimitRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  limit(argument: _krg_LimitRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  limit(argument: _krg_LimitRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  limit(argument: _krg_LimitRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  ListProcesses(argument: _krg_ListRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  ListProcesses(argument: _krg_ListRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  ListProcesses(argument: _krg_ListRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  ListProcesses(argument: _krg_ListRequest, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  listProcesses(argument: _krg_ListRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  listProcesses(argument: _krg_ListRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  listProcesses(argument: _krg_ListRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  listProcesses(argument: _krg_ListRequest, callback: grpc.requestCallback<_krg_ProcessList__Output>): grpc.ClientUnaryCall;
  
  Log(argument: _krg_LogRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  Log(argument: _krg_LogRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  Log(argument: _krg_LogRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  Log(argument: _krg_LogRequest, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  log(argument: _krg_LogRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  log(argument: _krg_LogRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  log(argument: _krg_LogRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  log(argument: _krg_LogRequest, callback: grpc.requestCallback<_krg_LogEntries__Output>): grpc.ClientUnaryCall;
  
  /**
   * Where a unit runs, to its home: it stands still to be saved by way of this transfer, and goes on after the answer. What it does to its files then is not in that save.
   */
  MarkFiles(argument: _krg_MarkRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  MarkFiles(argument: _krg_MarkRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  MarkFiles(argument: _krg_MarkRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  MarkFiles(argument: _krg_MarkRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * Where a unit runs, to its home: it stands still to be saved by way of this transfer, and goes on after the answer. What it does to its files then is not in that save.
   */
  markFiles(argument: _krg_MarkRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  markFiles(argument: _krg_MarkRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  markFiles(argument: _krg_MarkRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  markFiles(argument: _krg_MarkRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * Anybody to the home of the PID: the home coordinates every move of its units.
   */
  Migrate(argument: _krg_MigrateRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  Migrate(argument: _krg_MigrateRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  Migrate(argument: _krg_MigrateRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  Migrate(argument: _krg_MigrateRequest, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  /**
   * Anybody to the home of the PID: the home coordinates every move of its units.
   */
  migrate(argument: _krg_MigrateRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  migrate(argument: _krg_MigrateRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  migrate(argument: _krg_MigrateRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  migrate(argument: _krg_MigrateRequest, callback: grpc.requestCallback<_krg_MigrateReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * of this node
   */
  Past(argument: _krg_PastRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  Past(argument: _krg_PastRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  Past(argument: _krg_PastRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  Past(argument: _krg_PastRequest, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  /**
   * of this node
   */
  past(argument: _krg_PastRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  past(argument: _krg_PastRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  past(argument: _krg_PastRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  past(argument: _krg_PastRequest, callback: grpc.requestCallback<_krg_PastReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * this node ends after its answer
   */
  Power(argument: _krg_PowerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Power(argument: _krg_PowerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Power(argument: _krg_PowerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Power(argument: _krg_PowerRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * this node ends after its answer
   */
  power(argument: _krg_PowerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  power(argument: _krg_PowerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  power(argument: _krg_PowerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  power(argument: _krg_PowerRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * The home to the node the unit shall run on.
   */
  Prepare(argument: _krg_PrepareRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  Prepare(argument: _krg_PrepareRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  Prepare(argument: _krg_PrepareRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  Prepare(argument: _krg_PrepareRequest, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  /**
   * The home to the node the unit shall run on.
   */
  prepare(argument: _krg_PrepareRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  prepare(argument: _krg_PrepareRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  prepare(argument: _krg_PrepareRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  prepare(argument: _krg_PrepareRequest, callback: grpc.requestCallback<_krg_PrepareReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * to the node with the cluster's authority
   */
  Renew(argument: _krg_RenewRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  Renew(argument: _krg_RenewRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  Renew(argument: _krg_RenewRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  Renew(argument: _krg_RenewRequest, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  /**
   * to the node with the cluster's authority
   */
  renew(argument: _krg_RenewRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  renew(argument: _krg_RenewRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  renew(argument: _krg_RenewRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  renew(argument: _krg_RenewRequest, callback: grpc.requestCallback<_krg_RenewReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * The home to where the unit runs: somebody has given its deputy another priority.
   */
  Renice(argument: _krg_ReniceRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Renice(argument: _krg_ReniceRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Renice(argument: _krg_ReniceRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Renice(argument: _krg_ReniceRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * The home to where the unit runs: somebody has given its deputy another priority.
   */
  renice(argument: _krg_ReniceRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  renice(argument: _krg_ReniceRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  renice(argument: _krg_ReniceRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  renice(argument: _krg_ReniceRequest, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * What the schedulers of two nodes ask each other. Answered at once or not at all: who asks waits for a second.
   */
  Reserve(argument: _krg_ReserveRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  Reserve(argument: _krg_ReserveRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  Reserve(argument: _krg_ReserveRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  Reserve(argument: _krg_ReserveRequest, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  /**
   * What the schedulers of two nodes ask each other. Answered at once or not at all: who asks waits for a second.
   */
  reserve(argument: _krg_ReserveRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  reserve(argument: _krg_ReserveRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  reserve(argument: _krg_ReserveRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  reserve(argument: _krg_ReserveRequest, callback: grpc.requestCallback<_krg_ReserveReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * The home, where none of its units needs the files it serves to a node: whether children that outlived theirs do.
   */
  RoomUse(argument: _krg_RoomRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  RoomUse(argument: _krg_RoomRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  RoomUse(argument: _krg_RoomRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  RoomUse(argument: _krg_RoomRef, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  /**
   * The home, where none of its units needs the files it serves to a node: whether children that outlived theirs do.
   */
  roomUse(argument: _krg_RoomRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  roomUse(argument: _krg_RoomRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  roomUse(argument: _krg_RoomRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  roomUse(argument: _krg_RoomRef, callback: grpc.requestCallback<_krg_RoomUseReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * What the caller knows of who belongs to the cluster, answered with what the callee knows if that is something else.
   */
  Roster(argument: _krg_Roster, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  Roster(argument: _krg_Roster, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  Roster(argument: _krg_Roster, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  Roster(argument: _krg_Roster, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  /**
   * What the caller knows of who belongs to the cluster, answered with what the callee knows if that is something else.
   */
  roster(argument: _krg_Roster, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  roster(argument: _krg_Roster, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  roster(argument: _krg_Roster, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  roster(argument: _krg_Roster, callback: grpc.requestCallback<_krg_Roster__Output>): grpc.ClientUnaryCall;
  
  /**
   * the home to the node the unit runs on
   */
  Save(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  Save(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  Save(argument: _krg_CheckpointRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  Save(argument: _krg_CheckpointRequest, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  /**
   * the home to the node the unit runs on
   */
  save(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  save(argument: _krg_CheckpointRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  save(argument: _krg_CheckpointRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  save(argument: _krg_CheckpointRequest, callback: grpc.requestCallback<_krg_CheckpointReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * As the tools ask it of their own agent, of this node alone.
   */
  Scheduler(argument: _krg_SchedulerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  Scheduler(argument: _krg_SchedulerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  Scheduler(argument: _krg_SchedulerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  Scheduler(argument: _krg_SchedulerRequest, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  /**
   * As the tools ask it of their own agent, of this node alone.
   */
  scheduler(argument: _krg_SchedulerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  scheduler(argument: _krg_SchedulerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  scheduler(argument: _krg_SchedulerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  scheduler(argument: _krg_SchedulerRequest, callback: grpc.requestCallback<_krg_SchedulerReply__Output>): grpc.ClientUnaryCall;
  
  SetBalance(argument: _krg_BalanceRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  SetBalance(argument: _krg_BalanceRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  SetBalance(argument: _krg_BalanceRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  SetBalance(argument: _krg_BalanceRequest, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  setBalance(argument: _krg_BalanceRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  setBalance(argument: _krg_BalanceRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  setBalance(argument: _krg_BalanceRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  setBalance(argument: _krg_BalanceRequest, callback: grpc.requestCallback<_krg_Empty__Output>): grpc.ClientUnaryCall;
  
  /**
   * after Go: answers when all its memory is there
   */
  Settled(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Settled(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Settled(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Settled(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * after Go: answers when all its memory is there
   */
  settled(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  settled(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  settled(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  settled(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  Steal(argument: _krg_StealRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  Steal(argument: _krg_StealRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  Steal(argument: _krg_StealRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  Steal(argument: _krg_StealRequest, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  steal(argument: _krg_StealRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  steal(argument: _krg_StealRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  steal(argument: _krg_StealRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  steal(argument: _krg_StealRequest, callback: grpc.requestCallback<_krg_StealReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * what holds it may die at any moment: asked right before the commit
   */
  StillHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  StillHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  StillHeld(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  StillHeld(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * what holds it may die at any moment: asked right before the commit
   */
  stillHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  stillHeld(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  stillHeld(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  stillHeld(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * before the commit: go on as if nothing had been tried
   */
  Thaw(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Thaw(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Thaw(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  Thaw(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  /**
   * before the commit: go on as if nothing had been tried
   */
  thaw(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  thaw(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  thaw(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  thaw(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientUnaryCall;
  
  /**
   * To every node: whose threads these are, when there is no such process.
   */
  Threads(argument: _krg_ThreadsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  Threads(argument: _krg_ThreadsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  Threads(argument: _krg_ThreadsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  Threads(argument: _krg_ThreadsRequest, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  /**
   * To every node: whose threads these are, when there is no such process.
   */
  threads(argument: _krg_ThreadsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  threads(argument: _krg_ThreadsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  threads(argument: _krg_ThreadsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  threads(argument: _krg_ThreadsRequest, callback: grpc.requestCallback<_krg_ThreadsReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * from the source: memory sent ahead while the unit runs; answers when it is there
   */
  Transfer(metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  Transfer(metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  Transfer(options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  Transfer(callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  /**
   * from the source: memory sent ahead while the unit runs; answers when it is there
   */
  transfer(metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  transfer(metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  transfer(options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  transfer(callback: grpc.requestCallback<_krg_Outcome__Output>): grpc.ClientWritableStream<_krg_ImageChunk>;
  
  /**
   * The node's part of the cluster's /proc: all its processes, or one file of one of them (docs/native-protocol.md, VIEW).
   */
  View(argument: _krg_ViewRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  View(argument: _krg_ViewRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  View(argument: _krg_ViewRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  View(argument: _krg_ViewRequest, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  /**
   * The node's part of the cluster's /proc: all its processes, or one file of one of them (docs/native-protocol.md, VIEW).
   */
  view(argument: _krg_ViewRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  view(argument: _krg_ViewRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  view(argument: _krg_ViewRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  view(argument: _krg_ViewRequest, callback: grpc.requestCallback<_krg_ViewReply__Output>): grpc.ClientUnaryCall;
  
  ViewFile(argument: _krg_ViewFileRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  ViewFile(argument: _krg_ViewFileRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  ViewFile(argument: _krg_ViewFileRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  ViewFile(argument: _krg_ViewFileRequest, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  viewFile(argument: _krg_ViewFileRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  viewFile(argument: _krg_ViewFileRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  viewFile(argument: _krg_ViewFileRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  viewFile(argument: _krg_ViewFileRequest, callback: grpc.requestCallback<_krg_ViewFileReply__Output>): grpc.ClientUnaryCall;
  
  /**
   * this node's part, of its processes, moves and journal
   */
  Watch(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_WatchRequest, _krg_ClusterChange__Output>;
  Watch(options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_WatchRequest, _krg_ClusterChange__Output>;
  /**
   * this node's part, of its processes, moves and journal
   */
  watch(metadata: grpc.Metadata, options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_WatchRequest, _krg_ClusterChange__Output>;
  watch(options?: grpc.CallOptions): grpc.ClientDuplexStream<_krg_WatchRequest, _krg_ClusterChange__Output>;
  
  /**
   * A target that does not know what became of a move asks the home.
   */
  Where(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  Where(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  Where(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  Where(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  /**
   * A target that does not know what became of a move asks the home.
   */
  where(argument: _krg_UnitRef, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  where(argument: _krg_UnitRef, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  where(argument: _krg_UnitRef, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  where(argument: _krg_UnitRef, callback: grpc.requestCallback<_krg_Location__Output>): grpc.ClientUnaryCall;
  
  Why(argument: _krg_WhyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  Why(argument: _krg_WhyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  Why(argument: _krg_WhyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  Why(argument: _krg_WhyRequest, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  why(argument: _krg_WhyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  why(argument: _krg_WhyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  why(argument: _krg_WhyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  why(argument: _krg_WhyRequest, callback: grpc.requestCallback<_krg_WhyReply__Output>): grpc.ClientUnaryCall;
  
}

export interface PeerHandlers extends grpc.UntypedServiceImplementation {
  Abort: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  /**
   * To the home of the processes: signals and priorities reach a body by way of its deputy.
   */
  Act: grpc.handleUnaryCall<_krg_ActRequest__Output, _krg_ActReply>;
  
  /**
   * from the source; answers when the images are complete, and has them restored
   */
  Arrived: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  Await: grpc.handleUnaryCall<_krg_AwaitRequest__Output, _krg_AwaitReply>;
  
  /**
   * answers when it is restored, or made, and held; or that this failed, and nothing of it is left
   */
  AwaitHeld: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  Capabilities: grpc.handleUnaryCall<_krg_CapabilityRequest__Output, _krg_CapabilityReply>;
  
  /**
   * anybody to the home of the PID
   */
  Checkpoint: grpc.handleUnaryCall<_krg_CheckpointRequest__Output, _krg_CheckpointReply>;
  
  /**
   * whether it would be taken, by the same checks; nothing is promised
   */
  Consider: grpc.handleUnaryCall<_krg_PrepareRequest__Output, _krg_PrepareReply>;
  
  /**
   * The home to where the unit runs now.
   */
  Describe: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_DescribeReply>;
  
  /**
   * the same: where that could go
   */
  Destinations: grpc.handleUnaryCall<_krg_DestinationsRequest__Output, _krg_DestinationsReply>;
  
  /**
   * after the commit: the copy there is history
   */
  Discard: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  Dump: grpc.handleUnaryCall<_krg_DumpRequest__Output, _krg_DumpReply>;
  
  /**
   * The home to the node a unit runs on: a deputy is gone, so this member must end too (it may have ended already).
   */
  End: grpc.handleUnaryCall<_krg_EndRequest__Output, _krg_Outcome>;
  
  /**
   * a Dump will follow: starts what would take time while the unit is frozen. Thaw takes it back
   */
  ExpectDump: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Empty>;
  
  /**
   * as the tools ask it of their own agent
   */
  Expel: grpc.handleBidiStreamingCall<_krg_ExpelRequest__Output, _krg_ExpelEvent>;
  
  /**
   * The source of a move, where the unit has its home's files, to its home: the locks that programs there have on them.
   */
  FileLocks: grpc.handleUnaryCall<_krg_RoomRef__Output, _krg_FileLockList>;
  
  Go: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  /**
   * One stream for each pair of nodes that talk, on a connection of its own, whoever opened it: loads and who is alive.
   */
  Gossip: grpc.handleBidiStreamingCall<_krg_GossipMessage__Output, _krg_GossipMessage>;
  
  /**
   * The same: these are the unit's, and go with it.
   */
  HandLocks: grpc.handleUnaryCall<_krg_HandLocksRequest__Output, _krg_Outcome>;
  
  /**
   * The same: what it has not read of its connections is at home, which hands its sockets on.
   */
  HandSockets: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  Inventory: grpc.handleUnaryCall<_krg_Empty__Output, _krg_Inventory>;
  
  /**
   * whose home is the node that is asked
   */
  Jobs: grpc.handleUnaryCall<_krg_Empty__Output, _krg_JobList>;
  
  /**
   * The target of a committed move to its source, whose memory it still needs: a refusal says that it is gone for good.
   */
  Kept: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  /**
   * The home of a child that was born in a room, before it moves: the target needs the same files.
   */
  LendFiles: grpc.handleUnaryCall<_krg_LendRequest__Output, _krg_LendReply>;
  
  Limit: grpc.handleUnaryCall<_krg_LimitRequest__Output, _krg_Outcome>;
  
  ListProcesses: grpc.handleUnaryCall<_krg_ListRequest__Output, _krg_ProcessList>;
  
  Log: grpc.handleUnaryCall<_krg_LogRequest__Output, _krg_LogEntries>;
  
  /**
   * Where a unit runs, to its home: it stands still to be saved by way of this transfer, and goes on after the answer. What it does to its files then is not in that save.
   */
  MarkFiles: grpc.handleUnaryCall<_krg_MarkRequest__Output, _krg_Outcome>;
  
  /**
   * Anybody to the home of the PID: the home coordinates every move of its units.
   */
  Migrate: grpc.handleUnaryCall<_krg_MigrateRequest__Output, _krg_MigrateReply>;
  
  /**
   * of this node
   */
  Past: grpc.handleUnaryCall<_krg_PastRequest__Output, _krg_PastReply>;
  
  /**
   * this node ends after its answer
   */
  Power: grpc.handleUnaryCall<_krg_PowerRequest__Output, _krg_Outcome>;
  
  /**
   * The home to the node the unit shall run on.
   */
  Prepare: grpc.handleUnaryCall<_krg_PrepareRequest__Output, _krg_PrepareReply>;
  
  /**
   * to the node with the cluster's authority
   */
  Renew: grpc.handleUnaryCall<_krg_RenewRequest__Output, _krg_RenewReply>;
  
  /**
   * The home to where the unit runs: somebody has given its deputy another priority.
   */
  Renice: grpc.handleUnaryCall<_krg_ReniceRequest__Output, _krg_Outcome>;
  
  /**
   * What the schedulers of two nodes ask each other. Answered at once or not at all: who asks waits for a second.
   */
  Reserve: grpc.handleUnaryCall<_krg_ReserveRequest__Output, _krg_ReserveReply>;
  
  /**
   * The home, where none of its units needs the files it serves to a node: whether children that outlived theirs do.
   */
  RoomUse: grpc.handleUnaryCall<_krg_RoomRef__Output, _krg_RoomUseReply>;
  
  /**
   * What the caller knows of who belongs to the cluster, answered with what the callee knows if that is something else.
   */
  Roster: grpc.handleUnaryCall<_krg_Roster__Output, _krg_Roster>;
  
  /**
   * the home to the node the unit runs on
   */
  Save: grpc.handleUnaryCall<_krg_CheckpointRequest__Output, _krg_CheckpointReply>;
  
  /**
   * As the tools ask it of their own agent, of this node alone.
   */
  Scheduler: grpc.handleUnaryCall<_krg_SchedulerRequest__Output, _krg_SchedulerReply>;
  
  SetBalance: grpc.handleUnaryCall<_krg_BalanceRequest__Output, _krg_Empty>;
  
  /**
   * after Go: answers when all its memory is there
   */
  Settled: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  Steal: grpc.handleUnaryCall<_krg_StealRequest__Output, _krg_StealReply>;
  
  /**
   * what holds it may die at any moment: asked right before the commit
   */
  StillHeld: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  /**
   * before the commit: go on as if nothing had been tried
   */
  Thaw: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Outcome>;
  
  /**
   * To every node: whose threads these are, when there is no such process.
   */
  Threads: grpc.handleUnaryCall<_krg_ThreadsRequest__Output, _krg_ThreadsReply>;
  
  /**
   * from the source: memory sent ahead while the unit runs; answers when it is there
   */
  Transfer: grpc.handleClientStreamingCall<_krg_ImageChunk__Output, _krg_Outcome>;
  
  /**
   * The node's part of the cluster's /proc: all its processes, or one file of one of them (docs/native-protocol.md, VIEW).
   */
  View: grpc.handleUnaryCall<_krg_ViewRequest__Output, _krg_ViewReply>;
  
  ViewFile: grpc.handleUnaryCall<_krg_ViewFileRequest__Output, _krg_ViewFileReply>;
  
  /**
   * this node's part, of its processes, moves and journal
   */
  Watch: grpc.handleBidiStreamingCall<_krg_WatchRequest__Output, _krg_ClusterChange>;
  
  /**
   * A target that does not know what became of a move asks the home.
   */
  Where: grpc.handleUnaryCall<_krg_UnitRef__Output, _krg_Location>;
  
  Why: grpc.handleUnaryCall<_krg_WhyRequest__Output, _krg_WhyReply>;
  
}

export interface PeerDefinition extends grpc.ServiceDefinition {
  Abort: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Act: MethodDefinition<_krg_ActRequest, _krg_ActReply, _krg_ActRequest__Output, _krg_ActReply__Output>
  Arrived: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Await: MethodDefinition<_krg_AwaitRequest, _krg_AwaitReply, _krg_AwaitRequest__Output, _krg_AwaitReply__Output>
  AwaitHeld: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Capabilities: MethodDefinition<_krg_CapabilityRequest, _krg_CapabilityReply, _krg_CapabilityRequest__Output, _krg_CapabilityReply__Output>
  Checkpoint: MethodDefinition<_krg_CheckpointRequest, _krg_CheckpointReply, _krg_CheckpointRequest__Output, _krg_CheckpointReply__Output>
  Consider: MethodDefinition<_krg_PrepareRequest, _krg_PrepareReply, _krg_PrepareRequest__Output, _krg_PrepareReply__Output>
  Describe: MethodDefinition<_krg_UnitRef, _krg_DescribeReply, _krg_UnitRef__Output, _krg_DescribeReply__Output>
  Destinations: MethodDefinition<_krg_DestinationsRequest, _krg_DestinationsReply, _krg_DestinationsRequest__Output, _krg_DestinationsReply__Output>
  Discard: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Dump: MethodDefinition<_krg_DumpRequest, _krg_DumpReply, _krg_DumpRequest__Output, _krg_DumpReply__Output>
  End: MethodDefinition<_krg_EndRequest, _krg_Outcome, _krg_EndRequest__Output, _krg_Outcome__Output>
  ExpectDump: MethodDefinition<_krg_UnitRef, _krg_Empty, _krg_UnitRef__Output, _krg_Empty__Output>
  Expel: MethodDefinition<_krg_ExpelRequest, _krg_ExpelEvent, _krg_ExpelRequest__Output, _krg_ExpelEvent__Output>
  FileLocks: MethodDefinition<_krg_RoomRef, _krg_FileLockList, _krg_RoomRef__Output, _krg_FileLockList__Output>
  Go: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Gossip: MethodDefinition<_krg_GossipMessage, _krg_GossipMessage, _krg_GossipMessage__Output, _krg_GossipMessage__Output>
  HandLocks: MethodDefinition<_krg_HandLocksRequest, _krg_Outcome, _krg_HandLocksRequest__Output, _krg_Outcome__Output>
  HandSockets: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Inventory: MethodDefinition<_krg_Empty, _krg_Inventory, _krg_Empty__Output, _krg_Inventory__Output>
  Jobs: MethodDefinition<_krg_Empty, _krg_JobList, _krg_Empty__Output, _krg_JobList__Output>
  Kept: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  LendFiles: MethodDefinition<_krg_LendRequest, _krg_LendReply, _krg_LendRequest__Output, _krg_LendReply__Output>
  Limit: MethodDefinition<_krg_LimitRequest, _krg_Outcome, _krg_LimitRequest__Output, _krg_Outcome__Output>
  ListProcesses: MethodDefinition<_krg_ListRequest, _krg_ProcessList, _krg_ListRequest__Output, _krg_ProcessList__Output>
  Log: MethodDefinition<_krg_LogRequest, _krg_LogEntries, _krg_LogRequest__Output, _krg_LogEntries__Output>
  MarkFiles: MethodDefinition<_krg_MarkRequest, _krg_Outcome, _krg_MarkRequest__Output, _krg_Outcome__Output>
  Migrate: MethodDefinition<_krg_MigrateRequest, _krg_MigrateReply, _krg_MigrateRequest__Output, _krg_MigrateReply__Output>
  Past: MethodDefinition<_krg_PastRequest, _krg_PastReply, _krg_PastRequest__Output, _krg_PastReply__Output>
  Power: MethodDefinition<_krg_PowerRequest, _krg_Outcome, _krg_PowerRequest__Output, _krg_Outcome__Output>
  Prepare: MethodDefinition<_krg_PrepareRequest, _krg_PrepareReply, _krg_PrepareRequest__Output, _krg_PrepareReply__Output>
  Renew: MethodDefinition<_krg_RenewRequest, _krg_RenewReply, _krg_RenewRequest__Output, _krg_RenewReply__Output>
  Renice: MethodDefinition<_krg_ReniceRequest, _krg_Outcome, _krg_ReniceRequest__Output, _krg_Outcome__Output>
  Reserve: MethodDefinition<_krg_ReserveRequest, _krg_ReserveReply, _krg_ReserveRequest__Output, _krg_ReserveReply__Output>
  RoomUse: MethodDefinition<_krg_RoomRef, _krg_RoomUseReply, _krg_RoomRef__Output, _krg_RoomUseReply__Output>
  Roster: MethodDefinition<_krg_Roster, _krg_Roster, _krg_Roster__Output, _krg_Roster__Output>
  Save: MethodDefinition<_krg_CheckpointRequest, _krg_CheckpointReply, _krg_CheckpointRequest__Output, _krg_CheckpointReply__Output>
  Scheduler: MethodDefinition<_krg_SchedulerRequest, _krg_SchedulerReply, _krg_SchedulerRequest__Output, _krg_SchedulerReply__Output>
  SetBalance: MethodDefinition<_krg_BalanceRequest, _krg_Empty, _krg_BalanceRequest__Output, _krg_Empty__Output>
  Settled: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Steal: MethodDefinition<_krg_StealRequest, _krg_StealReply, _krg_StealRequest__Output, _krg_StealReply__Output>
  StillHeld: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Thaw: MethodDefinition<_krg_UnitRef, _krg_Outcome, _krg_UnitRef__Output, _krg_Outcome__Output>
  Threads: MethodDefinition<_krg_ThreadsRequest, _krg_ThreadsReply, _krg_ThreadsRequest__Output, _krg_ThreadsReply__Output>
  Transfer: MethodDefinition<_krg_ImageChunk, _krg_Outcome, _krg_ImageChunk__Output, _krg_Outcome__Output>
  View: MethodDefinition<_krg_ViewRequest, _krg_ViewReply, _krg_ViewRequest__Output, _krg_ViewReply__Output>
  ViewFile: MethodDefinition<_krg_ViewFileRequest, _krg_ViewFileReply, _krg_ViewFileRequest__Output, _krg_ViewFileReply__Output>
  Watch: MethodDefinition<_krg_WatchRequest, _krg_ClusterChange, _krg_WatchRequest__Output, _krg_ClusterChange__Output>
  Where: MethodDefinition<_krg_UnitRef, _krg_Location, _krg_UnitRef__Output, _krg_Location__Output>
  Why: MethodDefinition<_krg_WhyRequest, _krg_WhyReply, _krg_WhyRequest__Output, _krg_WhyReply__Output>
}
