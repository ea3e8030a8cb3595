// Births: here while a CPU is free, else where it is better, confirmed by that node; never a launcher left
// waiting.
import type { PlacementSpec } from '../../../../scheduler/state/requests';
import type { Decision, ReserveDecision } from '../../../../scheduler/state/decisions';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, GIB, aWireEntry, busyProcesses, kindsOf, findDecision } from '../fixtures';

const AUTO: PlacementSpec = { mode: 'auto', rssBytes: 2 ** 20 };

/** A node with these processes, whose peers are idle; nothing moves by itself. */
function homeDriver(count: number, peers: readonly number[] = [2, 3, 4]): SchedulerDriver {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, maxOutbound: 0, pull: false } }),
  );
  driver.send({
    kind: 'members',
    syncMembers: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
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

test('with a CPU free it is born at home, without asking anybody', () => {
  expect(findDecision(place(homeDriver(0)), 'placed')).toEqual({
    kind: 'placed',
    id: 9,
    nodeId: 1,
    reason: 'n1 has 0.0 runnable on 1 CPU, so a CPU is free: launching locally',
  });
});

test('the next birth sees the one before, though no sample has', () => {
  const driver = homeDriver(0);
  expect(kindsOf(place(driver))).toContain('placed');
  expect(kindsOf(place(driver))).toContain('reserve');
});

test('with all CPUs taken a node is asked, and born there when it says yes', () => {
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

test('after five noes it is born at home', () => {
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

test('after a silence nobody else is asked: who starts it has waited long enough', () => {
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
  ).not.toBe(elsewhere.to); // it may not run at home
});

test('a no that names a node with room is believed: that node is asked next', () => {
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

test('a node that never answers keeps nobody waiting', () => {
  const driver = homeDriver(2, [2]);
  place(driver);
  driver.now += 2_000;
  expect(findDecision(driver.send({ kind: 'gossip-due' }), 'placed')).toMatchObject({ id: 9, nodeId: 1 });
});

test('where it would be no better it is not sent', () => {
  const driver = homeDriver(2, [2]);
  driver.receiveLoad(2, 2);
  expect(findDecision(place(driver), 'placed').reason).toBe(
    'n1 has 2.0 runnable on 1 CPU, n2 would have 3.0, which is no better: launching locally',
  );
});

test('best: a faster node is asked though a CPU is free here, an equal one is not', () => {
  const driver = homeDriver(0, [2]);
  expect(findDecision(place(driver, { ...AUTO, mode: 'best' }), 'placed').nodeId).toBe(1);
  driver.receiveLoad(2, 0, { speed: 2 });
  expect(findDecision(place(driver, { ...AUTO, mode: 'best' }), 'reserve').to).toBe(2);
});

test('its sets of nodes and its memory are looked at, home included', () => {
  const driver = homeDriver(0);
  expect(findDecision(place(driver, { ...AUTO, deny: [1, 2, 3] }), 'reserve').to).toBe(4);
  driver.receiveLoad(3, 0, { freeMemoryBytes: GIB });
  // nobody else may: the launcher decides
  expect(findDecision(place(driver, { ...AUTO, allow: [3], rssBytes: GIB }), 'placed').nodeId).toBe(1);
});

test('with balancing off it still goes to the best node for whoever asks for that', () => {
  const driver = homeDriver(3);
  driver.send({ kind: 'balance', on: false });
  expect(findDecision(place(driver, { ...AUTO, mode: 'best' }), 'reserve').to).not.toBe(1);
});

test('with balancing off, or by a policy that places nothing, it is born at home', () => {
  const driver = homeDriver(3);
  driver.send({ kind: 'balance', on: false });
  expect(findDecision(place(driver), 'placed').reason).toBe('balancing is off on n1: launching locally');
  expect(kindsOf(place(driver, { ...AUTO, mode: 'best' }))).toContain('reserve'); // asked for by name
  driver.send({ kind: 'balance', on: true });
  driver.send({ kind: 'configure', policy: 'mosix', options: {} });
  expect(findDecision(place(driver), 'placed').nodeId).toBe(1);
});

test.each(['none', 'mosix'] as const)(
  'who asks for the best node gets it under %s too, by which nothing is born away by itself',
  (policyName) => {
    const driver = homeDriver(2);
    driver.send({ kind: 'configure', policy: policyName, options: {} });
    const requested = findDecision(place(driver, { ...AUTO, mode: 'best' }), 'reserve');
    expect(findDecision(respond(driver, requested), 'placed').nodeId).toBe(requested.to);
    expect(findDecision(place(driver), 'placed').nodeId).toBe(1);
  },
);

test('one that may not begin here is asked for elsewhere, though a CPU is free, and only where it may run', () => {
  for (let round = 0; round < 5; round += 1)
    expect(findDecision(place(homeDriver(0), { ...AUTO, deny: [1, 2, 4] }), 'reserve').to).toBe(3);
  expect(findDecision(place(homeDriver(2), { ...AUTO, allow: [4] }), 'reserve').to).toBe(4);
});
