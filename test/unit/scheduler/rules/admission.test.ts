// Tests admission control on the target node of a migration: whether the node accepts an incoming process,
// and whether the node grants a reservation, which sets capacity aside for a process in advance.
import { localRange } from '../../../../proto/pid';
import { acceptArrival } from '../../../../scheduler/rules/admission';
import { createScheduler } from '../../../../scheduler/state/state';
import type { ReserveReplyDecision } from '../../../../scheduler/state/decisions';
import type { NodeSample } from '../../../../scheduler/load/samples';
import { CONFIG, SchedulerDriver, GIB, aProcess, findDecision } from '../fixtures';
import { refusalLike, refusalText } from '../../../helpers/refusal-matchers';

const driverWithLoad = (count: number): SchedulerDriver => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.sampleSecond(Array.from({ length: count }, (_, index) => aProcess(index + 1)));
  return driver;
};

test('accepts a process up to the load limit, and reports the current load when refusing', () => {
  const { state } = driverWithLoad(3);
  expect(acceptArrival(state, 3)).toEqual({ ok: true, value: undefined });
  expect(acceptArrival(state, 2.7)).toEqual({
    ok: false,
    error: {
      kind: 'busy',
      code: 'target-overloaded',
      message: expect.stringMatching(/^n1 .* 3\.0 .* 2\.7/) as string,
      facts: { runnable: 3 },
    },
  });
});

test('counts a process as load as soon as it starts to arrive', () => {
  const driver = driverWithLoad(0);
  expect(acceptArrival(driver.state, 0.7).ok).toBe(true);
  driver.send({ kind: 'arriving', pid: 9 });
  expect(acceptArrival(driver.state, 0.7).ok).toBe(false);
});

test('accepts a manual migration at any load, but not while draining', () => {
  const driver = driverWithLoad(50);
  expect(acceptArrival(driver.state, undefined).ok).toBe(true);
  driver.send({ kind: 'admission', admission: 'draining' });
  expect(acceptArrival(driver.state, undefined)).toMatchObject({
    error: refusalLike('target-not-accepting', 'n1', 'draining'),
  });
});

test('accepts processes that return home while draining or blocked', () => {
  const driver = driverWithLoad(1);
  const [local, guest] = [localRange(1).low, localRange(2).low];
  driver.send({ kind: 'admission', admission: 'draining' });
  expect([
    acceptArrival(driver.state, undefined, local).ok,
    acceptArrival(driver.state, undefined, guest).ok,
  ]).toEqual([true, false]);
  driver.send({ kind: 'admission', admission: 'blocked' });
  expect([
    acceptArrival(driver.state, undefined, local).ok,
    acceptArrival(driver.state, undefined, guest).ok,
  ]).toEqual([true, false]);
});

test('accepts a process before the first load sample', () => {
  expect(acceptArrival(createScheduler(CONFIG), 0.2).ok).toBe(true);
});

const RESERVE_REQUEST = {
  kind: 'reserve-request',
  from: 2,
  id: 4,
  purpose: 'move',
  pid: 9,
  demand: 1,
  rssBytes: 2 ** 20,
  limitRunnable: 1.5,
} as const;
const reserve = (driver: SchedulerDriver, overrides: object = {}): ReserveReplyDecision =>
  findDecision(driver.send({ ...RESERVE_REQUEST, ...overrides }), 'reserve-reply');

test('grants reservations up to the load limit, and counts each reservation as load immediately', () => {
  const driver = driverWithLoad(1);
  expect(reserve(driver)).toMatchObject({
    kind: 'reserve-reply',
    to: 2,
    id: 4,
    granted: true,
    runnable: 1,
    reason: 'n1 has 1.0 runnable and reserves capacity for 5 s',
  });
  expect(reserve(driver, { id: 5, pid: 10 })).toMatchObject({
    kind: 'reserve-reply',
    to: 2,
    id: 5,
    granted: false,
    runnable: 2,
    refusalKind: 'busy',
    reason: expect.stringMatching(refusalText('target-overloaded', 'n1', '2.0', '1.5')) as string,
  });
});

test('replies with the current load and with other nodes that have a free CPU, freshest first', () => {
  const driver = driverWithLoad(1);
  const peerLoads: readonly (readonly [number, number, number])[] = [
    [2, 0, 0],
    [3, 0, 500],
    [4, 1, 100],
    [5, 0, 300],
    [6, 0, 3_000],
  ];
  for (const [nodeId, runnable, ageMs] of peerLoads) driver.receiveLoad(nodeId, runnable, { ageMs });
  driver.receiveLoad(7, 0, { admission: 'blocked' });
  const { hints } = reserve(driver);
  // Excluded: node 2 is the requester, node 4 has no free CPU, node 6 has a stale report and node 7 is
  // blocked.
  expect(hints.map(({ nodeId }) => nodeId)).toEqual([1, 5, 3]);
  expect(hints[0]).toMatchObject({ runnable: 1, reserved: 1 });
});

test('accepts a process with a reservation even if the load has risen since', () => {
  const driver = driverWithLoad(1);
  reserve(driver);
  driver.sampleSecond(Array.from({ length: 5 }, (_, index) => aProcess(index + 1)));
  expect(acceptArrival(driver.state, 1.5, 9).ok).toBe(true);
  expect(acceptArrival(driver.state, 1.5, 10).ok).toBe(false);
  driver.send({ kind: 'arriving', pid: 9 });
  expect(driver.state.reservations).toMatchObject({ granted: 1, consumed: 1 });
});

test('expires a reservation after five seconds', () => {
  const driver = driverWithLoad(1);
  reserve(driver);
  driver.now += 5_000;
  expect(reserve(driver, { id: 5, pid: 10 }).granted).toBe(true);
  expect(driver.state.reservations).toMatchObject({ granted: 2, expired: 1 });
});

test('reserves for at most two concurrent migrations, but does not limit launches', () => {
  const driver = driverWithLoad(0);
  const isGranted = (id: number, purpose: 'move' | 'launch'): boolean =>
    reserve(driver, { id, pid: 20 + id, purpose, limitRunnable: Infinity }).granted;
  expect([
    isGranted(1, 'launch'),
    isGranted(2, 'move'),
    isGranted(3, 'launch'),
    isGranted(4, 'move'),
    isGranted(5, 'move'),
    isGranted(6, 'launch'),
  ]).toEqual([true, true, true, true, false, true]);
});

test.each<[string, Partial<NodeSample>, object, string, RegExp]>([
  [
    'insufficient memory',
    { freeMemoryBytes: GIB, totalMemoryBytes: 16 * GIB },
    { rssBytes: GIB },
    'no-room',
    refusalText('reservation-exceeds-memory', 'n1', '205 MiB', '1.1 GiB'),
  ],
  ['memory pressure', { memoryPressure: 50 }, {}, 'no-room', refusalText('target-memory-pressure', 'n1')],
  [
    'the guest limit',
    { guests: 3, maxGuests: 3 },
    {},
    'no-room',
    refusalText('guest-limit-reached', 'n1', 3, 0, 3),
  ],
])('refuses a reservation because of %s', (_, node, overrides, refusalKind, reason) => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.sampleSecond([], node);
  expect(reserve(driver, overrides)).toMatchObject({
    granted: false,
    refusalKind,
    reason: expect.stringMatching(reason) as string,
  });
});

test('refuses reservations while blocked and before the first load sample', () => {
  const driver = driverWithLoad(0);
  driver.send({ kind: 'admission', admission: 'blocked' });
  expect(reserve(driver)).toMatchObject({
    granted: false,
    refusalKind: 'busy',
    reason: expect.stringMatching(refusalText('target-blocked', 'n1', 'krgadm node noblock n1')) as string,
  });
  expect(reserve(new SchedulerDriver(createScheduler(CONFIG)))).toMatchObject({
    granted: false,
    refusalKind: 'busy',
  });
});

test('advertises an incoming process as reserved load until it is sampled or its migration fails', () => {
  const driver = driverWithLoad(0);
  const advertisedReserved = (): number | undefined =>
    [...findDecision(driver.send({ kind: 'gossip-due' }), 'gossip').entries][0]?.reserved;
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  driver.send({ kind: 'arriving', pid: 9 });
  expect(advertisedReserved()).toBe(1);
  driver.send({ kind: 'arrived', pid: 9, ok: false });
  expect(advertisedReserved()).toBe(0);
  driver.send({ kind: 'arriving', pid: 9 });
  driver.send({ kind: 'arrived', pid: 9, ok: true });
  expect(advertisedReserved()).toBe(1);
  driver.sampleSecond([aProcess(9, { load: 1, runnable: 1 })]);
  expect(advertisedReserved()).toBe(0);
});
