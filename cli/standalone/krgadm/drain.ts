// Drains nodes (migrates their processes away) and keeps the nodes closed to new processes while krgadm
// performs an operation such as a removal or a reboot. Ctrl-C before the drain has finished cancels the
// operation.
import type { DrainEvent__Output as ExpelEvent, DrainRequest } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import type { LocalAgent } from '../../in-agent/agent-client';
import type { Terminal } from '../../in-agent/command';
import { withProgress } from '../../in-agent/progress';
import { DrainProgress } from './drain-progress';

/**
 * A drain request for one named node. The flags select the kind of drain, for example for a node that leaves
 * the cluster, or to bring all processes of the cluster home.
 */
export type NodeDrainRequest = DrainRequest & { readonly node: string };

export interface DrainResult {
  /** The known reasons why the drain is incomplete, or undefined if all nodes were drained. */
  readonly obstacle: string | undefined;
  /**
   * Set if the caller is not permitted to drain nodes, or if another operation is in progress on one of the
   * nodes.
   */
  readonly forbidden: Refusal | undefined;
  readonly isInterrupted: boolean;
  /** The processes that migrated to another node. */
  readonly migrated: readonly ExpelEvent[];
}

/**
 * Sends the drain requests (each with `leavingCluster`, `allGoHome` or `cordon`), prints where each process
 * goes, and then runs `action` while the nodes admit no processes. The nodes admit processes again when
 * `action` has finished. `action` also runs after a failed or interrupted drain, and must check the result.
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
    // Ignore Ctrl-C once `action` has started, so that the operation is not left half done.
    if (isDrained) return;
    // A second Ctrl-C terminates krgadm immediately, and the agents then end the drains.
    process.off('SIGINT', interrupt);
    isInterrupted = true;
    terminal.print('interrupted; waiting for migrations in progress\n');
    release.abort();
  };
  process.on('SIGINT', interrupt);
  try {
    const progress = new DrainProgress(
      `draining ${requests.length === 1 ? requests[0]?.node : `${requests.length} nodes`}`,
    );
    const drains = requests.map((request) =>
      drainNode(agent, request, terminal, release.signal, (event) => {
        progress.record(request.node, event);
        if (event.target !== '') migrated.push(event);
      }),
    );
    const outcomes = await withProgress(terminal, progress.measure, Promise.all(drains));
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

// Drains one node. Resolves, when no more processes can leave, to the number of remaining processes, or to a
// refusal if the drain failed. The node admits no processes until `release` is aborted.
function drainNode(
  agent: LocalAgent,
  request: NodeDrainRequest,
  terminal: Terminal,
  release: AbortSignal,
  observe: (event: ExpelEvent) => void,
): Promise<number | Refusal> {
  let stuck = 0;
  return new Promise((resolve) => {
    const onEvent = (event: ExpelEvent): void => {
      if (event.pid !== 0 && event.target === '') stuck += 1;
      observe(event);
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
