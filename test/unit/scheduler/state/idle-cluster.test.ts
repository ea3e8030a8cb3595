// When news are in no hurry: while nobody could decide anything by them.
import { isClusterIdle } from '../../../../scheduler/state/idle-cluster';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, aNode } from '../fixtures';

function cluster(): SchedulerDriver {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.send({ kind: 'members', syncMembers: [{ nodeId: 2, status: 'alive' }] });
  driver.send({ kind: 'sample', node: aNode({ cpus: 2, runnable: 1 }), processes: [] });
  return driver;
}

const isIdleNow = (driver: SchedulerDriver): boolean => isClusterIdle(driver.state, driver.now);

test('a cluster with a CPU to spare on every node is quiet', () => {
  const driver = cluster();
  driver.receiveLoad(2, 0.2);
  expect(isIdleNow(driver)).toBe(true);
});

test('a node that has not been sampled is not', () =>
  expect(isClusterIdle(createScheduler(CONFIG), 0)).toBe(false));

test('a node without a CPU to spare is in a hurry', () => {
  const driver = cluster();
  driver.sampleSecond([], { cpus: 2, runnable: 2 });
  expect(isIdleNow(driver)).toBe(false);
});

test('so are those who hear of such a node, until the news is old', () => {
  const driver = cluster();
  driver.receiveLoad(2, 1);
  expect(isIdleNow(driver)).toBe(false);
  driver.now += 5_001;
  expect(isIdleNow(driver)).toBe(true);
});

test('what a node has promised to take in counts', () => {
  const driver = cluster();
  driver.receiveLoad(2, 0, { reserved: 1 });
  expect(isIdleNow(driver)).toBe(false);
});
