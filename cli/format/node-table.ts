// Formats the output of `krgadm nodes status`: the default table, and the detailed table for `--long`.
import type { NodeStatus__Output as NodeStatus } from '../../proto';
import { layoutTable, type TableColumn, type TableOptions } from './table';
import { formatBytes } from './printable';

const right = (header: string): TableColumn => ({ header, align: 'right' });
const left = (header: string): TableColumn => ({ header, align: 'left' });

const COLUMNS: readonly TableColumn[] = [
  right('ID'),
  left('NAME'),
  left('ADDRESS'),
  left('STATE'),
  right('LOAD'),
  right('CPUS'),
  right('SPEED'),
  right('MEM'),
  right('GUESTS'),
  right('REMOTE'),
];

const SHORT_COLUMNS: readonly TableColumn[] = [
  left('NAME'),
  left('STATE'),
  right('ID'),
  right('CPUS'),
  right('LOAD'),
  right('MEM'),
  right('GUESTS'),
  right('REMOTE'),
];

/**
 * Returns the default table of `krgadm nodes status`. As in `kubectl get nodes`, the STATE cell is the state
 * followed by any restrictions, such as `online,draining`, so a script can test for `online`.
 */
export function shortStatus(nodes: readonly NodeStatus[], options?: TableOptions): string[] {
  const rows = byId(nodes).map((node) => {
    const { cpus, load, mem, guests, remote } = metricsOf(node);
    const state = [node.state, admissionOf(node) ?? [], rolesOf(node)].flat().join(',');
    return [node.name, state, String(node.id), cpus, load, mem, guests, remote];
  });
  return layoutWithResources(SHORT_COLUMNS, rows, nodes, options);
}

/**
 * Returns the table of `krgadm nodes status --long`. MEM is used/total. The metrics of a node that is not
 * online are shown as `-`.
 */
export function longStatus(nodes: readonly NodeStatus[], options?: TableOptions): string[] {
  return layoutWithResources(COLUMNS, byId(nodes).map(cells), nodes, options);
}

// Appends the columns GPUS (in use/total) and LABELS, if any node has a GPU or a label.
function layoutWithResources(
  columns: readonly TableColumn[],
  rows: readonly string[][],
  nodes: readonly NodeStatus[],
  options: TableOptions | undefined,
): string[] {
  if (nodes.every(({ gpus, labels }) => gpus === 0 && labels.length === 0))
    return layoutTable(columns, rows, options);
  const extended = byId(nodes).map(({ state, gpus, gpusInUse, labels }, index) => [
    ...(rows[index] ?? []),
    gpus === 0 ? '-' : `${state === 'online' ? gpusInUse : '-'}/${gpus}`,
    labels.join(',') || '-',
  ]);
  return layoutTable([...columns, right('GPUS'), left('LABELS')], extended, options);
}

export function countOnline(nodes: readonly NodeStatus[]): number {
  return nodes.filter((node) => node.state === 'online').length;
}

/**
 * Returns whether the node is a rootless agent (`krgd --user`) instead of a whole machine. Such a node runs
 * only tasks (JavaScript programs that migrate without CRIU), and belongs to a user, not to the
 * administrator.
 */
export function isRootlessNode({ admission }: Pick<NodeStatus, 'admission'>): boolean {
  return admission === 'tasks';
}

/**
 * Returns whether a node hides its load (`krgadm node quiet`) from the agent that was queried. A quiet node
 * reports zero load and all memory free to its peers, but the node's own agent returns the real values.
 */
export function hidesLoad({ admission, load, memFreeBytes, memTotalBytes }: NodeStatus): boolean {
  // Free memory may be up to 1 MiB below the total, because nodes report memory in whole MiB.
  return admission === 'quiet' && load === 0 && memFreeBytes >= memTotalBytes - 2 ** 20;
}

function byId(nodes: readonly NodeStatus[]): NodeStatus[] {
  return nodes.toSorted((a, b) => a.id - b.id);
}

function cells(node: NodeStatus): string[] {
  const { load, cpus, speed, mem, guests, remote } = metricsOf(node);
  const state = [admissionOf(node) ?? node.state, ...rolesOf(node)].join(',');
  return [String(node.id), node.name, node.address, state, load, cpus, speed, mem, guests, remote];
}

type Metrics = Record<'load' | 'cpus' | 'speed' | 'mem' | 'guests' | 'remote', string>;

function metricsOf(node: NodeStatus): Metrics {
  // Hide the last known metrics of an unresponsive node, because they would be mistaken for current values.
  if (node.state !== 'online')
    return { load: '-', cpus: '-', speed: '-', mem: '-', guests: '-', remote: '-' };
  return {
    load: hidesLoad(node) ? '-' : node.load.toFixed(2),
    cpus: String(node.cpus),
    speed: node.speed.toFixed(2),
    mem: hidesLoad(node) ? `-/${formatBytes(node.memTotalBytes)}` : memory(node),
    guests: String(node.guests),
    remote: String(node.remoteCount),
  };
}

// Returns the restriction of an online node, such as `draining`. The processes of such a node keep running.
function admissionOf({ state, admission }: NodeStatus): string | undefined {
  return state === 'online' && admission !== 'open' && admission !== '' ? admission : undefined;
}

const rolesOf = ({ worker }: NodeStatus): string[] => (worker ? ['worker'] : []);

function memory(node: NodeStatus): string {
  const usedBytes = Math.max(0, node.memTotalBytes - node.memFreeBytes);
  return `${formatBytes(usedBytes)}/${formatBytes(node.memTotalBytes)}`;
}
