// Connects the queue to the scheduler's view of the cluster: which nodes have a free CPU, and which of those
// nodes to ask for a reservation.
import { mayRunOn } from '../../proto/node-sets';
import type { PolicyConfig } from '../config/config';
import { memoryReserveBytes } from '../load/memory';
import type { Capacity, NodeSample } from '../load/samples';
import type { Rng } from '../load-exchange/gossip-peers';
import { balanceTargets, leastLoaded } from '../policies/balance-targets';
import type { PlacementChoice } from '../policies/policy';
import type { Target } from '../policies/targets';
import type { ClusterView } from '../policies/view';
import type { PlacementSpec } from '../state/requests';
import type { QueueNode } from './types';

const MAX_IDLE_RUNNABLE = 0.5;
/** A load that no node reaches. */
const ANY_RUNNABLE = 65_536;

/**
 * In a large cluster, most load reports are too old to show a free CPU. The queue still needs those nodes, for
 * the CPUs that its own jobs leave, and to empty a node for a large job.
 */
const MAX_REPORT_AGE_MS = 30_000;

function queueTargets(view: ClusterView, now: number, config: PolicyConfig): readonly Target[] {
  return balanceTargets(view, now, { ...config, maxReportAgeMs: MAX_REPORT_AGE_MS });
}

/** A CPU counts as free if half of it is, so that daemons and file servers do not keep jobs waiting. */
function maxRunnable({ cpus }: Capacity): number {
  return cpus - Math.min(cpus, 1) / 2;
}

/** Returns this node and the other nodes that accept processes now. */
export function listQueueNodes(view: ClusterView, now: number, config: PolicyConfig): QueueNode[] {
  const describe = (
    id: number,
    node: Capacity & Pick<NodeSample, 'freeMemoryBytes' | 'totalMemoryBytes'>,
    runnable: number,
    ageMs: number,
  ): QueueNode => ({
    id,
    isHome: id === view.nodeId,
    hasFreeCpu: ageMs <= config.maxReportAgeMs && runnable <= maxRunnable(node),
    isIdle: ageMs <= config.maxReportAgeMs && runnable < MAX_IDLE_RUNNABLE,
    availableBytes: node.freeMemoryBytes - memoryReserveBytes(node.totalMemoryBytes, config),
  });
  return [
    describe(view.nodeId, view.node, view.projectedRunnable, 0),
    ...queueTargets(view, now, config).map(({ entry, runnable }) =>
      describe(entry.nodeId, entry, runnable, now - entry.sampledAtMs),
    ),
  ];
}

/**
 * Chooses one of the nodes on which the queue has admitted a job, preferably the home node. Returns undefined if
 * the job must continue to wait. A remote node checks its own load when it is asked for the reservation.
 *
 * @param triedNodes the nodes that have already refused a reservation
 */
export function chooseQueueNode(
  view: ClusterView,
  spec: PlacementSpec,
  triedNodes: readonly number[],
  now: number,
  config: PolicyConfig,
  rng: Rng,
): PlacementChoice | undefined {
  const reason = 'a CPU and enough memory became free for the queued job';
  const limitOf = (node: Capacity): number => (spec.ignoresCpu === true ? ANY_RUNNABLE : maxRunnable(node));
  if (mayRunOn(spec, view.nodeId) && view.projectedRunnable <= limitOf(view.node))
    return { kind: 'home', reason };
  const idle = queueTargets(view, now, config).filter(
    ({ entry }) => mayRunOn(spec, entry.nodeId) && !triedNodes.includes(entry.nodeId),
  );
  const { entry } = (triedNodes.length < config.placementAttempts && leastLoaded(idle, config, rng)) || {};
  return entry && { kind: 'remote', target: entry.nodeId, limitRunnable: limitOf(entry), reason };
}
