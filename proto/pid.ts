// The arithmetic of cluster-wide PIDs: which node a PID belongs to (its home node, where the process
// started), and which PIDs each node may assign. See docs/design/pids-and-proc.md.
import { ok, refuse, type Result } from './errors';

/**
 * Linux PIDs have at most 22 bits. The upper bits hold the node ID, and the lower bits number the process. A
 * PID is therefore unique in the cluster, identifies its home node without a lookup, and can be restored on
 * any other node without a conflict.
 */
const PID_BITS = 22;
const PIDS = 2 ** PID_BITS;

/** The possible maximum node counts, for 6, 7 or 8 node bits. More bits would leave too few PIDs per node. */
export const CLUSTER_SIZES = [63, 127, 255] as const;
export type ClusterSize = (typeof CLUSTER_SIZES)[number];

/**
 * Node IDs start at 1, because node 0's PID range holds the processes that each kernel started before krg.
 */
export const MIN_NODE = 1;
/** The largest node ID in any cluster. `maxNodes()` returns the limit of this cluster. */
export const MAX_NODE = 255;

/** The exclusive upper bound of all PIDs shown to users, including aliases. */
export const DISPLAY_PID_LIMIT = PIDS * (MAX_NODE + 1);

// The number of PID bits below the node ID. This is global state, because a program and all PIDs that it
// handles belong to one cluster for the program's whole lifetime.
let localBits = PID_BITS - 6;

/** Parses the value of the option --max-nodes. */
export function readClusterSize(text: string): Result<ClusterSize> {
  const size = CLUSTER_SIZES.find((candidate) => String(candidate) === text);
  return size === undefined ? refuse('invalid-cluster-size', { value: text }) : ok(size);
}

/**
 * Sets the cluster's maximum node count, which defaults to 63. For another size, call this function before
 * any PID arithmetic.
 */
export function setClusterSize(size: ClusterSize): void {
  localBits = PID_BITS - Math.log2(size + 1);
}

/** Returns the cluster's maximum node count, which is also the largest node ID. */
export function maxNodes(): number {
  return 2 ** (PID_BITS - localBits) - 1;
}

/**
 * The first PIDs of each range are not used. Kernel threads and restarted daemons take a few while the
 * kernel's PID cursor is being moved into the range. The gap also keeps an off-by-one error from reaching
 * another node's range.
 */
const SKIPPED_LOCALS = 64;

/** A range of PIDs. Both bounds are inclusive. */
export interface PidRange {
  readonly low: number;
  readonly high: number;
}

/** A process identified by its node and its kernel PID on that node. */
export interface NodePid {
  readonly node: number;
  readonly pid: number;
}

/**
 * Returns the value that `/proc/sys/kernel/pid_max` needs for all ranges to be usable: the largest PID plus
 * one.
 */
export function pidMax(): number {
  return PIDS;
}

/** Returns true if `id` is a valid node ID for the largest cluster size. */
export function isNodeId(id: number): boolean {
  return Number.isInteger(id) && id >= MIN_NODE && id <= MAX_NODE;
}

/**
 * Returns true if the PID lies in some node's range. Returns false for the lower PIDs, which the kernel
 * assigned before krg started, and for invalid numbers.
 */
export function isClusterPid(pid: number): boolean {
  return Number.isInteger(pid) && pid >= 2 ** localBits && pid < PIDS;
}

/** Returns the ID of the node that assigned the PID, or undefined if the PID is in no node's range. */
export function homeNode(pid: number): number | undefined {
  return isClusterPid(pid) ? pid >>> localBits : undefined;
}

/** Returns the PID without its node bits, which is at most 65535. */
export function localPart(pid: number): number {
  return pid & (2 ** localBits - 1);
}

/** Returns the PIDs that a node assigns to its ordinary processes: the lower half of the node's range. */
export function localRange(node: number): PidRange {
  const base = baseOf(node);
  return { low: base + SKIPPED_LOCALS, high: base + 2 ** (localBits - 1) - 1 };
}

/**
 * Returns the PIDs that a node assigns to children of migrated processes, in its guest PID namespace: the
 * upper half of the node's range. The range is split because each PID namespace has its own cursor, and two
 * cursors in one range would eventually assign the same PID.
 */
export function guestRange(node: number): PidRange {
  const base = baseOf(node);
  return { low: base + 2 ** (localBits - 1), high: base + 2 ** localBits - 1 };
}

/** Returns true if `node` assigned the PID in its guest PID namespace. */
export function isGuestRangePid(pid: number, node: number): boolean {
  const { low, high } = guestRange(node);
  return pid >= low && pid <= high;
}

/** Returns whether a guest forked the process. The process's tree may then have any node as its home. */
export function isForkedByGuest(pid: number): boolean {
  const node = homeNode(pid);
  return node !== undefined && isGuestRangePid(pid, node);
}

/**
 * Returns the alias under which the cluster shows a process whose PID is outside the node's ranges. Aliases
 * lie above all real PIDs, so the two cannot be confused. A process with an alias cannot migrate.
 *
 * @throws {RangeError} if the node ID or the PID is out of range
 */
export function alias(node: number, pid: number): number {
  assertNode(node);
  if (!Number.isInteger(pid) || pid < 0 || pid >= PIDS) {
    throw new RangeError(`PID ${pid} does not fit in ${PID_BITS} bits`);
  }
  return node * PIDS + pid;
}

/**
 * Returns the cluster-wide PID of a process outside the guest PID namespace. A machine that ran for a while
 * before krg started can have processes with PIDs in other nodes' ranges. Those processes get an alias,
 * because only the alias is unique.
 */
export function localPid(node: number, outerPid: number): number {
  const { low, high } = localRange(node);
  return isClusterPid(outerPid) && (outerPid < low || outerPid > high) ? alias(node, outerPid) : outerPid;
}

/** Returns the node and kernel PID behind an alias, or undefined if the number is not an alias. */
export function parseAlias(displayPid: number): NodePid | undefined {
  if (!Number.isInteger(displayPid) || displayPid < PIDS) return undefined;
  const node = Math.floor(displayPid / PIDS);
  return isNodeId(node) ? { node, pid: displayPid % PIDS } : undefined;
}

/** Returns the home node of a PID or alias, or undefined for a plain PID in no node's range. */
export function homeOf(displayPid: number): number | undefined {
  return parseAlias(displayPid)?.node ?? homeNode(displayPid);
}

function baseOf(node: number): number {
  assertNode(node);
  return node << localBits;
}

// An out-of-range ID would silently select another node's PIDs. That is a bug rather than a user error, so
// this throws.
function assertNode(node: number): void {
  if (!isNodeId(node) || node > maxNodes())
    throw new RangeError(`node id ${node} is not in ${MIN_NODE}..${maxNodes()}`);
}
