// Which nodes could take a process, and which of them best.
import { mayRunOn } from '../../proto/node-sets';
import { isBackingOff, type Backoffs } from '../state/backoff';
import type { LoadTable, LoadEntry } from '../load-exchange/types';
import type { Candidate } from './candidates';
import type { PolicyConfig } from '../config/config';
import { assumedRunnable, type AssumedLoads } from '../state/assumed-load';
import { stretch } from '../load/load';
import type { MemberLookup, Rng } from '../load-exchange/gossip-peers';

export interface TargetInput {
  readonly loadTable: LoadTable;
  readonly members: MemberLookup;
  readonly assumedLoads: AssumedLoads;
  /** Nodes that refused or did not answer, by id. */
  readonly nodeBackoffs: Backoffs;
}

/** A node that could take a process. */
export interface Target {
  readonly entry: LoadEntry;
  /** Its runnable tasks as we must assume them now. */
  readonly runnable: number;
}

/** A target as one candidate would find it. */
export interface Offer {
  readonly target: Target;
  /** Its runnable tasks with the candidate and the safety margin. */
  readonly estimatedRunnable: number;
  /** The stretch with these: what the rule compares. */
  readonly cost: number;
  /** The same without regard to CPUs that would stay idle: tells apart nodes on which nobody would wait. */
  readonly pressure: number;
}

/** What a node told of its load: its smoothed figure, as MOSIX does. */
export function reportedUpper({ upperRunnable }: LoadEntry): number {
  return upperRunnable;
}

/** What a node told of its load: the latest figure, and what it has promised to take in. */
export function reportedCurrent({ runnable, reserved }: LoadEntry): number {
  return runnable + reserved;
}

function acceptsGuests({ admission }: LoadEntry): boolean {
  return admission === 'open';
}

/**
 * The nodes that take processes now: alive, open, heard of lately, and not just refusing. `told` is the
 * figure of theirs that counts.
 */
export function findTargets(
  input: TargetInput,
  now: number,
  config: PolicyConfig,
  reportedLoad = reportedUpper,
  isOpen = acceptsGuests,
): readonly Target[] {
  const targets: Target[] = [];
  for (const entry of input.loadTable.values()) {
    if (
      !isOpen(entry) ||
      !isAliveAndFresh(entry, input, now, config) ||
      isBackingOff(input.nodeBackoffs, entry.nodeId, now)
    )
      continue;
    targets.push({ entry, runnable: assumedRunnable(entry, reportedLoad(entry), input.assumedLoads) });
  }
  return targets;
}

/** Whether a node is alive as far as we know, and has been heard of lately. */
export function isAliveAndFresh(
  entry: Pick<LoadEntry, 'nodeId' | 'sampledAtMs'>,
  { members }: TargetInput,
  now: number,
  config: PolicyConfig,
): boolean {
  return now - entry.sampledAtMs <= config.maxReportAgeMs && members.get(entry.nodeId) === 'alive';
}

/**
 * The best of the targets that are worth it for a candidate; of near ties any, at random, for many senders
 * read the same news. The node that refused it last is taken only when there is no other.
 */
export function bestOffer(
  candidate: Candidate,
  targets: readonly Target[],
  {
    isWorthwhile,
    refusedBy,
  }: { readonly isWorthwhile: (offer: Offer) => boolean; readonly refusedBy: number | undefined },
  config: PolicyConfig,
  rng: Rng,
): Offer | undefined {
  const worthwhile = targets
    .filter(
      ({ entry }) =>
        mayRunOn(candidate.process, entry.nodeId) &&
        entry.freeMemoryBytes >= candidate.process.rssBytes * config.memoryMargin,
    )
    .map((target) => makeOffer(candidate, target, config))
    .filter(isWorthwhile);
  const notRefused = worthwhile.filter(({ target }) => target.entry.nodeId !== refusedBy);
  const leastStretched = nearMinimum(
    notRefused.length > 0 ? notRefused : worthwhile,
    (offer) => offer.cost,
    config,
  );
  const emptiest = nearMinimum(leastStretched, (offer) => offer.pressure, config);
  return emptiest[Math.floor(rng() * emptiest.length)];
}

function makeOffer({ demand }: Candidate, target: Target, config: PolicyConfig): Offer {
  const estimatedRunnable = target.runnable + demand * config.stabilityMargin;
  return {
    target,
    estimatedRunnable,
    cost: stretch(estimatedRunnable, target.entry),
    pressure: estimatedRunnable / capacityOf(target),
  };
}

// The offers whose measure is as good as the least, or is by no more than a near tie of runnable tasks above
// it.
function nearMinimum(
  offers: readonly Offer[],
  measure: (offer: Offer) => number,
  config: PolicyConfig,
): readonly Offer[] {
  const minimum = offers.reduce((best, offer) => Math.min(best, measure(offer)), Infinity);
  return offers.filter(
    (offer) => (measure(offer) - minimum) * capacityOf(offer.target) <= config.nearTieRunnable,
  );
}

function capacityOf({ entry }: Target): number {
  return entry.cpus * entry.speed;
}

/**
 * What a node must be assumed to have now, by its latest figure and what we sent it; 0 for one we know
 * nothing of.
 */
export function assumedRunnableOf({ loadTable, assumedLoads }: TargetInput, nodeId: number): number {
  const entry = loadTable.get(nodeId);
  return entry === undefined ? 0 : assumedRunnable(entry, reportedCurrent(entry), assumedLoads);
}
