// Resolves cluster-wide PIDs to processes on this node, for sending signals. On the home node, the PID of a
// migrated process resolves to its deputy, the local stand-in that forwards signals. An outer PID is a PID in
// the agent's namespace. An alias is the cluster-wide name of a process whose PID lies outside its node's
// range.
import { homeNode, isGuestRangePid, parseAlias } from '../../../proto';
import type { AgentContext } from '../../context';
import { readInnerGroup, readStat } from '../../platform/linux/proc/proc';
import { hasHome } from '../../platform/linux/process-table';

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
  // A process whose PID already identifies its home node has no alias.
  return process === undefined || hasHome(process) ? undefined : aliasedPid;
}

/**
 * Creates a function that returns the outer ID of a process group, or undefined if the group is not found. Groups
 * created by migrated processes have their cluster-wide ID only inside the guest PID namespace, so those groups are
 * looked up through a member. The function reads the members only once, so use it for a single request.
 */
export function createGroupResolver(
  agent: Pick<AgentContext, 'peers' | 'table'>,
): (group: number) => number | undefined {
  const { id } = agent.peers.self;
  let outerGroups: Map<number, number> | undefined;
  return (group) => {
    const aliasedPid = parseAlias(group)?.pid;
    if (aliasedPid !== undefined) return aliasedPid;
    if ((homeNode(group) ?? id) === id && !isGuestRangePid(group, id)) return group;
    return (outerGroups ??= mapInnerGroups(agent.table)).get(group);
  };
}

// Maps each group's ID in the guest PID namespace to the outer group ID of the group's first member in the table.
function mapInnerGroups(table: AgentContext['table']): Map<number, number> {
  table.refreshChanged();
  const members = table.all().filter(({ kind }) => kind !== 'local');
  return new Map(members.reverse().map(({ outerPid, stat }) => [readInnerGroup(outerPid), stat.pgrp]));
}
