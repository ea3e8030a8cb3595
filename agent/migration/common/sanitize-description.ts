// Sanitizes a process tree's description that comes from an untrusted node (see
// agent/cluster/rpc/member-names.ts). The agent acts on the description as root, and anybody with access to
// the untrusted machine could have forged the contents.
import {
  isGuestRangePid,
  isWithinCredentials,
  ownerOf,
  refusal,
  RefusalError,
  type TreeDescription__Output,
} from '../../../proto';
import type { HomeRecord } from '../../platform/daemon/record-store';
import { NumberSet } from '../../../proto/number-set';
import { decodeSets } from '../../../proto/capability-cgroup';

const PTY_MASTER_PATTERN = /^\/dev\/(pts\/)?ptmx$/; // the devices that create pseudoterminals
const MAX_UNTRUSTED_PROCESSES = 4096; // more live processes would exceed the limit on a checkpoint's files

/**
 * Returns a copy of `reported` in which the user, the parent and all limits are replaced by the home node's own
 * values, given in the second argument. Also drops privileged scheduling attributes, capability sets that
 * cannot be decoded, pty masters with an unexpected path, any claim to a session, a process group or a sandbox,
 * and any reported reason why homefs may not serve the tree. The memory size is at most the memory limit,
 * because the target raises the limit by that size while the memory arrives.
 */
export function sanitizeDescription(
  reported: TreeDescription__Output,
  {
    user,
    limits,
    hardLimits,
    ppid,
    shimPid,
  }: Pick<TreeDescription__Output, 'user' | 'limits' | 'hardLimits' | 'ppid' | 'shimPid'>,
): TreeDescription__Output {
  const processes = reported.processes.map((process) => ({
    ...process,
    uid: user?.uid ?? process.uid,
    capabilities: decodeSets(process.capabilities) === undefined ? '' : process.capabilities,
  }));
  const ownTerminals = reported.terminals?.internal.filter(({ path }) => PTY_MASTER_PATTERN.test(path)) ?? [];
  const terminals = reported.terminals && { ...reported.terminals, internal: ownTerminals };
  const privileges = { user, isRoot: false, limits, hardLimits, scheduling: [] };
  const memoryLimit = limits?.memoryBytes ?? 0; // 0 means no limit
  return {
    ...reported,
    rssBytes: memoryLimit > 0 ? Math.min(reported.rssBytes, memoryLimit) : reported.rssBytes,
    processes,
    terminals,
    ...privileges,
    ppid,
    shimPid,
    sessionLeader: null,
    keepsSession: false,
    groupLeader: null,
    sandbox: null,
    homefsObstacle: '',
    residentRanges: [], // the target would prefetch these paths outside the tree's Landlock domain
  };
}

/**
 * Checks the PIDs in a description from an untrusted node. Root acts on these processes and their
 * descriptors. The first process must be the tree's root. Every other process must be known to belong to the
 * tree, or have been forked on the reporting `node`. Descriptors, sockets and terminals must belong
 * to those processes.
 *
 * @throws {RefusalError} if the description names any other process, or too many processes
 */
export function assertOwnProcesses(
  { processes, channels, sockets, socketOptions, locks, terminals }: TreeDescription__Output,
  { pid, pids, forkedPids = [], node }: Pick<HomeRecord, 'pid' | 'pids' | 'forkedPids' | 'node'>,
): void {
  assertFewProcesses(pid, processes);
  const members = processes.map((process) => process.pid);
  const [knownPids, memberSet] = [new Set([...pids, ...forkedPids]), new NumberSet(members)];
  const isPlausible = (member: number): boolean => knownPids.has(member) || isGuestRangePid(member, node);
  const holders = [
    ...channels.filter(({ fd }) => fd >= 0),
    ...[
      sockets,
      socketOptions,
      locks,
      terminals?.masterHolders ?? [],
      terminals?.sessionLeaders ?? [],
    ].flat(),
  ];
  const claimedPid =
    members[0] === pid
      ? (members.find((member) => !isPlausible(member)) ??
        holders.find((holder) => !memberSet.has(holder.pid))?.pid)
      : (members[0] ?? 0);
  if (claimedPid !== undefined) throw new RefusalError(refusal('foreign-pid-claimed', { pid, claimedPid }));
}

/**
 * Limits the processes that an untrusted node lists for the tree `pid`, each of which costs the agent work.
 *
 * @throws {RefusalError} if the list is too long
 */
export function assertFewProcesses(pid: number, { length: count }: readonly unknown[]): void {
  if (count > MAX_UNTRUSTED_PROCESSES)
    throw new RefusalError(refusal('tainted-tree-too-large', { pid, count, limit: MAX_UNTRUSTED_PROCESSES }));
}

/** The part of a home record that bounds what a remote node may claim about the tree. */
export type RecordedTree = Pick<
  HomeRecord,
  'pid' | 'ppid' | 'pids' | 'forkedPids' | 'node' | 'owner' | 'hardLimits' | 'limits'
>;

/**
 * Checks a remote node's description of a tree against the home node's record, and returns the description
 * that a restore may use. A trusted node may report fewer credentials than the record has, but never more.
 *
 * @throws {RefusalError} if the description contradicts the record
 */
export function applyHomeRecord(
  reported: TreeDescription__Output,
  record: RecordedTree,
  isTrusted: boolean,
): TreeDescription__Output {
  const { pid, owner, hardLimits = [], limits = null } = record;
  if (owner === undefined) throw new RefusalError(refusal('owner-unknown'));
  if (isTrusted) {
    if (isWithinCredentials(ownerOf(reported), owner)) return reported;
    throw new RefusalError(refusal('credentials-changed', { pid }));
  }
  if (owner.kind === 'root') throw new RefusalError(refusal('owner-unknown'));
  const claimedPid = reported.tree?.pid ?? 0;
  if (claimedPid !== pid) throw new RefusalError(refusal('foreign-pid-claimed', { pid, claimedPid }));
  assertOwnProcesses(reported, record);
  return sanitizeDescription(reported, {
    user: owner.credentials,
    limits: limits as TreeDescription__Output['limits'],
    hardLimits: [...hardLimits],
    ppid: record.ppid,
    // The untrusted node may only claim a PID that it has assigned itself.
    shimPid: isGuestRangePid(reported.shimPid, record.node) ? reported.shimPid : 0,
  });
}
