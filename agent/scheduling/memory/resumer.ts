// Resumes this home node's suspended jobs on the nodes where memory has become free. The home records are the only
// state, so a restarted agent continues without further steps. See docs/design/suspension.md.
import { formatRefusal } from '../../../proto/errors';
import { intersectNodeSets } from '../../../proto/node-sets';
import type { QueueNode } from '../../../scheduler/queue/types';
import { planResumptions, type SuspendedJob } from '../../../scheduler/rules/memory-guard';
import { queueNodesOf } from '../../../scheduler/rules/placement';
import type { AgentContext } from '../../context';
import type { Migrator } from '../../migration/common/operations';
import { removeUnusedSuspensions } from '../../migration/common/suspended-images';
import type { FrozenTrees } from '../../migration/source/frozen-trees';
import { findOneWayNodes } from '../../migration/source/required-cpu-features';
import type { RemoteTree } from '../../migration/trees/remote-tree';
import { readUptimeMs } from '../../platform/linux/proc/proc';
import type { Balancer } from '../balancing/balancer';
import { applyWorkerRestrictions } from '../../cluster/rpc/worker-placement';

type Dependencies = Pick<AgentContext, 'config' | 'peers' | 'remoteTrees'>;

/** After a suspension or a resumption, the load reports need this long to show the nodes' free memory. */
const SETTLE_MS = 1500;
/** The delay before a node that has refused a job is asked again. Doubles with each refusal. */
const INITIAL_BACKOFF_MS = 2000;
const MAX_BACKOFF_MS = 60_000;

interface Backoff {
  readonly delayMs: number;
  readonly untilMs: number;
}

export class Resumer {
  /** For each suspended tree, by node. */
  private readonly backoffs = new WeakMap<object, Map<number, Backoff>>();
  /** The last job that has resumed on each node, which the node's load report may not include yet. */
  private readonly arrivals = new Map<number, { readonly rssBytes: number; readonly untilMs: number }>();

  constructor(
    private readonly agent: Dependencies,
    private readonly balancer: Pick<Balancer, 'featuresOf' | 'schedulerState'>,
    private readonly frozen: Pick<FrozenTrees, 'get'>,
    private readonly migrations: Pick<Migrator, 'migrateAsSystem'>,
  ) {}

  get hasSuspendedJobs(): boolean {
    return this.agent.remoteTrees.all().some(({ record }) => record.suspension !== undefined);
  }

  /** Returns the nodes that the queue may use, without the memory that the suspended jobs need. */
  nodesForNewJobs(): readonly QueueNode[] {
    return this.plan(performance.now()).nodes;
  }

  /** Resumes at most one job. Called periodically. */
  async resumeNext(): Promise<void> {
    const { next } = this.hasSuspendedJobs ? this.plan(performance.now()) : {};
    const tree = this.agent.remoteTrees.get(next?.pid ?? 0);
    const suspension = tree?.record.suspension;
    if (next === undefined || tree === undefined || suspension === undefined || !this.isSettled(tree)) return;
    const { pid, target } = next;
    const refusal = await this.migrations.migrateAsSystem(pid, String(target), 'memory has become free');
    const nowMs = performance.now();
    if (refusal === undefined)
      return void this.arrivals.set(target, { rssBytes: suspension.rssBytes, untilMs: nowMs + SETTLE_MS });
    tree.problem = `cannot resume on ${this.agent.peers.name(target)}: ${formatRefusal(refusal)}`;
    this.backOff(suspension, target, nowMs);
  }

  private backOff(suspension: object, target: number, nowMs: number): void {
    const backoffs = this.backoffs.get(suspension) ?? new Map<number, Backoff>();
    const delayMs = Math.min(MAX_BACKOFF_MS, 2 * (backoffs.get(target)?.delayMs ?? INITIAL_BACKOFF_MS / 2));
    this.backoffs.set(suspension, backoffs.set(target, { delayMs, untilMs: nowMs + delayMs }));
  }

  private isSettled({ record: { pid, suspension } }: RemoteTree): boolean {
    return (
      readUptimeMs() - (suspension?.sinceUptimeMs ?? 0) >= SETTLE_MS &&
      !this.agent.remoteTrees.locate(pid).migrating &&
      this.frozen.get(pid) === undefined
    );
  }

  private plan(nowMs: number): ReturnType<typeof planResumptions> {
    const state = this.balancer.schedulerState;
    const nodes = queueNodesOf(state, nowMs).map((node) => {
      const { rssBytes = 0, untilMs = 0 } = this.arrivals.get(node.id) ?? {};
      return untilMs > nowMs ? { ...node, availableBytes: node.availableBytes - rssBytes } : node;
    });
    const suspended = this.agent.remoteTrees.all().flatMap((tree) => this.describe(tree, nowMs) ?? []);
    return planResumptions(suspended, nodes, state.config.policy);
  }

  private describe(
    { record: { pid, suspension, owner } }: RemoteTree,
    nowMs: number,
  ): SuspendedJob | undefined {
    if (suspension === undefined) return undefined;
    const { peers } = this.agent;
    const deny = [
      ...findOneWayNodes(peers.self.id, peers.nodes, peers.self.id, (id) => this.balancer.featuresOf(id)),
      ...[...(this.backoffs.get(suspension) ?? [])].flatMap(([id, { untilMs }]) =>
        untilMs > nowMs ? id : [],
      ),
    ];
    const { startTimeMs: startedAtMs, rssBytes, nodes } = suspension;
    const sets = applyWorkerRestrictions(
      intersectNodeSets([nodes, { deny }]),
      peers,
      pid,
      () => owner?.kind === 'root',
    );
    return { pid, startedAtMs, rssBytes, nodes: sets };
  }

  /** Removes the images of killed jobs, and those that a crash has left behind. Called periodically. */
  removeUnusedImages(): void {
    const { config, remoteTrees } = this.agent;
    removeUnusedSuspensions(
      config.paths,
      (pid, directory) =>
        remoteTrees.locate(pid).migrating ||
        remoteTrees.get(pid)?.record.suspension?.directory === directory ||
        this.frozen.get(pid)?.directory === directory,
    );
  }
}
