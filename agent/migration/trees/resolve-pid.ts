// Which process of this node a PID of the cluster means where it has to be signalled: at home that is the
// deputy of one that is away.
import { homeNode, isGuestRangePid, parseAlias } from '../../../proto';
import type { AgentContext } from '../../context';
import { readInnerGroup, readStat } from '../../platform/linux/proc/proc';
import { hasHome } from '../../platform/linux/process-table';

/**
 * The node that has to be asked about a PID; undefined when no node of this cluster can have given it out. A
 * plain PID from before krg is this node's.
 */
export function responsibleNodeOf(agent: Pick<AgentContext, 'peers'>, pid: number): number | undefined {
  const { self, members } = agent.peers;
  const node = parseAlias(pid)?.node ?? homeNode(pid) ?? self.id;
  return members.some(({ id }) => id === node) && pid > 0 ? node : undefined;
}

/** PID in the agent's namespace of a process whose home is here; undefined when there is none. */
export function outerPidOf(
  agent: Pick<AgentContext, 'remoteTrees' | 'table'>,
  pid: number,
): number | undefined {
  const aliasedPid = parseAlias(pid)?.pid;
  if (aliasedPid === undefined && homeNode(pid) === undefined)
    return readStat(pid) === undefined ? undefined : pid;
  const tree = agent.remoteTrees.all().find(({ record }) => record.pids.includes(pid));
  if (tree !== undefined) return tree.outerPid(pid);
  agent.table.refreshChanged();
  if (aliasedPid === undefined) return agent.table.byPid(pid)?.outerPid;
  const process = agent.table.byOuterPid(aliasedPid);
  return process === undefined || hasHome(process) ? undefined : aliasedPid; // who has a home has no alias
}

/**
 * The same for a process group. What was born in a body, here or elsewhere, has groups that only the guest
 * namespace numbers so.
 */
export function outerGroupOf(
  agent: Pick<AgentContext, 'peers' | 'table'>,
  group: number,
): number | undefined {
  const aliasedPid = parseAlias(group)?.pid;
  const number = aliasedPid ?? group;
  const { id } = agent.peers.self;
  if (aliasedPid !== undefined || ((homeNode(number) ?? id) === id && !isGuestRangePid(number, id)))
    return number;
  agent.table.refreshChanged();
  const groupMember = agent.table
    .all()
    .find((process) => process.kind !== 'local' && readInnerGroup(process.outerPid) === number);
  return groupMember?.stat.pgrp;
}
