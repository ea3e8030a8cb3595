// Which nodes `krgadm nodes add` and `nodes del` are about, in Kerrighed's grammar: one of -n LIST, -c COUNT,
// -t TOTAL and -a. Pure.
import { ok, legacyRefuse, type Result } from '../../proto/errors';
import { parseNodeList, type NamedNode } from '../../proto/node-list';
import { isNodeId } from '../../proto/pid';

export interface NodeChoice {
  readonly nodes?: string;
  readonly count?: string;
  readonly total?: string;
  readonly all?: boolean;
}

/** A node as it is chosen from. */
export interface ChoosableNode extends NamedNode {
  readonly state: string;
}

/** What is waited for: these ids, or so many nodes online; undefined: nothing. */
export type Awaited = { readonly ids: readonly number[] } | { readonly online: number } | undefined;

const MAX_LIST_LENGTH = 4096;

/** Why the options do not choose; the words are Kerrighed's. */
export function choiceObstacle({ nodes, count, total, all }: NodeChoice): string | undefined {
  const given = [nodes, count, total, all === true ? 'all' : undefined].filter(
    (option) => option !== undefined,
  );
  if (given.length > 1)
    return 'Only one of --all, --count, --total or --nodes option is supported. Aborting.';
  if (given.length === 0)
    return 'One and only one of the options --nodes, --count, --total and --all must be used.';
  const number = count ?? total;
  return number === undefined || /^\d{1,5}$/.test(number)
    ? undefined
    : `${JSON.stringify(number)} is not a number of nodes.`;
}

/**
 * The nodes to remove, of all there are; `self` is the one that does it. Without `force` only nodes that are
 * online: others cannot be emptied.
 */
export function chooseRemoved<Node extends ChoosableNode>(
  choice: NodeChoice,
  nodes: readonly Node[],
  self: number,
  force: boolean,
): Result<readonly Node[]> {
  const online = nodes.filter(({ state }) => state === 'online');
  const others = online.filter(({ id }) => id !== self).sort((left, right) => right.id - left.id);
  if (choice.nodes !== undefined) {
    const named = parseNodeList(choice.nodes, nodes);
    if (!named.ok) return named;
    if (named.value.some(({ id }) => id === self))
      return legacyRefuse('failed', 'Unable to suppress current node.');
    const away = force ? undefined : named.value.find(({ state }) => state !== 'online');
    return away === undefined
      ? named
      : legacyRefuse('failed', `Unable to suppress node ${away.id} (must be 'online').`);
  }
  if (others.length === 0) return legacyRefuse('failed', 'No online node to remove.');
  if (choice.all === true) return ok(others);
  const count = choice.count === undefined ? online.length - Number(choice.total) : Number(choice.count);
  return count > others.length || count < 0
    ? legacyRefuse('failed', 'Not enough nodes to remove. Aborting.')
    : ok(others.slice(0, count));
}

/** What `nodes add` waits for; nodes that are not known yet are named by their ids. */
export function chooseAwaited(choice: NodeChoice, nodes: readonly ChoosableNode[]): Result<Awaited> {
  if (choice.nodes !== undefined) {
    const ids = readIds(choice.nodes);
    return ids === undefined
      ? legacyRefuse(
          'bad-input',
          `${JSON.stringify(choice.nodes.slice(0, 40))} is not a list of node ids; write ids and ranges such as 1,3-5`,
        )
      : ok({ ids });
  }
  if (choice.all === true) return ok(undefined);
  const online = nodes.filter(({ state }) => state === 'online').length;
  return ok({ online: choice.count === undefined ? Number(choice.total) : online + Number(choice.count) });
}

// Who is to come has no name yet that anybody here knows.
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
