// Benchmark: the makespan (time until the last process ends) of the demo's six CPU-bound loops, on two nodes
// with one CPU and one disk each. All loops start on n1 and krg balances them. The baselines are all loops on
// one node, and three loops started on each node by hand, which is the best that the two CPUs can achieve.
import { calibrate, expectedOutput, loopProgram, LOOPS } from '../../lab/demo/loops';
import { formatNumber, spreadOf, formatTable } from '../report/format';
import { describeConditions, publish } from '../report/results';
import { ratios, type Row } from '../report/rows';
import { BenchLab } from './lab';

const LOOP_SECONDS = 7;
const REPEATS = 3;

const EFFICIENCY_ROW: Row = {
  what: 'balancing efficiency, six loops on two CPUs',
  unit: '',
  target: { kind: 'at least', value: 0.95 },
};
const SPEEDUP_ROW: Row = {
  what: `six loops of ${LOOP_SECONDS} s on two nodes, time relative to one node`,
  unit: '',
  target: { kind: 'at most', value: 0.58 },
};

/** The result rows with their targets, before values are measured. */
export const makespanTargetRows: readonly Row[] = [EFFICIENCY_ROW, SPEEDUP_ROW];

// Returns the seconds from the first loop's start to the last loop's exit. Each run uses a fresh lab, so the
// nodes know nothing about these programs from earlier runs.
async function measureMakespan(
  balance: 'on' | 'off',
  rounds: number,
  loopsByNode: Readonly<Record<string, number>>,
): Promise<number> {
  return BenchLab.with(['--disks', 'own', '--cpus', '0,1', '--balance', balance], async (lab) => {
    const startMs = performance.now();
    const outputs = await Promise.all(
      Object.entries(loopsByNode).map(([node, loops]) =>
        lab.shell(node, `krgcapset -d +CAN_MIGRATE\n${`awk '${loopProgram(rounds)}' &\n`.repeat(loops)}wait`),
      ),
    );
    if (outputs.join('') !== expectedOutput(rounds).repeat(LOOPS))
      throw new Error(`unexpected output from the loops: ${JSON.stringify(outputs.join(''))}`);
    return (performance.now() - startMs) / 1000;
  });
}

/** Runs the three configurations (one node, balanced, split by hand) in rotation. */
export async function benchMakespan(): Promise<void> {
  const runConditions = describeConditions();
  const rounds = await calibrate(LOOP_SECONDS * 1000, new AbortController().signal);
  const singleNode: number[] = [];
  const balanced: number[] = [];
  const manual: number[] = [];
  for (let repeat = 0; repeat < REPEATS; repeat++) {
    singleNode.push(await measureMakespan('off', rounds, { n1: LOOPS }));
    balanced.push(await measureMakespan('on', rounds, { n1: LOOPS }));
    manual.push(await measureMakespan('off', rounds, { n1: LOOPS / 2, n2: LOOPS / 2 }));
  }
  const seconds = formatTable(
    ['one node, s', 'balanced', 'manual placement'],
    singleNode.map((_, index) =>
      [singleNode, balanced, manual].map((runs) => formatNumber(runs[index] ?? NaN)),
    ),
  );
  publish('makespan', `${runConditions}\n\n${seconds}`, [
    {
      ...EFFICIENCY_ROW,
      value: spreadOf(ratios(manual, balanced)),
      peers: [
        { name: 'balanced, s', value: spreadOf(balanced) },
        { name: 'manual placement, s', value: spreadOf(manual) },
      ],
    },
    {
      ...SPEEDUP_ROW,
      value: spreadOf(ratios(balanced, singleNode)),
      peers: [{ name: 'manual placement', value: spreadOf(ratios(manual, singleNode)) }],
    },
  ]);
}
