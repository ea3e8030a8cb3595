// Tests the detection of an idle cluster. While every node has a spare CPU, no scheduling decision depends on
// fresh load reports, so nodes can sample and exchange their load less often.
import { isClusterIdle } from '../../../../scheduler/state/idle-cluster';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, aNode } from '../fixtures';

function cluster(): SchedulerDriver {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  driver.send({ kind: 'sample', node: aNode({ cpus: 2, runnable: 1 }), processes: [] });
  return driver;
}

const isIdleNow = (driver: SchedulerDriver): boolean => isClusterIdle(driver.state, driver.now);

test('reports idle when every node has a spare CPU', () => {
  const driver = cluster();
  driver.receiveLoad(2, 0.2);
  expect(isIdleNow(driver)).toBe(true);
});

test('does not report idle before the first load sample', () =>
  expect(isClusterIdle(createScheduler(CONFIG), 0)).toBe(false));

test('does not report idle when the local node has no spare CPU', () => {
  const driver = cluster();
  driver.sampleSecond([], { cpus: 2, runnable: 2 });
  expect(isIdleNow(driver)).toBe(false);
});

test('does not report idle while a recent report shows a peer without a spare CPU', () => {
  const driver = cluster();
  driver.receiveLoad(2, 1);
  expect(isIdleNow(driver)).toBe(false);
  driver.now += 5_001;
  expect(isIdleNow(driver)).toBe(true);
});

test('counts the reservations of a peer as load', () => {
  const driver = cluster();
  driver.receiveLoad(2, 0, { reserved: 1 });
  expect(isIdleNow(driver)).toBe(false);
});
