// Makespan of the demo's six loops on two nodes with a CPU and a disk each: started on n1 and balanced, beside
// all on one node, and beside three started on each by hand, which is what the two CPUs are worth.
import { calibrate, expectedOutput, loopProgram, LOOPS } from '../../lab/demo/loops';
import { short, spreadOf, table } from '../report/figures';
import { conditions, publish } from '../report/results';
import { ratios, type Row } from '../report/rows';
import { BenchLab } from './lab';

const LOOP_SECONDS = 7;
const REPEATS = 3;

const WORTH: Row = {
  what: 'six loops on two CPUs, of what the two are worth',
  unit: '',
  target: { kind: 'at least', value: 0.95 },
};
const OVER_ONE: Row = {
  what: `six loops of ${LOOP_SECONDS} s on two nodes, over one node`,
  unit: '',
  target: { kind: 'at most', value: 0.58 },
};

/** The rows without their figures. */
export const makespanAims: readonly Row[] = [WORTH, OVER_ONE];

// Seconds from the first start to the last end, in a lab that has seen none of these programs.
async function makespan(
  balance: 'on' | 'off',
  rounds: number,
  loopsOf: Readonly<Record<string, number>>,
): Promise<number> {
  return BenchLab.with(['--disks', 'own', '--cpus', '0,1', '--balance', balance], async (lab) => {
    const startMs = performance.now();
    const outputs = await Promise.all(
      Object.entries(loopsOf).map(([node, loops]) =>
        lab.shell(node, `krgcapset -d +CAN_MIGRATE\n${`awk '${loopProgram(rounds)}' &\n`.repeat(loops)}wait`),
      ),
    );
    if (outputs.join('') !== expectedOutput(rounds).repeat(LOOPS))
      throw new Error(`the loops said ${JSON.stringify(outputs.join(''))}`);
    return (performance.now() - startMs) / 1000;
  });
}

/** The three in turns. */
export async function benchMakespan(): Promise<void> {
  const where = conditions();
  const rounds = await calibrate(LOOP_SECONDS * 1000, new AbortController().signal);
  const alone: number[] = [];
  const balanced: number[] = [];
  const byHand: number[] = [];
  for (let repeat = 0; repeat < REPEATS; repeat++) {
    alone.push(await makespan('off', rounds, { n1: LOOPS }));
    balanced.push(await makespan('on', rounds, { n1: LOOPS }));
    byHand.push(await makespan('off', rounds, { n1: LOOPS / 2, n2: LOOPS / 2 }));
  }
  const seconds = table(
    ['one node, s', 'balanced', 'three on each by hand'],
    alone.map((_, at) => [alone, balanced, byHand].map((runs) => short(runs[at] ?? NaN))),
  );
  publish('makespan', `${where}\n\n${seconds}`, [
    {
      ...WORTH,
      value: spreadOf(ratios(byHand, balanced)),
      peers: [
        { name: 'balanced, s', value: spreadOf(balanced) },
        { name: 'three on each by hand, s', value: spreadOf(byHand) },
      ],
    },
    {
      ...OVER_ONE,
      value: spreadOf(ratios(balanced, alone)),
      peers: [{ name: 'three on each by hand', value: spreadOf(ratios(byHand, alone)) }],
    },
  ]);
}
