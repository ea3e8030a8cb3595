// The target node's ledger of capacity that is promised to incoming processes: reserved, arriving, or arrived
// but not yet sampled. The scheduler counts these entries as load, so that the same capacity is never
// promised twice. A sample is the periodic measurement of this node's processes, and a process's demand is
// the number of runnable threads that the process adds to the node.
import type { ProcessSample } from '../load/samples';

/**
 * Capacity promised to one process. `pid` is 0 if not yet known, as for a new program. The phases are:
 * - `reserved`: granted, and waiting for the process.
 * - `arriving`: from the first message of the migration.
 * - `here`: running on this node, until the samples show the process.
 */
export interface Reservation {
  readonly from: number;
  readonly id: number;
  readonly purpose: 'move' | 'launch';
  readonly pid: number;
  readonly demand: number;
  readonly rssBytes: number;
  readonly phase: 'reserved' | 'arriving' | 'here';
  readonly expiresAtMs: number;
  /** Number of the process's runnable threads that the last sample already includes. */
  readonly sampledRunnable: number;
}

/**
 * All open entries, and counters of the granted reservations. Invariant: `granted` equals `consumed +
 * expired` plus the number of entries in the `reserved` phase.
 */
export interface ReservationLedger {
  readonly all: readonly Reservation[];
  readonly granted: number;
  readonly consumed: number;
  readonly expired: number;
}

export const EMPTY_LEDGER: ReservationLedger = { all: [], granted: 0, consumed: 0, expired: 0 };

/**
 * A process counts as fully sampled once a sample shows this fraction of its demand. The remainder allows for
 * time in which the process is blocked.
 */
const FULLY_SAMPLED_SHARE = 0.75;

/** Returns the number of promised runnable threads that the last sample does not include. */
export function reservedRunnable({ all }: ReservationLedger): number {
  return all.reduce((sum, { demand, sampledRunnable }) => sum + Math.max(0, demand - sampledRunnable), 0);
}

/** Returns the promised memory that is not in use yet, in bytes. */
export function reservedBytes({ all }: ReservationLedger): number {
  return all.reduce((sum, { phase, rssBytes }) => sum + (phase === 'here' ? 0 : rssBytes), 0);
}

/** Returns the number of migrations to this node that are reserved or in progress. */
export function inboundCount({ all }: ReservationLedger): number {
  return all.reduce((sum, { purpose, phase }) => sum + (purpose === 'move' && phase !== 'here' ? 1 : 0), 0);
}

/** Adds a newly granted reservation. */
export function withReservation(
  ledger: ReservationLedger,
  reservation: Omit<Reservation, 'phase' | 'sampledRunnable'>,
): ReservationLedger {
  return {
    ...ledger,
    all: [...ledger.all, { ...reservation, phase: 'reserved', sampledRunnable: 0 }],
    granted: ledger.granted + 1,
  };
}

/** Finds an unused reservation for an incoming process: by PID, or else by `reference`. */
export function findReservation(
  { all }: ReservationLedger,
  pid: number,
  reference?: { readonly from: number; readonly id: number },
): Reservation | undefined {
  const reserved = all.filter(({ phase }) => phase === 'reserved');
  return (
    reserved.find((reservation) => reservation.pid === pid && pid !== 0) ??
    reserved.find(({ from, id }) => from === reference?.from && id === reference.id)
  );
}

/**
 * Records that a process has started to arrive, and consumes its reservation if it has one. The process
 * counts as load until a sample shows it, or until `expiresAtMs`.
 */
export function withArriving(
  ledger: ReservationLedger,
  pid: number,
  reservation: Reservation | undefined,
  expiresAtMs: number,
): ReservationLedger {
  const incoming = reservation ?? { from: 0, id: 0, purpose: 'move' as const, demand: 1, rssBytes: 0 };
  const all = ledger.all.filter(
    (other) => other !== reservation && (other.pid !== pid || other.phase === 'reserved'),
  );
  const consumed = ledger.consumed + (reservation === undefined ? 0 : 1);
  return {
    ...ledger,
    consumed,
    all: [...all, { ...incoming, pid, phase: 'arriving', expiresAtMs, sampledRunnable: 0 }],
  };
}

/**
 * Records that a process has arrived (`isHere`) or will not arrive. An arrived process counts as load until a
 * sample shows it, or until `expiresAtMs`.
 */
export function withArrived(
  ledger: ReservationLedger,
  pid: number,
  isHere: boolean,
  expiresAtMs: number,
): ReservationLedger {
  const all = ledger.all.flatMap((reservation): Reservation[] => {
    if (reservation.pid !== pid || reservation.phase !== 'arriving') return [reservation];
    return isHere ? [{ ...reservation, phase: 'here', expiresAtMs }] : [];
  });
  return { ...ledger, all };
}

/**
 * Records a program that starts on this node without a reservation, so that the program counts as load before
 * it is sampled.
 */
export function withLocalLaunch(
  ledger: ReservationLedger,
  pid: number,
  rssBytes: number,
  expiresAtMs: number,
): ReservationLedger {
  const reservation: Reservation = {
    from: 0,
    id: 0,
    purpose: 'launch',
    pid,
    demand: 1,
    rssBytes,
    phase: 'here',
    expiresAtMs,
    sampledRunnable: 0,
  };
  return { ...ledger, all: [...ledger.all, reservation] };
}

/**
 * Removes expired entries: reservations that were never used, and arrivals that were never confirmed or
 * sampled.
 */
export function withoutExpired(ledger: ReservationLedger, now: number): ReservationLedger {
  if (ledger.all.every(({ expiresAtMs }) => expiresAtMs > now)) return ledger;
  const expired = ledger.all.filter(
    ({ phase, expiresAtMs }) => phase === 'reserved' && expiresAtMs <= now,
  ).length;
  return {
    ...ledger,
    all: ledger.all.filter(({ expiresAtMs }) => expiresAtMs > now),
    expired: ledger.expired + expired,
  };
}

/**
 * Releases the promised load that a new sample already includes. An entry is removed once a sample shows most
 * of its demand. The second sample that shows the process also removes the entry, because that sample covers
 * a full period.
 *
 * @param runnableShareOf returns a process's contribution to the sampled load
 */
export function withoutSampled(
  ledger: ReservationLedger,
  processes: readonly ProcessSample[],
  runnableShareOf: (process: ProcessSample) => number,
): ReservationLedger {
  if (ledger.all.length === 0) return ledger;
  const seen = new Map(processes.map((process) => [process.pid, process]));
  const all = ledger.all.flatMap((reservation): Reservation[] => {
    const process = reservation.phase === 'reserved' ? undefined : seen.get(reservation.pid);
    if (process === undefined) return [reservation];
    const sampledRunnable = runnableShareOf(process);
    const isCounted =
      reservation.sampledRunnable > 0 || sampledRunnable >= FULLY_SAMPLED_SHARE * reservation.demand;
    return isCounted
      ? []
      : [{ ...reservation, phase: 'here', sampledRunnable: Math.max(sampledRunnable, Number.MIN_VALUE) }];
  });
  return { ...ledger, all };
}
