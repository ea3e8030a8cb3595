// Failover for process trees whose remote node has failed. Runs on the home node, where the trees started. A
// tree that was started with `--survive` restarts from its latest checkpoint, on the best node that accepts
// the tree.
import { formatRefusal } from '../../../proto/errors';
import type { Coordinator } from '../home/coordinator';
import {
  allowsFailover,
  describeCheckpoint,
  type CheckpointRecord,
} from '../../platform/daemon/record-store';
import type { RemoteTree } from '../trees/remote-tree';
import type { AgentContext } from '../../context';

const INITIAL_BACKOFF_MS = 5000;
const MAX_BACKOFF_MS = 600_000;
/** A job that needs more memory than any node has, or that kills itself, would otherwise restart forever. */
export const MAX_RESTARTS_AFTER_KILLS = 3;

/** The backoff state of the restart attempts from one checkpoint. */
interface RestartBackoff {
  readonly checkpoint: CheckpointRecord;
  readonly backoffMs: number;
  /** The earliest `performance.now()` time of the next attempt. Infinity while an attempt is in progress. */
  readonly nextMs: number;
}

// The user's choice to keep the files ends the backoff, but not an attempt in progress.
function isDue({ nextMs }: RestartBackoff, keepsFiles: boolean): boolean {
  return keepsFiles ? nextMs !== Infinity : performance.now() >= nextMs;
}

/** Returns the ID of the least loaded eligible node, or undefined if there is none. */
type NodeChooser = (isEligible: (node: number) => boolean) => number | undefined;

/** Restarts lost trees from their checkpoints, with exponential backoff. */
export class Failover {
  private readonly backoffs = new WeakMap<RemoteTree, RestartBackoff>();
  private readonly unrecoverable = new WeakSet<RemoteTree>();

  constructor(
    private readonly agent: Pick<AgentContext, 'remoteTrees' | 'journal' | 'log' | 'peers'>,
    private readonly coordinator: Pick<Coordinator, 'restartFromCheckpoint'>,
    private readonly chooseNode: NodeChooser,
  ) {}

  /**
   * Starts a restart of a lost tree if an attempt is due. Called repeatedly for as long as the tree runs
   * nowhere. The backoff doubles with each attempt until there is a new checkpoint, which slows down a tree
   * that crashes every node on which it runs.
   *
   * @returns true if a restart is in progress or will be attempted; false if the tree is permanently lost
   */
  tryRestart(tree: RemoteTree, reason: string): boolean {
    const { pid, pids: processes, checkpoint } = tree.record;
    if (!allowsFailover(checkpoint) || !processes.includes(pid) || this.unrecoverable.has(tree)) return false;
    if ((tree.record.kills?.count ?? 0) > MAX_RESTARTS_AFTER_KILLS) return false;
    // A checkpoint or migration was in progress and will fail soon. Try again afterward.
    if (this.agent.remoteTrees.locate(pid).migrating) return true;
    const earlier = this.backoffs.get(tree);
    const isFirst = earlier?.checkpoint.directory !== checkpoint.directory;
    const { keepsFiles } = tree;
    if (!isFirst && !isDue(earlier, keepsFiles)) return true;
    const backoffMs = isFirst ? INITIAL_BACKOFF_MS : Math.min(2 * earlier.backoffMs, MAX_BACKOFF_MS);
    this.backoffs.set(tree, { checkpoint, backoffMs, nextMs: Infinity });
    this.restartOnBestNode(tree, checkpoint, reason)
      .catch((error: unknown) =>
        this.agent.log.error({ pid, error: String(error) }, 'cannot restart the job'),
      )
      .finally(() => {
        if (keepsFiles) tree.keepsFiles = false;
        this.backoffs.set(tree, { checkpoint, backoffMs, nextMs: performance.now() + backoffMs });
      });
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
      `${pid} (${comm}) was lost on ${peers.name(node)}, restarting from ${describeCheckpoint(checkpoint)}: ${reason}`,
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
      if (target === undefined) return tree.warnDeputies();
      tried.add(target.id);
      const restarted = await this.coordinator.restartFromCheckpoint(
        pid,
        target,
        `lost on ${peers.name(node)}`,
      );
      if (!restarted.ok && restarted.error.kind === 'not-found') this.unrecoverable.add(tree);
      if (restarted.ok || restarted.error.kind === 'not-found' || tree.isJoined) return;
      lastError = restarted.error.message;
      if (restarted.error.code !== 'job-files-not-rolled-back') continue;
      // No other node would fare better.
      tree.problem = `lost on ${peers.name(node)}; ${formatRefusal(restarted.error)}`;
      return tree.warnDeputies();
    }
  }
}
