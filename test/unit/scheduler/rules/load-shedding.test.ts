// Tests load shedding, in which an overloaded node migrates processes away. By default, the source first asks
// a target to reserve capacity, and migrates only after the grant. Covers refusals, concurrent migrations and
// the accounting of processes in transit.
import type { PolicyConfig } from '../../../../scheduler/config/config';
import type { Decision, ReserveDecision } from '../../../../scheduler/state/decisions';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, busyProcesses, kindsOf, findDecision } from '../fixtures';

/** Returns a scheduler that has sampled `count` busy processes for three seconds and has live, idle peers. */
function overloadedDriver(
  count: number,
  peers: readonly number[] = [2, 3, 4],
  policy: Partial<PolicyConfig> = {},
): SchedulerDriver {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, balance: false, policy: { ...CONFIG.policy, pull: false, ...policy } }),
  );
  driver.send({
    kind: 'members',
    members: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (let second = 0; second < 3; second += 1) driver.sampleSecond(busyProcesses(count));
  for (const peer of peers) driver.receiveLoad(peer, 0);
  driver.send({ kind: 'balance', on: true });
  return driver;
}

const reserves = (decisions: readonly Decision[]): ReserveDecision[] =>
  decisions.filter((decision) => decision.kind === 'reserve');
const respond = (
  driver: SchedulerDriver,
  { to, id }: ReserveDecision,
  overrides: object = {},
): readonly Decision[] =>
  driver.send(
    { kind: 'reserve-response', from: to, id, granted: true, runnable: 0, reason: '', ...overrides },
    5,
  );

test('requests up to maxOutbound reservations on different nodes, and another when a migration finishes', () => {
  const driver = overloadedDriver(8, [2, 3, 4], { maxOutbound: 2 });
  const requested = reserves(driver.sampleSecond(busyProcesses(8)));
  expect(requested).toMatchObject([
    { purpose: 'move', pid: 65_601, demand: 1, rssBytes: 2 ** 20 },
    { purpose: 'move', pid: 65_602, demand: 1 },
  ]);
  expect(new Set(requested.map(({ to }) => to)).size).toBe(2);
  expect(requested[0]?.limitRunnable).toBeCloseTo(8 - 0.1 / 20 - 1.25, 3);
  const [first, second] = requested as [ReserveDecision, ReserveDecision];
  expect(respond(driver, first)).toMatchObject([
    {
      kind: 'migrate',
      pid: 65_601,
      target: first.to,
      reservation: first.id,
      reason: expect.stringContaining('n1 has 8.0 runnable per CPU') as string,
    },
  ]);
  respond(driver, second);
  driver.receiveLoad(first.to, 0);
  expect(reserves(driver.sampleSecond(busyProcesses(8)))).toEqual([]); // Two migrations are in progress.
  expect(
    reserves(driver.send({ kind: 'migration-finished', pid: 65_601, target: first.to, ok: true })),
  ).toMatchObject([{ pid: 65_603 }]);
});

test('subtracts a departing process from the load, so exactly one of three migrates to an idle node', () => {
  const driver = overloadedDriver(3, [2]);
  const [requested] = reserves(driver.sampleSecond(busyProcesses(3)));
  expect(requested).toBeDefined();
  expect(kindsOf(respond(driver, requested as ReserveDecision))).toEqual(['migrate']);
  for (let second = 0; second < 5; second += 1)
    expect(reserves(driver.sampleSecond(busyProcesses(3)))).toEqual([]);
  driver.send({ kind: 'migration-finished', pid: 65_601, target: 2, ok: true });
  driver.receiveLoad(2, 1);
  for (let second = 0; second < 5; second += 1)
    expect(reserves(driver.sampleSecond(busyProcesses(3).slice(1)))).toEqual([]);
});

test('tries at most three nodes when targets refuse as too busy, without a backoff', () => {
  const driver = overloadedDriver(4, [2, 3, 4, 5], { maxOutbound: 1 });
  const tried: number[] = [];
  let decisions: readonly Decision[] = driver.sampleSecond(busyProcesses(4));
  while (reserves(decisions).length > 0) {
    const requested = findDecision(decisions, 'reserve');
    tried.push(requested.to);
    decisions = respond(driver, requested, { granted: false, refusalKind: 'busy', runnable: 4 });
  }
  expect(new Set(tried).size).toBe(3);
  expect(tried).toHaveLength(3);
  expect(driver.state.processBackoffs.size + driver.state.nodeBackoffs.size).toBe(0);
  expect(driver.state.pendingRequests).toEqual([]);
});

test('backs off from a node that times out, and offers the same process to another node', () => {
  const driver = overloadedDriver(3, [2, 3], { maxOutbound: 1 });
  const first = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  driver.receiveLoad(2, 0);
  driver.receiveLoad(3, 0);
  driver.sampleSecond(busyProcesses(3));
  const second = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  expect(second.pid).toBe(first.pid);
  expect(second.to).not.toBe(first.to);
  expect([...driver.state.nodeBackoffs.keys()]).toEqual([first.to]);
  expect(respond(driver, first)).toEqual([]); // The late grant is ignored.
});

test('does not migrate if the load reported with the grant removes the gain', () => {
  const driver = overloadedDriver(3, [2], { maxOutbound: 1 });
  const requested = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  expect(kindsOf(respond(driver, requested, { runnable: 2 }))).not.toContain('migrate');
});

test('does not migrate if the process exits before the grant arrives', () => {
  const driver = overloadedDriver(3, [2], { maxOutbound: 1 });
  const requested = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  driver.send({ kind: 'sample', node: driver.node({ runnable: 2 }), processes: busyProcesses(3).slice(1) });
  expect(kindsOf(respond(driver, requested))).not.toContain('migrate');
});

test('with reservations disabled, migrates immediately and passes the load limit to the target', () => {
  const driver = overloadedDriver(3, [2], { reserve: false });
  expect(driver.sampleSecond(busyProcesses(3))).toMatchObject([
    { kind: 'migrate', pid: 65_601, target: 2, limitRunnable: expect.closeTo(1.745, 3) as number },
  ]);
});

test('backs off from both the process and the target when the target lacks capacity', () => {
  const driver = overloadedDriver(3, [2], { maxOutbound: 1 });
  const requested = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  respond(driver, requested, { granted: false, refusalKind: 'no-room' });
  expect([[...driver.state.processBackoffs.keys()], [...driver.state.nodeBackoffs.keys()]]).toEqual([
    [requested.pid],
    [2],
  ]);
});

test('reevaluates when a load report arrives, at most twice per second', () => {
  const driver = overloadedDriver(3, [2]);
  driver.send({ kind: 'member', nodeId: 2, status: 'suspect' });
  expect(kindsOf(driver.sampleSecond(busyProcesses(3)))).toEqual(['note']);
  driver.send({ kind: 'member', nodeId: 2, status: 'alive' });
  driver.now += 400;
  expect(kindsOf(driver.receiveLoad(2, 0))).toEqual([]);
  driver.now += 200;
  expect(kindsOf(driver.receiveLoad(2, 0))).toEqual(['reserve']);
});

test('applies a new policy or new settings from the next decision', () => {
  const driver = overloadedDriver(4, [2]);
  driver.send({ kind: 'configure', policy: 'none', options: {} });
  expect(driver.sampleSecond(busyProcesses(4))).toMatchObject([
    {
      kind: 'note',
      reason: expect.stringContaining('but the policy is none, so no process migrates') as string,
    },
  ]);
  driver.send({ kind: 'configure', policy: 'balance', options: { excessRunnable: 9 } });
  expect(driver.sampleSecond(busyProcesses(4))).toMatchObject([
    { kind: 'note', reason: expect.stringContaining('below the migration threshold') as string },
  ]);
  driver.send({ kind: 'configure', policy: 'mosix', options: { excessRunnable: 0.5 } });
  driver.receiveLoad(2, 0);
  expect(driver.sampleSecond(busyProcesses(4))).toMatchObject([
    { kind: 'migrate', reason: expect.stringContaining('the second busiest') as string },
  ]);
});

test('backs off from a process that is busy whenever its migration starts, and migrates another process', () => {
  const driver = overloadedDriver(6, [2, 3, 4, 5, 6], { maxOutbound: 1 });
  const startTimes: number[] = [];
  for (let second = 0; second < 90; second += 1) {
    for (const peer of [2, 3, 4, 5, 6]) driver.receiveLoad(peer, 0);
    const [requested] = reserves(driver.sampleSecond(busyProcesses(6)));
    if (requested === undefined) continue;
    // Another process was chosen.
    if (findDecision(respond(driver, requested), 'migrate').pid !== 65_601) break;
    startTimes.push(driver.now);
    driver.send({
      kind: 'migration-finished',
      pid: 65_601,
      target: requested.to,
      ok: false,
      refusalKind: 'busy',
    });
  }
  expect(startTimes).toHaveLength(1);
  expect(driver.state.activeMigrations.map(({ pid }) => pid)).not.toContain(65_601);
  expect(driver.state.processBackoffs.get(65_601)).toMatchObject({ failures: 1 });
});
