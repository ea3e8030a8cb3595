// @ts-nocheck
import type * as grpc from '@grpc/grpc-js';
import type { MessageTypeDefinition } from '@grpc/proto-loader';

import type { ActReply as _krg_ActReply, ActReply__Output as _krg_ActReply__Output } from './krg/ActReply';
import type { ActRequest as _krg_ActRequest, ActRequest__Output as _krg_ActRequest__Output } from './krg/ActRequest';
import type { ActResult as _krg_ActResult, ActResult__Output as _krg_ActResult__Output } from './krg/ActResult';
import type { ActTarget as _krg_ActTarget, ActTarget__Output as _krg_ActTarget__Output } from './krg/ActTarget';
import type { Actor as _krg_Actor, Actor__Output as _krg_Actor__Output } from './krg/Actor';
import type { AskReply as _krg_AskReply, AskReply__Output as _krg_AskReply__Output } from './krg/AskReply';
import type { AskRequest as _krg_AskRequest, AskRequest__Output as _krg_AskRequest__Output } from './krg/AskRequest';
import type { AskingMachine as _krg_AskingMachine, AskingMachine__Output as _krg_AskingMachine__Output } from './krg/AskingMachine';
import type { AskingReply as _krg_AskingReply, AskingReply__Output as _krg_AskingReply__Output } from './krg/AskingReply';
import type { AskingRequest as _krg_AskingRequest, AskingRequest__Output as _krg_AskingRequest__Output } from './krg/AskingRequest';
import type { AwaitReply as _krg_AwaitReply, AwaitReply__Output as _krg_AwaitReply__Output } from './krg/AwaitReply';
import type { AwaitRequest as _krg_AwaitRequest, AwaitRequest__Output as _krg_AwaitRequest__Output } from './krg/AwaitRequest';
import type { BalanceReply as _krg_BalanceReply, BalanceReply__Output as _krg_BalanceReply__Output } from './krg/BalanceReply';
import type { BalanceRequest as _krg_BalanceRequest, BalanceRequest__Output as _krg_BalanceRequest__Output } from './krg/BalanceRequest';
import type { CapabilityChange as _krg_CapabilityChange, CapabilityChange__Output as _krg_CapabilityChange__Output } from './krg/CapabilityChange';
import type { CapabilityReply as _krg_CapabilityReply, CapabilityReply__Output as _krg_CapabilityReply__Output } from './krg/CapabilityReply';
import type { CapabilityRequest as _krg_CapabilityRequest, CapabilityRequest__Output as _krg_CapabilityRequest__Output } from './krg/CapabilityRequest';
import type { CapabilitySets as _krg_CapabilitySets, CapabilitySets__Output as _krg_CapabilitySets__Output } from './krg/CapabilitySets';
import type { CgroupLimits as _krg_CgroupLimits, CgroupLimits__Output as _krg_CgroupLimits__Output } from './krg/CgroupLimits';
import type { Channel as _krg_Channel, Channel__Output as _krg_Channel__Output } from './krg/Channel';
import type { Checkpoint as _krg_Checkpoint, Checkpoint__Output as _krg_Checkpoint__Output } from './krg/Checkpoint';
import type { CheckpointList as _krg_CheckpointList, CheckpointList__Output as _krg_CheckpointList__Output } from './krg/CheckpointList';
import type { CheckpointListRequest as _krg_CheckpointListRequest, CheckpointListRequest__Output as _krg_CheckpointListRequest__Output } from './krg/CheckpointListRequest';
import type { CheckpointReply as _krg_CheckpointReply, CheckpointReply__Output as _krg_CheckpointReply__Output } from './krg/CheckpointReply';
import type { CheckpointRequest as _krg_CheckpointRequest, CheckpointRequest__Output as _krg_CheckpointRequest__Output } from './krg/CheckpointRequest';
import type { Clocks as _krg_Clocks, Clocks__Output as _krg_Clocks__Output } from './krg/Clocks';
import type { ClusterChange as _krg_ClusterChange, ClusterChange__Output as _krg_ClusterChange__Output } from './krg/ClusterChange';
import type { ConfigReply as _krg_ConfigReply, ConfigReply__Output as _krg_ConfigReply__Output } from './krg/ConfigReply';
import type { ConfigValue as _krg_ConfigValue, ConfigValue__Output as _krg_ConfigValue__Output } from './krg/ConfigValue';
import type { DataEndpoint as _krg_DataEndpoint, DataEndpoint__Output as _krg_DataEndpoint__Output } from './krg/DataEndpoint';
import type { DescribeReply as _krg_DescribeReply, DescribeReply__Output as _krg_DescribeReply__Output } from './krg/DescribeReply';
import type { Destination as _krg_Destination, Destination__Output as _krg_Destination__Output } from './krg/Destination';
import type { DestinationsReply as _krg_DestinationsReply, DestinationsReply__Output as _krg_DestinationsReply__Output } from './krg/DestinationsReply';
import type { DestinationsRequest as _krg_DestinationsRequest, DestinationsRequest__Output as _krg_DestinationsRequest__Output } from './krg/DestinationsRequest';
import type { Disk as _krg_Disk, Disk__Output as _krg_Disk__Output } from './krg/Disk';
import type { DumpReply as _krg_DumpReply, DumpReply__Output as _krg_DumpReply__Output } from './krg/DumpReply';
import type { DumpRequest as _krg_DumpRequest, DumpRequest__Output as _krg_DumpRequest__Output } from './krg/DumpRequest';
import type { Empty as _krg_Empty, Empty__Output as _krg_Empty__Output } from './krg/Empty';
import type { EndRequest as _krg_EndRequest, EndRequest__Output as _krg_EndRequest__Output } from './krg/EndRequest';
import type { ExpelEvent as _krg_ExpelEvent, ExpelEvent__Output as _krg_ExpelEvent__Output } from './krg/ExpelEvent';
import type { ExpelRequest as _krg_ExpelRequest, ExpelRequest__Output as _krg_ExpelRequest__Output } from './krg/ExpelRequest';
import type { FileIdentity as _krg_FileIdentity, FileIdentity__Output as _krg_FileIdentity__Output } from './krg/FileIdentity';
import type { FileLock as _krg_FileLock, FileLock__Output as _krg_FileLock__Output } from './krg/FileLock';
import type { FileLockList as _krg_FileLockList, FileLockList__Output as _krg_FileLockList__Output } from './krg/FileLockList';
import type { FileRange as _krg_FileRange, FileRange__Output as _krg_FileRange__Output } from './krg/FileRange';
import type { GossipHello as _krg_GossipHello, GossipHello__Output as _krg_GossipHello__Output } from './krg/GossipHello';
import type { GossipMessage as _krg_GossipMessage, GossipMessage__Output as _krg_GossipMessage__Output } from './krg/GossipMessage';
import type { HandLocksRequest as _krg_HandLocksRequest, HandLocksRequest__Output as _krg_HandLocksRequest__Output } from './krg/HandLocksRequest';
import type { HomeFiles as _krg_HomeFiles, HomeFiles__Output as _krg_HomeFiles__Output } from './krg/HomeFiles';
import type { HomeMount as _krg_HomeMount, HomeMount__Output as _krg_HomeMount__Output } from './krg/HomeMount';
import type { HomeSocket as _krg_HomeSocket, HomeSocket__Output as _krg_HomeSocket__Output } from './krg/HomeSocket';
import type { IdleCount as _krg_IdleCount, IdleCount__Output as _krg_IdleCount__Output } from './krg/IdleCount';
import type { ImageChunk as _krg_ImageChunk, ImageChunk__Output as _krg_ImageChunk__Output } from './krg/ImageChunk';
import type { Inventory as _krg_Inventory, Inventory__Output as _krg_Inventory__Output } from './krg/Inventory';
import type { InventoryList as _krg_InventoryList, InventoryList__Output as _krg_InventoryList__Output } from './krg/InventoryList';
import type { Job as _krg_Job, Job__Output as _krg_Job__Output } from './krg/Job';
import type { JobList as _krg_JobList, JobList__Output as _krg_JobList__Output } from './krg/JobList';
import type { JoinClient as _krg_JoinClient, JoinDefinition as _krg_JoinDefinition } from './krg/Join';
import type { JoinReply as _krg_JoinReply, JoinReply__Output as _krg_JoinReply__Output } from './krg/JoinReply';
import type { JoinRequest as _krg_JoinRequest, JoinRequest__Output as _krg_JoinRequest__Output } from './krg/JoinRequest';
import type { Kinship as _krg_Kinship, Kinship__Output as _krg_Kinship__Output } from './krg/Kinship';
import type { LendReply as _krg_LendReply, LendReply__Output as _krg_LendReply__Output } from './krg/LendReply';
import type { LendRequest as _krg_LendRequest, LendRequest__Output as _krg_LendRequest__Output } from './krg/LendRequest';
import type { LimitRequest as _krg_LimitRequest, LimitRequest__Output as _krg_LimitRequest__Output } from './krg/LimitRequest';
import type { ListRequest as _krg_ListRequest, ListRequest__Output as _krg_ListRequest__Output } from './krg/ListRequest';
import type { LoadReport as _krg_LoadReport, LoadReport__Output as _krg_LoadReport__Output } from './krg/LoadReport';
import type { LoadWindow as _krg_LoadWindow, LoadWindow__Output as _krg_LoadWindow__Output } from './krg/LoadWindow';
import type { LocalClient as _krg_LocalClient, LocalDefinition as _krg_LocalDefinition } from './krg/Local';
import type { LocalUser as _krg_LocalUser, LocalUser__Output as _krg_LocalUser__Output } from './krg/LocalUser';
import type { Location as _krg_Location, Location__Output as _krg_Location__Output } from './krg/Location';
import type { LogEntries as _krg_LogEntries, LogEntries__Output as _krg_LogEntries__Output } from './krg/LogEntries';
import type { LogEntry as _krg_LogEntry, LogEntry__Output as _krg_LogEntry__Output } from './krg/LogEntry';
import type { LogRequest as _krg_LogRequest, LogRequest__Output as _krg_LogRequest__Output } from './krg/LogRequest';
import type { LoggedMove as _krg_LoggedMove, LoggedMove__Output as _krg_LoggedMove__Output } from './krg/LoggedMove';
import type { MarkRequest as _krg_MarkRequest, MarkRequest__Output as _krg_MarkRequest__Output } from './krg/MarkRequest';
import type { Member as _krg_Member, Member__Output as _krg_Member__Output } from './krg/Member';
import type { MemberRumour as _krg_MemberRumour, MemberRumour__Output as _krg_MemberRumour__Output } from './krg/MemberRumour';
import type { MemberTalk as _krg_MemberTalk, MemberTalk__Output as _krg_MemberTalk__Output } from './krg/MemberTalk';
import type { MigrateReply as _krg_MigrateReply, MigrateReply__Output as _krg_MigrateReply__Output } from './krg/MigrateReply';
import type { MigrateRequest as _krg_MigrateRequest, MigrateRequest__Output as _krg_MigrateRequest__Output } from './krg/MigrateRequest';
import type { MoveUnderWay as _krg_MoveUnderWay, MoveUnderWay__Output as _krg_MoveUnderWay__Output } from './krg/MoveUnderWay';
import type { NetbootReply as _krg_NetbootReply, NetbootReply__Output as _krg_NetbootReply__Output } from './krg/NetbootReply';
import type { NetbootRequest as _krg_NetbootRequest, NetbootRequest__Output as _krg_NetbootRequest__Output } from './krg/NetbootRequest';
import type { NetworkCard as _krg_NetworkCard, NetworkCard__Output as _krg_NetworkCard__Output } from './krg/NetworkCard';
import type { NodeFacts as _krg_NodeFacts, NodeFacts__Output as _krg_NodeFacts__Output } from './krg/NodeFacts';
import type { NodeList as _krg_NodeList, NodeList__Output as _krg_NodeList__Output } from './krg/NodeList';
import type { NodePast as _krg_NodePast, NodePast__Output as _krg_NodePast__Output } from './krg/NodePast';
import type { NodeScheduler as _krg_NodeScheduler, NodeScheduler__Output as _krg_NodeScheduler__Output } from './krg/NodeScheduler';
import type { NodeStatus as _krg_NodeStatus, NodeStatus__Output as _krg_NodeStatus__Output } from './krg/NodeStatus';
import type { Outcome as _krg_Outcome, Outcome__Output as _krg_Outcome__Output } from './krg/Outcome';
import type { OwnTerminal as _krg_OwnTerminal, OwnTerminal__Output as _krg_OwnTerminal__Output } from './krg/OwnTerminal';
import type { PastReply as _krg_PastReply, PastReply__Output as _krg_PastReply__Output } from './krg/PastReply';
import type { PastRequest as _krg_PastRequest, PastRequest__Output as _krg_PastRequest__Output } from './krg/PastRequest';
import type { PastSpan as _krg_PastSpan, PastSpan__Output as _krg_PastSpan__Output } from './krg/PastSpan';
import type { PeerClient as _krg_PeerClient, PeerDefinition as _krg_PeerDefinition } from './krg/Peer';
import type { PowerRequest as _krg_PowerRequest, PowerRequest__Output as _krg_PowerRequest__Output } from './krg/PowerRequest';
import type { PrepareReply as _krg_PrepareReply, PrepareReply__Output as _krg_PrepareReply__Output } from './krg/PrepareReply';
import type { PrepareRequest as _krg_PrepareRequest, PrepareRequest__Output as _krg_PrepareRequest__Output } from './krg/PrepareRequest';
import type { Process as _krg_Process, Process__Output as _krg_Process__Output } from './krg/Process';
import type { ProcessList as _krg_ProcessList, ProcessList__Output as _krg_ProcessList__Output } from './krg/ProcessList';
import type { ProveReply as _krg_ProveReply, ProveReply__Output as _krg_ProveReply__Output } from './krg/ProveReply';
import type { ProveRequest as _krg_ProveRequest, ProveRequest__Output as _krg_ProveRequest__Output } from './krg/ProveRequest';
import type { Refusal as _krg_Refusal, Refusal__Output as _krg_Refusal__Output } from './krg/Refusal';
import type { RefusedCall as _krg_RefusedCall, RefusedCall__Output as _krg_RefusedCall__Output } from './krg/RefusedCall';
import type { Removal as _krg_Removal, Removal__Output as _krg_Removal__Output } from './krg/Removal';
import type { RemoveRequest as _krg_RemoveRequest, RemoveRequest__Output as _krg_RemoveRequest__Output } from './krg/RemoveRequest';
import type { RenewReply as _krg_RenewReply, RenewReply__Output as _krg_RenewReply__Output } from './krg/RenewReply';
import type { RenewRequest as _krg_RenewRequest, RenewRequest__Output as _krg_RenewRequest__Output } from './krg/RenewRequest';
import type { ReniceRequest as _krg_ReniceRequest, ReniceRequest__Output as _krg_ReniceRequest__Output } from './krg/ReniceRequest';
import type { ReserveReply as _krg_ReserveReply, ReserveReply__Output as _krg_ReserveReply__Output } from './krg/ReserveReply';
import type { ReserveRequest as _krg_ReserveRequest, ReserveRequest__Output as _krg_ReserveRequest__Output } from './krg/ReserveRequest';
import type { RestartReply as _krg_RestartReply, RestartReply__Output as _krg_RestartReply__Output } from './krg/RestartReply';
import type { RestartRequest as _krg_RestartRequest, RestartRequest__Output as _krg_RestartRequest__Output } from './krg/RestartRequest';
import type { RevokeRequest as _krg_RevokeRequest, RevokeRequest__Output as _krg_RevokeRequest__Output } from './krg/RevokeRequest';
import type { RoomRef as _krg_RoomRef, RoomRef__Output as _krg_RoomRef__Output } from './krg/RoomRef';
import type { RoomUseReply as _krg_RoomUseReply, RoomUseReply__Output as _krg_RoomUseReply__Output } from './krg/RoomUseReply';
import type { Roster as _krg_Roster, Roster__Output as _krg_Roster__Output } from './krg/Roster';
import type { SchedulerKnob as _krg_SchedulerKnob, SchedulerKnob__Output as _krg_SchedulerKnob__Output } from './krg/SchedulerKnob';
import type { SchedulerReply as _krg_SchedulerReply, SchedulerReply__Output as _krg_SchedulerReply__Output } from './krg/SchedulerReply';
import type { SchedulerRequest as _krg_SchedulerRequest, SchedulerRequest__Output as _krg_SchedulerRequest__Output } from './krg/SchedulerRequest';
import type { SchedulerSetting as _krg_SchedulerSetting, SchedulerSetting__Output as _krg_SchedulerSetting__Output } from './krg/SchedulerSetting';
import type { SharedLimits as _krg_SharedLimits, SharedLimits__Output as _krg_SharedLimits__Output } from './krg/SharedLimits';
import type { SocketOptions as _krg_SocketOptions, SocketOptions__Output as _krg_SocketOptions__Output } from './krg/SocketOptions';
import type { StealReply as _krg_StealReply, StealReply__Output as _krg_StealReply__Output } from './krg/StealReply';
import type { StealRequest as _krg_StealRequest, StealRequest__Output as _krg_StealRequest__Output } from './krg/StealRequest';
import type { Step as _krg_Step, Step__Output as _krg_Step__Output } from './krg/Step';
import type { TargetFiles as _krg_TargetFiles, TargetFiles__Output as _krg_TargetFiles__Output } from './krg/TargetFiles';
import type { TerminalOf as _krg_TerminalOf, TerminalOf__Output as _krg_TerminalOf__Output } from './krg/TerminalOf';
import type { Terminals as _krg_Terminals, Terminals__Output as _krg_Terminals__Output } from './krg/Terminals';
import type { ThreadsReply as _krg_ThreadsReply, ThreadsReply__Output as _krg_ThreadsReply__Output } from './krg/ThreadsReply';
import type { ThreadsRequest as _krg_ThreadsRequest, ThreadsRequest__Output as _krg_ThreadsRequest__Output } from './krg/ThreadsRequest';
import type { TokenReply as _krg_TokenReply, TokenReply__Output as _krg_TokenReply__Output } from './krg/TokenReply';
import type { TokenRequest as _krg_TokenRequest, TokenRequest__Output as _krg_TokenRequest__Output } from './krg/TokenRequest';
import type { TokenStatus as _krg_TokenStatus, TokenStatus__Output as _krg_TokenStatus__Output } from './krg/TokenStatus';
import type { UnitDescription as _krg_UnitDescription, UnitDescription__Output as _krg_UnitDescription__Output } from './krg/UnitDescription';
import type { UnitRef as _krg_UnitRef, UnitRef__Output as _krg_UnitRef__Output } from './krg/UnitRef';
import type { UserRights as _krg_UserRights, UserRights__Output as _krg_UserRights__Output } from './krg/UserRights';
import type { ViewFileReply as _krg_ViewFileReply, ViewFileReply__Output as _krg_ViewFileReply__Output } from './krg/ViewFileReply';
import type { ViewFileRequest as _krg_ViewFileRequest, ViewFileRequest__Output as _krg_ViewFileRequest__Output } from './krg/ViewFileRequest';
import type { ViewReply as _krg_ViewReply, ViewReply__Output as _krg_ViewReply__Output } from './krg/ViewReply';
import type { ViewRequest as _krg_ViewRequest, ViewRequest__Output as _krg_ViewRequest__Output } from './krg/ViewRequest';
import type { ViewText as _krg_ViewText, ViewText__Output as _krg_ViewText__Output } from './krg/ViewText';
import type { Viewer as _krg_Viewer, Viewer__Output as _krg_Viewer__Output } from './krg/Viewer';
import type { WatchRequest as _krg_WatchRequest, WatchRequest__Output as _krg_WatchRequest__Output } from './krg/WatchRequest';
import type { WhyReply as _krg_WhyReply, WhyReply__Output as _krg_WhyReply__Output } from './krg/WhyReply';
import type { WhyRequest as _krg_WhyRequest, WhyRequest__Output as _krg_WhyRequest__Output } from './krg/WhyRequest';

type SubtypeConstructor<Constructor extends new (...args: any) => any, Subtype> = {
  new(...args: ConstructorParameters<Constructor>): Subtype;
};

export interface ProtoGrpcType {
  krg: {
    ActReply: MessageTypeDefinition<_krg_ActReply, _krg_ActReply__Output>
    ActRequest: MessageTypeDefinition<_krg_ActRequest, _krg_ActRequest__Output>
    ActResult: MessageTypeDefinition<_krg_ActResult, _krg_ActResult__Output>
    ActTarget: MessageTypeDefinition<_krg_ActTarget, _krg_ActTarget__Output>
    Actor: MessageTypeDefinition<_krg_Actor, _krg_Actor__Output>
    AskReply: MessageTypeDefinition<_krg_AskReply, _krg_AskReply__Output>
    AskRequest: MessageTypeDefinition<_krg_AskRequest, _krg_AskRequest__Output>
    AskingMachine: MessageTypeDefinition<_krg_AskingMachine, _krg_AskingMachine__Output>
    AskingReply: MessageTypeDefinition<_krg_AskingReply, _krg_AskingReply__Output>
    AskingRequest: MessageTypeDefinition<_krg_AskingRequest, _krg_AskingRequest__Output>
    AwaitReply: MessageTypeDefinition<_krg_AwaitReply, _krg_AwaitReply__Output>
    AwaitRequest: MessageTypeDefinition<_krg_AwaitRequest, _krg_AwaitRequest__Output>
    BalanceReply: MessageTypeDefinition<_krg_BalanceReply, _krg_BalanceReply__Output>
    BalanceRequest: MessageTypeDefinition<_krg_BalanceRequest, _krg_BalanceRequest__Output>
    CapabilityChange: MessageTypeDefinition<_krg_CapabilityChange, _krg_CapabilityChange__Output>
    CapabilityReply: MessageTypeDefinition<_krg_CapabilityReply, _krg_CapabilityReply__Output>
    CapabilityRequest: MessageTypeDefinition<_krg_CapabilityRequest, _krg_CapabilityRequest__Output>
    CapabilitySets: MessageTypeDefinition<_krg_CapabilitySets, _krg_CapabilitySets__Output>
    CgroupLimits: MessageTypeDefinition<_krg_CgroupLimits, _krg_CgroupLimits__Output>
    Channel: MessageTypeDefinition<_krg_Channel, _krg_Channel__Output>
    Checkpoint: MessageTypeDefinition<_krg_Checkpoint, _krg_Checkpoint__Output>
    CheckpointList: MessageTypeDefinition<_krg_CheckpointList, _krg_CheckpointList__Output>
    CheckpointListRequest: MessageTypeDefinition<_krg_CheckpointListRequest, _krg_CheckpointListRequest__Output>
    CheckpointReply: MessageTypeDefinition<_krg_CheckpointReply, _krg_CheckpointReply__Output>
    CheckpointRequest: MessageTypeDefinition<_krg_CheckpointRequest, _krg_CheckpointRequest__Output>
    Clocks: MessageTypeDefinition<_krg_Clocks, _krg_Clocks__Output>
    ClusterChange: MessageTypeDefinition<_krg_ClusterChange, _krg_ClusterChange__Output>
    ConfigReply: MessageTypeDefinition<_krg_ConfigReply, _krg_ConfigReply__Output>
    ConfigValue: MessageTypeDefinition<_krg_ConfigValue, _krg_ConfigValue__Output>
    DataEndpoint: MessageTypeDefinition<_krg_DataEndpoint, _krg_DataEndpoint__Output>
    DescribeReply: MessageTypeDefinition<_krg_DescribeReply, _krg_DescribeReply__Output>
    Destination: MessageTypeDefinition<_krg_Destination, _krg_Destination__Output>
    DestinationsReply: MessageTypeDefinition<_krg_DestinationsReply, _krg_DestinationsReply__Output>
    DestinationsRequest: MessageTypeDefinition<_krg_DestinationsRequest, _krg_DestinationsRequest__Output>
    Disk: MessageTypeDefinition<_krg_Disk, _krg_Disk__Output>
    DumpReply: MessageTypeDefinition<_krg_DumpReply, _krg_DumpReply__Output>
    DumpRequest: MessageTypeDefinition<_krg_DumpRequest, _krg_DumpRequest__Output>
    Empty: MessageTypeDefinition<_krg_Empty, _krg_Empty__Output>
    EndRequest: MessageTypeDefinition<_krg_EndRequest, _krg_EndRequest__Output>
    ExpelEvent: MessageTypeDefinition<_krg_ExpelEvent, _krg_ExpelEvent__Output>
    ExpelRequest: MessageTypeDefinition<_krg_ExpelRequest, _krg_ExpelRequest__Output>
    FileIdentity: MessageTypeDefinition<_krg_FileIdentity, _krg_FileIdentity__Output>
    FileLock: MessageTypeDefinition<_krg_FileLock, _krg_FileLock__Output>
    FileLockList: MessageTypeDefinition<_krg_FileLockList, _krg_FileLockList__Output>
    FileRange: MessageTypeDefinition<_krg_FileRange, _krg_FileRange__Output>
    GossipHello: MessageTypeDefinition<_krg_GossipHello, _krg_GossipHello__Output>
    GossipMessage: MessageTypeDefinition<_krg_GossipMessage, _krg_GossipMessage__Output>
    HandLocksRequest: MessageTypeDefinition<_krg_HandLocksRequest, _krg_HandLocksRequest__Output>
    HomeFiles: MessageTypeDefinition<_krg_HomeFiles, _krg_HomeFiles__Output>
    HomeMount: MessageTypeDefinition<_krg_HomeMount, _krg_HomeMount__Output>
    HomeSocket: MessageTypeDefinition<_krg_HomeSocket, _krg_HomeSocket__Output>
    IdleCount: MessageTypeDefinition<_krg_IdleCount, _krg_IdleCount__Output>
    ImageChunk: MessageTypeDefinition<_krg_ImageChunk, _krg_ImageChunk__Output>
    Inventory: MessageTypeDefinition<_krg_Inventory, _krg_Inventory__Output>
    InventoryList: MessageTypeDefinition<_krg_InventoryList, _krg_InventoryList__Output>
    Job: MessageTypeDefinition<_krg_Job, _krg_Job__Output>
    JobList: MessageTypeDefinition<_krg_JobList, _krg_JobList__Output>
    /**
     * Served by the node that has the cluster's authority, on a port of its own, while a token is good or machines may ask. Over TLS without a
     * certificate of the caller: it has none yet. It has checked the server's against the fingerprint that it was given before it says anything.
     */
    Join: SubtypeConstructor<typeof grpc.Client, _krg_JoinClient> & { service: _krg_JoinDefinition }
    JoinReply: MessageTypeDefinition<_krg_JoinReply, _krg_JoinReply__Output>
    JoinRequest: MessageTypeDefinition<_krg_JoinRequest, _krg_JoinRequest__Output>
    Kinship: MessageTypeDefinition<_krg_Kinship, _krg_Kinship__Output>
    LendReply: MessageTypeDefinition<_krg_LendReply, _krg_LendReply__Output>
    LendRequest: MessageTypeDefinition<_krg_LendRequest, _krg_LendRequest__Output>
    LimitRequest: MessageTypeDefinition<_krg_LimitRequest, _krg_LimitRequest__Output>
    ListRequest: MessageTypeDefinition<_krg_ListRequest, _krg_ListRequest__Output>
    LoadReport: MessageTypeDefinition<_krg_LoadReport, _krg_LoadReport__Output>
    LoadWindow: MessageTypeDefinition<_krg_LoadWindow, _krg_LoadWindow__Output>
    Local: SubtypeConstructor<typeof grpc.Client, _krg_LocalClient> & { service: _krg_LocalDefinition }
    LocalUser: MessageTypeDefinition<_krg_LocalUser, _krg_LocalUser__Output>
    Location: MessageTypeDefinition<_krg_Location, _krg_Location__Output>
    LogEntries: MessageTypeDefinition<_krg_LogEntries, _krg_LogEntries__Output>
    LogEntry: MessageTypeDefinition<_krg_LogEntry, _krg_LogEntry__Output>
    LogRequest: MessageTypeDefinition<_krg_LogRequest, _krg_LogRequest__Output>
    LoggedMove: MessageTypeDefinition<_krg_LoggedMove, _krg_LoggedMove__Output>
    MarkRequest: MessageTypeDefinition<_krg_MarkRequest, _krg_MarkRequest__Output>
    Member: MessageTypeDefinition<_krg_Member, _krg_Member__Output>
    MemberRumour: MessageTypeDefinition<_krg_MemberRumour, _krg_MemberRumour__Output>
    MemberTalk: MessageTypeDefinition<_krg_MemberTalk, _krg_MemberTalk__Output>
    MigrateReply: MessageTypeDefinition<_krg_MigrateReply, _krg_MigrateReply__Output>
    MigrateRequest: MessageTypeDefinition<_krg_MigrateRequest, _krg_MigrateRequest__Output>
    MoveUnderWay: MessageTypeDefinition<_krg_MoveUnderWay, _krg_MoveUnderWay__Output>
    NetbootReply: MessageTypeDefinition<_krg_NetbootReply, _krg_NetbootReply__Output>
    NetbootRequest: MessageTypeDefinition<_krg_NetbootRequest, _krg_NetbootRequest__Output>
    NetworkCard: MessageTypeDefinition<_krg_NetworkCard, _krg_NetworkCard__Output>
    NodeFacts: MessageTypeDefinition<_krg_NodeFacts, _krg_NodeFacts__Output>
    NodeList: MessageTypeDefinition<_krg_NodeList, _krg_NodeList__Output>
    NodePast: MessageTypeDefinition<_krg_NodePast, _krg_NodePast__Output>
    NodeScheduler: MessageTypeDefinition<_krg_NodeScheduler, _krg_NodeScheduler__Output>
    NodeStatus: MessageTypeDefinition<_krg_NodeStatus, _krg_NodeStatus__Output>
    Outcome: MessageTypeDefinition<_krg_Outcome, _krg_Outcome__Output>
    OwnTerminal: MessageTypeDefinition<_krg_OwnTerminal, _krg_OwnTerminal__Output>
    PastReply: MessageTypeDefinition<_krg_PastReply, _krg_PastReply__Output>
    PastRequest: MessageTypeDefinition<_krg_PastRequest, _krg_PastRequest__Output>
    PastSpan: MessageTypeDefinition<_krg_PastSpan, _krg_PastSpan__Output>
    Peer: SubtypeConstructor<typeof grpc.Client, _krg_PeerClient> & { service: _krg_PeerDefinition }
    PowerRequest: MessageTypeDefinition<_krg_PowerRequest, _krg_PowerRequest__Output>
    PrepareReply: MessageTypeDefinition<_krg_PrepareReply, _krg_PrepareReply__Output>
    PrepareRequest: MessageTypeDefinition<_krg_PrepareRequest, _krg_PrepareRequest__Output>
    Process: MessageTypeDefinition<_krg_Process, _krg_Process__Output>
    ProcessList: MessageTypeDefinition<_krg_ProcessList, _krg_ProcessList__Output>
    ProveReply: MessageTypeDefinition<_krg_ProveReply, _krg_ProveReply__Output>
    ProveRequest: MessageTypeDefinition<_krg_ProveRequest, _krg_ProveRequest__Output>
    Refusal: MessageTypeDefinition<_krg_Refusal, _krg_Refusal__Output>
    RefusedCall: MessageTypeDefinition<_krg_RefusedCall, _krg_RefusedCall__Output>
    Removal: MessageTypeDefinition<_krg_Removal, _krg_Removal__Output>
    RemoveRequest: MessageTypeDefinition<_krg_RemoveRequest, _krg_RemoveRequest__Output>
    RenewReply: MessageTypeDefinition<_krg_RenewReply, _krg_RenewReply__Output>
    RenewRequest: MessageTypeDefinition<_krg_RenewRequest, _krg_RenewRequest__Output>
    ReniceRequest: MessageTypeDefinition<_krg_ReniceRequest, _krg_ReniceRequest__Output>
    ReserveReply: MessageTypeDefinition<_krg_ReserveReply, _krg_ReserveReply__Output>
    ReserveRequest: MessageTypeDefinition<_krg_ReserveRequest, _krg_ReserveRequest__Output>
    RestartReply: MessageTypeDefinition<_krg_RestartReply, _krg_RestartReply__Output>
    RestartRequest: MessageTypeDefinition<_krg_RestartRequest, _krg_RestartRequest__Output>
    RevokeRequest: MessageTypeDefinition<_krg_RevokeRequest, _krg_RevokeRequest__Output>
    RoomRef: MessageTypeDefinition<_krg_RoomRef, _krg_RoomRef__Output>
    RoomUseReply: MessageTypeDefinition<_krg_RoomUseReply, _krg_RoomUseReply__Output>
    Roster: MessageTypeDefinition<_krg_Roster, _krg_Roster__Output>
    SchedulerKnob: MessageTypeDefinition<_krg_SchedulerKnob, _krg_SchedulerKnob__Output>
    SchedulerReply: MessageTypeDefinition<_krg_SchedulerReply, _krg_SchedulerReply__Output>
    SchedulerRequest: MessageTypeDefinition<_krg_SchedulerRequest, _krg_SchedulerRequest__Output>
    SchedulerSetting: MessageTypeDefinition<_krg_SchedulerSetting, _krg_SchedulerSetting__Output>
    SharedLimits: MessageTypeDefinition<_krg_SharedLimits, _krg_SharedLimits__Output>
    SocketOptions: MessageTypeDefinition<_krg_SocketOptions, _krg_SocketOptions__Output>
    StealReply: MessageTypeDefinition<_krg_StealReply, _krg_StealReply__Output>
    StealRequest: MessageTypeDefinition<_krg_StealRequest, _krg_StealRequest__Output>
    Step: MessageTypeDefinition<_krg_Step, _krg_Step__Output>
    TargetFiles: MessageTypeDefinition<_krg_TargetFiles, _krg_TargetFiles__Output>
    TerminalOf: MessageTypeDefinition<_krg_TerminalOf, _krg_TerminalOf__Output>
    Terminals: MessageTypeDefinition<_krg_Terminals, _krg_Terminals__Output>
    ThreadsReply: MessageTypeDefinition<_krg_ThreadsReply, _krg_ThreadsReply__Output>
    ThreadsRequest: MessageTypeDefinition<_krg_ThreadsRequest, _krg_ThreadsRequest__Output>
    TokenReply: MessageTypeDefinition<_krg_TokenReply, _krg_TokenReply__Output>
    TokenRequest: MessageTypeDefinition<_krg_TokenRequest, _krg_TokenRequest__Output>
    TokenStatus: MessageTypeDefinition<_krg_TokenStatus, _krg_TokenStatus__Output>
    UnitDescription: MessageTypeDefinition<_krg_UnitDescription, _krg_UnitDescription__Output>
    UnitRef: MessageTypeDefinition<_krg_UnitRef, _krg_UnitRef__Output>
    UserRights: MessageTypeDefinition<_krg_UserRights, _krg_UserRights__Output>
    ViewFileReply: MessageTypeDefinition<_krg_ViewFileReply, _krg_ViewFileReply__Output>
    ViewFileRequest: MessageTypeDefinition<_krg_ViewFileRequest, _krg_ViewFileRequest__Output>
    ViewReply: MessageTypeDefinition<_krg_ViewReply, _krg_ViewReply__Output>
    ViewRequest: MessageTypeDefinition<_krg_ViewRequest, _krg_ViewRequest__Output>
    ViewText: MessageTypeDefinition<_krg_ViewText, _krg_ViewText__Output>
    Viewer: MessageTypeDefinition<_krg_Viewer, _krg_Viewer__Output>
    WatchRequest: MessageTypeDefinition<_krg_WatchRequest, _krg_WatchRequest__Output>
    WhyReply: MessageTypeDefinition<_krg_WhyReply, _krg_WhyReply__Output>
    WhyRequest: MessageTypeDefinition<_krg_WhyRequest, _krg_WhyRequest__Output>
  }
}

