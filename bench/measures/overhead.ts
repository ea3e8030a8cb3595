// What krg costs besides the gap: running elsewhere, and emptying a node.
import { shown, spreadOf, table, type Spread } from '../report/figures';
import { BenchLab } from './lab';
import { repeat } from './moves';
import { bodySpeed } from './overhead-body';
import { emptyings, type Emptyings } from './overhead-empty';
import { conditions, publish } from '../report/results';
import type { Row } from '../report/rows';

interface Part {
  readonly text: string;
  readonly rows: readonly Row[];
}

async function running(lab: BenchLab): Promise<Part> {
  const { native, moved, ratio } = await bodySpeed(lab);
  const text = table(
    ['the same CPU-bound work on n2, ms', ''],
    [
      ['started there', shown(native)],
      ['moved there', shown(moved)],
      ['speed against native', shown(ratio)],
    ],
  );
  return {
    text,
    rows: [
      {
        what: 'speed of a moved CPU-bound program against native',
        unit: '',
        target: { kind: 'within', value: 1, off: 0.01 },
        value: ratio,
      },
    ],
  };
}

async function emptying(lab: BenchLab, endMs: number): Promise<Part> {
  const rounds = await repeat(endMs, () => emptyings(lab));
  const seconds = (how: keyof Emptyings): Spread => spreadOf(rounds.map((round) => round[how]));
  const row: Row = {
    what: '50 small processes off a node',
    unit: 's',
    target: { kind: 'at most', value: 2.5 },
    value: seconds('expel'),
    peers: [{ name: 'plain CRIU, one after another', value: seconds('plain') }],
  };
  return {
    text: table(
      ['50 small processes off a node', 's'],
      [
        ['krgadm nodes expel', shown(seconds('expel'))],
        ['migrate, one after another', shown(seconds('migrate'))],
        ['plain CRIU on one host, one after another', shown(seconds('plain'))],
      ],
    ),
    rows: [row],
  };
}

/** One lab for both. */
export async function benchOverhead(budgetMs: number): Promise<void> {
  const where = conditions();
  const endMs = performance.now() + budgetMs;
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    const parts = [await running(lab), await emptying(lab, endMs)];
    publish(
      'overhead',
      [where, ...parts.map(({ text }) => text)].join('\n\n'),
      parts.flatMap(({ rows }) => rows),
    );
  });
}
