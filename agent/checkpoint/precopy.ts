// The memory of a program that is to be saved, copied while it runs: what is left is written while it stands still.
import { decideNextRound, type Round } from '../migration/policy/precopy-rounds';
import type { PrecopyHelper, PrecopyOutput } from '../platform/criu/precopy-helper';
import type { NodeProcess } from '../platform/linux/process-table';
import { trackMemory } from '../migration/source/track-memory';
import type { AgentContext } from '../context';

type Dependencies = Pick<AgentContext, 'failpoints' | 'nativeDirectory' | 'sleepTimes' | 'table'>;

const TARGET_FINAL_COPY_MS = 5;
const PRECOPY_TIMEOUT_MS = 60_000; // nobody waits for a program that writes faster than it can be copied

/**
 * Copies the memory of a unit until little is left. `isWatched`: false after that has failed, for then all of it is
 * written while it stands still. Rejects with a MemoryFailure.
 */
export async function precopyMemory(
  agent: Dependencies,
  root: NodeProcess,
  paths: PrecopyOutput,
  tracksWrites: boolean,
): Promise<PrecopyHelper> {
  const memory = await trackMemory(agent, root, paths, tracksWrites);
  try {
    if (memory.processes.some(({ thread }) => thread !== undefined)) await runRounds(agent, memory);
    return memory;
  } catch (error) {
    memory.stop();
    throw error;
  }
}

// Until so little is written between two rounds that the program hardly notices the rest.
async function runRounds({ failpoints }: Dependencies, memory: PrecopyHelper): Promise<void> {
  const startMs = performance.now();
  const rounds: Round[] = [];
  let bytesPerS = 1;
  for (let lastMs = startMs; ;) {
    const elapsedMs = performance.now() - startMs;
    const roundInput = { bandwidthBytesPerS: bytesPerS, copyWithinMs: TARGET_FINAL_COPY_MS, elapsedMs };
    if (elapsedMs > PRECOPY_TIMEOUT_MS || decideNextRound(rounds, roundInput).kind !== 'round') return;
    const bytes = await memory.copyRound();
    const nowMs = performance.now();
    rounds.push({ bytes, intervalMs: nowMs - lastMs });
    if (rounds.length === 1) bytesPerS = Math.max(1, (1000 * bytes) / (nowMs - lastMs));
    lastMs = nowMs;
    await failpoints.trigger('source-round');
  }
}
