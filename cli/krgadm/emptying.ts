// Has nodes emptied and keeps them so while something is done about them. Until they are empty an interrupt
// takes everything back.
import type { ExpelEvent__Output as ExpelEvent, ExpelRequest } from '../../proto';
import type { Refusal } from '../../proto/errors';
import { legacyRefusal } from '../../proto/errors';
import type { LocalAgent } from '../../commands/agent-client';
import type { Terminal } from '../../commands/command';

/** Which node, and whether it is to leave the cluster or all processes of the cluster go home. */
export type Wish = ExpelRequest & { readonly node: string };

export interface Emptied {
  /** Why they are not all empty, as far as it goes; undefined: they are. */
  readonly obstacle: string | undefined;
  /** The caller may not empty nodes, or somebody else does something about one of them. */
  readonly forbidden: Refusal | undefined;
  readonly isInterrupted: boolean;
  /** Which programs went to another node. */
  readonly moved: readonly ExpelEvent[];
}

/**
 * Has each of these wishes (`leave`, `home` or `hold`) done, says what goes where, and does `then` while the nodes
 * take nobody in; they do again when it has ended.
 */
export async function whileEmpty<T>(
  agent: LocalAgent,
  wishes: readonly Wish[],
  terminal: Terminal,
  then: (emptied: Emptied) => Promise<T>,
): Promise<T> {
  const release = new AbortController();
  let isEmpty = false;
  let isInterrupted = false;
  const moved: ExpelEvent[] = [];
  const interrupt = (): void => {
    if (isEmpty) return; // what is being done by now is not left half done
    process.off('SIGINT', interrupt); // a second one ends us at once, and the agents let go as well
    isInterrupted = true;
    terminal.print('no further moves begin; waiting for those under way\n');
    release.abort();
  };
  process.on('SIGINT', interrupt);
  try {
    const ends = await Promise.all(wishes.map((wish) => empty(agent, wish, terminal, release.signal, moved)));
    isEmpty = true;
    return await then({
      obstacle: obstacleIn(ends),
      forbidden: ends.find(isForbidden),
      isInterrupted,
      moved,
    });
  } finally {
    release.abort();
    process.off('SIGINT', interrupt);
  }
}

function isForbidden(end: number | Refusal): end is Refusal {
  return typeof end !== 'number' && (end.kind === 'not-permitted' || end.kind === 'busy');
}

function obstacleIn(ends: readonly (number | Refusal)[]): string | undefined {
  const stuck = ends.reduce<number>((sum, end) => sum + (typeof end === 'number' ? end : 0), 0);
  const sentences = new Set(ends.flatMap((end) => (typeof end === 'number' ? [] : [end.sentence])));
  if (stuck > 0) sentences.add(`${stuck} ${stuck === 1 ? 'process' : 'processes'} could not be moved`);
  return sentences.size === 0 ? undefined : [...sentences].join(', ');
}

// Resolves when nothing more can leave the node, with how many stay, or with why it was not emptied; the node
// goes on taking nobody in.
function empty(
  agent: LocalAgent,
  wish: Wish,
  terminal: Terminal,
  release: AbortSignal,
  moved: ExpelEvent[],
): Promise<number | Refusal> {
  let stuck = 0;
  return new Promise((resolve) => {
    const hear = (event: ExpelEvent): void => {
      if (event.pid !== 0 && event.target === '') stuck += 1;
      if (event.target !== '') moved.push(event);
      if (event.pid !== 0)
        terminal.print(
          `${event.pid} (${event.comm}) ${event.target === '' ? `stays: ${event.reason}` : `runs on ${event.target}`}\n`,
        );
      if (event.done) resolve(stuck);
    };
    void agent
      .expel(wish, hear, release)
      .then((ended) =>
        resolve(ended.ok ? legacyRefusal('failed', `${wish.node} was not emptied`) : ended.error),
      );
  });
}
