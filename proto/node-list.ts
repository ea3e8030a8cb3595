// Parses the node names that users type: a single ID or name, or a list in Kerrighed's syntax, such as
// `1,3-5,n7`.
import { ok, refuse, type Refused, type Result } from './errors';
import { MAX_NODE, MIN_NODE, isNodeId } from './pid';

/**
 * The node properties that the parser needs. Callers may pass richer objects, which are returned as they are.
 */
export interface NamedNode {
  readonly id: number;
  readonly name: string;
}

const ID = /^\d+$/;
const RANGE = /^(\d+)-(\d+)$/;
/** Bounds the parsing work. No list typed by a user is this long. */
const MAX_LIST_LENGTH = 4096;

/**
 * Finds one node by ID or name. A number is always an ID, so that a node's name cannot hide another node's
 * ID.
 */
export function parseNode<T extends NamedNode>(text: string, nodes: readonly T[]): Result<T> {
  const item = text.trim();
  if (item === '') return refuse('missing-node-argument');
  return ID.test(item) ? byId(Number(item), nodes) : byName(item, nodes);
}

/** The properties of a node's status that `findByAddress` needs. */
export interface NodeWithAddress {
  readonly address: string;
  readonly worker?: boolean;
  /** `tasks` for a rootless agent. */
  readonly admission?: string;
}

/** Returns whether the node is neither a worker nor a rootless agent. */
export function isFullNode({ worker, admission }: NodeWithAddress): boolean {
  return worker !== true && admission !== 'tasks';
}

/**
 * Finds the only node with this address. A rootless agent chooses its own address, and could otherwise
 * receive the commands that a user means for another node.
 */
export function findByAddress<T extends NodeWithAddress>(text: string, nodes: readonly T[]): T | undefined {
  const found = nodes.filter((node) => node.address === text && node.admission !== 'tasks');
  return found.length === 1 ? found[0] : undefined;
}

/**
 * Returns the nodes in a list, in order and without duplicates. Items are separated by commas. An item is an
 * ID, a range of IDs such as `3-5`, or a name. A name takes precedence over a range, because a node may be
 * called `10-2`.
 */
export function parseNodeList<T extends NamedNode>(text: string, nodes: readonly T[]): Result<readonly T[]> {
  if (text.length > MAX_LIST_LENGTH) {
    return refuse('node-list-too-long', { length: text.length });
  }
  const found = new Map<number, T>();
  for (const raw of text.split(',')) {
    const item = raw.trim();
    if (item === '') return malformed(text);
    const part = parseItem(item, nodes);
    if (!part.ok) return part;
    for (const node of part.value) found.set(node.id, node);
  }
  return ok([...found.values()]);
}

function parseItem<T extends NamedNode>(item: string, nodes: readonly T[]): Result<readonly T[]> {
  const bounds = RANGE.exec(item);
  if (bounds !== null && !nodes.some((node) => node.name === item)) {
    return byRange(Number(bounds[1]), Number(bounds[2]), nodes);
  }
  const parsed = parseNode(item, nodes);
  return parsed.ok ? ok([parsed.value]) : parsed;
}

function byRange<T extends NamedNode>(low: number, high: number, nodes: readonly T[]): Result<readonly T[]> {
  if (!isNodeId(low)) return outOfRange(low);
  if (!isNodeId(high)) return outOfRange(high);
  if (low > high) return refuse('reversed-node-range', { first: low, last: high });
  const range: T[] = [];
  for (let id = low; id <= high; id += 1) {
    const node = byId(id, nodes);
    if (!node.ok) return node;
    range.push(node.value);
  }
  return ok(range);
}

function byId<T extends NamedNode>(id: number, nodes: readonly T[]): Result<T> {
  if (!isNodeId(id)) return outOfRange(id);
  const node = nodes.find((candidate) => candidate.id === id);
  return node === undefined ? refuse('unknown-node-id', { id, known: describeKnownNodes(nodes) }) : ok(node);
}

function byName<T extends NamedNode>(name: string, nodes: readonly T[]): Result<T> {
  const matches = nodes.filter((node) => node.name === name);
  const [only, second] = matches;
  if (only === undefined)
    return refuse('unknown-node-name', { name: quote(name), known: describeKnownNodes(nodes) });
  if (second !== undefined) {
    return refuse('ambiguous-node-name', { first: only.id, second: second.id, name: quote(name) });
  }
  return ok(only);
}

function outOfRange(id: number): Refused {
  return refuse('node-id-out-of-range', { id, min: MIN_NODE, max: MAX_NODE });
}

function malformed(text: string): Refused {
  return refuse('invalid-node-list', { value: quote(text) });
}

function describeKnownNodes(nodes: readonly NamedNode[]): string {
  if (nodes.length === 0) return 'none';
  const shown = nodes.slice(0, 8).map((node) => `${node.id} (${node.name})`);
  const rest = nodes.length - shown.length;
  return `${shown.join(', ')}${rest > 0 ? ` and ${rest} more` : ''}`;
}

// Truncates and escapes user input before it is echoed to a terminal.
function quote(text: string): string {
  const short = text.length > 40 ? `${text.slice(0, 40)}...` : text;
  return JSON.stringify(short);
}
