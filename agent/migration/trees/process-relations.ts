// Reports a process's group, session and terminal in cluster-wide PIDs, for process listings. A guest
// (migrated process) that leads no group or session belongs to those of its shim, krg's parent process on the
// remote node. The listing shows the group and session of the guest's deputy on the home node instead.
import { alias, homeNode, isClusterPid, localPid, type ProcessRelations } from '../../../proto';
import type { AgentContext } from '../../context';
import { enclosingGuestOf, hasForeignPid } from './nested-trees';
import type { ProcStat } from '../../platform/linux/proc/proc';
import { isHidden, type NodeProcess } from '../../platform/linux/process-table';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'peers' | 'table'>;

/**
 * Returns the cluster-wide PID of a process on this node. A PID outside the ranges assigned to the nodes is
 * replaced by an alias, a number above all real PIDs (proto/pid.ts). So is a PID that a guest has taken from
 * another range.
 */
export function clusterVisiblePid(
  agent: Pick<AgentContext, 'cgroups' | 'guests' | 'peers'>,
  process: NodeProcess | Pick<NodeProcess, 'pid' | 'outerPid'>,
): number {
  const isUnique = isClusterPid(process.pid) && !('kind' in process && hasForeignPid(agent, process));
  return isUnique ? process.pid : alias(agent.peers.self.id, process.outerPid);
}

/**
 * Returns the values for `ps -o pgid,sid,tty,tpgid`. Where a guest's group or session has no visible leader
 * on this node, the result has the value from the home node.
 */
export function processRelationsOf(
  agent: Dependencies,
  process: NodeProcess,
  guest = process.kind === 'guest' ? enclosingGuestOf(agent, process) : undefined,
): Required<ProcessRelations> {
  const { stat } = process;
  if (guest !== undefined)
    return processRelationsOfGuest(agent, stat, {
      group: guest.record.pid,
      session: guest.record.pid,
      ttyNr: stat.ttyNr,
      foreground: -1,
      ...guest.record.relations,
    });
  const resolveLeader = (outerPid: number): number =>
    outerPid > 0 ? (leaderOf(agent, outerPid) ?? fallbackLeaderPid(agent, outerPid, process)) : outerPid;
  return {
    group: resolveLeader(stat.pgrp),
    session: resolveLeader(stat.session),
    ttyNr: stat.ttyNr,
    foreground: resolveLeader(stat.tpgid),
  };
}

// The shim puts the guest's group in the foreground of the local pty while the deputy's group is in the
// foreground on the home node. Otherwise the shim takes the foreground itself (native/guests/shim/terminal.c), and
// the result falls back to the foreground group recorded when the guest left home, or to the home session's
// leader if the recorded group is the guest's own.
function processRelationsOfGuest(
  agent: Dependencies,
  { pgrp, session, ttyNr, tpgid }: ProcStat,
  home: Required<ProcessRelations>,
): Required<ProcessRelations> {
  const group = leaderOf(agent, pgrp) ?? home.group;
  const foreground = tpgid === pgrp ? group : leaderOf(agent, tpgid);
  const sessionLeader = leaderOf(agent, session);
  if (sessionLeader !== undefined)
    return { group, session: sessionLeader, ttyNr, foreground: foreground ?? tpgid };
  const foregroundAtHome = home.foreground === group ? home.session : home.foreground;
  return {
    group,
    session: home.session,
    ttyNr: home.ttyNr,
    foreground: ttyNr === 0 ? home.foreground : (foreground ?? foregroundAtHome),
  };
}

// Returns the cluster-wide PID of a group or session leader. Returns undefined if the leader has exited or is
// one of krg's hidden processes.
function leaderOf(agent: Dependencies, outerPid: number): number | undefined {
  const leader = agent.table.byOuterPid(outerPid);
  return leader === undefined || isHidden(leader) ? undefined : clusterVisiblePid(agent, leader);
}

// Returns the ID to show when leaderOf() finds no leader. A process that krg started on a node belongs to a
// session of krg's own, and is shown as its own leader.
function fallbackLeaderPid(agent: Dependencies, outerPid: number, process: NodeProcess): number {
  const isEnded = agent.table.byOuterPid(outerPid) === undefined;
  const pid = localPid(agent.peers.self.id, outerPid);
  return isEnded || isClusterPid(pid) || homeNode(clusterVisiblePid(agent, process)) === undefined
    ? clusterVisiblePid(agent, { pid, outerPid })
    : clusterVisiblePid(agent, process);
}
