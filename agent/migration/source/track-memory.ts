// Starts the helper krg-precopy, which tracks and copies the memory of a running process tree for a pre-copy
// migration or a checkpoint.
import {
  PrecopyHelper,
  PrecopyHelperError,
  type PrecopyProcess,
  type PrecopyOutput,
} from '../../platform/criu/precopy-helper';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readStatus, runsSetuidProgram } from '../../platform/linux/proc/proc';
import type { AgentContext } from '../../context';
import { pickThreadToInterrupt } from './thread-waits';

type Dependencies = Pick<AgentContext, 'nativeDirectory' | 'sleepTimes' | 'table'>;

const MIN_TRACKED_BYTES = 8 << 20; // Per process. Dumping less memory is faster than tracking the writes.

/**
 * Starts krg-precopy for all processes of a tree.
 *
 * @param tracksWrites false if the helper should only read the memory mappings (smaps) before the freeze,
 *   without tracking writes
 * @throws {PrecopyHelperError} if the helper cannot attach to the processes
 */
export async function trackMemory(
  agent: Dependencies,
  root: NodeProcess,
  location: PrecopyOutput,
  tracksWrites = true,
): Promise<PrecopyHelper> {
  const processes = agent.table.treeOf(root).map(({ pid, outerPid }): PrecopyProcess => {
    const shouldTrack = tracksWrites && (readStatus(outerPid)?.anonymousBytes ?? 0) >= MIN_TRACKED_BYTES;
    return {
      pid: root.kind === 'guest' ? pid : outerPid,
      outerPid,
      thread: shouldTrack ? pickThreadToInterrupt(agent.sleepTimes, outerPid) : undefined,
    };
  });
  const helper = await PrecopyHelper.start(agent, processes, location);
  // The tree has been running since the preflight, and its user can read the rounds. Tracking does not follow
  // a later execve(2).
  if (!processes.some(({ outerPid, thread }) => thread !== undefined && runsSetuidProgram(outerPid)))
    return helper;
  helper.stop();
  throw new PrecopyHelperError('a process has executed a setuid or setgid program');
}
