// Tests work stealing: an idle node (the thief) asks an overloaded node (the victim) for a process. The
// setting `pull` enables work stealing.
import type { PolicyConfig } from '../../../../scheduler/config/config';
import type { Decision } from '../../../../scheduler/state/decisions';
import { createScheduler } from '../../../../scheduler/state/state';
import { acceptArrival } from '../../../../scheduler/rules/admission';
import { CONFIG, SchedulerDriver, GIB, busyProcesses, kindsOf, findDecision } from '../fixtures';
import { ReservationRpc } from '../../../../agent/scheduling/balancing/reservation-rpc';

function node(
  count: number,
  peers: readonly number[] = [2, 3],
  policy: Partial<PolicyConfig> = {},
): SchedulerDriver {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, ...policy } }));
  driver.send({
    kind: 'members',
    members: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (let second = 0; second < 3; second += 1) driver.sampleSecond(busyProcesses(count));
  return driver;
}

const overloadedReport = { exportAgeMs: 20_000 };
const report = { cpus: 1, speed: 1, runnable: 0, freeMemoryBytes: GIB };
const steal = (driver: SchedulerDriver, overrides: object = {}): readonly Decision[] =>
  driver.send({ kind: 'steal-request', from: 2, id: 5, report: { ...report, ...overrides } });

test('an idle node asks the most loaded node whose processes would gain from migrating', () => {
  const driver = node(0);
  driver.receiveLoad(2, 3, overloadedReport);
  driver.now += 500;
  expect(findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal')).toMatchObject({
    to: 3,
    report: { runnable: 0, cpus: 1, speed: 1 },
  });
});

test.each<[string, number, object]>([
  ['the local node is busy', 1, overloadedReport],
  ['the peer has no eligible process', 0, { exportAgeMs: 0 }],
  ['the processes of the peer are too young to repay the cost', 0, { exportAgeMs: 20 }],
])('sends no steal request when %s', (_, count, peerReport) => {
  const driver = node(count);
  driver.now += 500;
  expect(kindsOf(driver.receiveLoad(3, 5, peerReport))).not.toContain('steal');
});

test('doubles the interval between steal requests after each refusal, up to four seconds', () => {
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

test('drops a steal request that gets no reply', () => {
  const driver = node(0);
  driver.now += 500;
  findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal');
  driver.now += 2_000;
  driver.send({ kind: 'gossip-due' });
  expect(driver.state.stealing.pending).toBeUndefined();
});

test('counts a promised process as load immediately, and accepts that process at any load', () => {
  const driver = node(0);
  driver.now += 500;
  const { id } = findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal');
  expect(acceptArrival(driver.state, -1, 77, 3).ok).toBe(true); // The process may arrive before the reply.
  driver.send({ kind: 'steal-response', from: 3, id, pid: 77, reason: '' });
  expect(acceptArrival(driver.state, -1, 77).ok).toBe(true);
  expect(acceptArrival(driver.state, 0.5, 78).ok).toBe(false);
  driver.send({ kind: 'arriving', pid: 77 });
  expect(driver.state.reservations).toMatchObject({ granted: 1, consumed: 1 });
});

test('reserves capacity for the promise of another node', async () => {
  const driver = node(0);
  driver.now += 500;
  const peers = {
    self: { id: 1 },
    name: String,
    call: async () => ({ ok: true, value: { pid: 77, reason: '' } }),
  };
  const agent = { peers, journal: { add: () => undefined } };
  const rpc = new ReservationRpc(agent as never, undefined as never, (event) => driver.send(event));
  await rpc.steal(findDecision(driver.receiveLoad(3, 5, overloadedReport), 'steal'));
  expect(driver.state.reservations.granted).toBe(1);
  expect(acceptArrival(driver.state, 0.5, 77, 3).ok).toBe(true);
});

test('counts a process once when it arrives before the reply', () => {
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

test('an overloaded node replies with the process that gains most, and migrates that process', () => {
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
    'no process would gain',
    node(1),
    {},
    'n1 has 1.0 runnable on 1 CPU and no process that would gain by migrating',
  ],
  [
    'the thief would be equally busy',
    node(3),
    { runnable: 2 },
    'n1 has 3.0 runnable on 1 CPU and no process that would gain by migrating',
  ],
  [
    'the thief lacks memory',
    node(3),
    { freeMemoryBytes: 1_000 },
    'n1 has 3.0 runnable on 1 CPU and no process that would gain by migrating',
  ],
  ['the thief is not known to be alive', node(3, [3]), {}, 'n1 does not consider the requesting node alive'],
  ['work stealing is disabled', node(3, [2], { pull: false }), {}, 'n1 does not allow work stealing now'],
])('refuses a steal request when %s', (_, driver, thief, reason) => {
  expect(steal(driver, thief)).toEqual([{ kind: 'steal-reply', to: 2, id: 5, pid: 0, reason }]);
});

test('refuses steal requests beyond the limit of concurrent migrations', () => {
  const driver = node(8, [2], { maxOutbound: 2 });
  expect(findDecision(steal(driver), 'steal-reply').pid).not.toBe(0);
  expect(findDecision(steal(driver), 'steal-reply').pid).not.toBe(0);
  expect(findDecision(steal(driver), 'steal-reply')).toMatchObject({
    pid: 0,
    reason: 'n1 has 2 outgoing migrations, which is the limit',
  });
});
