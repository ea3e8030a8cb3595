// The labels and GPUs that a node advertises, and the limits that krg.toml and gossip share. Pure functions.
// See docs/design/gpus-and-labels.md.
import { ok, refuse, type Result } from './errors';
import { intersectNodeSets, mayRunOn, type NodeSets } from './node-sets';

export const LABEL_PATTERN = /^[A-Za-z0-9][\w.-]{0,31}$/;
export const MAX_LABELS = 16;
export const MAX_GPUS = 64;

export interface NodeResources {
  readonly labels: readonly string[];
  /** The number of GPUs, including those that jobs hold. */
  readonly gpus: number;
}

export const NO_RESOURCES: NodeResources = { labels: [], gpus: 0 };

/**
 * Narrows `sets` to the nodes that have all labels and at least as many GPUs as `wanted`.
 *
 * @param nodes the resources of every node, including the nodes that are down
 * @returns a refusal of kind `bad-input` if no node remains
 */
export function requireResources(
  sets: NodeSets,
  wanted: NodeResources,
  nodes: readonly (NodeResources & { readonly id: number })[],
): Result<NodeSets> {
  if (wanted.labels.length === 0 && wanted.gpus === 0) return ok(sets);
  const known = [...new Set(nodes.flatMap(({ labels }) => labels))].sort();
  const unknown = wanted.labels.find((label) => !known.includes(label));
  if (unknown !== undefined) return refuse('unknown-label', { label: JSON.stringify(unknown), known });
  const labeled = nodes.filter(
    ({ id, labels }) => mayRunOn(sets, id) && wanted.labels.every((label) => labels.includes(label)),
  );
  if (labeled.length === 0 && wanted.labels.length > 0)
    return refuse('labels-impossible', { labels: wanted.labels.join(' and ') });
  const allow = labeled.filter(({ gpus }) => gpus >= wanted.gpus).map(({ id }) => id);
  return allow.length > 0
    ? ok(intersectNodeSets([sets, { allow }]))
    : refuse('gpus-impossible', {
        wanted: wanted.gpus,
        most: Math.max(0, ...labeled.map(({ gpus }) => gpus)),
      });
}
