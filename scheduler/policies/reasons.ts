// Formats the human-readable reasons that accompany the scheduler's decisions. Each reason is one sentence
// that quotes the numbers that were compared.
import { ineligibleReason, type Candidate } from './candidates';
import type { PolicyConfig } from '../config/config';
import { perCpu } from '../load/load';
import { targetStretch } from './balance-targets';
import type { ScoredCandidate } from './best-candidate';
import { formatCpus, formatMs } from '../state/format';
import type { ProcessSample } from '../load/samples';
import type { Offer, Target } from './targets';
import type { ClusterView, StayCause } from './view';

/**
 * The facts about this node that a reason quotes. `meanRunnable` must be the load that the policy compared.
 */
export type LocalSummary = Pick<ClusterView, 'nodeName' | 'node' | 'meanRunnable'>;

const ORDINALS = ['busiest', 'second busiest', 'third busiest'] as const;

/**
 * Explains a migration under the `mosix` policy: the load per CPU on both nodes, and the process's rank by
 * CPU use.
 */
export function migrationReason(
  view: LocalSummary,
  candidate: Candidate,
  { target, estimatedRunnable }: Offer,
): string {
  const { process, rank } = candidate;
  const { entry } = target;
  const speedsDiffer = view.node.speed !== entry.speed;
  const speed = (value: number): string => (speedsDiffer ? ` at speed ${formatNumber(value)}` : '');
  const localText = `${describeLocalLoad(view)}${speed(view.node.speed)}`;
  const targetText = `${entry.name} would have ${formatNumber(perCpu(estimatedRunnable, entry))}${speed(entry.speed)}`;
  return `${localText}, ${targetText}: migrating ${process.pid} (${process.name}), the ${ORDINALS[rank - 1] ?? `${rank}th busiest`}`;
}

/** Explains why no process migrates. `detail` appends the most relevant fact. */
export function stayReason(cause: StayCause, view: LocalSummary, detail?: string): string {
  return `${describeLocalLoad(view)}${EXPLANATIONS[cause]}${detail === undefined ? '' : `; ${detail}`}`;
}

/**
 * Explains why the busiest process cannot migrate, because users most often ask about that process. Returns
 * undefined if there is no process, or if the busiest process can migrate.
 */
export function describeBusiestBlocked(
  view: ClusterView,
  now: number,
  config: PolicyConfig,
  residencyMs?: (process: ProcessSample) => number,
): string | undefined {
  const busiest = view.processes.reduce<ProcessSample | undefined>(
    (busiestSoFar, candidate) =>
      busiestSoFar === undefined || candidate.load > busiestSoFar.load ? candidate : busiestSoFar,
    undefined,
  );
  if (busiest === undefined) return undefined;
  const detail = ineligibleReason(busiest, view, now, config, residencyMs?.(busiest));
  return detail === undefined ? undefined : `the busiest is ${busiest.pid} (${busiest.name}): ${detail}`;
}

const EXPLANATIONS: Readonly<Record<StayCause, string>> = {
  'not-loaded': ', below the migration threshold',
  'nothing-migratable': ', but no process can migrate now',
  'no-fresh-reports': ', but no available node has reported its load recently',
  'no-better-node': ', and no other node would be better',
  'policy-none': ', but the policy is none, so no process migrates',
};

// Quotes the smoothed load, which the policy compared. The latest sample is added if it differs.
function describeLocalLoad({ nodeName, node, meanRunnable }: LocalSummary): string {
  const smoothed = formatNumber(perCpu(meanRunnable, node));
  const latest = formatNumber(perCpu(node.runnable, node));
  return `${nodeName} has ${smoothed} runnable per CPU${smoothed === latest ? '' : ` (${latest} in the last second)`}`;
}

/**
 * Explains a migration under the `balance` policy: the load per CPU on both nodes, the time saved and the
 * cost.
 */
export function gainReason(view: LocalSummary, { candidate, offer, gainMs }: ScoredCandidate): string {
  const { process, demand } = candidate;
  const { entry, runnable } = offer.target;
  const speed = (value: number): string =>
    view.node.speed === entry.speed ? '' : ` at speed ${formatNumber(value)}`;
  const targetText = `${entry.name} would have ${formatNumber(perCpu(runnable + demand, entry))}${speed(entry.speed)}`;
  const gainText = `which would save ${formatMs(gainMs + process.migrationCostMs)} for a cost of ${formatMs(process.migrationCostMs)}`;
  return `${describeLocalLoad(view)}${speed(view.node.speed)}, ${targetText}: migrating ${process.pid} (${process.name}), ${gainText}`;
}

/**
 * Explains why no migration would pay off, quoting the best target's load after an arrival. `targets` must
 * not be empty.
 */
export function noGainReason(view: LocalSummary, targets: readonly Target[], config: PolicyConfig): string {
  const bestTarget = targets.reduce((best, candidate) =>
    targetStretch(candidate, 1, config) < targetStretch(best, 1, config) ? candidate : best,
  );
  const { entry, runnable } = bestTarget;
  const speed = (value: number): string =>
    view.node.speed === entry.speed ? '' : ` at speed ${formatNumber(value)}`;
  return `${describeLocalLoad(view)}${speed(view.node.speed)}, and ${entry.name}, the best other node, would have ${formatNumber(perCpu(runnable + 1, entry))}${speed(entry.speed)}: no migration would gain more than it costs`;
}

/** Describes the local load on which a placement is based, for example `n1 has 3.0 runnable on 2 CPUs`. */
export function placementReason({ nodeName, projectedRunnable, node }: ClusterView): string {
  return `${nodeName} has ${formatNumber(projectedRunnable)} runnable on ${formatCpus(node.cpus)}`;
}

function formatNumber(value: number): string {
  return value.toFixed(1);
}
