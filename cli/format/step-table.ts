// The steps of a move as a table: what took how long where, and which part of the whole that was.
import type { Step__Output as Step } from '../../proto';
import { layoutTable, type TableColumn } from './table';

const COLUMNS: readonly TableColumn[] = [
  { header: 'STEP', align: 'left' },
  { header: 'NODE', align: 'left' },
  { header: 'MS', align: 'right' },
  { header: 'SHARE', align: 'right' },
];

/**
 * A line for each step, one for what lies between them, and one for the whole of `totalMs`. The shares add up
 * to it: of a step that ran beside another only what it took longer counts.
 */
export function stepTable(
  steps: readonly Step[],
  totalMs: number,
  nodeName: (id: number) => string,
): string[] {
  const counted = steps.reduce((sum, step) => sum + step.ms - step.overlapMs, 0);
  const line = (name: string, node: string, ms: number, besideMs = 0): string[] => [
    name,
    node,
    ms.toFixed(1),
    share(ms - besideMs, totalMs),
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
