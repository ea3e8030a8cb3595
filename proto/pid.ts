// The arithmetic of cluster-wide PIDs: which node a PID was born on, and which PIDs a node may give out.
import { ok, refuse, type Result } from './errors';

/**
 * Linux allows 22 bits of PID. The upper ones name the node and the others the process on it, so that a PID
 * is unique in the cluster, tells its home without asking anyone, and can be restored on any other node
 * without a conflict.
 */
const PID_BITS = 22;
const PIDS = 2 ** PID_BITS;

/** How many nodes a cluster can be made for: 6, 7 or 8 bits. With more too few PIDs would be left for each. */
export const CLUSTER_SIZES = [63, 127, 255] as const;
export type ClusterSize = (typeof CLUSTER_SIZES)[number];

/** Ids run from 1: node 0's range is where every kernel has its own early processes, from before krg. */
export const MIN_NODE = 1;
/** The largest id in any cluster; that of this one is `mostNodes()`. */
export const MAX_NODE = 255;

/** Every number that stands for a process in what people are shown, aliases included, is below this. */
export const DISPLAY_PID_LIMIT = PIDS * (MAX_NODE + 1);

// The cluster that this program is a part of. It is in one from start to end, and so is every PID it meets.
let localBits = PID_BITS - 6;

/** The size that a user means by `text`. */
export function readClusterSize(text: string): Result<ClusterSize> {
  const size = CLUSTER_SIZES.find((candidate) => String(candidate) === text);
  return size === undefined ? refuse('invalid-cluster-size', { value: text }) : ok(size);
}

/** Says, before anything else here is asked, how many nodes the cluster was made for; else they are 63. */
export function setClusterSize(size: ClusterSize): void {
  localBits = PID_BITS - Math.log2(size + 1);
}

/** How many nodes the cluster was made for, which is the largest id in it. */
export function maxNodes(): number {
  return 2 ** (PID_BITS - localBits) - 1;
}

/**
 * The first numbers of a range are left alone. Kernel threads and daemons restarted while the cursor is being
 * put into the range take a few; and a gap at the bottom makes an off-by-one reach no other node's range.
 */
const SKIPPED_LOCALS = 64;

/** First and last PID of a range, both usable. */
export interface PidRange {
  readonly low: number;
  readonly high: number;
}

/** A process named by the node it runs on and the PID it has there. */
export interface NodePid {
  readonly node: number;
  readonly pid: number;
}

/** What `/proc/sys/kernel/pid_max` must be for every range to exist: one more than the largest PID. */
export function pidMax(): number {
  return PIDS;
}

/** True for an id that a node of some cluster can have. */
export function isNodeId(id: number): boolean {
  return Number.isInteger(id) && id >= MIN_NODE && id <= MAX_NODE;
}

/**
 * True for a PID that was given out from some node's range, false for one from before krg and for nonsense.
 */
export function isClusterPid(pid: number): boolean {
  return Number.isInteger(pid) && pid >= 2 ** localBits && pid < PIDS;
}

/** The id of the node a PID was born on, or undefined when the PID is from before krg. */
export function homeNode(pid: number): number | undefined {
  return isClusterPid(pid) ? pid >>> localBits : undefined;
}

/** The part of a PID that its home chose, 0..65535 or less. */
export function localPart(pid: number): number {
  return pid & (2 ** localBits - 1);
}

/** The PIDs a node gives to processes born on it outside the guest namespace: the lower half of its range. */
export function localRange(node: number): PidRange {
  const base = baseOf(node);
  return { low: base + SKIPPED_LOCALS, high: base + 2 ** (localBits - 1) - 1 };
}

/**
 * The PIDs a node gives to children born in its guest namespace: the upper half of its range. Two halves,
 * because two kernel cursors (one per PID namespace) that shared a range would sooner or later give out the
 * same number.
 */
export function guestRange(node: number): PidRange {
  const base = baseOf(node);
  return { low: base + 2 ** (localBits - 1), high: base + 2 ** localBits - 1 };
}

/** True for a PID that this node gave to a child born in its guest namespace. */
export function isGuestRangePid(pid: number, node: number): boolean {
  const { low, high } = guestRange(node);
  return pid >= low && pid <= high;
}

/**
 * The name under which a process from outside the ranges is shown in the cluster. It lies above every real
 * PID, so that the two can never be confused; such a process cannot be migrated.
 */
export function alias(node: number, pid: number): number {
  assertNode(node);
  if (!Number.isInteger(pid) || pid < 0 || pid >= PIDS) {
    throw new RangeError(`PID ${pid} does not fit in ${PID_BITS} bits`);
  }
  return node * PIDS + pid;
}

/**
 * The PID in the cluster of a process outside the guest namespace. A machine that has run for a while before
 * krg came has processes with PIDs of other nodes' ranges: only their alias is unique.
 */
export function localPid(node: number, outerPid: number): number {
  const { low, high } = localRange(node);
  return isClusterPid(outerPid) && (outerPid < low || outerPid > high) ? alias(node, outerPid) : outerPid;
}

/** The node and the PID behind an alias, or undefined when the number is a plain PID or no alias at all. */
export function parseAlias(displayPid: number): NodePid | undefined {
  if (!Number.isInteger(displayPid) || displayPid < PIDS) return undefined;
  const node = Math.floor(displayPid / PIDS);
  return isNodeId(node) ? { node, pid: displayPid % PIDS } : undefined;
}

/**
 * The home of whatever people are shown under this number, PID or alias; undefined for a plain PID from
 * before krg.
 */
export function homeOf(displayPid: number): number | undefined {
  return parseAlias(displayPid)?.node ?? homeNode(displayPid);
}

function baseOf(node: number): number {
  assertNode(node);
  return node << localBits;
}

// An id outside the range would silently name another node's PIDs: a broken invariant, not a user's mistake.
function assertNode(node: number): void {
  if (!isNodeId(node) || node > maxNodes())
    throw new RangeError(`node id ${node} is not in ${MIN_NODE}..${maxNodes()}`);
}
