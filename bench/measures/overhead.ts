// Benchmark: two costs of krg other than downtime. Measures the CPU speed of a process on a remote node, and
// the time to drain a node.
import { formatSpread, spreadOf, formatTable, type Spread } from '../report/format';
import { BenchLab } from './lab';
import { repeatUntil } from './migrations';
import { measureGuestSpeed } from './overhead-guest';
import { measureDrainTimes, type DrainTimes } from './overhead-drain';
import { describeConditions, publish } from '../report/results';
import type { Row } from '../report/rows';

interface ReportSection {
  readonly text: string;
  readonly rows: readonly Row[];
}

async function measureRemoteSpeed(lab: BenchLab): Promise<ReportSection> {
  const { local, migrated, ratio } = await measureGuestSpeed(lab);
  const text = formatTable(
    ['the same CPU-bound work on n2, ms', ''],
    [
      ['started on n2', formatSpread(local)],
      ['migrated to n2', formatSpread(migrated)],
      ['speed relative to local', formatSpread(ratio)],
    ],
  );
  return {
    text,
    rows: [
      {
        what: 'speed of a migrated CPU-bound program, relative to local',
        unit: '',
        target: { kind: 'within', value: 1, off: 0.01 },
        value: ratio,
      },
    ],
  };
}

async function measureDrain(lab: BenchLab, endMs: number): Promise<ReportSection> {
  const rounds = await repeatUntil(endMs, () => measureDrainTimes(lab));
  const seconds = (method: keyof DrainTimes): Spread => spreadOf(rounds.map((round) => round[method]));
  const row: Row = {
    what: 'draining 50 small processes',
    unit: 's',
    target: { kind: 'at most', value: 2.5 },
    value: seconds('expel'),
    peers: [{ name: 'plain CRIU, sequential', value: seconds('plain') }],
  };
  return {
    text: formatTable(
      ['draining 50 small processes', 's'],
      [
        ['krgadm nodes expel', formatSpread(seconds('expel'))],
        ['migrate, sequential', formatSpread(seconds('migrate'))],
        ['plain CRIU on one node, sequential', formatSpread(seconds('plain'))],
      ],
    ),
    rows: [row],
  };
}

/** Runs both measurements in one lab. */
export async function benchOverhead(budgetMs: number): Promise<void> {
  const runConditions = describeConditions();
  const endMs = performance.now() + budgetMs;
  await BenchLab.with(['--balance', 'off'], async (lab) => {
    const parts = [await measureRemoteSpeed(lab), await measureDrain(lab, endMs)];
    publish(
      'overhead',
      [runConditions, ...parts.map(({ text }) => text)].join('\n\n'),
      parts.flatMap(({ rows }) => rows),
    );
  });
}
