// The size limits of every RPC between machines. The gate (agent/cluster/rpc/gate.ts) checks these limits
// before it decodes a message, and then validates the fields (validate.ts).
import type { JoinHandlers } from './generated/krg/Join';
import type { PeerHandlers } from './generated/krg/Peer';
import type { TaskHostHandlers } from './generated/krg/TaskHost';

export interface MessageLimits {
  readonly maxBytes: number;
  /** The limit on the decoded values, counted as in wire-scan.ts. A process in a listing has about 50. */
  readonly maxValues: number;
}

export interface CallLimits {
  readonly request: MessageLimits;
  readonly response: MessageLimits;
  /**
   * Set for a call that lasts as long as a program, a subscription or a person's decision. Keepalive pings
   * end such a call when the peer dies. Every other call has a deadline.
   */
  readonly isOpenEnded?: true;
  /** Set for a call with costly asynchronous work. The calls of such a method take turns (scan-queue.ts). */
  readonly isScan?: true;
}

const MIB = 1 << 20;
/** An acknowledgment, which the receiver may leave unread in a queue. */
const TINY: MessageLimits = { maxBytes: 256, maxValues: 32 };
/** A few fields and short lists. */
const SMALL: MessageLimits = { maxBytes: MIB, maxValues: 20_000 };
/** Lists with an entry per node, such as the CPU features of 255 nodes. */
const PER_NODE: MessageLimits = { maxBytes: 2 * MIB, maxValues: 100_000 };
/** Lists with a short entry per process or account, and chunks of 1 MiB. */
const MEDIUM: MessageLimits = { maxBytes: 2 * MIB, maxValues: 500_000 };
/** Full descriptions of all processes or files. */
const LARGE: MessageLimits = { maxBytes: 16 * MIB, maxValues: 4_000_000 };

const limits = (request: MessageLimits, response = request): CallLimits => ({ request, response });
const openEnded = (request: MessageLimits, response = request): CallLimits => ({
  ...limits(request, response),
  isOpenEnded: true,
});

/** Makes the compiler demand an entry for each method of a service. */
type LimitsOf<Handlers> = {
  readonly [
    Name in keyof Handlers as string extends Name ? never : number extends Name ? never : Name
  ]: CallLimits;
};

const PEER: LimitsOf<PeerHandlers> = {
  Gossip: openEnded(PER_NODE),
  Roster: limits(PER_NODE),
  Renew: limits(SMALL),
  TakeAuthority: limits(MEDIUM, SMALL),
  ListProcesses: { ...limits(MEDIUM, LARGE), isScan: true },
  ProcView: { ...limits(SMALL, LARGE), isScan: true },
  ProcFile: limits(SMALL, LARGE),
  Log: { ...limits(SMALL, LARGE), isScan: true },
  FinishedJobs: limits(SMALL, MEDIUM),
  Watch: openEnded(TINY, LARGE),
  History: { ...limits(SMALL, LARGE), isScan: true },
  Inventory: limits(SMALL),
  Diagnose: limits(SMALL, MEDIUM),
  Capabilities: limits(SMALL),
  SetBalance: limits(SMALL),
  Drain: openEnded(SMALL),
  Power: limits(SMALL),
  Migrate: limits(SMALL),
  Destinations: limits(SMALL),
  Progress: limits(SMALL),
  Describe: limits(SMALL, LARGE),
  ExpectDump: limits(SMALL),
  Dump: limits(LARGE, LARGE),
  CheckFiles: limits(SMALL),
  Thaw: limits(SMALL),
  Discard: limits(SMALL),
  Prepare: limits(LARGE, MEDIUM),
  CheckTarget: limits(LARGE, MEDIUM),
  Transfer: limits(MEDIUM, SMALL),
  FinishTransfer: limits(LARGE, SMALL),
  AwaitPaused: limits(SMALL),
  StillPaused: limits(SMALL),
  Resume: limits(SMALL),
  Abort: limits(SMALL),
  AwaitMemory: limits(SMALL),
  CheckSourcePages: limits(SMALL),
  Terminate: limits(SMALL),
  Control: limits(MEDIUM, LARGE),
  ResolveThreads: { ...limits(MEDIUM, MEDIUM), isScan: true },
  CheckActor: limits(SMALL),
  AwaitExit: openEnded(SMALL),
  ChangeAttributes: limits(SMALL),
  SetLimits: limits(SMALL),
  Checkpoint: limits(SMALL, LARGE),
  Jobs: limits(SMALL, LARGE),
  WriteCheckpoint: limits(SMALL, LARGE),
  Reserve: limits(SMALL),
  Steal: limits(SMALL),
  Scheduler: limits(SMALL),
  Why: { ...limits(SMALL), isScan: true },
  Locate: limits(SMALL),
  FileLocks: limits(SMALL, LARGE),
  TransferLocks: limits(LARGE, SMALL),
  TransferSockets: limits(SMALL),
  CreateSavepoint: limits(LARGE, SMALL),
  ExportFiles: limits(SMALL, MEDIUM),
  FileBarrier: limits(SMALL),
  JobUsage: limits(SMALL),
  ExchangeQueues: limits(SMALL),
  SandboxUsage: limits(SMALL),
  EndSandbox: limits(SMALL),
};

const TASK_HOST: LimitsOf<TaskHostHandlers> = { Host: openEnded(LARGE) };

const JOIN: LimitsOf<JoinHandlers> = {
  Join: limits(SMALL, PER_NODE),
  RequestApproval: openEnded(SMALL, PER_NODE),
  Attest: limits(SMALL),
};

/** The limits of all calls between machines, by service and method. */
export const CALL_LIMITS = { Peer: PEER, TaskHost: TASK_HOST, Join: JOIN } as const;
