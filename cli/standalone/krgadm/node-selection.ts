// Interprets the node selection of `krgadm nodes add` and `krgadm nodes del`, in Kerrighed's syntax: exactly
// one of -n LIST, -c COUNT, -t TOTAL and -a. This module does no I/O.
import { ok, refusal, refuse, type Refusal, type Result } from '../../../proto/errors';
import { parseNodeList, type NamedNode } from '../../../proto/node-list';
import { isNodeId } from '../../../proto/pid';

export interface NodeSelection {
  readonly nodes?: string;
  readonly count?: string;
  readonly total?: string;
  readonly all?: boolean;
}

/** The fields of a node that the selection needs. */
export interface SelectableNode extends NamedNode {
  readonly state: string;
}

/** The condition to wait for: specific node IDs, or a number of online nodes. Undefined means no wait. */
export type AwaitedNodes = { readonly ids: readonly number[] } | { readonly online: number } | undefined;

const MAX_LIST_LENGTH = 4096;

/**
 * Returns a refusal in Kerrighed's wording if the options are not a valid selection, otherwise
 * undefined.
 */
export function validateSelection({ nodes, count, total, all }: NodeSelection): Refusal | undefined {
  const given = [nodes, count, total, all === true ? 'all' : undefined].filter(
    (option) => option !== undefined,
  );
  if (given.length > 1) return refusal('conflicting-node-selection');
  if (given.length === 0) return refusal('missing-node-selection');
  const number = count ?? total;
  return number === undefined || /^\d{1,5}$/.test(number)
    ? undefined
    : refusal('invalid-node-count', { count: JSON.stringify(number) });
}

/**
 * Selects the nodes to remove. `self` is the ID of the node that performs the removal. Without `force`, only
 * online nodes can be selected, because other nodes cannot be drained.
 */
export function selectNodesToRemove<Node extends SelectableNode>(
  selection: NodeSelection,
  nodes: readonly Node[],
  self: number,
  force: boolean,
): Result<readonly Node[]> {
  const online = nodes.filter(({ state }) => state === 'online');
  const peers = online.filter(({ id }) => id !== self).sort((left, right) => right.id - left.id);
  if (selection.nodes !== undefined) {
    const named = parseNodeList(selection.nodes, nodes);
    if (!named.ok) return named;
    if (named.value.some(({ id }) => id === self)) return refuse('remove-first-node');
    const offline = force ? undefined : named.value.find(({ state }) => state !== 'online');
    return offline === undefined ? named : refuse('remove-offline-node', { name: offline.name });
  }
  if (peers.length === 0) return refuse('no-node-to-remove');
  if (selection.all === true) return ok(peers);
  const count =
    selection.count === undefined ? online.length - Number(selection.total) : Number(selection.count);
  return count > peers.length || count < 0 ? refuse('too-few-nodes-to-remove') : ok(peers.slice(0, count));
}

/**
 * Returns the condition for which `krgadm nodes add` waits. A node list must consist of IDs, because the
 * nodes may not have joined yet.
 */
export function selectAwaitedNodes(
  selection: NodeSelection,
  nodes: readonly SelectableNode[],
): Result<AwaitedNodes> {
  if (selection.nodes !== undefined) {
    const ids = readIds(selection.nodes);
    return ids === undefined
      ? refuse('invalid-node-id-list', { list: JSON.stringify(selection.nodes.slice(0, 40)) })
      : ok({ ids });
  }
  if (selection.all === true) return ok(undefined);
  const online = nodes.filter(({ state }) => state === 'online').length;
  return ok({
    online: selection.count === undefined ? Number(selection.total) : online + Number(selection.count),
  });
}

// Parses a list of node IDs and ranges, or returns undefined if the list is invalid. Names are not accepted,
// because the names of nodes that have not joined are unknown.
function readIds(list: string): number[] | undefined {
  if (list.length > MAX_LIST_LENGTH) return undefined;
  const ids = new Set<number>();
  for (const item of list.split(',')) {
    const [, low, high] = /^\s*(\d{1,5})(?:-(\d{1,5}))?\s*$/.exec(item) ?? [];
    const [first, last] = [Number(low), Number(high ?? low)];
    if (!isNodeId(first) || !isNodeId(last) || last < first) return undefined;
    for (let id = first; id <= last; id += 1) ids.add(id);
  }
  return [...ids].sort((left, right) => left - right);
}
