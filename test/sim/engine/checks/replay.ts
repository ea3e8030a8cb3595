// Builds the replay instructions that the simulator appends to an invariant violation.
import type { SimulationOptions } from '../api';

/** Returns `options.replay` if set, and otherwise a shell command with the run's seed and main options. */
export function replayLine(options: SimulationOptions): string {
  if (options.replay !== undefined) return options.replay;
  const nodes = typeof options.nodes === 'number' ? options.nodes : options.nodes.length;
  const loss = options.network?.loss === undefined ? '' : ` --loss ${options.network.loss}`;
  return `npm run sim -- --nodes ${nodes} --seed ${options.seed} --seconds ${options.seconds}${options.policy === undefined ? '' : ` --policy ${options.policy}`}${loss}`;
}
