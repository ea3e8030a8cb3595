// The end of a member that its home has decided on: its deputy is gone, so it must not live on here.
import type { TerminateRequest__Output, Outcome } from '../../../proto';
import { attempt } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { EnclosingGuest } from './guests';
import type { AgentContext } from '../../context';
import { enclosingGuestOf } from './nested-trees';

/**
 * Ends one member of a body, if it has not ended already, and with it those of its group that were born here, or all
 * of its user's that were, those included that it has left here when it moved on.
 */
export function endGuestProcess(
  agent: Pick<AgentContext, 'guests' | 'table' | 'cgroups'>,
  { tree, pid: processPid, group, job, user }: TerminateRequest__Output,
): Outcome {
  const guest = tree === null ? undefined : agent.guests.get(tree.pid);
  const belongsToTree = ({ record }: EnclosingGuest): boolean =>
    record.pid === tree?.pid && (record.generation === tree.generation || (job && record.generation < 0));
  if (!agent.guests.allWithLeftBehind().some(belongsToTree)) return {};
  agent.table.refreshChanged();
  const treeProcesses = agent.table.all().filter((process) => {
    const enclosingGuest = process.kind === 'guest' ? enclosingGuestOf(agent, process) : undefined;
    return enclosingGuest !== undefined && belongsToTree(enclosingGuest);
  });
  const ended = treeProcesses.find(({ pid }) => pid === processPid);
  // Its user can have his deputies say anything, so this is about his own processes alone.
  const shouldKill = ({ uid, stat }: NodeProcess): boolean =>
    (job && (user === 0 || uid === user)) || (group && uid === ended?.uid && stat.pgrp === ended.stat.pgrp);
  for (const process of treeProcesses) if (process === ended || shouldKill(process)) kill(process);
  if (guest !== undefined && belongsToTree(guest) && processPid === guest.record.pid)
    agent.guests.endWhenEmpty(guest);
  return {};
}

function kill({ outerPid }: NodeProcess): void {
  attempt(() => process.kill(outerPid, 'SIGKILL'));
}
