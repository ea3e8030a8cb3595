// The sentences of decisions: one each, in English, with the numbers that were compared.
import { ineligibleReason, type Candidate } from './candidates';
import type { PolicyConfig } from '../config/config';
import { perCpu } from '../load/load';
import { targetStretch } from './balance-targets';
import type { ScoredCandidate } from './best-candidate';
import { formatCpus, formatMs } from '../state/format';
import type { ProcessSample } from '../load/samples';
import type { Offer, Target } from './targets';
import type { ClusterView, StayCause } from './view';

/** What the sentences say of this node; `meanRunnable` is what was compared. */
export type LocalSummary = Pick<ClusterView, 'nodeName' | 'node' | 'meanRunnable'>;

const ORDINALS = ['busiest', 'second busiest', 'third busiest'] as const;

/**
 * Why a process moves, for example:
 * `n1 has 6.0 runnable per CPU, n2 would have 1.3: moving 65602 (awk), the second busiest`.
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

/** Why nothing moves; `why` adds the one fact that explains it most. */
export function stayReason(cause: StayCause, view: LocalSummary, detail?: string): string {
  return `${describeLocalLoad(view)}${EXPLANATIONS[cause]}${detail === undefined ? '' : `; ${detail}`}`;
}

/** The busiest process that stays and why: the one people ask about. */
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

// The smoothed figure is the one compared; the latest is added when it differs, for it is what top shows.
function describeLocalLoad({ nodeName, node, meanRunnable }: LocalSummary): string {
  const smoothed = formatNumber(perCpu(meanRunnable, node));
  const latest = formatNumber(perCpu(node.runnable, node));
  return `${nodeName} has ${smoothed} runnable per CPU${smoothed === latest ? '' : ` (${latest} in the last second)`}`;
}

/**
 * Why a process moves by the age rule, for example: `n1 has 3.0 runnable per CPU, n2 would have 1.0: moving
 * 65602 (awk), which has used 12 s of CPU and would save 21 s for a cost of 100 ms`.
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

/** Why no move gains: the least loaded node and what it would have. */
export function noGainReason(view: LocalSummary, targets: readonly Target[], config: PolicyConfig): string {
  const bestTarget = targets.reduce((best, candidate) =>
    targetStretch(candidate, 1, config) < targetStretch(best, 1, config) ? candidate : best,
  );
  const { entry, runnable } = bestTarget;
  const speed = (value: number): string =>
    view.node.speed === entry.speed ? '' : ` at speed ${formatNumber(value)}`;
  return `${describeLocalLoad(view)}${speed(view.node.speed)}, and ${entry.name}, the best other node, would have ${formatNumber(perCpu(runnable + 1, entry))}${speed(entry.speed)}: no migration would gain more than it costs`;
}

/** What a birth is decided by, for example `n1 has 3.0 runnable on 2 CPUs`. */
export function placementReason({ nodeName, projectedRunnable, node }: ClusterView): string {
  return `${nodeName} has ${formatNumber(projectedRunnable)} runnable on ${formatCpus(node.cpus)}`;
}

function formatNumber(value: number): string {
  return value.toFixed(1);
}
