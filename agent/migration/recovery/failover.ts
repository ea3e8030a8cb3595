// Units of this home whose host has died: those that are to survive it are begun again from their last save, on the
// best node that takes them.
import type { Coordinator } from '../home/coordinator';
import type { CheckpointRecord } from '../../platform/daemon/record-store';
import type { RemoteTree } from '../trees/remote-tree';
import type { AgentContext } from '../../context';

const INITIAL_BACKOFF_MS = 5000;
const MAX_BACKOFF_MS = 600_000;

/** From one save. */
interface RestartBackoff {
  readonly checkpoint: CheckpointRecord;
  readonly backoffMs: number;
  /** On performance.now()'s clock; infinite while one is under way. */
  readonly nextMs: number;
}

/** The node with the most room of those that are fit, by number. */
type NodeChooser = (isEligible: (node: number) => boolean) => number | undefined;

export class Failover {
  private readonly backoffs = new WeakMap<RemoteTree, RestartBackoff>();
  private readonly unrecoverable = new WeakSet<RemoteTree>();

  constructor(
    private readonly agent: Pick<AgentContext, 'remoteTrees' | 'journal' | 'log' | 'peers'>,
    private readonly coordinator: Pick<Coordinator, 'restartFromCheckpoint'>,
    private readonly chooseNode: NodeChooser,
  ) {}

  /**
   * Whether the unit is being begun again, or will be: asked as long as it has no body. False: it has ended with that.
   * One that brings down whoever runs it comes back later and later, until it has been saved anew.
   */
  tryRestart(tree: RemoteTree, reason: string): boolean {
    const { pid, pids: processes, checkpoint } = tree.record;
    if (checkpoint?.survives !== true || !processes.includes(pid) || this.unrecoverable.has(tree))
      return false;
    if (this.agent.remoteTrees.locate(pid).migrating) return true; // it was just being saved, which fails soon
    const earlier = this.backoffs.get(tree);
    const isFirst = earlier?.checkpoint.directory !== checkpoint.directory;
    if (!isFirst && performance.now() < earlier.nextMs) return true;
    const backoffMs = isFirst ? INITIAL_BACKOFF_MS : Math.min(2 * earlier.backoffMs, MAX_BACKOFF_MS);
    this.backoffs.set(tree, { checkpoint, backoffMs, nextMs: Infinity });
    this.restartOnBestNode(tree, checkpoint, reason)
      .catch((error: unknown) =>
        this.agent.log.error({ pid, error: String(error) }, 'cannot restart the job'),
      )
      .finally(() =>
        this.backoffs.set(tree, { checkpoint, backoffMs, nextMs: performance.now() + backoffMs }),
      );
    return true;
  }

  private async restartOnBestNode(
    tree: RemoteTree,
    checkpoint: CheckpointRecord,
    reason: string,
  ): Promise<void> {
    const { journal, peers } = this.agent;
    const { pid, comm, node } = tree.record;
    journal.add(
      'error',
      `${pid} (${comm}) was lost on ${peers.name(node)}, restarting from checkpoint version ${checkpoint.version}: ${reason}`,
    );
    const tried = new Set<number>();
    let lastError = 'no node is available';
    for (;;) {
      const id = this.chooseNode((item) => !tried.has(item));
      const target = peers.nodes.find((item) => item.id === id);
      tree.problem =
        target === undefined
          ? `lost on ${peers.name(node)}; no node accepts the restart, retrying: ${lastError}`
          : `lost on ${peers.name(node)}; restarting on ${target.name}`;
      if (target === undefined) return;
      tried.add(target.id);
      const restarted = await this.coordinator.restartFromCheckpoint(
        pid,
        target,
        `lost on ${peers.name(node)}`,
      );
      if (!restarted.ok && restarted.error.kind === 'not-found') this.unrecoverable.add(tree);
      if (restarted.ok || restarted.error.kind === 'not-found' || tree.isJoined) return;
      lastError = restarted.error.message;
    }
  }
}
