// Formats the output of `migrate --trace`: the steps of a migration, each with its node, its duration and its
// share of the total time.
import type { Step__Output as Step } from '../../proto';
import { layoutTable, type TableColumn } from './table';

const COLUMNS: readonly TableColumn[] = [
  { header: 'STEP', align: 'left' },
  { header: 'NODE', align: 'left' },
  { header: 'MS', align: 'right' },
  { header: 'SHARE', align: 'right' },
];

/**
 * Returns a table with a line per step, a line for the time between steps, and a line for `totalMs`. The
 * shares add up to the total, because the time during which a step overlapped another step is excluded from
 * the step's share.
 */
export function stepTable(
  steps: readonly Step[],
  totalMs: number,
  nodeName: (id: number) => string,
): string[] {
  const counted = steps.reduce((sum, step) => sum + step.ms - step.overlapMs, 0);
  const line = (name: string, node: string, ms: number, overlapMs = 0): string[] => [
    name,
    node,
    ms.toFixed(1),
    share(ms - overlapMs, totalMs),
  ];
  return layoutTable(COLUMNS, [
    ...steps.map((step) => line(step.name, nodeName(step.node), step.ms, step.overlapMs)),
    line('between', '-', Math.max(0, totalMs - counted)),
    line('total', '-', totalMs),
  ]);
}

function share(ms: number, totalMs: number): string {
  return totalMs > 0 ? `${((100 * ms) / totalMs).toFixed(1)}%` : '-';
}
