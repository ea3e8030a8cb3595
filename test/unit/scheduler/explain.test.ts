// Tests the explanation that `krgadm why PID` prints: why the scheduler keeps a process on its node or
// migrates the process.
import type { ProcessSample } from '../../../scheduler/load/samples';
import { createScheduler } from '../../../scheduler/state/state';
import { explainPlacement } from '../../../scheduler/explain';
import { CONFIG, SchedulerDriver, aProcess, busyProcesses } from './fixtures';

function node(processes: readonly ProcessSample[], peerLoad = 2): SchedulerDriver {
  const driver = new SchedulerDriver(
    createScheduler({ ...CONFIG, policy: { ...CONFIG.policy, pull: false } }),
  );
  driver.send({ kind: 'members', members: [{ nodeId: 2, status: 'alive' }] });
  for (let second = 0; second < 3; second += 1) {
    driver.sampleSecond(processes);
    driver.receiveLoad(2, peerLoad);
  }
  return driver;
}

const explain = ({ state, now }: SchedulerDriver, pid = 65_601): string[] =>
  explainPlacement(state, pid, now);

test('reports the history of the process, the local load, the best other node and the loads that would trigger a migration', () => {
  expect(explain(node(busyProcesses(3)))).toEqual([
    '65601 (awk) started on n1 63 s ago and has never migrated',
    'n1 has 3.0 runnable on 1 CPU of speed 1.0; the process uses 0.3 CPUs, has used 20 s of CPU, and its migration would cost about 100 ms (1.0 MiB)',
    'The best other node is no better: n2 would have 3.0 runnable on 1 CPU of speed 1.0: one second of work takes 3.0 s here and 3.3 s there, margin included; with 20 s of expected work left, the process would lose 5.1 s by migrating',
    'The process would migrate once n2 has fewer than 1.7 runnable; with n2 idle, it would migrate once n1 has more than 1.5 runnable',
  ]);
});

test('explains that the gain is below the higher threshold that applies after a recent placement', () => {
  const driver = node(busyProcesses(2, { migrationCostMs: 10_000 }));
  driver.send({ kind: 'place', id: 1, spec: { mode: 'auto', rssBytes: 0 } });
  driver.receiveLoad(2, 0);
  expect(explain(driver)[2]).toMatch(
    /but with 20 s of expected work left, the process would gain 5\.0 s, and a migration that costs 10 s requires a gain above 70 s$/,
  );
});

test('migrates the process at the threshold that the explanation states', () => {
  const driver = node(busyProcesses(3));
  const migratesAt = (peerLoad: number): boolean => {
    driver.receiveLoad(2, peerLoad);
    return driver.sampleSecond(busyProcesses(3)).some(({ kind }) => kind === 'reserve');
  };
  expect(migratesAt(1.8)).toBe(false);
  expect(migratesAt(1.7)).toBe(true);
});

test.each<[string, Partial<ProcessSample>, string]>([
  [
    'it is not migratable',
    { migratable: false, blockedReason: 'holds a device open' },
    'The process cannot migrate: holds a device open',
  ],
  [
    'it is idle',
    { load: 0 },
    'The process uses almost no CPU, so a migration would gain nothing: it must use at least 25 % of its fair CPU share',
  ],
  ['it is young', { arrivedAtMs: 2_500 }, 'The process is younger than 1 s'],
  [
    'it migrated recently',
    { lastMigratedAtMs: 2_000, migrationCount: 3, migrationCostMs: 500 },
    'The process arrived less than 64 s ago: after 3 migrations, it must stay on a node for 64 s (63 s remaining)',
  ],
])('explains why a process stays when %s', (_, process, message) => {
  expect(explain(node(busyProcesses(1, process)))[2]).toBe(message);
});

test('explains disabled balancing, the policy none, an unknown PID and a missing first sample', () => {
  const driver = node(busyProcesses(3));
  driver.send({ kind: 'configure', policy: 'none', options: {} });
  expect(explain(driver)[2]).toBe('The policy is none: set another policy, or migrate the process manually');
  driver.send({ kind: 'balance', on: false });
  expect(explain(driver)[2]).toBe(
    'Balancing is off on n1: run `krgadm cluster start`, or migrate the process manually',
  );
  expect(explain(driver, 1)).toEqual([
    'n1 does not balance 1: the process is on another node, has exited, started after the last sample, or lacks CAN_MIGRATE',
  ]);
  expect(explainPlacement(createScheduler(CONFIG), 1, 0)).toEqual(['n1 has not sampled its processes yet']);
});

test('does not suggest a node that the node sets of the process exclude', () => {
  expect(explain(node([aProcess(65_601, { allow: [1] }), ...busyProcesses(3).slice(1)], 0))[2]).toMatch(
    /^No available node \(1 checked\) has .* and may run the process/,
  );
});
