// Tests the ledger of capacity that a node has reserved for incoming processes. Each process counts as load
// exactly once: in the ledger from the grant onward, and in the load samples after the process has arrived.
import * as fc from 'fast-check';
import {
  EMPTY_LEDGER,
  withArrived,
  withArriving,
  findReservation,
  withLocalLaunch,
  withReservation,
  inboundCount,
  reservedBytes,
  reservedRunnable,
  withoutExpired,
  withoutSampled,
  type ReservationLedger,
} from '../../../../scheduler/state/reservation-ledger';
import { aProcess } from '../fixtures';

const grant = (ledger: ReservationLedger, id: number, pid: number, expiresAtMs = 5_000): ReservationLedger =>
  withReservation(ledger, { from: 2, id, purpose: 'move', pid, demand: 2, rssBytes: 10, expiresAtMs });
const afterSample = (ledger: ReservationLedger, pid: number, part: number): ReservationLedger =>
  withoutSampled(ledger, [aProcess(pid)], () => part);

test('counts a reservation as threads, memory and an inbound migration from the moment of the grant', () => {
  const single = grant(EMPTY_LEDGER, 1, 7);
  expect([reservedRunnable(single), reservedBytes(single), inboundCount(single)]).toEqual([2, 10, 1]);
});

test('consumes a reservation by PID or by ID, and counts it until a sample shows the full load', () => {
  const reserved = grant(grant(EMPTY_LEDGER, 1, 7), 2, 0);
  expect(findReservation(reserved, 7)?.id).toBe(1);
  expect(findReservation(reserved, 9)).toBeUndefined();
  expect(findReservation(reserved, 9, { from: 2, id: 2 })?.id).toBe(2);
  const incoming = withArriving(grant(EMPTY_LEDGER, 1, 7), 7, findReservation(reserved, 7), 60_000);
  const alone = withArriving(reserved, 7, findReservation(reserved, 7), 60_000);
  expect(alone).toMatchObject({ granted: 2, consumed: 1 });
  expect(reservedRunnable(alone)).toBe(4);
  const arrived = withArrived(incoming, 7, true, 3_000);
  const partlySampled = afterSample(
    withArriving(EMPTY_LEDGER, 7, findReservation(reserved, 7), 60_000),
    7,
    0.5,
  );
  expect(reservedRunnable(partlySampled)).toBe(1.5);
  // The second sample that shows the process removes the entry.
  expect(reservedRunnable(afterSample(partlySampled, 7, 0.5))).toBe(0);
  // The sample removes the entry of the arrived process. The remaining load is the original grant in
  // `incoming`, which was not consumed because withArriving() received a reservation from another ledger.
  expect(reservedRunnable(afterSample(arrived, 7, 1.9))).toBe(2);
});

test('stops counting a process whose arrival fails', () => {
  expect(reservedRunnable(withArrived(withArriving(EMPTY_LEDGER, 7, undefined, 60_000), 7, false, 0))).toBe(
    0,
  );
});

test('expires an unused reservation at its deadline', () => {
  const reserved = grant(EMPTY_LEDGER, 1, 7, 5_000);
  expect(withoutExpired(reserved, 4_999)).toBe(reserved);
  expect(withoutExpired(reserved, 5_000)).toEqual({ all: [], granted: 1, consumed: 0, expired: 1 });
});

test('counts a local launch as load until the entry expires', () => {
  const launched = withLocalLaunch(EMPTY_LEDGER, 0, 0, 2_500);
  expect([reservedRunnable(launched), reservedRunnable(withoutExpired(launched, 2_500))]).toEqual([1, 0]);
});

type Operation = { readonly kind: 'grant' | 'come' | 'end' | 'time' | 'sample'; readonly pid: number };
const operations = fc.array(
  fc.record({
    kind: fc.constantFrom<Operation['kind']>('grant', 'come', 'end', 'time', 'sample'),
    pid: fc.integer({ min: 1, max: 4 }),
  }),
  { maxLength: 60 },
);

test('keeps every grant consumed, expired or still reserved, and the reserved load non-negative', async () => {
  await fc.assert(
    fc.property(operations, (sequence) => {
      let ledger = EMPTY_LEDGER;
      sequence.forEach(({ kind, pid }, index) => {
        const now = index * 700;
        if (kind === 'grant') ledger = grant(ledger, index, pid, now + 5_000);
        if (kind === 'come') ledger = withArriving(ledger, pid, findReservation(ledger, pid), now + 60_000);
        if (kind === 'end') ledger = withArrived(ledger, pid, index % 2 === 0, now + 2_500);
        if (kind === 'time') ledger = withoutExpired(ledger, now);
        if (kind === 'sample') ledger = afterSample(ledger, pid, 1);
        const reserved = ledger.all.filter(({ phase }) => phase === 'reserved').length;
        expect(ledger.granted).toBe(ledger.consumed + ledger.expired + reserved);
        expect(reservedRunnable(ledger)).toBeGreaterThanOrEqual(0);
      });
    }),
  );
});
