// For how long a program stands still while it is saved, beside plain CRIU, which writes all its memory meanwhile.
import { spreadOf } from '../report/figures';
import { conditions, publish } from '../report/results';
import { ratios, type Row } from '../report/rows';
import { criuOf, savingScript } from '../peers/plain-criu';
import { GapVictim } from './gap-victim';
import { BenchLab } from './lab';
import { repeat, tooLarge, warm } from './moves';

const SIZES_MIB = [1024, 4096];
const DIRTY_MB_S = 1;
const STORE = '/run/krg-bench-saves';

function aimsOf(sizeMib: number): { readonly still: Row; readonly part: Row } {
  const subject = `standstill of checkpoint, ${sizeMib / 1024} GiB`;
  return {
    still: {
      what: subject,
      unit: 'ms',
      ...(sizeMib === SIZES_MIB[0] ? { target: { kind: 'below', value: 80 } } : {}),
    },
    part: { what: `${subject}, over plain CRIU`, unit: '', target: { kind: 'below', value: 0.1 } },
  };
}

/** The rows without their figures. */
export const savingAims: readonly Row[] = SIZES_MIB.map(aimsOf).flatMap(({ still, part }) => [still, part]);

async function measure(lab: BenchLab, sizeMib: number, endMs: number): Promise<Row[]> {
  const program = lab.compile('gap');
  const criu = await criuOf(lab, 'n1');
  await warm(lab, program, sizeMib);
  const victim = await GapVictim.start(lab, program, { sizeMib, dirtyMbS: DIRTY_MB_S, order: 'random' });
  const save = `mkdir -p ${STORE} && checkpoint -q -d ${STORE} ${victim.pid} && rm -rf ${STORE}`;
  const pairs = await repeat(endMs, async () => {
    const saved = await victim.during(async () => void (await lab.shell('n1', save)));
    const plain = await victim.during(
      async () => void (await lab.shell('n1', savingScript(criu, victim.pid))),
    );
    return [saved.longestMs, plain.longestMs] as const;
  });
  await victim.end();
  const [saved, plain] = [pairs.map(([ms]) => ms), pairs.map(([, ms]) => ms)];
  const { still, part } = aimsOf(sizeMib);
  return [
    { ...still, value: spreadOf(saved), peers: [{ name: 'plain CRIU', value: spreadOf(plain) }] },
    { ...part, value: spreadOf(ratios(saved, plain)) },
  ];
}

/** Each size for which there are memory and time. KRG_BENCH_MIB limits the sizes. */
export async function benchSaving(budgetMs: number): Promise<void> {
  const where = conditions();
  const endMs = performance.now() + budgetMs;
  const rows = await BenchLab.with(['--balance', 'off'], async (lab) => {
    const seen: Row[] = [];
    for (const [index, sizeMib] of SIZES_MIB.entries()) {
      const why = tooLarge(sizeMib);
      const leftMs = (endMs - performance.now()) / (SIZES_MIB.length - index);
      const { still, part } = aimsOf(sizeMib);
      if (why === undefined) seen.push(...(await measure(lab, sizeMib, performance.now() + leftMs)));
      else seen.push({ ...still, why }, { ...part, why });
    }
    return seen;
  });
  publish('saving', `${where}\n\nThe victim writes ${DIRTY_MB_S} MB/s at random; images go to memory.`, rows);
}
