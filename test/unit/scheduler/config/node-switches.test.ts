// Tests the openMosix-style switches that restrict migration on one node: `stay` (no process leaves
// automatically), `lstay` (only guests leave automatically), `block` (no guest is accepted) and `quiet` (the
// load is hidden from other nodes). A guest is a process that started on another node.
import { localRange } from '../../../../proto/pid';
import { acceptArrival } from '../../../../scheduler/rules/admission';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import { dropInvalidSettings, withSetting, type Settings } from '../../../../scheduler/config/tunables';
import { ALL_OFF, SWITCH_NAMES, type NodeSwitches } from '../../../../scheduler/config/node-switches';
import { createScheduler } from '../../../../scheduler/state/state';
import { explainPlacement } from '../../../../scheduler/explain';
import { aNode, aProcess, CONFIG, SchedulerDriver, kindsOf, findDecision } from '../fixtures';
import { refusalLike } from '../../../helpers/refusal-matchers';

const [LOCAL, GUEST] = [localRange(1).low + 1, localRange(2).low + 1];
const longRunning = { load: 0.5, cpuMs: 60_000 };

/**
 * Runs the scheduler of n1 for three seconds next to an idle n2. Node n1 has three busy processes: one local
 * process and two guests.
 *
 * @returns the driver, and the PIDs for which the scheduler requested a reservation on n2
 */
function runWithSwitches(
  switches: Partial<NodeSwitches>,
  migratable = true,
): { driver: SchedulerDriver; migrated: number[] } {
  const driver = new SchedulerDriver(createScheduler({ ...CONFIG, switches: { ...ALL_OFF, ...switches } }));
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  const decisions = [1, 2, 3].flatMap(() => [
    ...driver.receiveLoad(2, 0),
    ...driver.sampleSecond(
      [LOCAL, GUEST, GUEST + 1].map((pid) => aProcess(pid, { ...longRunning, migratable })),
    ),
  ]);
  return {
    driver,
    migrated: decisions.flatMap((decision) => (decision.kind === 'reserve' ? [decision.pid] : [])),
  };
}

test('migrates any process by default, none with stay, and only guests with lstay', () => {
  expect(runWithSwitches({}).migrated).toContain(LOCAL);
  expect(runWithSwitches({ stay: true }).migrated).toEqual([]);
  const { migrated } = runWithSwitches({ lstay: true });
  expect(migrated.length).toBeGreaterThan(0);
  expect(migrated).not.toContain(LOCAL);
});

test('explains which switch keeps a process on the node and how to clear the switch', () => {
  const explain = (switches: Partial<NodeSwitches>, pid: number): string => {
    const { driver } = runWithSwitches(switches);
    return explainPlacement(driver.state, pid, driver.now).join('. ');
  };
  expect(explain({ stay: true }, GUEST)).toContain(
    'n1 pins all processes (stay): run `krgadm node nostay n1`, or migrate the process manually',
  );
  expect(explain({ lstay: true }, LOCAL)).toContain(
    'n1 pins its local processes (lstay): run `krgadm node nolstay n1`, or migrate the process manually',
  );
  expect(explain({ lstay: true }, GUEST)).not.toContain('pins');
});

test('gives no local process to a work-stealing node with stay or lstay', () => {
  const report = { cpus: 1, speed: 1, runnable: 0, freeMemoryBytes: 2 ** 33 };
  const stolenPid = (switches: Partial<NodeSwitches>): number => {
    const driver = new SchedulerDriver(createScheduler({ ...CONFIG, switches: { ...ALL_OFF, ...switches } }));
    driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
    for (let second = 0; second < 3; second += 1)
      driver.sampleSecond([
        aProcess(LOCAL, longRunning),
        aProcess(LOCAL + 1, longRunning),
        aProcess(LOCAL + 2, longRunning),
      ]);
    return findDecision(driver.send({ kind: 'steal-request', from: 2, id: 1, report }), 'steal-reply').pid;
  };
  expect([
    stolenPid({}) > 0,
    stolenPid({ block: true }) > 0,
    stolenPid({ stay: true }),
    stolenPid({ lstay: true }),
  ]).toEqual([true, true, 0, 0]);
});

test('starts new programs locally with stay or lstay, unless the best node is requested', () => {
  const placementKinds = (switches: Partial<NodeSwitches>, mode: 'auto' | 'best' = 'auto'): string[] => {
    // The processes are not migratable, so n2 stays idle.
    const { driver } = runWithSwitches(switches, false);
    return kindsOf(driver.send({ kind: 'place', id: 1, spec: { rssBytes: 0, mode } }));
  };
  expect([
    placementKinds({}),
    placementKinds({ stay: true }),
    placementKinds({ lstay: true }),
    placementKinds({ stay: true }, 'best'),
  ]).toEqual([['reserve'], ['placed'], ['placed'], ['reserve']]);
});

test('with block, refuses even manually migrated guests but accepts processes that return home', () => {
  const { driver } = runWithSwitches({ block: true });
  expect(acceptArrival(driver.state, undefined, GUEST)).toMatchObject({
    error: refusalLike('target-blocked', 'n1', 'krgadm node noblock n1'),
  });
  expect(acceptArrival(driver.state, undefined, LOCAL).ok).toBe(true);
  driver.send({ kind: 'configure', policy: 'balance', options: DEFAULT_POLICY, switches: ALL_OFF });
  expect(acceptArrival(driver.state, undefined, GUEST).ok).toBe(true);
});

test('advertises block, hides the load with quiet, and reports draining ahead of either switch', () => {
  const ownReport = (switches: Partial<NodeSwitches>, admission: 'open' | 'draining' = 'open'): object => {
    const { driver } = runWithSwitches(switches);
    driver.send({ kind: 'admission', admission });
    return [...findDecision(driver.send({ kind: 'gossip-due', to: [2] }), 'gossip').entries][0] ?? {};
  };
  expect(ownReport({})).toMatchObject({ admission: 'open', runnable: expect.closeTo(3) as number });
  expect(ownReport({ block: true })).toMatchObject({
    admission: 'blocked',
    runnable: expect.closeTo(3) as number,
  });
  expect(ownReport({ block: true, quiet: true })).toMatchObject({
    admission: 'quiet',
    runnable: 0,
    upperRunnable: 0,
    exportAgeMs: 0,
    freeMemoryBytes: aNode().totalMemoryBytes,
  });
  expect(ownReport({ quiet: true }, 'draining')).toMatchObject({ admission: 'draining', runnable: 0 });
});

test('does not steal work with block or quiet', () => {
  const triesToSteal = (switches: Partial<NodeSwitches>): boolean => {
    const driver = new SchedulerDriver(createScheduler({ ...CONFIG, switches: { ...ALL_OFF, ...switches } }));
    driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
    return [
      driver.sampleSecond([]),
      driver.receiveLoad(2, 5, { exportAgeMs: 60_000 }),
      driver.sampleSecond([]),
    ]
      .flat()
      .some(({ kind }) => kind === 'steal');
  };
  expect([triesToSteal({}), triesToSteal({ block: true }), triesToSteal({ quiet: true })]).toEqual([
    true,
    false,
    false,
  ]);
});

test('sets, validates and stores the switches like other settings', () => {
  const none: Settings = { options: {} };
  const all = SWITCH_NAMES.reduce((settings, name) => {
    const next = withSetting(settings, name, 'on');
    return next.ok ? next.value : settings;
  }, none);
  expect(all.switches).toEqual({ stay: true, lstay: true, block: true, quiet: true });
  expect(dropInvalidSettings(all)).toEqual({ settings: all, droppedNames: [] });
  expect(withSetting(all, 'stay', 'off')).toEqual({
    ok: true,
    value: { options: {}, switches: { lstay: true, block: true, quiet: true } },
  });
  expect(withSetting(none, 'block', 'yes')).toMatchObject({
    error: refusalLike('invalid-scheduler-choice', '"yes"', 'block', 'on, off'),
  });
});
