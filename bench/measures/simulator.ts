// Benchmark: the CPU time that the scheduler simulator needs for one simulated minute of 10,000 nodes, with
// 1,000 nodes as the baseline.
import { spreadOf, type Spread } from '../report/format';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { speedCells } from '../scheduler/speed';

/** The result row with its target, before the value is measured. */
export const simulatorTargetRow: Row = {
  what: 'simulating 10,000 nodes for one minute',
  unit: 's of CPU',
  target: { kind: 'at most', value: 120 },
};

async function cpuSeconds(nodes: number): Promise<Spread> {
  const [cell] = speedCells([nodes], [1]);
  return spreadOf([(await cell?.run())?.figures['cpu'] ?? NaN]);
}

/** Simulates each cluster size once, with a single seed, in this process. */
export async function benchSimulator(): Promise<void> {
  const runConditions = describeConditions();
  const peers = [{ name: '1,000 nodes', value: await cpuSeconds(1_000) }];
  publish('simulator', `${runConditions}\n\nCPU utilization is 0.7, and one message in a hundred is lost.`, [
    { ...simulatorTargetRow, value: await cpuSeconds(10_000), peers },
  ]);
}
