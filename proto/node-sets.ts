// Node sets restrict the nodes on which a process may run: only the listed nodes (allow), or all except the
// listed nodes (deny). This module encodes, combines and formats the sets. capability-cgroup.ts stores them.
import { ok, refuse, type Result } from './errors';
import { isNodeId } from './pid';

/** Lists of node IDs. If both lists are given, a node must satisfy both. */
export interface NodeSets {
  /** The only nodes on which the process may run; undefined means all. Only an intersection can be empty. */
  readonly allow?: readonly number[] | undefined;
  /** The nodes on which the process may not run; undefined means none. Never empty. */
  readonly deny?: readonly number[] | undefined;
}

/** No restriction. */
export const ANYWHERE: NodeSets = {};

/** Whether a process with these sets may run on a node. */
export function mayRunOn({ allow, deny }: NodeSets, node: number): boolean {
  return (allow === undefined || allow.includes(node)) && deny?.includes(node) !== true;
}

/**
 * Combines the sets of processes that migrate together: a node must be allowed for every process. The
 * resulting `allow` may be empty.
 */
export function intersectNodeSets(sets: readonly NodeSets[]): NodeSets {
  // Fast path, because the scheduler calls this for every process four times a second.
  if (sets.every(({ allow, deny }) => allow === undefined && deny === undefined)) return ANYWHERE;
  const allow = sets.reduce<readonly number[] | undefined>(
    (joint, set) =>
      set.allow === undefined ? joint : (joint?.filter((node) => set.allow?.includes(node)) ?? set.allow),
    undefined,
  );
  const deny = [...new Set(sets.flatMap((set) => set.deny ?? []))].sort((left, right) => left - right);
  return { ...(allow === undefined ? {} : { allow }), ...(deny.length === 0 ? {} : { deny }) };
}

/**
 * Encodes node IDs as a hexadecimal bit mask. Uses BigInt, because the mask can have more bits than a double
 * holds.
 */
export function encodeNodes(nodes: readonly number[]): string {
  return nodes.reduce((mask, node) => mask | (1n << BigInt(node)), 0n).toString(16);
}

/** Decodes the result of `encodeNodes` into node IDs, in ascending order. */
export function decodeNodes(text: string): readonly number[] {
  const bits = [...BigInt(`0x${text}`).toString(2)].reverse();
  return bits.flatMap((bit, node) => (bit === '1' && isNodeId(node) ? [node] : []));
}

/**
 * Formats the sets as a verb phrase whose subject is the user, such as "allows only n2, n3 and denies n1".
 * Returns undefined if there is no restriction.
 */
export function formatNodeSets(
  { allow, deny }: NodeSets,
  nameOf: (node: number) => string,
): string | undefined {
  const list = (nodes: readonly number[]): string =>
    nodes.length === 0 ? 'no node' : nodes.map(nameOf).join(', ');
  const phrases = [
    ...(allow === undefined ? [] : [`allows only ${list(allow)}`]),
    ...(deny === undefined ? [] : [`denies ${list(deny)}`]),
  ];
  return phrases.length === 0 ? undefined : phrases.join(' and ');
}

/**
 * Replaces the allow or deny set. Refuses unknown nodes, and a change that would leave none of `clusterNodes`
 * allowed.
 *
 * @param spec a list of IDs such as `1,3`; or `all` (for allow) or `none` (for deny) to remove the set
 */
export function withNodes(
  sets: NodeSets,
  setName: 'allow' | 'deny',
  spec: string,
  clusterNodes: readonly number[],
): Result<NodeSets> {
  const unchanged: NodeSets = setName === 'allow' ? { deny: sets.deny } : { allow: sets.allow };
  const isNone = spec === (setName === 'allow' ? 'all' : 'none');
  const nodes = isNone ? [] : spec.split(',').map(Number);
  const unknownNode = nodes.find((node) => !clusterNodes.includes(node));
  if (unknownNode !== undefined) return refuse('unknown-node-argument', { node: String(unknownNode) });
  const ascending = [...new Set(nodes)].sort((left, right) => left - right);
  const changed = { ...unchanged, ...(isNone ? {} : { [setName]: ascending }) };
  if (!clusterNodes.some((node) => mayRunOn(changed, node))) return refuse('empty-node-set');
  return ok(changed);
}
