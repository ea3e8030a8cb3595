// What this node has promised to take in: reserved, arriving, arrived but not yet in the samples. So that
// nobody is promised the same room twice.
import type { ProcessSample } from '../load/samples';

/**
 * One promise: `held` until who asked comes, `arriving` from the first message of the move on, `here` until
 * the samples show it. PID 0: not known yet, as of a birth.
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
  /** Runnable tasks of it that the last sample shows. */
  readonly sampledRunnable: number;
}

/**
 * All bookings, and what became of those that were granted: granted = consumed + expired + those still held.
 */
export interface ReservationLedger {
  readonly all: readonly Reservation[];
  readonly granted: number;
  readonly consumed: number;
  readonly expired: number;
}

export const EMPTY_LEDGER: ReservationLedger = { all: [], granted: 0, consumed: 0, expired: 0 };

/** A sample shows this part of a process's demand: it has been counted whole, but for what it waits for. */
const FULLY_SAMPLED_SHARE = 0.75;

/** The runnable tasks that are promised and not in the last sample. */
export function reservedRunnable({ all }: ReservationLedger): number {
  return all.reduce((sum, { demand, sampledRunnable }) => sum + Math.max(0, demand - sampledRunnable), 0);
}

/** The memory that is promised and not taken yet, in bytes. */
export function reservedBytes({ all }: ReservationLedger): number {
  return all.reduce((sum, { phase, rssBytes }) => sum + (phase === 'here' ? 0 : rssBytes), 0);
}

/** Moves to this node that are promised or under way. */
export function inboundCount({ all }: ReservationLedger): number {
  return all.reduce((sum, { purpose, phase }) => sum + (purpose === 'move' && phase !== 'here' ? 1 : 0), 0);
}

/** After a booking was granted. */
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

/** The booking a process comes on: the one named, else the one for its PID. */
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
 * After a process has begun to come, on a booking or without one; it counts until it is seen, or until
 * `untilMs`.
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
 * After a process has come, or will not. One that has come counts until the samples show it, or until
 * `untilMs`.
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

/** One that was born here without asking anybody. */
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
 * After time has passed: bookings nobody came for are over, and so are arrivals of which nothing was heard.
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
 * After a sample, `partOf` being each process's part in it: what it shows is promised no longer. The second
 * sample that shows a process has counted it for the whole time.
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
