// The `speed` experiment of the scheduler benchmark. Measures the time and memory needed to simulate 10,000
// nodes for one minute, including gossip and failure detection. The cost per node indicates what the same
// logic costs a real agent.
import { hbd } from '../../test/sim/workloads/catalog';
import { nodeShapes, placed } from '../../test/sim/workloads/workload';
import { simulate } from '../../test/sim/engine/simulate';
import type { Cell } from './cell';
import { costMetrics } from './slowdown-run';

const SECONDS = 60;

/** Returns the cells (simulation runs) of the `speed` experiment, using at most the first three seeds. */
export function speedCells(sizes: readonly number[], seeds: readonly number[]): Cell[] {
  return sizes.flatMap((nodes) =>
    seeds.slice(0, 3).map((seed): Cell => ({
      figure: 'speed',
      setting: 'rho-0.7',
      nodes,
      seed,
      costSeconds: nodes * SECONDS * 2e-4,
      run: async () => {
        const workload = placed(hbd({ rho: 0.7, seconds: SECONDS }));
        const heapBefore = process.memoryUsage().heapUsed;
        const cpu = process.cpuUsage();
        const result = await simulate({
          nodes: nodeShapes(nodes),
          seed,
          seconds: SECONDS,
          workload,
          network: { loss: 0.01 },
        });
        const { user, system } = process.cpuUsage(cpu);
        return {
          figures: {
            wall: result.wallMs / 1000,
            cpu: (user + system) / 1e6,
            heapPerNodeKb: (process.memoryUsage().heapUsed - heapBefore) / 1024 / nodes,
            ...costMetrics(result),
          },
        };
      },
    })),
  );
}
