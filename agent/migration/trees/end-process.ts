// Kills a guest (a migrated process) at the request of its home node. The home node sends the request when
// the deputy, the guest's stand-in on the home node, has ended. The guest must not outlive its deputy.
import type { TerminateRequest__Output, Outcome } from '../../../proto';
import { killProcess } from '../../platform/linux/proc/process-ref';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { EnclosingGuest } from './guests';
import type { AgentContext } from '../../context';
import { enclosingGuestOf } from './nested-trees';

/**
 * Handles a Terminate request by killing one process of a guest tree, if the process still exists.
 *
 * With `group`, also kills the tree's other processes that have the same user and process group. With `job`,
 * kills all of the tree's processes that belong to `user` (to any user if `user` is root), including those
 * left behind here when the tree migrated onward.
 */
export function endGuestProcess(
  agent: Pick<AgentContext, 'guests' | 'table' | 'cgroups'>,
  { tree, pid: processPid, group, job, user, firstGeneration, hasDeputies }: TerminateRequest__Output,
): Outcome {
  const guest = tree === null ? undefined : agent.guests.get(tree.pid);
  const belongsToTree = ({ record }: EnclosingGuest): boolean =>
    record.pid === tree?.pid &&
    (record.generation === tree.generation ||
      (job &&
        record.generation < 0 &&
        -record.generation >= firstGeneration &&
        -record.generation <= tree.generation));
  if (!agent.guests.allWithLeftBehind().some(belongsToTree)) return {};
  agent.table.refreshChanged();
  const treeProcesses = agent.table.all().filter((process) => {
    // A guest can pass for one of krg's helpers, and must not keep its PID beyond its deputy by doing so.
    const isCandidate = process.kind === 'guest' || process.pid === processPid;
    const enclosingGuest = isCandidate ? enclosingGuestOf(agent, process) : undefined;
    return enclosingGuest !== undefined && belongsToTree(enclosingGuest);
  });
  const ended = treeProcesses.find(({ pid }) => pid === processPid);
  // Users can make their deputies send anything, so kill only the processes of the deputy's user.
  const shouldKill = ({ uid, stat }: NodeProcess): boolean =>
    (job && (user === 0 || uid === user)) || (group && uid === ended?.uid && stat.pgrp === ended.stat.pgrp);
  const targets = treeProcesses.filter((process) => process === ended || shouldKill(process));
  if (guest !== undefined && targets.some(({ pid }) => pid === guest.record.pid))
    guest.isKillRequested = true;
  for (const { outerPid, stat } of targets) killProcess({ outerPid, startTicks: stat.startTicks });
  if (guest === undefined || !belongsToTree(guest)) return {};
  if (hasDeputies) guest.hasLostDeputy = true;
  else agent.guests.markDeputiesEnded(guest);
  if (processPid !== guest.record.pid) return {};
  const usage = agent.guests.usageOf(processPid);
  if (guest.record.rootEnded !== true) agent.guests.endWhenEmpty(guest); // the request may be a repetition
  return { usage };
}
