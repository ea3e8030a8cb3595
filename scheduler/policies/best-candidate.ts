// Which process of this node gains most by going to a given node.
import { mayRunOn } from '../../proto/node-sets';
import { ineligibilityOf, type Candidate, type CandidateInput } from './candidates';
import type { PolicyConfig } from '../config/config';
import { hasMemoryFor, runnableLimitFor, targetStretch } from './balance-targets';
import { costFactor, gainMs, breakEvenStretch, residencyMs, expectedRemainingMs, usedCpuMs } from './gain';
import { estimateDemand } from '../load/local-load';
import type { ProcessSample } from '../load/samples';
import type { Offer, Target } from './targets';
import type { ClusterView } from './view';

/** A process that would gain by a move, and what. */
export interface ScoredCandidate {
  readonly candidate: Candidate;
  readonly offer: Offer;
  readonly gainMs: number;
  readonly limitRunnable: number;
}

/** Of gains that differ by no more than this part of the greatest, the nicest process's is taken. */
const GAIN_TIE_FRACTION = 0.1;

/** The processes that may leave now, by everything that has nothing to do with where to. */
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
 * CPU time used by the one that has used most of those that may leave, in ms; 0: none may. What thieves
 * reckon with.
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
 * The process that gains most by going to `target`, staying being `here`; undefined when none gains. Of gains
 * within a tenth of the greatest the nicest process goes, for its user minds least. A family that has gone whole can be
 * parted no more: it goes where it would not find CPUs for all only when nobody else gains who would find one.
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
  const maximum = target.entry.cpus + config.excessRunnable;
  const fitting = all.filter(({ offer }) => offer.estimatedRunnable <= maximum);
  const scored = fitting.length > 0 ? fitting : all;
  const greatestMs = scored.reduce((greatest, candidateA) => Math.max(greatest, candidateA.gainMs), 0);
  if (greatestMs <= 0) return undefined;
  const tied = scored.filter((candidateA) => candidateA.gainMs >= greatestMs * (1 - GAIN_TIE_FRACTION));
  return tied.reduce((best, candidateA) => (isPreferred(candidateA, best) ? candidateA : best));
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
  const gain = gainMs(residual, currentStretch, cost, process.migrationCostMs);
  const factor = costFactor(view.lastPlacementAtMs, now, config);
  if (gain <= (factor - 1) * process.migrationCostMs) return undefined;
  return {
    candidate: { process, smoothedLoad, demand, rank: 1 },
    offer: { target, estimatedRunnable: target.runnable + demand, cost, pressure: 0 },
    gainMs: gain,
    limitRunnable: runnableLimitFor(
      entry,
      demand,
      breakEvenStretch(residual, currentStretch, factor * process.migrationCostMs),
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
