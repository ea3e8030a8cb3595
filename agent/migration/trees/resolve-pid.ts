// Resolves cluster-wide PIDs to processes on this node, for sending signals. On the home node, the PID of a
// migrated process resolves to its deputy, the local stand-in that forwards signals. An outer PID is a PID in
// the agent's namespace. An alias is the cluster-wide name of a process whose PID lies outside its node's
// range.
import { homeNode, isGuestRangePid, parseAlias } from '../../../proto';
import type { AgentContext } from '../../context';
import { attempt, readGuestGroup, readStat } from '../../platform/linux/proc/proc';
import { hasHome, type NodeProcess } from '../../platform/linux/process-table';

/**
 * Returns the ID of the node that assigned a PID, or undefined if no node of this cluster can have assigned
 * the PID. A low PID from before krg started belongs to this node.
 */
export function responsibleNodeOf(agent: Pick<AgentContext, 'peers'>, pid: number): number | undefined {
  const { self, members } = agent.peers;
  const node = parseAlias(pid)?.node ?? homeNode(pid) ?? self.id;
  return members.some(({ id }) => id === node) && pid > 0 ? node : undefined;
}

/** Returns the outer PID of a process whose home is this node, or undefined if there is no such process. */
export function outerPidOf(
  agent: Pick<AgentContext, 'remoteTrees' | 'table'>,
  pid: number,
  isTableCurrent = false,
): number | undefined {
  const aliasedPid = parseAlias(pid)?.pid;
  if (aliasedPid === undefined && homeNode(pid) === undefined)
    return readStat(pid) === undefined ? undefined : pid;
  const tree = agent.remoteTrees.all().find(({ record }) => record.pids.includes(pid));
  if (tree !== undefined) return tree.outerPid(pid);
  if (!isTableCurrent) agent.table.refreshChanged();
  if (aliasedPid === undefined) return agent.table.byPid(pid)?.outerPid;
  const process = agent.table.byOuterPid(aliasedPid);
  return process !== undefined && mayHaveAlias(process) ? aliasedPid : undefined;
}

// A process whose PID already identifies its home node has no alias, unless a guest has taken that PID.
function mayHaveAlias(process: NodeProcess): boolean {
  return !hasHome(process) || process.kind === 'guest';
}

/** A process group on this node. */
export interface LocalGroup {
  /** The group's ID in the agent's PID namespace. */
  readonly outerId: number;
  /** The outer PIDs of the guests among the members, if the group is known only inside the guest PID namespace. */
  readonly guests: readonly number[];
}

/**
 * Creates a function that returns a process group, or undefined if the group is not found. Groups created by
 * migrated processes have their cluster-wide ID only inside the guest PID namespace, so those groups are looked up
 * through their members. The function reads the members only once, so use it for a single request.
 */
export function createGroupResolver(
  agent: Pick<AgentContext, 'peers' | 'remoteTrees' | 'table'>,
): (group: number) => LocalGroup | undefined {
  let guestGroups: Map<number, LocalGroup> | undefined;
  return (group) => {
    const aliasedPid = parseAlias(group)?.pid;
    if (aliasedPid !== undefined) return { outerId: aliasedPid, guests: [] };
    // A deputy may have copied the guest's setsid or setpgid. Address the guest's group instead of that copy,
    // because the deputy forwards neither a group's renice nor a SIGKILL after the leader's exit.
    const isCopy = agent.remoteTrees.get(group)?.hasCopiedGroup === true;
    if (!isCopy && isOuterGroup(group, agent.peers.self.id)) return { outerId: group, guests: [] };
    const found = (guestGroups ??= readGuestGroups(agent.table)).get(group);
    return isCopy && found?.guests.length === 0 ? undefined : found;
  };
}

// A process that has returned home has a local PID, but its own group may exist only in the guest namespace.
function isOuterGroup(group: number, node: number): boolean {
  const home = homeNode(group);
  if (home === undefined) return true;
  return home === node && !isGuestRangePid(group, node) && attempt(() => process.kill(-group, 0)) === true;
}

// Returns the groups of guests and deputies by their innermost IDs. The table's own group IDs can be stale, because
// a parent can change the group of a sleeping child.
function readGuestGroups(table: AgentContext['table']): Map<number, LocalGroup> {
  table.refreshChanged();
  const groups = new Map<number, { outerId: number; guests: number[] }>();
  for (const { kind, outerPid } of table.all()) {
    const ids = kind === 'guest' || kind === 'deputy' ? readGuestGroup(outerPid) : undefined;
    if (ids === undefined) continue;
    const group = groups.get(ids.inner) ?? { outerId: ids.outer, guests: [] };
    if (kind === 'guest') group.guests.push(outerPid);
    groups.set(ids.inner, group);
  }
  return groups;
}
