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
 * Returns the outer ID of a process group, or undefined if the group is not found. Groups created by migrated
 * processes have their cluster-wide ID only inside the guest PID namespace, so those groups are looked up
 * through a member.
 */
export function outerGroupOf(
  agent: Pick<AgentContext, 'peers' | 'table'>,
  group: number,
  isTableCurrent = false,
): number | undefined {
  const aliasedPid = parseAlias(group)?.pid;
  const number = aliasedPid ?? group;
  const { id } = agent.peers.self;
  if (aliasedPid !== undefined || ((homeNode(number) ?? id) === id && !isGuestRangePid(number, id)))
    return number;
  if (!isTableCurrent) agent.table.refreshChanged();
  const groupMember = agent.table
    .all()
    .find((process) => process.kind !== 'local' && readInnerGroup(process.outerPid) === number);
  return groupMember?.stat.pgrp;
}
