// Preflight check for confinement that a migration or a restart would drop: a security label, or a Landlock
// domain that an earlier probe has found (agent/migration/source/hidden-confinement.ts). Also refuses subordinate
// UIDs, which belong to other users on other nodes. tree-facts.ts checks namespaces and seccomp.
import { refusal, type Refusal } from '../../../proto/errors';
import { isConfiningLabel, readLabel } from '../../platform/linux/proc/confinement';
import { isNonDumpable, runsSetuidProgram } from '../../platform/linux/proc/proc';
import type { TreeUser } from '../../platform/linux/proc/credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import { subordinateOwnerOf } from '../../platform/linux/subordinate-ids';
import { isKnownLandlocked, LANDLOCK } from '../../platform/native/confinement-probe';

let agentLabel: string | undefined;

/** Returns a refusal if the process must keep running where it is, and undefined otherwise. */
export function confinementReason({ pid, outerPid, uid, kind, stat }: NodeProcess): Refusal | undefined {
  if (isKnownLandlocked({ outerPid, startTicks: stat.startTicks }))
    return refusal('process-confined', { pid, confinement: LANDLOCK });
  agentLabel ??= readLabel(process.pid);
  const label = agentLabel === '' ? '' : readLabel(outerPid);
  if (isConfiningLabel(label, agentLabel))
    return refusal('process-confined', { pid, confinement: `the security label ${label}` });
  return kind === 'local' && subordinateOwnerOf(uid) !== undefined
    ? refusal('subordinate-uid', { uid })
    : undefined;
}

/**
 * Returns why the tree's credentials prevent a dump. The user can read the images, so no process may be a
 * setuid or setgid program whose memory the kernel hides from the user.
 */
export function credentialsReason(
  processes: readonly NodeProcess[],
  { user, reason }: TreeUser,
): Refusal | undefined {
  if (reason !== undefined || user === null) return reason;
  const hidden = processes.find(
    ({ outerPid }) => isNonDumpable(outerPid, user.uid) && runsSetuidProgram(outerPid),
  );
  return hidden && refusal('setuid-program', { pid: hidden.pid, comm: hidden.stat.comm });
}
