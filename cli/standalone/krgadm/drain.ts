// Has nodes emptied and keeps them so while something is done about them. Until they are empty an interrupt
// takes everything back.
import type { DrainEvent__Output as ExpelEvent, DrainRequest } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import type { LocalAgent } from '../../in-agent/agent-client';
import type { Terminal } from '../../in-agent/command';

/** Which node, and whether it is to leave the cluster or all processes of the cluster go home. */
export type NodeDrainRequest = DrainRequest & { readonly node: string };

export interface DrainResult {
  /** Why they are not all empty, as far as it goes; undefined: they are. */
  readonly obstacle: string | undefined;
  /** The caller may not empty nodes, or somebody else does something about one of them. */
  readonly forbidden: Refusal | undefined;
  readonly isInterrupted: boolean;
  /** Which programs went to another node. */
  readonly migrated: readonly ExpelEvent[];
}

/**
 * Has each of these wishes (`leave`, `home` or `hold`) done, says what goes where, and does `then` while the nodes
 * take nobody in; they do again when it has ended.
 */
export async function whileDrained<T>(
  agent: LocalAgent,
  requests: readonly NodeDrainRequest[],
  terminal: Terminal,
  action: (result: DrainResult) => Promise<T>,
): Promise<T> {
  const release = new AbortController();
  let isDrained = false;
  let isInterrupted = false;
  const migrated: ExpelEvent[] = [];
  const interrupt = (): void => {
    if (isDrained) return; // what is being done by now is not left half done
    process.off('SIGINT', interrupt); // a second one ends us at once, and the agents let go as well
    isInterrupted = true;
    terminal.print('interrupted; waiting for migrations in progress\n');
    release.abort();
  };
  process.on('SIGINT', interrupt);
  try {
    const outcomes = await Promise.all(
      requests.map((request) => drainNode(agent, request, terminal, release.signal, migrated)),
    );
    isDrained = true;
    return await action({
      obstacle: summarizeObstacles(outcomes),
      forbidden: outcomes.find(isForbidden),
      isInterrupted,
      migrated,
    });
  } finally {
    release.abort();
    process.off('SIGINT', interrupt);
  }
}

function isForbidden(outcome: number | Refusal): outcome is Refusal {
  return typeof outcome !== 'number' && (outcome.kind === 'not-permitted' || outcome.kind === 'busy');
}

function summarizeObstacles(outcomes: readonly (number | Refusal)[]): string | undefined {
  const stuck = outcomes.reduce<number>(
    (sum, outcome) => sum + (typeof outcome === 'number' ? outcome : 0),
    0,
  );
  const messages = new Set(
    outcomes.flatMap((outcome) => (typeof outcome === 'number' ? [] : [outcome.message])),
  );
  if (stuck > 0) messages.add(`${stuck} ${stuck === 1 ? 'process' : 'processes'} could not be migrated`);
  return messages.size === 0 ? undefined : [...messages].join(', ');
}

// Resolves when nothing more can leave the node, with how many stay, or with why it was not emptied; the node
// goes on taking nobody in.
function drainNode(
  agent: LocalAgent,
  request: NodeDrainRequest,
  terminal: Terminal,
  release: AbortSignal,
  migrated: ExpelEvent[],
): Promise<number | Refusal> {
  let stuck = 0;
  return new Promise((resolve) => {
    const onEvent = (event: ExpelEvent): void => {
      if (event.pid !== 0 && event.target === '') stuck += 1;
      if (event.target !== '') migrated.push(event);
      if (event.pid !== 0)
        terminal.print(
          `${event.pid} (${event.comm}) ${event.target === '' ? `not migrated: ${event.reason}` : `migrated to ${event.target}`}\n`,
        );
      if (event.done) resolve(stuck);
    };
    void agent
      .drain(request, onEvent, release)
      .then((ended) =>
        resolve(ended.ok ? refusal('drain-ended-early', { node: request.node }) : ended.error),
      );
  });
}
