// Tests the scheduler's state machine with the `mosix` policy, in which an overloaded node migrates its
// second busiest process, one at a time. The tests deliver one event at a time and advance the clock
// manually.
import type { Decision, MigrateDecision } from '../../../scheduler/state/decisions';
import { createScheduler } from '../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, aProcess, aWireEntry } from './fixtures';
import type { ProcessSample } from '../../../scheduler/load/samples';

const busyProcesses = (count: number): ProcessSample[] =>
  Array.from({ length: count }, (_, index) => aProcess(65_601 + index, { load: 1 / count }));
const kindsOf = (decisions: readonly Decision[]): string[] => decisions.map(({ kind }) => kind);
const migrateOf = (decisions: readonly Decision[]): MigrateDecision | undefined =>
  decisions.find((decision) => decision.kind === 'migrate');

/**
 * Returns a scheduler with `count` busy processes and live, idle peers. The smoothed load has already
 * converged.
 */
function settledDriver(count: number, peers: readonly number[] = [2]): SchedulerDriver {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, balance: false, policyName: 'mosix' }));
  driver.send({
    kind: 'members',
    members: peers.map((nodeId) => ({ nodeId, status: 'alive' as const })),
  });
  for (let second = 0; second < 30; second += 1) driver.sampleSecond(busyProcesses(count));
  driver.send({ kind: 'balance', on: true });
  for (const peer of peers) driver.receiveLoad(peer, 0);
  return driver;
}

const finish = (
  driver: SchedulerDriver,
  { pid, target }: MigrateDecision,
  outcome: object,
): readonly Decision[] => driver.send({ kind: 'migration-finished', pid, target, ok: false, ...outcome });

/**
 * Simulates one second with `count` busy processes, in which all `peers` report that they are idle. Returns
 * the migration decision, if any.
 */
function tick(
  driver: SchedulerDriver,
  count: number,
  peers: readonly number[] = [2],
): MigrateDecision | undefined {
  for (const peer of peers) driver.receiveLoad(peer, 0);
  return migrateOf(driver.sampleSecond(busyProcesses(count)));
}

test('migrates one process from a loaded node to an idle peer, with a load limit and a reason', () => {
  const decision = tick(settledDriver(3), 3);
  expect(decision).toMatchObject({ kind: 'migrate', pid: 65_602, target: 2 });
  expect(decision?.limitRunnable).toBeCloseTo(1.7, 2);
  expect(decision?.reason).toBe(
    'n1 has 3.0 runnable per CPU, n2 would have 1.3: migrating 65602 (awk), the second busiest',
  );
});

test('starts no migration while another is in progress', () => {
  const driver = settledDriver(9);
  expect(tick(driver, 9)).toBeDefined();
  for (let second = 0; second < 60; second += 1) expect(tick(driver, 9)).toBeUndefined();
});

test('waits at least 2 s between migrations when the imbalance is small', () => {
  const driver = settledDriver(4);
  const first = tick(driver, 4);
  if (first === undefined) throw new Error('nothing moved');
  expect(kindsOf(finish(driver, first, { ok: true }))).toEqual([]);
  driver.receiveLoad(2, 1);
  expect(kindsOf(driver.sampleSecond(busyProcesses(3)))).toEqual([]);
  driver.receiveLoad(2, 0);
  expect(kindsOf(driver.sampleSecond(busyProcesses(3)))).toEqual(['migrate']);
});

test('starts the next migration immediately when the imbalance is large', () => {
  const driver = settledDriver(20);
  const first = tick(driver, 20);
  if (first === undefined) throw new Error('nothing moved');
  driver.now += 300;
  expect(migrateOf(finish(driver, first, { ok: true }))).toMatchObject({ target: 2 });
});

test('assumes a higher load on a target until a report sampled after the arrival', () => {
  const driver = settledDriver(3);
  const first = tick(driver, 3);
  if (first === undefined) throw new Error('nothing moved');
  finish(driver, first, { ok: true });
  // This report was sampled during the arrival, so its load of 0 is outdated and the assumed load of 1
  // applies. Another process would raise the target to 2 plus a margin of 0.3, above the local load of 2.
  driver.receiveLoad(2, 0, { ageMs: 0 });
  expect(kindsOf(driver.sampleSecond(busyProcesses(2)))).toEqual([]);
  expect(kindsOf(driver.sampleSecond(busyProcesses(2)))).toEqual(['note']);
  // This report was sampled well after the arrival, so a load of 0 means that the migrated process has
  // exited.
  driver.receiveLoad(2, 0, { ageMs: 0 });
  expect(kindsOf(driver.sampleSecond(busyProcesses(2)))).toEqual(['migrate']);
});

test('backs off exponentially from a refused process and tries other processes meanwhile', () => {
  const driver = settledDriver(3);
  const tried: number[] = [];
  const refusedAt = new Map<number, number[]>();
  for (let second = 0; second < 120; second += 1) {
    const decision = tick(driver, 3);
    if (decision === undefined) continue;
    tried.push(decision.pid);
    refusedAt.set(decision.pid, [...(refusedAt.get(decision.pid) ?? []), driver.now]);
    finish(driver, decision, { refusalKind: 'cannot-move' });
  }
  expect(new Set(tried.slice(0, 3)).size).toBe(3);
  for (const times of refusedAt.values()) {
    const intervals = times.slice(1).map((time, index) => time - (times[index] ?? 0));
    expect(intervals.map((pause, index) => pause >= 5_000 * 2 ** index)).toEqual(intervals.map(() => true));
    expect(times.length).toBeLessThanOrEqual(5);
  }
});

test('backs off from an unreachable target, but not from the process', () => {
  const driver = settledDriver(4, [2, 3]);
  const first = tick(driver, 4, [2, 3]);
  if (first === undefined) throw new Error('nothing moved');
  finish(driver, first, { refusalKind: 'unreachable' });
  const second = tick(driver, 4, [2, 3]);
  expect(second?.pid).toBe(first.pid);
  expect(second?.target).not.toBe(first.target);
});

test('records the load of a target that refuses as too busy, without a backoff', () => {
  const driver = settledDriver(4);
  const first = tick(driver, 4);
  if (first === undefined) throw new Error('nothing moved');
  finish(driver, first, { refusalKind: 'busy', targetRunnable: 4 });
  expect(driver.state.processBackoffs.size + driver.state.nodeBackoffs.size).toBe(0);
  expect(kindsOf(driver.sampleSecond(busyProcesses(4)))).toEqual(['note']);
  expect(tick(driver, 4)?.pid).toBe(first.pid);
});

test('treats a migration without a result as failed after two minutes', () => {
  const driver = settledDriver(4);
  const first = tick(driver, 4);
  for (let second = 0; second < 119; second += 1) expect(tick(driver, 4)).toBeUndefined();
  const next = tick(driver, 4);
  expect(next).toBeDefined();
  expect(next?.pid).not.toBe(first?.pid);
});

test('counts an externally requested migration as in progress', () => {
  const driver = settledDriver(4);
  driver.send({ kind: 'migration-started', pid: 1, target: 2 });
  expect(tick(driver, 4)).toBeUndefined();
  expect(tick(driver, 4)).toBeUndefined();
  expect(kindsOf(driver.send({ kind: 'migration-finished', pid: 1, target: 2, ok: true }))).toEqual([
    'migrate',
  ]);
});

test('migrates nothing and logs one note when balancing is off', () => {
  const driver = settledDriver(4);
  driver.send({ kind: 'balance', on: false });
  const notes = Array.from({ length: 20 }, () => driver.sampleSecond(busyProcesses(4))).flat();
  expect(notes).toEqual([{ kind: 'note', reason: 'balancing is off on n1, so no process migrates' }]);
});

test('logs a note when the reason for not migrating changes, but not when only the numbers change', () => {
  const driver = settledDriver(3);
  const notes: string[] = [];
  for (let second = 0; second < 40; second += 1) {
    driver.receiveLoad(2, 3 + (second % 2) / 10);
    for (const decision of driver.sampleSecond(busyProcesses(3), { runnable: 3 + (second % 3) / 10 })) {
      notes.push(decision.kind === 'note' ? decision.reason : decision.kind);
    }
  }
  expect(notes).toEqual(['n1 has 3.0 runnable per CPU, and no other node would be better']);
  expect(driver.sampleSecond(busyProcesses(1))).toEqual([
    { kind: 'note', reason: 'n1 has 1.0 runnable per CPU, below the migration threshold' },
  ]);
});

test('gossips to a live peer with the local report first, and replies to gossip on request', () => {
  const driver = settledDriver(2);
  driver.now += 400;
  const [decision] = driver.send({ kind: 'gossip-due' });
  expect(decision).toMatchObject({
    kind: 'gossip',
    to: [2],
    wantsReply: true,
    entries: [{ nodeId: 1, name: 'n1', bootEpoch: 100, seq: 30, ageMs: 400 }, { nodeId: 2 }],
  });
  const reply = driver.send({
    kind: 'gossip',
    from: 2,
    entries: [aWireEntry(2, { seq: 50 })],
    wantsReply: true,
  });
  expect(reply).toMatchObject([{ kind: 'gossip', to: [2], wantsReply: false }]);
  expect(driver.send({ kind: 'gossip', from: 2, entries: [], wantsReply: false })).toEqual([]);
});

test('reports an arrival and a change of admission state before the next sample', () => {
  const driver = settledDriver(2);
  driver.send({ kind: 'arriving', pid: 9 });
  driver.send({ kind: 'admission', admission: 'blocked' });
  const [decision] = driver.send({ kind: 'gossip-due' });
  expect(decision).toMatchObject({
    entries: [{ nodeId: 1, seq: 32, upperRunnable: 3, admission: 'blocked' }, {}],
  });
});

test('drops the report of a node that left the cluster, and neither gossips nor migrates to that node', () => {
  const driver = settledDriver(4, [2, 3]);
  driver.send({ kind: 'members', members: [{ nodeId: 1, status: 'alive' }] });
  expect(driver.state.loadTable.size).toBe(0);
  expect(driver.send({ kind: 'gossip-due' })).toEqual([]);
  expect(driver.sampleSecond(busyProcesses(4))).toMatchObject([
    { kind: 'note', reason: expect.stringContaining('no available node has reported its load') as string },
  ]);
});

test('decides nothing and gossips no local report before the first sample', () => {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  expect(driver.send({ kind: 'gossip-due' })).toEqual([
    { kind: 'gossip', to: [2], entries: [], wantsReply: true },
  ]);
  expect(driver.send({ kind: 'arriving', pid: 3 })).toEqual([]);
});

test('drops the records of exited processes', () => {
  const driver = settledDriver(3);
  const first = tick(driver, 3);
  if (first === undefined) throw new Error('nothing moved');
  finish(driver, first, { refusalKind: 'cannot-move' });
  expect(driver.state.processBackoffs.size).toBe(1);
  driver.sampleSecond([]);
  expect(driver.state.processBackoffs.size + driver.state.smoothedLoads.size).toBe(0);
});
