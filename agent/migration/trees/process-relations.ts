// Process group, session and terminal of a process by their PIDs in the cluster. A body that leads neither is
// in those of its shim, which stand for those of its deputy at home.
import { alias, homeNode, isClusterPid, localPid, type ProcessRelations } from '../../../proto';
import type { AgentContext } from '../../context';
import { enclosingGuestOf } from './nested-trees';
import type { ProcStat } from '../../platform/linux/proc/proc';
import { isHidden, type NodeProcess } from '../../platform/linux/process-table';

/** The PID under which the cluster sees a process of this node. */
export function clusterVisiblePid(
  agent: Pick<AgentContext, 'peers'>,
  process: Pick<NodeProcess, 'pid' | 'outerPid'>,
): number {
  return isClusterPid(process.pid) ? process.pid : alias(agent.peers.self.id, process.outerPid);
}

/**
 * What `ps -o pgid,sid,tty,tpgid` shall say: of a body's group and session what was true at home when it
 * left, with the foreground as it is now.
 */
export function processRelationsOf(
  agent: Pick<AgentContext, 'guests' | 'cgroups' | 'table' | 'peers'>,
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
      ...guest.record.kinship,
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

// Its shim gives the terminal to the body's group while the deputy's has it at home, and else takes it itself
// (native/shim/terminal.c): then who has it at home is told as it was when the body left.
function processRelationsOfGuest(
  agent: Pick<AgentContext, 'table' | 'peers'>,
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

// By the PID of its leader; undefined: that has ended, or is krg's.
function leaderOf(agent: Pick<AgentContext, 'table' | 'peers'>, outerPid: number): number | undefined {
  const leader = agent.table.byOuterPid(outerPid);
  return leader === undefined || isHidden(leader) ? undefined : clusterVisiblePid(agent, leader);
}

// What krg has started in a node is in a session of krg's.
function fallbackLeaderPid(
  agent: Pick<AgentContext, 'table' | 'peers'>,
  outerPid: number,
  process: NodeProcess,
): number {
  const isEnded = agent.table.byOuterPid(outerPid) === undefined;
  const pid = localPid(agent.peers.self.id, outerPid);
  return isEnded || isClusterPid(pid) || homeNode(clusterVisiblePid(agent, process)) === undefined
    ? clusterVisiblePid(agent, { pid, outerPid })
    : clusterVisiblePid(agent, process);
}
