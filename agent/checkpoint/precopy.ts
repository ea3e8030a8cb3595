// Pre-copy for checkpoints: copies a process tree's memory to disk in rounds while the tree runs, so that
// only the recently changed pages must be written while the tree is frozen.
import { decideNextRound, type Round } from '../migration/policy/precopy-rounds';
import type { PrecopyHelper, PrecopyOutput } from '../platform/criu/precopy-helper';
import { trackMemory, type OwnedTree } from '../migration/source/track-memory';
import type { AgentContext } from '../context';
import { measureSleeps } from '../platform/linux/task-clocks';

type Dependencies = Pick<AgentContext, 'failpoints' | 'nativeDirectory' | 'sleepTimes' | 'table'>;

const TARGET_FINAL_COPY_MS = 5;
const PRECOPY_TIMEOUT_MS = 60_000; // the limit for a program that dirties memory too quickly

/**
 * Copies a tree's memory in rounds until little remains, the rounds stop shrinking, or a limit is reached.
 *
 * @param tracksWrites false to skip the rounds, for example after a failed attempt; all memory is then
 *   written during the freeze
 * @throws {PrecopyHelperError} if krg-precopy fails
 */
export async function precopyMemory(
  agent: Dependencies,
  tree: OwnedTree,
  paths: PrecopyOutput,
  tracksWrites: boolean,
): Promise<PrecopyHelper> {
  await measureSleeps(agent, agent.table.treeOf(tree.root));
  const memory = await trackMemory(agent, tree, paths, tracksWrites);
  try {
    if (memory.processes.some(({ thread }) => thread !== undefined)) await runRounds(agent, memory);
    return memory;
  } catch (error) {
    await memory.stop();
    throw error;
  }
}

// Runs rounds for as long as `decideNextRound` asks for more. The goal is a final copy, during the freeze,
// that takes at most TARGET_FINAL_COPY_MS.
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
