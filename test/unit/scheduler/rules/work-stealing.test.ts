// Idle nodes ask for work, and crowded ones give it.
import type { PolicyConfig } from '../../../../scheduler/config/config';
import type { Decision } from '../../../../scheduler/state/decisions';
import { createScheduler } from '../../../../scheduler/state/state';
import { acceptArrival } from '../../../../scheduler/rules/admission';
import { CONFIG, SchedulerDriver, GIB, busyProcesses, kindsOf, findDecision } from '../fixtures';

function node(
  count: number,
  peers: readonly number[] = [2, 3],
  policy: Partial<PolicyConfig> = {},
): SchedulerDriver {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, ...policy } }));
  driver.send({
    kind: 'members',
    syncMembers: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (let second = 0; second < 3; second += 1) driver.sampleSecond(busyProcesses(count));
  return driver;
}

const overloadedReport = { exportAgeMs: 20_000 };
const report = { cpus: 1, speed: 1, runnable: 0, freeMemoryBytes: GIB };
const steal = (driver: SchedulerDriver, overrides: object = {}): readonly Decision[] =>
  driver.send({ kind: 'steal-request', from: 2, id: 5, report: { ...report, ...overrides } });

test('pull: an idle node asks the most crowded one whose processes would gain', () => {
  const driver = node(0);
  driver.receiveLoad(2, 3, overloadedReport);
  driver.now += 500;
  expect(findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal')).toMatchObject({
    to: 3,
    report: { runnable: 0, cpus: 1, speed: 1 },
  });
});

test.each<[string, number, object]>([
  ['a busy node', 1, overloadedReport],
  ['where nobody may leave', 0, { exportAgeMs: 0 }],
  ['where all are too young for the cost', 0, { exportAgeMs: 20 }],
])('nobody is asked: %s', (_, count, news) => {
  const driver = node(count);
  driver.now += 500;
  expect(kindsOf(driver.receiveLoad(3, 5, news))).not.toContain('steal');
});

test('a second question waits for the answer; after noes it waits longer, four seconds at most', () => {
  const driver = node(0);
  const requestTimes: number[] = [];
  for (let round = 0; round < 200; round += 1) {
    driver.now += 100;
    const asked = driver.receiveLoad(3, 5, overloadedReport).find(({ kind }) => kind === 'steal');
    if (asked?.kind !== 'steal') continue;
    requestTimes.push(driver.now);
    driver.send({ kind: 'steal-response', from: 3, id: asked.id, pid: 0, reason: '' });
  }
  const intervals = requestTimes.slice(1).map((at, index) => at - (requestTimes[index] ?? 0));
  expect(intervals.slice(0, 5)).toEqual([500, 1_000, 2_000, 4_000, 4_000]);
});

test('a victim that does not answer is no victim for a while', () => {
  const driver = node(0);
  driver.now += 500;
  findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal');
  driver.now += 2_000;
  driver.send({ kind: 'gossip-due' });
  expect(driver.state.stealing.pending).toBeUndefined();
});

test('what was promised is expected: it is load at once, and let in though others came meanwhile', () => {
  const driver = node(0);
  driver.now += 500;
  const { id } = findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal');
  expect(acceptArrival(driver.state, -1, 77, 3).ok).toBe(true); // it may come before the answer
  driver.send({ kind: 'steal-response', from: 3, id, pid: 77, reason: '' });
  expect(acceptArrival(driver.state, -1, 77).ok).toBe(true);
  expect(acceptArrival(driver.state, 0.5, 78).ok).toBe(false);
  driver.send({ kind: 'arriving', pid: 77 });
  expect(driver.state.reservations).toMatchObject({ granted: 1, consumed: 1 });
});

test('one that comes before its announcement counts once', () => {
  const driver = node(0);
  driver.now += 500;
  const { id } = findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal');
  driver.send({ kind: 'arriving', pid: 77, reservation: { from: 3, id } });
  driver.send({ kind: 'steal-response', from: 3, id, pid: 77, reason: '' });
  expect(driver.state.reservations).toMatchObject({
    granted: 1,
    consumed: 1,
    all: [{ pid: 77, phase: 'arriving' }],
  });
});

test('a crowded node gives the process that gains most, and says why to both', () => {
  const decisions = steal(node(3));
  expect(kindsOf(decisions).slice(0, 2)).toEqual(['steal-reply', 'migrate']);
  expect(findDecision(decisions, 'steal-reply')).toMatchObject({ to: 2, id: 5, pid: 65_601 });
  expect(findDecision(decisions, 'migrate')).toMatchObject({
    pid: 65_601,
    target: 2,
    reservation: 5,
    reason: expect.stringContaining('because node 2 requested work') as string,
  });
});

test.each<[string, SchedulerDriver, object, string]>([
  [
    'nothing would gain',
    node(1),
    {},
    'n1 has 1.0 runnable on 1 CPU and no process that would gain by migrating',
  ],
  [
    'the thief is as busy',
    node(3),
    { runnable: 2 },
    'n1 has 3.0 runnable on 1 CPU and no process that would gain by migrating',
  ],
  [
    'no memory there',
    node(3),
    { freeMemoryBytes: 1_000 },
    'n1 has 3.0 runnable on 1 CPU and no process that would gain by migrating',
  ],
  ['no good news of it', node(3, [3]), {}, 'n1 does not consider the requesting node alive'],
  ['pulls are off', node(3, [2], { pull: false }), {}, 'n1 does not allow work stealing now'],
])('nothing is given: %s', (_, driver, thief, reason) => {
  expect(steal(driver, thief)).toEqual([{ kind: 'steal-reply', to: 2, id: 5, pid: 0, reason }]);
});

test('no more go at once than may, however many ask', () => {
  const driver = node(8, [2], { maxOutbound: 2 });
  expect(findDecision(steal(driver), 'steal-reply').pid).not.toBe(0);
  expect(findDecision(steal(driver), 'steal-reply').pid).not.toBe(0);
  expect(findDecision(steal(driver), 'steal-reply')).toMatchObject({
    pid: 0,
    reason: 'n1 has 2 outgoing migrations, which is the limit',
  });
});
