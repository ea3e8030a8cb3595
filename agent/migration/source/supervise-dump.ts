// Supervises the CRIU process that dumps a frozen tree, for a migration or a checkpoint.
//
// CRIU runs its parasite code inside the dumped processes. If CRIU dies at that moment, the kernel resumes a
// process with CRIU's registers, and the process dies of SIGTRAP or SIGSEGV. That death is krg's failure, and
// must not count as the exit of a job. See docs/design/fault-tolerance.md.
import { setTimeout as pause } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import type { CriuWorker } from '../../platform/criu/worker';
import { Cgroups } from '../../platform/linux/cgroups';
import { listTasks } from '../../platform/linux/proc/proc';
import { isDying } from '../../platform/linux/proc/process-ref';
import { readThreadStat } from '../../platform/linux/proc/threads';
import type { FrozenProcess, FrozenTree } from './frozen-trees';

type Dependencies = Pick<AgentContext, 'guests' | 'remoteTrees'>;

const LOSS_REASON = 'CRIU died during a dump, and a process of the job crashed';
/** A damaged process crashes as soon as it gets a CPU. A process that runs for this long is intact. */
const CRASH_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 50;

/**
 * Awaits `dumping`, the dump of `tree` by `criu`. A job that CRIU's death has damaged is killed and reported as
 * lost, so that the job restarts from its checkpoint.
 *
 * Stops CRIU if the guest ends meanwhile. CRIU may be blocked on the files of a home node that has failed, and
 * would keep the killed guest's PIDs in use.
 */
export async function superviseDump<T>(
  agent: Dependencies,
  tree: FrozenTree,
  criu: CriuWorker,
  dumping: Promise<T>,
): Promise<T> {
  const onEnded = (pid: number): void => void (pid === tree.record.pid && criu.stop());
  agent.guests.on('ended', onEnded);
  try {
    return await dumping;
  } finally {
    agent.guests.off('ended', onEnded);
    if (criu.hasDiedDuringRequest) await loseDamagedJob(agent, tree, { wasSupervised: true });
  }
}

/**
 * Reports a job as lost if CRIU died in a dump that an earlier agent started, and the job has ended. Call after
 * CRIU has exited, and before the rollback. CRIU thaws the cgroup for the dump, so a dead CRIU leaves the cgroup
 * thawed.
 *
 * The job may have finished normally while no agent ran. A job at home therefore does not restart automatically.
 */
export async function checkUnsupervisedDump(agent: Dependencies, tree: FrozenTree): Promise<void> {
  if (tree.record.processes.length > 0 && !Cgroups.isFrozenItself(tree.freezeCgroup))
    await loseDamagedJob(agent, tree, { wasSupervised: false });
}

// The home node has not seen a guest's crash, because no relay is attached until the rollback.
async function loseDamagedJob(
  { guests, remoteTrees }: Dependencies,
  tree: FrozenTree,
  { wasSupervised }: { readonly wasSupervised: boolean },
): Promise<void> {
  const { pid, isOriginal, processes } = tree.record;
  const guest = isOriginal ? undefined : guests.get(pid);
  // CRIU has left the guest thawed, so only the shim can keep a job without a lease from running.
  await guest?.resumeStreams();
  // A crashed process no longer holds its PID. A guest's start time is not that of its deputy.
  const isJob =
    guest?.isRestartable === true ||
    processes.some((process) =>
      remoteTrees.hasJobCheckpoint(process.pid, isOriginal ? process.startTicks : undefined),
    );
  if (!isJob || !(await awaitCrash(processes))) return;
  if (isOriginal) {
    remoteTrees.onLostAtHome(processes, LOSS_REASON, !wasSupervised);
    await Cgroups.kill(tree.freezeCgroup);
  } else if (guest !== undefined && guests.get(pid) === guest) await guests.kill(guest, LOSS_REASON);
}

// Resolves with true if one of the processes dies before it has shown that it is intact. A process is intact
// once all its threads sleep, because a damaged thread crashes before it reaches another system call.
async function awaitCrash(processes: readonly FrozenProcess[]): Promise<boolean> {
  const deadlineMs = performance.now() + CRASH_TIMEOUT_MS;
  for (let suspects = processes; ; await pause(POLL_INTERVAL_MS)) {
    const awake = suspects.filter((process) => !isAsleep(process));
    if (suspects.some(isDying)) return true;
    if (awake.length === 0 || performance.now() > deadlineMs) return false;
    suspects = awake;
  }
}

function isAsleep({ outerPid }: FrozenProcess): boolean {
  return listTasks(outerPid).every((tid) => /[ST]/.test(readThreadStat(outerPid, tid)?.state ?? 'S'));
}
