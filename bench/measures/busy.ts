// The gap of a program that works all the time and has much memory (bench/victims/busy.py), beside plain CRIU.
import { criuOf, plainScript } from '../peers/plain-criu';
import { shown, spreadOf, table } from '../report/figures';
import type { Holes } from '../report/holes';
import { conditions, publish } from '../report/results';
import type { Row } from '../report/rows';
import { GapVictim } from './gap-victim';
import { BenchLab, victimPath } from './lab';
import { hop, repeat, tooLarge, warm } from './moves';

const PROGRAM = `/usr/bin/python3 ${victimPath('busy.py')}`;

const SIZES = [
  { sizeMib: 1024, mostMs: 80 },
  { sizeMib: 4096, mostMs: 130 },
] as const;

function aim({ sizeMib, mostMs }: (typeof SIZES)[number]): Row {
  return {
    what: `gap of a busy program, ${sizeMib / 1024} GiB`,
    unit: 'ms',
    target: { kind: 'at most', value: mostMs },
  };
}

/** The rows without their figures. */
export const busyAims: readonly Row[] = SIZES.map(aim);

async function measure(
  lab: BenchLab,
  sizeMib: number,
  endMs: number,
): Promise<Record<'krg' | 'plain', Holes[]>> {
  await warm(lab, lab.compile('gap'), sizeMib);
  const moved = await GapVictim.start(lab, PROGRAM, { sizeMib });
  const krg = await repeat(endMs, (round) =>
    moved.during(async () => void (await hop(lab, moved.pid, round))),
  );
  await moved.end();
  const still = await GapVictim.start(lab, PROGRAM, { sizeMib });
  const script = plainScript(await criuOf(lab, 'n1'), [still.pid]);
  const plain = await repeat(endMs, () => still.during(async () => void (await lab.shell('n1', script))));
  await still.end();
  return { krg, plain };
}

/** Each size for which there is memory. */
export async function benchBusy(budgetMs: number): Promise<void> {
  const where = conditions();
  const endMs = performance.now() + budgetMs;
  const rows: Row[] = [];
  const lines: string[][] = [];
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    for (const size of SIZES) {
      const why = tooLarge(size.sizeMib);
      if (why !== undefined) {
        rows.push({ ...aim(size), why });
        continue;
      }
      const { krg, plain } = await measure(lab, size.sizeMib, endMs);
      const value = spreadOf(krg.map((holes) => holes.longestMs));
      const peer = { name: 'plain CRIU', value: spreadOf(plain.map((holes) => holes.longestMs)) };
      rows.push({ ...aim(size), value, peers: [peer] });
      lines.push([`${size.sizeMib} MiB`, shown(value), shown(spreadOf(krg.map((holes) => holes.secondMs)))]);
    }
  });
  publish('busy', `${where}\n\n${table(['memory', 'longest hole, ms', 'second longest'], lines)}`, rows);
}
