// Tests placement, the choice of a node for a new program. By default, a program starts at home (on the local
// node) unless all CPUs are busy and a better node grants a reservation. The caller always gets an answer,
// even if no node replies.
import type { PlacementSpec } from '../../../../scheduler/state/requests';
import type { Decision, ReserveDecision } from '../../../../scheduler/state/decisions';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, GIB, aWireEntry, busyProcesses, kindsOf, findDecision } from '../fixtures';

const AUTO: PlacementSpec = { mode: 'auto', rssBytes: 2 ** 20 };

/**
 * Returns a scheduler with `count` busy processes and idle peers. Automatic migration and work stealing are
 * disabled.
 */
function homeDriver(count: number, peers: readonly number[] = [2, 3, 4]): SchedulerDriver {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, maxOutbound: 0, pull: false } }),
  );
  driver.send({
    kind: 'members',
    members: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  driver.sampleSecond(busyProcesses(count));
  for (const peer of peers) driver.receiveLoad(peer, 0);
  return driver;
}

const place = (driver: SchedulerDriver, spec: PlacementSpec = AUTO, id = 9): readonly Decision[] =>
  driver.send({ kind: 'place', id, spec });
const respond = (
  driver: SchedulerDriver,
  { to, id }: ReserveDecision,
  overrides: object = {},
): readonly Decision[] =>
  driver.send({
    kind: 'reserve-response',
    from: to,
    id,
    granted: true,
    runnable: 0,
    reason: '',
    ...overrides,
  });

test('starts a program at home without a reservation when a CPU is free', () => {
  expect(findDecision(place(homeDriver(0)), 'placed')).toEqual({
    kind: 'placed',
    id: 9,
    nodeId: 1,
    reason: 'n1 has 0.0 runnable on 1 CPU, so a CPU is free: launching locally',
  });
});

test('counts the previous launch as load before the next sample', () => {
  const driver = homeDriver(0);
  expect(kindsOf(place(driver))).toContain('placed');
  expect(kindsOf(place(driver))).toContain('reserve');
});

test('requests a reservation when all CPUs are busy, and places the program on the granting node', () => {
  const driver = homeDriver(2);
  const requested = findDecision(place(driver, { ...AUTO, pid: 777 }), 'reserve');
  expect(requested).toMatchObject({
    purpose: 'launch',
    pid: 777,
    demand: 1,
    rssBytes: 2 ** 20,
    limitRunnable: 1.75,
  });
  expect(respond(driver, requested)).toEqual([
    {
      kind: 'placed',
      id: 9,
      nodeId: requested.to,
      reservation: requested.id,
      limitRunnable: 1.75,
      reason: `n1 has 2.0 runnable on 1 CPU, n${requested.to} would have 1.0: launching on n${requested.to}`,
    },
  ]);
});

test('starts the program at home after five refusals', () => {
  const driver = homeDriver(2, [2, 3, 4, 5, 6, 7]);
  const requested = [findDecision(place(driver), 'reserve')];
  for (let refusals = 1; refusals < 5; refusals += 1)
    requested.push(
      findDecision(
        respond(driver, requested[refusals - 1] as ReserveDecision, {
          granted: false,
          refusalKind: 'busy',
          runnable: 5,
        }),
        'reserve',
      ),
    );
  expect(new Set(requested.map(({ to }) => to)).size).toBe(5);
  expect(
    findDecision(
      respond(driver, requested[4] as ReserveDecision, { granted: false, refusalKind: 'busy', runnable: 5 }),
      'placed',
    ),
  ).toMatchObject({
    nodeId: 1,
    reason: 'n1 has 2.0 runnable on 1 CPU, and 5 nodes rejected the program: launching locally',
  });
});

test('starts the program at home after one timeout, so that the caller waits no longer', () => {
  const driver = homeDriver(2);
  const requested = findDecision(place(driver), 'reserve');
  expect(
    findDecision(respond(driver, requested, { granted: false, refusalKind: 'unreachable' }), 'placed'),
  ).toMatchObject({
    nodeId: 1,
    reason: `n${requested.to} did not answer the reservation request: launching locally`,
  });
  const elsewhere = findDecision(place(driver, { ...AUTO, deny: [1] }), 'reserve');
  expect(
    findDecision(respond(driver, elsewhere, { granted: false, refusalKind: 'unreachable' }), 'reserve').to,
  ).not.toBe(elsewhere.to); // The home node is denied, so another node is tried.
});

test('next tries the node that a refusal reports as having capacity', () => {
  const driver = homeDriver(2, [2, 3]);
  driver.receiveLoad(3, 2);
  const requested = findDecision(place(driver), 'reserve');
  expect(requested.to).toBe(2);
  const hints = [aWireEntry(2, { seq: 90, runnable: 1 }), aWireEntry(3, { seq: 90, runnable: 0 })];
  expect(
    findDecision(
      respond(driver, requested, { granted: false, refusalKind: 'busy', runnable: 1, hints }),
      'reserve',
    ).to,
  ).toBe(3);
});

test('starts the program at home when a node never replies', () => {
  const driver = homeDriver(2, [2]);
  place(driver);
  driver.now += 2_000;
  expect(findDecision(driver.send({ kind: 'gossip-due' }), 'placed')).toMatchObject({ id: 9, nodeId: 1 });
});

test('starts the program at home when no other node is better', () => {
  const driver = homeDriver(2, [2]);
  driver.receiveLoad(2, 2);
  expect(findDecision(place(driver), 'placed').reason).toBe(
    'n1 has 2.0 runnable on 1 CPU, n2 would have 3.0, which is no better: launching locally',
  );
});

test('mode best picks a faster node even if a local CPU is free, but not an equal node', () => {
  const driver = homeDriver(0, [2]);
  expect(findDecision(place(driver, { ...AUTO, mode: 'best' }), 'placed').nodeId).toBe(1);
  driver.receiveLoad(2, 0, { speed: 2 });
  expect(findDecision(place(driver, { ...AUTO, mode: 'best' }), 'reserve').to).toBe(2);
});

test('respects the memory needs and the node sets of the program, even when they exclude the home node', () => {
  const driver = homeDriver(0);
  expect(findDecision(place(driver, { ...AUTO, deny: [1, 2, 3] }), 'reserve').to).toBe(4);
  driver.receiveLoad(3, 0, { freeMemoryBytes: GIB });
  // No allowed node has enough memory. The scheduler returns the home node, and the caller decides what to
  // do.
  expect(findDecision(place(driver, { ...AUTO, allow: [3], rssBytes: GIB }), 'placed').nodeId).toBe(1);
});

test('mode best picks a remote node even when balancing is off', () => {
  const driver = homeDriver(3);
  driver.send({ kind: 'balance', on: false });
  expect(findDecision(place(driver, { ...AUTO, mode: 'best' }), 'reserve').to).not.toBe(1);
});

test('starts a program at home when balancing is off or the policy does no placement', () => {
  const driver = homeDriver(3);
  driver.send({ kind: 'balance', on: false });
  expect(findDecision(place(driver), 'placed').reason).toBe('balancing is off on n1: launching locally');
  // An explicit request for the best node still works.
  expect(kindsOf(place(driver, { ...AUTO, mode: 'best' }))).toContain('reserve');
  driver.send({ kind: 'balance', on: true });
  driver.send({ kind: 'configure', policy: 'mosix', options: {} });
  expect(findDecision(place(driver), 'placed').nodeId).toBe(1);
});

test.each(['none', 'mosix'] as const)(
  'mode best works under the policy %s, which does no automatic placement',
  (policyName) => {
    const driver = homeDriver(2);
    driver.send({ kind: 'configure', policy: policyName, options: {} });
    const requested = findDecision(place(driver, { ...AUTO, mode: 'best' }), 'reserve');
    expect(findDecision(respond(driver, requested), 'placed').nodeId).toBe(requested.to);
    expect(findDecision(place(driver), 'placed').nodeId).toBe(1);
  },
);

test('places a program only on an allowed node, even if the denied home node has a free CPU', () => {
  for (let round = 0; round < 5; round += 1)
    expect(findDecision(place(homeDriver(0), { ...AUTO, deny: [1, 2, 4] }), 'reserve').to).toBe(3);
  expect(findDecision(place(homeDriver(2), { ...AUTO, allow: [4] }), 'reserve').to).toBe(4);
});

test('asks a node again after the node was too small for a queued job', () => {
  const driver = homeDriver(2, [2]);
  const large = findDecision(place(driver, { mode: 'queue', rssBytes: GIB }), 'reserve');
  respond(driver, large, { granted: false, refusalKind: 'no-room' });
  driver.sampleSecond(busyProcesses(2));
  driver.receiveLoad(2, 0);
  expect(driver.state.nodeBackoffs).toEqual(homeDriver(2, [2]).state.nodeBackoffs);
  expect(kindsOf(place(driver, { mode: 'queue', rssBytes: 0 }, 10))).toContain('reserve');
});

test.each([
  ['an overloaded node', { refusalKind: 'busy', runnable: 4.7 }, undefined],
  ['an idle node that is blocked', { refusalKind: 'busy', runnable: 0 }, true],
  ['a node that does not answer', { refusalKind: 'unreachable', runnable: 0 }, true],
] as const)('reports whether %s has rejected a queued job', (_, reply, isRejected) => {
  const driver = homeDriver(2, [2]);
  const request = findDecision(place(driver, { mode: 'queue', rssBytes: 0 }), 'reserve');
  const decisions = respond(driver, request, { granted: false, ...reply });
  expect(findDecision(decisions, 'placed').isRejected).toBe(isRejected);
});
