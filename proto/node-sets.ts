// The nodes on which a process may run, as people say it: only some (allow), or all but some (deny). How such
// sets are written down, joined and told; capability-cgroup.ts keeps them.
import { ok, refuse, type Result } from './errors';
import { isNodeId } from './pid';

/** Node ids; both may be given, and a node must pass both. */
export interface NodeSets {
  /** The only nodes it may run on; undefined: all. Never empty. */
  readonly allow?: readonly number[] | undefined;
  /** Nodes it may not run on; undefined: none. Never empty. */
  readonly deny?: readonly number[] | undefined;
}

/** Runs anywhere. */
export const ANYWHERE: NodeSets = {};

/** Whether a process with these sets may run on a node. */
export function mayRunOn({ allow, deny }: NodeSets, node: number): boolean {
  return (allow === undefined || allow.includes(node)) && deny?.includes(node) !== true;
}

/**
 * What holds for processes that move as one: each of them must be allowed. The joint `allow` may be empty.
 */
export function intersectNodeSets(sets: readonly NodeSets[]): NodeSets {
  // looked at for every process, four times a second
  if (sets.every(({ allow, deny }) => allow === undefined && deny === undefined)) return ANYWHERE;
  const allow = sets.reduce<readonly number[] | undefined>(
    (joint, set) =>
      set.allow === undefined ? joint : (joint?.filter((node) => set.allow?.includes(node)) ?? set.allow),
    undefined,
  );
  const deny = [...new Set(sets.flatMap((set) => set.deny ?? []))].sort((left, right) => left - right);
  return { ...(allow === undefined ? {} : { allow }), ...(deny.length === 0 ? {} : { deny }) };
}

/** A set as a number in base 16 with the bit of each node's id set: more bits than a double holds. */
export function encodeNodes(nodes: readonly number[]): string {
  return nodes.reduce((mask, node) => mask | (1n << BigInt(node)), 0n).toString(16);
}

/** The ids in what `encodeNodes` wrote, smallest first. */
export function decodeNodes(text: string): readonly number[] {
  const bits = [...BigInt(`0x${text}`).toString(2)].reverse();
  return bits.flatMap((bit, node) => (bit === '1' && isNodeId(node) ? [node] : []));
}

/**
 * Both sets in words that fit behind "its user": "allows only n2, n3 and denies n1"; undefined: there are
 * none.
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
 * The sets after one is changed: `spec` is a list of ids such as `1,3`, or `all` (of allow) or `none` (of
 * deny) for no such set. `known` are the nodes of the cluster; what would leave none of them is refused.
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
