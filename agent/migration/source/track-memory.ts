// The memory of a unit that runs, watched by krg-precopy: for a move that sends it ahead, and for a save.
import { PrecopyHelper, type PrecopyProcess, type PrecopyOutput } from '../../platform/criu/precopy-helper';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readStatus } from '../../platform/linux/proc/proc';
import type { AgentContext } from '../../context';
import { pickThreadToInterrupt } from './thread-waits';

type Dependencies = Pick<AgentContext, 'nativeDirectory' | 'sleepTimes' | 'table'>;

const MIN_TRACKED_BYTES = 8 << 20; // of a process: less is written sooner than watched

/**
 * Begins with the members of a unit. `isWatched`: false for one that is only to be frozen with it. Rejects with a
 * MemoryFailure where that cannot be.
 */
export function trackMemory(
  agent: Dependencies,
  root: NodeProcess,
  location: PrecopyOutput,
  tracksWrites = true,
): Promise<PrecopyHelper> {
  const processes = agent.table.treeOf(root).map(({ pid, outerPid }): PrecopyProcess => {
    const isLarge = tracksWrites && (readStatus(outerPid)?.anonymousBytes ?? 0) >= MIN_TRACKED_BYTES;
    return {
      pid: root.kind === 'guest' ? pid : outerPid,
      outerPid,
      thread: isLarge ? pickThreadToInterrupt(agent.sleepTimes, outerPid) : undefined,
    };
  });
  return PrecopyHelper.start(agent, processes, location);
}
