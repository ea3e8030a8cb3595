// Formats the hardware and software inventory of the nodes for `krgadm nodes status --long`. Each component
// has its own line, so that grep can select a node or a component type.
import type { Inventory__Output as Inventory } from '../../proto';
import { formatBytes } from './printable';
import { layoutTable, type TableColumn } from './table';

const COLUMNS: readonly TableColumn[] = ['NODE', 'PART', 'DESCRIPTION'].map((header) => ({
  header,
  align: 'left',
}));

/** Returns the inventory table, sorted by node ID. Components without a description are omitted. */
export function inventoryLines(
  inventories: readonly Inventory[],
  nodeName: (id: number) => string,
): string[] {
  const rows = [...inventories]
    .sort((a, b) => a.node - b.node)
    .flatMap((inventory) =>
      partsOf(inventory)
        .filter(([, description]) => description !== '')
        .map(([part, description]) => [nodeName(inventory.node), part, description]),
    );
  return rows.length === 0 ? [] : layoutTable(COLUMNS, rows);
}

function partsOf(inventory: Inventory): [string, string][] {
  const { machine, processor, cpus, memoryBytes, distribution, kernel, disks, gpus, networks } = inventory;
  return [
    ['machine', machine],
    ['processor', cpus > 0 ? `${cpus} x ${processor}` : processor],
    ['memory', memoryBytes > 0 ? formatBytes(memoryBytes) : ''],
    [
      'system',
      [distribution, kernel === '' ? '' : `Linux ${kernel}`].filter((field) => field !== '').join(', '),
    ],
    ...disks.map(({ name, kind, sizeBytes }): [string, string] => [
      'disk',
      `${name} ${formatBytes(sizeBytes)} ${kind}`.trimEnd(),
    ]),
    ...gpus.map((gpu): [string, string] => ['gpu', gpu]),
    ...networks.map(({ name, mbitPerS }): [string, string] => [
      'network',
      mbitPerS > 0 ? `${name} ${mbitPerS} Mbit/s` : name,
    ]),
  ];
}

/**
 * Returns a warning for each UID that has different user names on different nodes. Processes with such a UID
 * cannot migrate between those nodes.
 */
export function userMismatchWarnings(
  inventories: readonly Inventory[],
  nodeName: (id: number) => string,
): string[] {
  const nodesOf = new Map<number, Map<string, string[]>>();
  for (const { node, users } of inventories.toSorted((a, b) => a.node - b.node))
    for (const { uid, name } of users) {
      const names = nodesOf.get(uid) ?? new Map<string, string[]>();
      nodesOf.set(uid, names.set(name, [...(names.get(name) ?? []), nodeName(node)]));
    }
  return [...nodesOf]
    .filter(([, names]) => names.size > 1)
    .sort(([a], [b]) => a - b)
    .map(([uid, names]) => {
      const descriptions = [...names].map(([name, nodes]) => `${name} on ${nodes.join(', ')}`);
      return `user ${uid} is ${descriptions.join(' and ')}: processes of this user cannot migrate between these nodes`;
    });
}
