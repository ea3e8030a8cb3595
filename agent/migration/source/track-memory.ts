// Starts the helper krg-precopy, which tracks and copies the memory of a running process tree for a pre-copy
// migration or a checkpoint.
import { PrecopyHelper, type PrecopyProcess, type PrecopyOutput } from '../../platform/criu/precopy-helper';
import type { NodeProcess } from '../../platform/linux/process-table';
import { isNonDumpable, readStatus } from '../../platform/linux/proc/proc';
import type { AgentContext } from '../../context';
import { pickThreadToInterrupt } from './thread-waits';
import type { Owner } from '../../../proto';
import { processRef } from '../../platform/linux/proc/process-ref';

type Dependencies = Pick<AgentContext, 'nativeDirectory' | 'sleepTimes' | 'table'>;

const MIN_TRACKED_BYTES = 8 << 20; // Per process. Dumping less memory is faster than tracking the writes.

/** A running tree, and the owner for whom a migration or a checkpoint was authorized. */
export interface OwnedTree {
  readonly root: NodeProcess;
  readonly owner: Owner;
}

/**
 * Starts krg-precopy for all processes of a tree. The owner can read the rounds, so the helper copies only
 * memory that the owner may read.
 *
 * @param tracksWrites false if the helper should only read the memory mappings (smaps) before the freeze,
 *   without tracking writes
 * @throws {PrecopyHelperError} if the helper cannot attach to the processes
 */
export async function trackMemory(
  agent: Dependencies,
  { root, owner }: OwnedTree,
  location: PrecopyOutput,
  tracksWrites = true,
): Promise<PrecopyHelper> {
  const processes = agent.table.treeOf(root).map((process): PrecopyProcess => {
    const ref = processRef(process, owner);
    const { outerPid, uid } = ref;
    const shouldTrack =
      tracksWrites &&
      (readStatus(outerPid)?.anonymousBytes ?? 0) >= MIN_TRACKED_BYTES &&
      (uid === 0 || !isNonDumpable(outerPid, uid));
    return {
      ...ref,
      pid: root.kind === 'guest' ? process.pid : outerPid,
      thread: shouldTrack ? pickThreadToInterrupt(agent.sleepTimes, outerPid) : undefined,
    };
  });
  return PrecopyHelper.start(agent, processes, location);
}
