// Tests eviction: a process must leave a node that its node sets (the lists of allowed and denied nodes)
// exclude, and may go only to a node that the sets permit.
import type { SchedulerConfig } from '../../../../scheduler/config/config';
import type { Decision } from '../../../../scheduler/state/decisions';
import type { ProcessSample } from '../../../../scheduler/load/samples';
import { createScheduler } from '../../../../scheduler/state/state';
import { explainPlacement } from '../../../../scheduler/explain';
import { CONFIG, SchedulerDriver, aNode, aProcess, kindsOf, findDecision } from '../fixtures';

/** Returns the scheduler of n1, with the idle peers n2, n3 and n4. */
function node(config: Partial<SchedulerConfig> = {}): SchedulerDriver {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, ...config }));
  driver.send({
    kind: 'members',
    members: [2, 3, 4].map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (const peer of [2, 3, 4]) driver.receiveLoad(peer, 0);
  return driver;
}
const sample = (driver: SchedulerDriver, process: Partial<ProcessSample>): readonly Decision[] =>
  driver.send({
    kind: 'sample',
    node: aNode(),
    processes: [aProcess(70, { load: 0, runnable: 0, ...process })],
  });

test.each(['balance', 'mosix', 'round-robin', 'none'] as const)(
  'evicts even an idle process to an allowed node under the policy %s',
  (policyName) => {
    const driver = node({ policyName });
    const { to, id, pid, limitRunnable } = findDecision(sample(driver, { allow: [3] }), 'reserve');
    expect({ to, pid, limitRunnable }).toEqual({ to: 3, pid: 70, limitRunnable: Infinity });
    const decisions = driver.send({
      kind: 'reserve-response',
      from: to,
      id,
      granted: true,
      runnable: 9,
      reason: '',
    });
    expect(findDecision(decisions, 'migrate')).toMatchObject({
      pid: 70,
      target: 3,
      reason: '70 (awk) may not run on n1 because of its node sets, so it migrates to n3',
    });
  },
);

test('does not evict a process that is allowed on its node', () =>
  expect(kindsOf(sample(node(), { allow: [1, 3], deny: [2] }))).not.toContain('reserve'));

test('retries after a refusal, but never on a denied node', () => {
  const driver = node();
  const first = findDecision(sample(driver, { deny: [1, 3] }), 'reserve');
  driver.send({
    kind: 'reserve-response',
    from: first.to,
    id: first.id,
    granted: false,
    runnable: 0,
    refusalKind: 'no-room',
    reason: '',
  });
  driver.now += 5_000; // Wait for the backoff to end.
  const second = findDecision(
    [2, 3, 4].flatMap((peer) => driver.receiveLoad(peer, 0)),
    'reserve',
  );
  expect([first.to, second.to]).not.toContain(3);
});

test.each<[string, Partial<ProcessSample>, Partial<SchedulerConfig>, string]>([
  [
    'balancing is off',
    {},
    { balance: false },
    'Balancing is off on n1: run `krgadm cluster start`, or migrate the process manually',
  ],
  [
    'it is not migratable',
    { migratable: false, blockedReason: 'it is locked' },
    {},
    'The node sets of the process exclude n1, but it cannot migrate: it is locked',
  ],
  [
    'no allowed node is known',
    { allow: [9] },
    {},
    'The node sets of the process exclude n1, but no allowed node has recently reported enough capacity: it will migrate as soon as one does',
  ],
])('keeps the process and explains why when %s', (_, process, config, message) => {
  const driver = node(config);
  expect(kindsOf(sample(driver, { deny: [1], ...process }))).not.toContain('reserve');
  expect(explainPlacement(driver.state, 70, driver.now)).toContain(message);
});

test('explains the possible targets before an eviction starts, and reports an eviction in progress', () => {
  const driver = node({ policy: { ...CONFIG.policy, maxOutbound: 0 } });
  sample(driver, { deny: [1], allow: [2, 4] });
  expect(explainPlacement(driver.state, 70, driver.now)).toContain(
    'The node sets of the process exclude n1, so it will migrate next, to n2 or n4',
  );
  const leaving = node();
  sample(leaving, { deny: [1] });
  expect(explainPlacement(leaving.state, 70, leaving.now)).toContain(
    'The node sets of the process exclude n1, and it is already migrating',
  );
});
