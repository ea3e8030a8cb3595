// Helpers for nested trees. A guest is a process that has migrated to this node, and a child that a guest
// forks here has this node as its home node. Such a child can migrate separately, as the root of a nested
// tree. The child's deputy (its stand-in on the home node) then stays in the PID namespace of the guests.
import { isGuestRangePid } from '../../../proto/pid';
import { isForkedByGuest } from '../../../proto/pid';
import type { AgentContext } from '../../context';
import type { Guest } from './guest';
import type { EnclosingGuest } from './guests';
import { isZombie, readStatus } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';

type TreeProcess = Pick<NodeProcess, 'pid' | 'outerPid' | 'kind'>;

/** The cgroup names of the results of `withPinnedGuest`. */
const pinnedCgroups = new WeakMap<object, string>();

/**
 * Returns the guest whose root is this process. The PID alone does not prove that relation: a guest outlives its
 * root while other processes of the guest remain, and another user's process can take the free PID meanwhile.
 */
export function guestRootedAt(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: TreeProcess,
): Guest | undefined {
  const guest = process.kind === 'guest' ? agent.guests.get(process.pid) : undefined;
  return guest !== undefined && enclosingGuestOf(agent, process) === guest ? guest : undefined;
}

/**
 * Returns whether a guest has forked the process with a PID from some node's local range. A fork storm can outrun
 * the poll that keeps the guests' PIDs in range, and an attacker can so choose the PID of another user's process.
 */
export function hasForeignPid(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: NodeProcess,
): boolean {
  if (process.kind !== 'guest' || isForkedByGuest(process.pid) || isZombie(process.stat)) return false;
  return enclosingGuestOf(agent, process)?.record.pids.includes(process.pid) === false;
}

/**
 * Returns whether a guest forked the process on this node, so that the process can migrate as the root of a
 * nested tree.
 */
export function isNestedRoot(
  agent: Pick<AgentContext, 'peers' | 'guests' | 'cgroups'>,
  process: TreeProcess,
): boolean {
  return (
    process.kind === 'guest' &&
    isGuestRangePid(process.pid, agent.peers.self.id) &&
    guestRootedAt(agent, process) === undefined
  );
}

/**
 * Returns whether the process can be the root of a migrating tree: a local process, a guest's root, or the
 * root of a nested tree.
 */
export function isTreeRoot(
  agent: Pick<AgentContext, 'peers' | 'guests' | 'cgroups'>,
  process: TreeProcess,
): boolean {
  return (
    process.kind === 'local' || guestRootedAt(agent, process) !== undefined || isNestedRoot(agent, process)
  );
}

/**
 * Returns the guest whose cgroup contains the process. The process either migrated with that guest or was
 * forked by the guest. Reads the cgroup afresh, unless `process` comes from `withPinnedGuest`.
 */
export function enclosingGuestOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: Pick<NodeProcess, 'outerPid'>,
): EnclosingGuest | undefined {
  return agent.guests.ofCgroup(pinnedCgroups.get(process) ?? agent.cgroups.nameOf(process.outerPid));
}

/**
 * Returns a copy of a guest's entry for which `enclosingGuestOf` no longer reads /proc. A dump looks up its root's
 * guest about 40 times, and krg moves a process only within the guest's cgroup. Such a lookup does not show whether
 * the process still exists.
 */
export function withPinnedGuest(agent: Pick<AgentContext, 'cgroups'>, process: NodeProcess): NodeProcess {
  const name = process.kind === 'guest' ? agent.cgroups.nameOf(process.outerPid) : undefined;
  if (name === undefined) return process;
  const copy = { ...process };
  pinnedCgroups.set(copy, name);
  return copy;
}

/**
 * Returns the number of seccomp filters that the shim has installed in a process or thread: 0 or 1. The program
 * has not chosen that filter, so the checks of a program's filters must not count it.
 */
export function countNotifyFilters(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  outerPid: number,
): number {
  if (!hasNotifyFilter(enclosingGuestOf(agent, { outerPid }))) return 0;
  // A local process with UID 0 can join a guest's cgroup, but not the guests' PID namespace.
  return readStatus(outerPid)?.nsPids.length === 1 ? 0 : 1;
}

/** Like `countNotifyFilters`, for an entry of the process table, which already names the PID namespace. */
export function notifyFiltersOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups'>,
  process: TreeProcess,
): number {
  return process.kind === 'guest' && hasNotifyFilter(enclosingGuestOf(agent, process)) ? 1 : 0;
}

function hasNotifyFilter(guest: EnclosingGuest | undefined): boolean {
  return guest?.record.hasShimFilter === true;
}
