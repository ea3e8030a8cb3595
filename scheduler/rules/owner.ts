// The pure policy of a workstation: a node whose owner has priority over the guests. The policy decides when
// the node accepts no guests, and which guests must leave. agent/scheduling/workstation/workstation.ts supplies
// the measurements and executes the migrations. See docs/admin/workstations.md.
import { refusal, type Refusal } from '../../proto/errors';
import type { Admission } from '../load-exchange/types';
import { formatBytes } from '../state/format';

/**
 * - `share`: guests compete with local processes as equals.
 * - `yield`: guests run at idle priority, within a memory cap.
 * - `leave`: like `yield`, and guests leave while the owner is active.
 */
export const OWNER_POLICIES = ['share', 'yield', 'leave'] as const;
export type OwnerPolicy = (typeof OWNER_POLICIES)[number];

/** Why a workstation accepts no guests. */
export type OwnerClaim = Extract<Admission, 'in-use' | 'reclaimed'>;

export interface OwnerConfig {
  readonly policy: OwnerPolicy;
  /** Guests are accepted again after this time without activity. */
  readonly idleMs: number;
  /** The number of CPUs that local processes must use to count as activity. */
  readonly busyCpus: number;
}

export interface OwnerSample {
  /** When a user last typed or used the desktop. Undefined if nobody is logged in. */
  readonly inputAtMs: number | undefined;
  /** The number of CPUs that processes other than guests use. */
  readonly localCpus: number;
}

/** All times are in ms on one clock. The state is plain JSON, so that a restarted agent can load the state. */
export interface OwnerState {
  readonly activity?: { readonly atMs: number; readonly cause: 'input' | 'load' | 'reclaim' } | undefined;
  /** Since when the local load has been at least `busyCpus`. */
  readonly busySinceMs?: number | undefined;
  /** The earliest end of a `krgadm reclaim`. Undefined if the node is not reclaimed. */
  readonly reclaimedUntilMs?: number | undefined;
}

/** A guest tree or task, as far as the memory cap is concerned. */
export interface GuestMemory {
  readonly pid: number;
  readonly rssBytes: number;
}

/** Local load must last this long to count. A shorter command ends sooner than the guests could leave. */
export const SUSTAINED_LOAD_MS = 10_000;
/** Arrivals may fill only this share of the memory cap, so that a little growth does not evict a guest. */
const ADMITTED_SHARE_OF_CAP = 0.9;

/** Records the activity in a sample, and ends a reclaim that has expired on an idle machine. */
export function withOwnerSample(
  state: OwnerState,
  { inputAtMs, localCpus }: OwnerSample,
  now: number,
  config: OwnerConfig,
): OwnerState {
  const busySinceMs = localCpus >= config.busyCpus ? Math.min(now, state.busySinceMs ?? now) : undefined;
  const isBusy = busySinceMs !== undefined && now - busySinceMs >= SUSTAINED_LOAD_MS;
  const latest = [
    state.activity,
    inputAtMs === undefined ? undefined : ({ atMs: inputAtMs, cause: 'input' } as const),
    isBusy ? ({ atMs: now, cause: 'load' } as const) : undefined,
  ].reduce((best, next) => (next !== undefined && next.atMs > (best?.atMs ?? -Infinity) ? next : best));
  // A clock that was set back must not close the node until the clock has caught up.
  const activity = latest && { ...latest, atMs: Math.min(latest.atMs, now) };
  const next = { ...state, activity, busySinceMs };
  return msUntilOpen(next, now, config) > 0 ? next : { ...next, reclaimedUntilMs: undefined };
}

/** Closes the node to guests for at least `forMs`, and then until the machine has been idle for `idleMs`. */
export function withReclaim(state: OwnerState, forMs: number, now: number): OwnerState {
  return { ...state, activity: { atMs: now, cause: 'reclaim' }, reclaimedUntilMs: now + forMs };
}

/** Ends a reclaim. Under the policy `leave`, other activity still keeps the node closed. */
export function withoutReclaim({ activity, busySinceMs }: OwnerState): OwnerState {
  return { busySinceMs, activity: activity?.cause === 'reclaim' ? undefined : activity };
}

/** Returns why the node accepts no guests, or undefined if the owner does not claim the node. */
export function ownerClaimOf(state: OwnerState, now: number, config: OwnerConfig): OwnerClaim | undefined {
  if (msUntilOpen(state, now, config) === 0) return undefined;
  if (state.reclaimedUntilMs !== undefined) return 'reclaimed';
  return config.policy === 'leave' ? 'in-use' : undefined;
}

/** Returns the time until a claim ends if no further activity occurs. */
export function msUntilOpen(
  { activity, reclaimedUntilMs = -Infinity }: OwnerState,
  now: number,
  { idleMs }: OwnerConfig,
): number {
  return Math.max(0, reclaimedUntilMs - now, (activity?.atMs ?? -Infinity) + idleMs - now);
}

export function isOwnerClaim(admission: string | undefined): admission is OwnerClaim {
  return admission === 'in-use' || admission === 'reclaimed';
}

/** Returns the memory that arriving guests may still take. Negative if the guests use more than their share. */
export function admissibleGuestBytes(guests: readonly GuestMemory[], capBytes: number): number {
  return ADMITTED_SHARE_OF_CAP * capBytes - totalBytes(guests);
}

/**
 * Returns a refusal if a guest of `rssBytes` does not fit.
 *
 * @param admissibleBytes the result of `admissibleGuestBytes`, or undefined on a node without a cap
 */
export function whyOverGuestCap(
  node: string,
  admissibleBytes: number | undefined,
  rssBytes: number,
): Refusal | undefined {
  if (admissibleBytes === undefined || rssBytes <= admissibleBytes) return undefined;
  return refusal('guest-memory-cap', {
    node,
    available: formatBytes(Math.max(0, admissibleBytes)),
    needed: formatBytes(rssBytes),
  });
}

/**
 * Returns the PIDs of the guests that must leave so that the others fit into the cap: the smallest guest that
 * suffices, or else the largest guests.
 *
 * @param stuck the guests that cannot leave now, and that other guests must make up for
 */
export function guestsOverCap(
  guests: readonly GuestMemory[],
  capBytes: number,
  stuck: ReadonlySet<number>,
): number[] {
  const smallestFirst = guests.filter(({ pid }) => !stuck.has(pid)).sort((a, b) => a.rssBytes - b.rssBytes);
  const leaving: number[] = [];
  let excessBytes = totalBytes(guests) - capBytes;
  while (excessBytes > 0) {
    // If no guest suffices, the index -1 selects the largest guest.
    const index = smallestFirst.findIndex(({ rssBytes }) => rssBytes >= excessBytes);
    const [guest] = smallestFirst.splice(index, 1);
    if (guest === undefined) break;
    leaving.push(guest.pid);
    excessBytes -= guest.rssBytes;
  }
  return leaving;
}

export function totalBytes(guests: readonly GuestMemory[]): number {
  return guests.reduce((sum, { rssBytes }) => sum + rssBytes, 0);
}
