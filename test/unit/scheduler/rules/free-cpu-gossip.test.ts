// Tests that a node immediately sends a load report (gossip) to its peers when the node gains its first free
// CPU or loses its last free CPU.
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, aNode, busyProcesses, kindsOf, findDecision } from '../fixtures';

function node(count: number): SchedulerDriver {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, pull: false } }),
  );
  driver.send({
    kind: 'members',
    members: [2, 3, 4].map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  driver.sampleSecond(busyProcesses(count));
  driver.sampleSecond(busyProcesses(count));
  return driver;
}

test('sends a short message to 12 peers on becoming idle, and requests no reply', () => {
  const driver = node(1);
  const peers = Array.from({ length: 20 }, (_, index) => index + 2);
  driver.send({
    kind: 'members',
    members: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (const peer of peers) driver.receiveLoad(peer, 1);
  const gossip = findDecision(driver.sampleSecond([]), 'gossip');
  expect(gossip).toMatchObject({ wantsReply: false });
  expect([...gossip.entries][0]).toMatchObject({ nodeId: 1, runnable: 0 });
  expect([new Set(gossip.to).size, gossip.entries.length]).toEqual([12, 4]);
});

test('announces that it is busy as soon as it grants a reservation, before the process arrives', () => {
  const driver = node(0);
  const decisions = driver.send(
    {
      kind: 'reserve-request',
      from: 2,
      id: 1,
      purpose: 'move',
      pid: 7,
      demand: 1,
      rssBytes: 0,
      limitRunnable: 1,
    },
    200,
  );
  expect(kindsOf(decisions)).toEqual(['reserve-reply', 'gossip']);
  expect([...findDecision(decisions, 'gossip').entries][0]).toMatchObject({ runnable: 0, reserved: 1 });
});

test('announces nothing unless the load crosses the threshold between free and busy', () => {
  const driver = node(1);
  expect(kindsOf(driver.sampleSecond(busyProcesses(2)))).not.toContain('gossip');
  const idle = node(0);
  expect(kindsOf(idle.sampleSecond([], { runnable: 0.4 }))).toEqual([]);
  expect(kindsOf(idle.sampleSecond([], { runnable: 0.6 }))).toContain('gossip');
});

test('sends at most one announcement within 100 ms', () => {
  const driver = node(1);
  const sample = (runnable: number): string[] =>
    kindsOf(driver.send({ kind: 'sample', node: aNode({ runnable }), processes: [] }, 60));
  expect(
    [sample(0), sample(1), sample(0), sample(0)].map((decisionKinds) => decisionKinds.includes('gossip')),
  ).toEqual([true, false, false, false]);
});

test('gossips only to peers with open streams once the agent has listed those peers', () => {
  const driver = node(1);
  driver.send({ kind: 'peers', nodeIds: [3] });
  expect(findDecision(driver.send({ kind: 'gossip-due' }), 'gossip').to).toEqual([3]);
  driver.send({ kind: 'peers', nodeIds: [] });
  expect(driver.send({ kind: 'gossip-due' })).toEqual([]);
});

test('announces the lower load when a process exits, before the next sample', () => {
  const driver = node(1);
  const decisions = driver.send({ kind: 'ended', pid: 65_601 }, 300);
  expect([...findDecision(decisions, 'gossip').entries][0]).toMatchObject({ runnable: 0, reserved: 0 });
  expect(driver.state.processes).toEqual([]);
  // A duplicate exit event has no effect.
  expect(kindsOf(driver.send({ kind: 'ended', pid: 65_601 }, 300))).toEqual([]);
});

test('tries to steal work immediately when an exit frees a CPU', () => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  driver.sampleSecond(busyProcesses(1));
  driver.receiveLoad(2, 4, { exportAgeMs: 20_000 });
  expect(kindsOf(driver.send({ kind: 'ended', pid: 65_601 }, 300))).toContain('steal');
});
