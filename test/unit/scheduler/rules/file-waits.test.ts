// A guest that waits for its home's files more than it computes goes home.
import { localRange } from '../../../../proto/pid';
import type { SchedulerConfig } from '../../../../scheduler/config/config';
import type { Decision } from '../../../../scheduler/state/decisions';
import type { ProcessSample } from '../../../../scheduler/load/samples';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, aNode, aProcess, kindsOf, findDecision } from '../fixtures';

const GUEST = localRange(2).low;

/** What n1 decides with one process that waits for its files half of its time. */
function decide(
  process: Partial<ProcessSample>,
  config: Partial<SchedulerConfig> = {},
): { driver: SchedulerDriver; decisions: readonly Decision[] } {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, ...config }));
  driver.send({
    kind: 'members',
    syncMembers: [2, 3].map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (const peer of [2, 3]) driver.receiveLoad(peer, 0);
  const sample = aProcess(GUEST, { load: 0.1, runnable: 0.1, fileWaitShare: 0.5, ...process });
  return {
    driver,
    decisions: driver.send({ kind: 'sample', node: aNode({ runnable: 0.1 }), processes: [sample] }),
  };
}

test('its home is asked, however busy, and it is better kept there', () => {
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

test('after a no it rests', () => {
  const { driver, decisions } = decide({});
  const { to, id } = findDecision(decisions, 'reserve');
  const response = { kind: 'reserve-response', from: to, id, runnable: 0, reason: '' } as const;
  driver.send({ ...response, granted: false, refusalKind: 'no-room' });
  expect(kindsOf(driver.receiveLoad(2, 0))).not.toContain('reserve');
});

test.each<[string, Partial<ProcessSample>, Partial<SchedulerConfig>]>([
  ['has its files here', { fileWaitShare: undefined }, {}],
  ['computes more', { load: 0.6 }, {}],
  ['has only just come', { arrivedAtMs: -1000 }, {}],
  ['is at home here', { pid: localRange(1).low }, {}],
  ['cannot move', { migratable: false }, {}],
  ['must not run at home', { deny: [2] }, {}],
  ['is on a node where nothing moves by itself', {}, { balance: false }],
])('one that %s stays', (_, process, config) =>
  expect(kindsOf(decide(process, config).decisions)).not.toContain('reserve'),
);
