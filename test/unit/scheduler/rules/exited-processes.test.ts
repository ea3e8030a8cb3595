// The end of a process lets go of everything that was held for or against it, at once.
import { findUnnoticedExits } from '../../../../scheduler/rules/exited-processes';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, busyProcesses, findDecision } from '../fixtures';

/** n1 with three loops, one of which n2 has just been asked to take. */
function withPendingReservation(): { driver: SchedulerDriver; pid: number; id: number } {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, maxOutbound: 1, pull: false } }),
  );
  driver.send({ kind: 'members', syncMembers: [{ nodeId: 2, status: 'alive' }] });
  driver.sampleSecond(busyProcesses(3));
  driver.receiveLoad(2, 0);
  const { pid, id } = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  driver.send({ kind: 'balance', on: false }); // or the next would be asked for in its place
  return { driver, pid, id };
}

test('the room that was asked for it is not used, and the node counts as empty again', () => {
  const { driver, pid, id } = withPendingReservation();
  expect([driver.state.pendingRequests.length, driver.state.assumedLoads.size]).toEqual([1, 1]);
  driver.send({ kind: 'ended', pid });
  expect([driver.state.pendingRequests.length, driver.state.assumedLoads.size]).toEqual([0, 0]);
  expect(
    driver.send({ kind: 'reserve-response', from: 2, id, granted: true, runnable: 0, reason: '' }),
  ).toEqual([]); // too late
});

test('the next one may leave in its place at once', () => {
  const { driver, pid } = withPendingReservation();
  driver.state = { ...driver.state, balance: true };
  expect(findDecision(driver.send({ kind: 'ended', pid }), 'reserve').pid).not.toBe(pid);
});

test('a pause after a refusal ends with it: its PID may be born again', () => {
  const { driver, pid, id } = withPendingReservation();
  driver.send({
    kind: 'reserve-response',
    from: 2,
    id,
    granted: false,
    runnable: 0,
    refusalKind: 'no-room',
    reason: '',
  });
  expect(driver.state.processBackoffs.has(pid)).toBe(true);
  driver.send({ kind: 'ended', pid });
  expect(driver.state.processBackoffs.size).toBe(0);
});

test('a program that was born here and ended before any sample is no load any more', () => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.sampleSecond([]);
  driver.send({ kind: 'place', id: 1, spec: { mode: 'auto', rssBytes: 0, pid: 77 } });
  expect(driver.state.reservations.all).toHaveLength(1);
  driver.send({ kind: 'ended', pid: 77 });
  expect(driver.state.reservations.all).toHaveLength(0);
});

test('who has ended unnoticed is found among those something is held for, and nobody else', () => {
  const { driver, pid } = withPendingReservation();
  expect(findUnnoticedExits(driver.state, () => true)).toEqual([]);
  expect(findUnnoticedExits(driver.state, () => false)).toEqual([pid]);
  driver.send({ kind: 'migration-started', pid, target: 2 });
  expect(findUnnoticedExits(driver.state, () => false)).toEqual([]); // on its way
});
