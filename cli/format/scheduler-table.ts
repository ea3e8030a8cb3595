// Formats the output of `krgadm scheduler show`: the effective policy, node speeds and tuning parameters
// (knobs), each with the reason for its value.
import type { NodeScheduler__Output as NodeScheduler } from '../../proto';
import { printable } from './printable';
import { layoutTable, type TableColumn } from './table';

const COLUMNS: readonly TableColumn[] = ['NAME', 'VALUE', 'DEFAULT', 'REASON'].map((header) => ({
  header,
  align: 'left',
}));

/** Returns one table for each group of nodes with identical settings. Usually all nodes form one group. */
export function schedulerText(nodes: readonly NodeScheduler[]): string {
  const groups = new Map<string, NodeScheduler[]>();
  for (const node of nodes) {
    const key = JSON.stringify([node.policy, node.balance, node.knobs.map(({ value }) => value)]);
    groups.set(key, [...(groups.get(key) ?? []), node]);
  }
  return [...groups.values()].map(groupText).join('\n');
}

function groupText(nodes: readonly NodeScheduler[]): string {
  const [first] = nodes;
  if (first === undefined) return '';
  const rows = [
    [
      'policy',
      first.policy,
      'balance',
      first.balance ? 'automatic migration is on' : 'automatic migration is off: krgadm cluster start',
    ],
    ...nodes.map(({ name, speed, speedReason }) => [`speed of ${name}`, speed.toFixed(2), '', speedReason]),
    ...first.knobs.map(({ name, value, defaultValue, reason }) => [name, value, defaultValue, reason]),
  ];
  return `${[`${printable(nodes.map(({ name }) => name).join(', '))}:`, ...layoutTable(COLUMNS, rows)].join('\n')}\n`;
}
