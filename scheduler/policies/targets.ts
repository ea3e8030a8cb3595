// Finds the nodes that could accept a process, based on the gossiped load reports. Also picks the best target
// for the `mosix` policy and for draining a node. Loads are in runnable threads.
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
  /** Backoff state of nodes that refused a request or did not reply, by node ID. */
  readonly nodeBackoffs: Backoffs;
}

/** A node that could accept a process. */
export interface Target {
  readonly entry: LoadEntry;
  /**
   * The node's assumed load: the reported load, raised for processes that were sent there since the report.
   */
  readonly runnable: number;
}

/** A target, evaluated for one candidate process. */
export interface Offer {
  readonly target: Target;
  /** The target's load including the candidate and any safety margin. */
  readonly estimatedRunnable: number;
  /**
   * The stretch (slowdown) that the candidate would have on the target. The `round-robin` policy leaves the
   * value 0.
   */
  readonly cost: number;
  /**
   * `estimatedRunnable / (cpus * speed)`. Unlike `cost`, this value distinguishes between nodes that have
   * spare CPUs. The value is 0 in offers that do not come from `bestOffer`.
   */
  readonly pressure: number;
}

/** Returns a node's smoothed load, by which MOSIX rates targets. */
export function reportedUpper({ upperRunnable }: LoadEntry): number {
  return upperRunnable;
}

/** Returns a node's latest load plus the load that the node has reserved for incoming processes. */
export function reportedCurrent({ runnable, reserved }: LoadEntry): number {
  return runnable + reserved;
}

function acceptsGuests({ admission }: LoadEntry): boolean {
  return admission === 'open';
}

/**
 * Returns the nodes that currently accept processes: alive, open to guests, with a fresh load report, and not
 * in backoff.
 *
 * @param reportedLoad selects the load value to use from a node's report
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

/**
 * Returns whether the failure detector reports a node as alive and the node's load report is at most
 * `maxReportAgeMs` old.
 */
export function isAliveAndFresh(
  entry: Pick<LoadEntry, 'nodeId' | 'sampledAtMs'>,
  { members }: TargetInput,
  now: number,
  config: PolicyConfig,
): boolean {
  return now - entry.sampledAtMs <= config.maxReportAgeMs && members.get(entry.nodeId) === 'alive';
}

/**
 * Returns the best worthwhile target for a candidate, or undefined if there is none. Near ties are broken at
 * random, because many sources read the same reports. The node that last refused the candidate (`refusedBy`)
 * is chosen only if no other node qualifies.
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

// Returns the offers whose measure is within `nearTieRunnable` runnable threads of the minimum.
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
 * Returns a node's assumed load, based on its latest report and the processes sent there since. Returns 0 for
 * a node without a report.
 */
export function assumedRunnableOf({ loadTable, assumedLoads }: TargetInput, nodeId: number): number {
  const entry = loadTable.get(nodeId);
  return entry === undefined ? 0 : assumedRunnable(entry, reportedCurrent(entry), assumedLoads);
}
