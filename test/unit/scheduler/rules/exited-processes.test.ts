// Tests that the scheduler releases a process's reservation requests, backoff and load as soon as the process
// exits. A reservation is capacity that a target node sets aside before a migration.
import { findUnnoticedExits } from '../../../../scheduler/rules/exited-processes';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, busyProcesses, findDecision } from '../fixtures';

/**
 * Returns the scheduler of n1 with three busy processes, just after it has asked n2 to reserve capacity for
 * the process `pid`. `id` identifies the request.
 */
function withPendingReservation(): { driver: SchedulerDriver; pid: number; id: number } {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, maxOutbound: 1, pull: false } }),
  );
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  driver.sampleSecond(busyProcesses(3));
  driver.receiveLoad(2, 0);
  const { pid, id } = findDecision(driver.sampleSecond(busyProcesses(3)), 'reserve');
  // Turn balancing off, so that the exit of `pid` does not trigger a request for the next process.
  driver.send({ kind: 'balance', on: false });
  return { driver, pid, id };
}

test('cancels the pending reservation request and the load assumed on the target', () => {
  const { driver, pid, id } = withPendingReservation();
  expect([driver.state.pendingRequests.length, driver.state.assumedLoads.size]).toEqual([1, 1]);
  driver.send({ kind: 'ended', pid });
  expect([driver.state.pendingRequests.length, driver.state.assumedLoads.size]).toEqual([0, 0]);
  expect(
    driver.send({ kind: 'reserve-response', from: 2, id, granted: true, runnable: 0, reason: '' }),
  ).toEqual([]); // The late grant is ignored.
});

test('immediately requests a reservation for another process', () => {
  const { driver, pid } = withPendingReservation();
  driver.state = { ...driver.state, balance: true };
  expect(findDecision(driver.send({ kind: 'ended', pid }), 'reserve').pid).not.toBe(pid);
});

test('drops the backoff of an exited process, because the PID may be reused', () => {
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

test('stops counting a newly launched program that exits before the first sample', () => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.sampleSecond([]);
  driver.send({ kind: 'place', id: 1, spec: { mode: 'auto', rssBytes: 0, pid: 77 } });
  expect(driver.state.reservations.all).toHaveLength(1);
  driver.send({ kind: 'ended', pid: 77 });
  expect(driver.state.reservations.all).toHaveLength(0);
});

test('checks only tracked processes for unnoticed exits, and skips migrating processes', () => {
  const { driver, pid } = withPendingReservation();
  expect(findUnnoticedExits(driver.state, () => true)).toEqual([]);
  expect(findUnnoticedExits(driver.state, () => false)).toEqual([pid]);
  driver.send({ kind: 'migration-started', pid, target: 2 });
  // A migrating process is not reported as exited.
  expect(findUnnoticedExits(driver.state, () => false)).toEqual([]);
});
