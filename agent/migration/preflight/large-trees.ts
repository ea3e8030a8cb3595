// Runs the preflight on the main thread, or in a worker thread if the tree turns out to be large
// (inline-limits.ts). A user chooses the number of a tree's processes, threads, descriptors and mappings, and so
// the time and memory that the preflight takes. large-trees-main.ts is the worker's side.
import { join } from 'node:path';
import { deserialize } from 'node:v8';
import type { CapabilityRecord } from '../../../proto/capability-cgroup';
import { refusal, RefusalError } from '../../../proto/errors';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { TooLargeForMainThread } from '../../platform/daemon/worker-jobs';
import { WorkerPool } from '../../platform/daemon/worker-pool';
import type { NodeProcess } from '../../platform/linux/process-table';
import { chargedUidOf } from '../../platform/linux/subordinate-ids';
import { isKnownLandlocked } from '../../platform/native/confinement-probe';
import { relayQuery } from '../../platform/native/relayed-files';
import { assertMemoryForScan } from './scan-cache';
import {
  gatherGuestFacts,
  gatherLocalFacts,
  stalledReason,
  type PreflightContext,
  type TreeFacts,
} from './tree-facts';

const TIMEOUT_MS = 12_000; // the home node waits 15 s for the reply to Describe
const IDLE_MS = 10_000; // keeps the worker for the second preflight, during which the tree is frozen

/** The main thread's knowledge about a tree, as plain data. All keys are outer PIDs unless stated otherwise. */
export interface PreflightJob {
  readonly root: NodeProcess;
  readonly channelKeys: ReadonlySet<string> | undefined;
  readonly options: Omit<
    PreflightContext,
    'table' | 'index' | 'files' | 'record' | 'ignoresLock' | 'nodeName'
  >;
  /** All processes of the node, each with a number that changes when the process table replaces the entry. */
  readonly processes: readonly (readonly [number, NodeProcess])[];
  readonly records: ReadonlyMap<number, CapabilityRecord | undefined>;
  readonly landlocked: readonly NodeProcess[];
  /** By the cluster-wide PID of each deputy below the tree. */
  readonly nodeNames: ReadonlyMap<number, string>;
}

export type PreflightCalls = ReturnType<typeof callsOf>;

// The result is serialized, so that the worker can refuse a result that is too large for the main thread.
const workers = new WorkerPool<PreflightJob, Uint8Array, PreflightCalls>({
  script: join(__dirname, 'large-trees-main.js'),
  timeoutMs: TIMEOUT_MS,
  idleMs: IDLE_MS,
  limitError: (limit) => new RefusalError(refusal('tree-too-large', { limit })),
});

/**
 * Runs the preflight in the calling thread.
 *
 * @param channelKeys as for `gatherGuestFacts`; undefined for a tree that has not migrated
 */
export function gatherFactsHere(
  root: NodeProcess,
  context: PreflightContext,
  channelKeys: ReadonlySet<string> | undefined,
): Promise<TreeFacts> {
  return channelKeys === undefined
    ? gatherLocalFacts(root, context)
    : gatherGuestFacts(root, context, channelKeys);
}

/**
 * Runs the preflight without blocking the main thread for long. Each user has one worker at a time.
 *
 * @param onLarge called before the wait for a worker
 * @throws {RefusalError} if the worker exceeds its time or memory, or if the agent is short of memory
 */
export async function gatherTreeFacts(
  root: NodeProcess,
  context: PreflightContext,
  channelKeys: ReadonlySet<string> | undefined,
  onLarge?: () => void,
): Promise<TreeFacts> {
  const facts = await gatherFactsAnywhere(root, context, channelKeys, onLarge);
  // A dump keeps the facts, which can take megabytes, and a user can stall many dumps.
  assertMemoryForScan();
  return refuseIfStalled(root, facts);
}

/**
 * Adds a refusal to `facts` if the calling thread has met a stalled process of the root's user. A stall can begin
 * during the preflight, and invalidates the other results.
 */
export function refuseIfStalled(root: NodeProcess, facts: TreeFacts): TreeFacts {
  const reason = stalledReason([root]);
  return reason === undefined ? facts : { ...facts, reason, isLocked: false };
}

async function gatherFactsAnywhere(
  ...[root, context, channelKeys, onLarge]: Parameters<typeof gatherTreeFacts>
): Promise<TreeFacts> {
  try {
    return await gatherFactsHere(root, context, channelKeys);
  } catch (error) {
    if (!(error instanceof TooLargeForMainThread)) throw error;
  }
  onLarge?.();
  const result = await workers.run(chargedUidOf(root.uid), {
    build: () => buildJob(root, context, channelKeys),
    calls: callsOf(context),
  });
  return deserialize(result) as TreeFacts;
}

function callsOf({ files, ignoresLock }: PreflightContext): {
  readonly query: ReturnType<typeof relayQuery>;
  readonly ignoresLock: NonNullable<PreflightContext['ignoresLock']>;
} {
  return {
    query: relayQuery(files),
    ignoresLock: ignoresLock ?? (() => false),
  };
}

async function buildJob(
  root: NodeProcess,
  context: PreflightContext,
  channelKeys: ReadonlySet<string> | undefined,
): Promise<PreflightJob> {
  const { table, record, nodeName, index: _index, files: _files, ignoresLock: _locks, ...options } = context;
  const [all, members] = [table.all(), table.treeOf(root)];
  const nodeNames = new Map(table.deputiesBelow(members).map(({ pid }) => [pid, nodeName(pid)]));
  const records = new Map<number, CapabilityRecord | undefined>();
  const timeSlice = new TimeSlice();
  for (const member of members) {
    records.set(member.outerPid, record(member));
    await timeSlice.yieldIfExpired();
  }
  return {
    root,
    channelKeys,
    options,
    processes: all.map((entry) => [serialOf(entry), entry]),
    records,
    landlocked: members.filter(({ outerPid, stat }) => isKnownLandlocked({ outerPid, ...stat })),
    nodeNames,
  };
}

const serials = new WeakMap<NodeProcess, number>();
let lastSerial = 0;

// The caches of the preflight depend on the identity of the entries (scan-cache.ts), which a message loses.
function serialOf(entry: NodeProcess): number {
  const serial = serials.get(entry) ?? ++lastSerial;
  serials.set(entry, serial);
  return serial;
}
