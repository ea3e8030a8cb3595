// Formats the output of `krgadm nodes status`: Kerrighed's short `1:online` lines, and the detailed table for
// `--long`.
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
 * Returns one `id:state` line per node, like `krgadm nodes status` of Kerrighed 3. Scripts expect only two
 * states, so every failure detector state other than online is printed as unreachable.
 */
export function shortStatus(nodes: readonly NodeStatus[]): string[] {
  return byId(nodes).map((node) => `${node.id}:${node.state === 'online' ? 'online' : 'unreachable'}`);
}

/**
 * Returns the table of `krgadm nodes status --long`. MEM is used/total. The metrics of a node that is not
 * online are shown as `-`.
 */
export function longStatus(nodes: readonly NodeStatus[]): string[] {
  return layoutTable(COLUMNS, byId(nodes).map(cells));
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
  // Hide the last known metrics of an unresponsive node, because they would be mistaken for current values.
  const shown = node.state === 'online' ? metrics : metrics.map(() => '-');
  return [String(node.id), node.name, node.address, stateText(node), ...shown];
}

// Returns the STATE cell. A node that restricts new guests, for example during a drain, shows its admission
// mode. Such a node is still online, and its processes keep running.
function stateText({ state, admission, untrusted }: NodeStatus): string {
  if (state !== 'online') return state;
  return admission !== 'open' && admission !== '' ? admission : untrusted ? 'untrusted' : state;
}

function memory(node: NodeStatus): string {
  const usedBytes = Math.max(0, node.memTotalBytes - node.memFreeBytes);
  return `${formatBytes(usedBytes)}/${formatBytes(node.memTotalBytes)}`;
}
