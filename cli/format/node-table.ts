// What krgadm says about nodes: Kerrighed's `1:online` lines, and a table with everything the agents know.
import type { NodeStatus__Output as NodeStatus } from '../../proto';
import { layoutTable, type TableColumn } from './table';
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

/**
 * One line per node, `id:state`, as `krgadm nodes status` of Kerrighed 3: scripts know two states, whatever
 * the failure detector calls the second.
 */
export function shortStatus(nodes: readonly NodeStatus[]): string[] {
  return byId(nodes).map((node) => `${node.id}:${node.state === 'online' ? 'online' : 'unreachable'}`);
}

/**
 * The table of `krgadm nodes status --long`. MEM is used/total; what is not known of a silent node is `-`.
 */
export function longStatus(nodes: readonly NodeStatus[]): string[] {
  return layoutTable(COLUMNS, byId(nodes).map(cells));
}

/** How many nodes take part. */
export function countOnline(nodes: readonly NodeStatus[]): number {
  return nodes.filter((node) => node.state === 'online').length;
}

/**
 * Whether it is no machine but the agent of a user without root: there are no processes to speak of, and it
 * is not the administrator's.
 */
export function isRootlessNode({ admission }: Pick<NodeStatus, 'admission'>): boolean {
  return admission === 'tasks';
}

/** Whether a node keeps its load from the one that was asked (`krgadm node quiet`); itself it knows it. */
export function hidesLoad({ admission, load, memFreeBytes, memTotalBytes }: NodeStatus): boolean {
  return admission === 'quiet' && load === 0 && memFreeBytes >= memTotalBytes - 2 ** 20; // told in MiB
}

function byId(nodes: readonly NodeStatus[]): NodeStatus[] {
  return [...nodes].sort((a, b) => a.id - b.id);
}

function cells(node: NodeStatus): string[] {
  const metrics = [
    node.load.toFixed(2),
    String(node.cpus),
    node.speed.toFixed(2),
    memory(node),
    String(node.guests),
    String(node.remoteCount),
  ];
  if (hidesLoad(node))
    metrics.splice(
      0,
      4,
      '-',
      String(node.cpus),
      node.speed.toFixed(2),
      `-/${formatBytes(node.memTotalBytes)}`,
    );
  // The last figures of a node that does not answer would pass for its present ones.
  const shown = node.state === 'online' ? metrics : metrics.map(() => '-');
  return [String(node.id), node.name, node.address, stateText(node), ...shown];
}

// One that takes nobody in, because it is being emptied for example, is online all the same: what runs there
// runs.
function stateText({ state, admission, untrusted }: NodeStatus): string {
  if (state !== 'online') return state;
  return admission !== 'open' && admission !== '' ? admission : untrusted ? 'untrusted' : state;
}

function memory(node: NodeStatus): string {
  const usedBytes = Math.max(0, node.memTotalBytes - node.memFreeBytes);
  return `${formatBytes(usedBytes)}/${formatBytes(node.memTotalBytes)}`;
}
