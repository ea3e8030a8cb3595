// Finds the process on this node that gains most from migrating to a given target. The `balance` policy and
// work stealing both use this module. gain.ts has the formulas.
import { mayRunOn } from '../../proto/node-sets';
import { ineligibilityOf, type Candidate, type CandidateInput } from './candidates';
import type { PolicyConfig } from '../config/config';
import { hasMemoryFor, runnableLimitFor, targetStretch } from './balance-targets';
import { costFactor, gainMs, breakEvenStretch, residencyMs, expectedRemainingMs, usedCpuMs } from './gain';
import { COLD_ROUND_TRIPS, networkDelayMs, TRANSFER_ROUND_TRIPS } from '../load/latency';
import { estimateDemand } from '../load/local-load';
import type { ProcessSample } from '../load/samples';
import type { Offer, Target } from './targets';
import type { ClusterView } from './view';

/**
 * A process that would gain from a migration. `limitRunnable` is the highest load on the target at which the
 * migration still pays off.
 */
export interface ScoredCandidate {
  readonly candidate: Candidate;
  readonly offer: Offer;
  readonly gainMs: number;
  readonly limitRunnable: number;
}

/** Gains within this fraction of the largest gain count as tied, and the highest nice value wins. */
const GAIN_TIE_FRACTION = 0.1;

/** Returns the processes that may migrate now, by the criteria that do not depend on the target. */
export function eligibleProcesses(
  view: CandidateInput,
  now: number,
  config: PolicyConfig,
): readonly ProcessSample[] {
  return view.processes.filter(
    (process) => ineligibilityOf(process, view, now, config, residencyMs(process, config)) === undefined,
  );
}

/**
 * Returns the highest CPU time used by any process that may migrate, in ms, or 0 if no process may. Idle
 * nodes use this value to estimate the gain from stealing work from this node.
 */
export function exportAgeMs(view: CandidateInput, now: number, config: PolicyConfig): number {
  let maximum = 0;
  for (const process of view.processes) {
    const used = usedCpuMs(process, now);
    if (
      used > maximum &&
      ineligibilityOf(process, view, now, config, residencyMs(process, config)) === undefined
    )
      maximum = used;
  }
  return maximum;
}

/**
 * Returns the process that gains most from migrating to `target`, or undefined if no process gains. Among
 * gains within 10% of the largest, the process with the highest nice value wins, because its user minds the
 * interruption least.
 *
 * A process tree cannot be split after it has migrated. A tree that would overload the target is therefore
 * chosen only if no tree that fits would gain.
 *
 * @param currentStretch the stretch (slowdown) that a process has if it stays on this node
 */
export function findBestCandidate(
  processes: readonly ProcessSample[],
  target: Target,
  currentStretch: number,
  view: ClusterView,
  now: number,
  config: PolicyConfig,
): ScoredCandidate | undefined {
  const all = processes.flatMap(
    (process) => scoreCandidate(process, target, currentStretch, view, now, config) ?? [],
  );
  const maxRunnable = target.entry.cpus + config.excessRunnable;
  const fitting = all.filter(({ offer }) => offer.estimatedRunnable <= maxRunnable);
  const scored = fitting.length > 0 ? fitting : all;
  const greatestMs = scored.reduce((greatest, candidate) => Math.max(greatest, candidate.gainMs), 0);
  if (greatestMs <= 0) return undefined;
  const tied = scored.filter((candidate) => candidate.gainMs >= greatestMs * (1 - GAIN_TIE_FRACTION));
  return tied.reduce((best, candidate) => (isPreferred(candidate, best) ? candidate : best));
}

function scoreCandidate(
  process: ProcessSample,
  target: Target,
  currentStretch: number,
  view: ClusterView,
  now: number,
  config: PolicyConfig,
): ScoredCandidate | undefined {
  const { entry } = target;
  const wasRefused = view.processBackoffs.get(process.pid)?.refusedBy === entry.nodeId;
  if (wasRefused || !mayRunOn(process, entry.nodeId) || !hasMemoryFor(entry, process.rssBytes, config))
    return undefined;
  const smoothedLoad = view.smoothedLoads.get(process.pid) ?? 0;
  const demand = estimateDemand(process, smoothedLoad, view.node);
  const cost = targetStretch(target, demand, config);
  const residual = expectedRemainingMs(process, now, config);
  const costMs =
    process.migrationCostMs +
    networkDelayMs(view.roundTripTimes, entry.nodeId, TRANSFER_ROUND_TRIPS + COLD_ROUND_TRIPS);
  const gain = gainMs(residual, currentStretch, cost, costMs);
  const factor = costFactor(view.lastPlacementAtMs, now, config);
  if (gain <= (factor - 1) * costMs) return undefined;
  return {
    candidate: { process, smoothedLoad, demand, rank: 1 },
    offer: { target, estimatedRunnable: target.runnable + demand, cost, pressure: 0 },
    gainMs: gain,
    limitRunnable: runnableLimitFor(
      entry,
      demand,
      breakEvenStretch(residual, currentStretch, factor * costMs),
      config,
    ),
  };
}

function isPreferred(candidateA: ScoredCandidate, candidateB: ScoredCandidate): boolean {
  const [left, right] = [candidateA.candidate.process, candidateB.candidate.process];
  const niceDifference = (left.priority ?? 0) - (right.priority ?? 0);
  if (niceDifference !== 0) return niceDifference > 0;
  return (
    candidateA.gainMs > candidateB.gainMs || (candidateA.gainMs === candidateB.gainMs && left.pid < right.pid)
  );
}
