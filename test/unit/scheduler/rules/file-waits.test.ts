// Tests the rule that sends a guest (a process that has migrated away from its home node) back home if the
// guest spends more time waiting for the home node's files than computing.
import { localRange } from '../../../../proto/pid';
import type { SchedulerConfig } from '../../../../scheduler/config/config';
import type { Decision } from '../../../../scheduler/state/decisions';
import type { ProcessSample } from '../../../../scheduler/load/samples';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, aNode, aProcess, kindsOf, findDecision } from '../fixtures';

const GUEST = localRange(2).low;

/**
 * Delivers one load sample to the scheduler of n1, and returns the decisions. By default the sample has one
 * guest from n2 that waits for files half of the time.
 */
function decide(
  process: Partial<ProcessSample>,
  config: Partial<SchedulerConfig> = {},
): { driver: SchedulerDriver; decisions: readonly Decision[] } {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, ...config }));
  driver.send({
    kind: 'members',
    members: [2, 3].map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (const peer of [2, 3]) driver.receiveLoad(peer, 0);
  const sample = aProcess(GUEST, { load: 0.1, runnable: 0.1, fileWaitShare: 0.5, ...process });
  return {
    driver,
    decisions: driver.send({ kind: 'sample', node: aNode({ runnable: 0.1 }), processes: [sample] }),
  };
}

test('sends a file-bound guest home regardless of the load there, and marks the migration with forFiles', () => {
  const { driver, decisions } = decide({});
  const { to, id, pid, limitRunnable } = findDecision(decisions, 'reserve');
  expect({ to, pid, limitRunnable }).toEqual({ to: 2, pid: GUEST, limitRunnable: Infinity });
  const response = { kind: 'reserve-response', from: to, id, runnable: 9, reason: '' } as const;
  expect(findDecision(driver.send({ ...response, granted: true }), 'migrate')).toMatchObject({
    pid: GUEST,
    target: 2,
    forFiles: true,
    reason: `${GUEST} (awk) spends 50 % of its time on n1 waiting for its home node's files and 10 % computing, so it migrates home`,
  });
});

test('backs off after the home node refuses', () => {
  const { driver, decisions } = decide({});
  const { to, id } = findDecision(decisions, 'reserve');
  const response = { kind: 'reserve-response', from: to, id, runnable: 0, reason: '' } as const;
  driver.send({ ...response, granted: false, refusalKind: 'no-room' });
  expect(kindsOf(driver.receiveLoad(2, 0))).not.toContain('reserve');
});

test.each<[string, Partial<ProcessSample>, Partial<SchedulerConfig>]>([
  ['uses local files', { fileWaitShare: undefined }, {}],
  ['computes more than it waits', { load: 0.6 }, {}],
  ['has just arrived', { arrivedAtMs: -1000 }, {}],
  ['is already on its home node', { pid: localRange(1).low }, {}],
  ['is not migratable', { migratable: false }, {}],
  ['is denied its home node', { deny: [2] }, {}],
  ['is on a node with balancing off', {}, { balance: false }],
])('does not migrate a process that %s', (_, process, config) =>
  expect(kindsOf(decide(process, config).decisions)).not.toContain('reserve'),
);
