// The rule that keeps programs with their home node's GPU: a process whose home node has a GPU does not leave that
// node automatically, unless the process has the capability NO_GPU. A program can load a GPU library at any time,
// so its current mappings prove nothing. See docs/design/gpus-and-labels.md.
import type { AgentContext } from '../../context';
import type { NodeProcess } from '../../platform/linux/process-table';

/** Why such a process stays, without a final period. */
export const HOME_GPU_REASON =
  'it might use the GPU of its home node; opt out with `krgrun --gpus 0` or the capability NO_GPU';

/** Returns whether this node has a GPU, and is the home of the process. Includes a tree that has returned. */
export function isHomeGpuInReach(
  { gpus, guests, peers }: Pick<AgentContext, 'gpus' | 'guests' | 'peers'>,
  { kind, pid }: NodeProcess,
): boolean {
  if (gpus.all.length === 0) return false;
  const guest = guests.get(pid)?.record;
  return kind === 'local' || (guest?.home === peers.self.id && guest.sandbox?.hasFiles !== true);
}
