// Runs thousands of simulated migrations, using the agent's real two-phase commit and decision functions, with faults injected at
// every step. The invariant checker (protocol/checker.ts) runs throughout. After the faults stop, no
// migration may leave any state behind. An `excused` process is one whose loss the checker accepts, because
// a power failure or a timeout caused the loss.
import { runFaultScenario, type FaultScenario, type ScenarioResult } from './protocol/fault-scenario';
import { NO_FAULTS } from './protocol/timeline';

const BASELINE: FaultScenario = {
  seed: 1,
  nodes: 4,
  programs: 12,
  durationMs: 60_000,
  migrationIntervalMs: 100,
  faultRates: NO_FAULTS,
  partitionIntervalMs: Infinity,
  maxPartitionMs: 0,
  lifecycleIntervalMs: 2_000,
};
const LOSSY_NETWORK = { loss: 0.02, duplication: 0.05, lag: 0.02 };
const PARTITIONS = { partitionIntervalMs: 3_000, maxPartitionMs: 15_000 };

/**
 * The actions and messages of an agent during a migration. The crash tests must hit a crash before each of
 * these steps.
 */
const STEPS = [
  'describe',
  'reply to describe',
  'prepare',
  'reply to prepare',
  'dump',
  'freeze',
  'images',
  'reply to images',
  'restore',
  'reply to restore',
  'persist',
  'commit',
  'resume',
  'run',
  'reply to resume',
  'discard',
  'reply to discard',
  'become-deputy',
  'abort',
  'reply to abort',
  'thaw',
  'reply to thaw',
  'where',
  'reply to where',
];

async function runSeeds(count: number, overrides: Partial<FaultScenario>): Promise<ScenarioResult[]> {
  const results: ScenarioResult[] = [];
  for (let seed = 1; seed <= count; seed++)
    results.push(await runFaultScenario({ ...BASELINE, ...overrides, seed }));
  return results;
}

function total(results: readonly ScenarioResult[], key: Exclude<keyof ScenarioResult, 'notes'>): number {
  return results.reduce((sum, result) => sum + result[key], 0);
}

function countersOf(results: readonly ScenarioResult[]): ReadonlyMap<string, number> {
  const notes = new Map<string, number>();
  for (const result of results)
    for (const [name, count] of result.notes) notes.set(name, (notes.get(name) ?? 0) + count);
  return notes;
}

test('commits migrations when there are no faults', async () => {
  const results = await runSeeds(4, {});
  expect(total(results, 'lost')).toBe(0);
  expect(total(results, 'excused')).toBe(0);
  expect(total(results, 'commits')).toBeGreaterThan(1000);
});

test('loses no process under message loss, duplication, delay and one-way partitions', async () => {
  const results = await runSeeds(25, { faultRates: { ...NO_FAULTS, ...LOSSY_NETWORK }, ...PARTITIONS });
  expect(total(results, 'excused')).toBe(0);
  expect(total(results, 'commits')).toBeGreaterThan(1000);
});

test('tolerates messages from earlier attempts that arrive seconds late or twice', async () => {
  const delayedFaults = { ...NO_FAULTS, duplication: 0.2, lag: 0.15, workFails: 0.15 };
  const results = await runSeeds(40, {
    faultRates: delayedFaults,
    programs: 3,
    migrationIntervalMs: 60,
    lifecycleIntervalMs: 4_000,
    config: {
      rpcTimeoutMs: 500,
      dumpTimeoutMs: 2_000,
      restoreTimeoutMs: 2_000,
      imagesTimeoutMs: 1_000,
    },
  });
  expect(total(results, 'excused')).toBe(0);
  expect(total(results, 'commits')).toBeGreaterThan(500);
});

test('loses no process when freeze, dump, restore, commit or conversion to a deputy fails', async () => {
  const results = await runSeeds(9, { faultRates: { ...NO_FAULTS, workFails: 0.1 } });
  for (const work of ['freeze', 'dump', 'restore', 'commit', 'become-deputy'])
    expect(countersOf(results).get(`${work} fails`)).toBeGreaterThan(10);
  expect(total(results, 'excused')).toBe(0);
});

test('loses no process when agents crash before any step', async () => {
  const results = await runSeeds(50, { faultRates: { ...NO_FAULTS, ...LOSSY_NETWORK, agentDies: 0.01 } });
  const notes = countersOf(results);
  for (const step of STEPS)
    expect([step, (notes.get(`agent before ${step}`) ?? 0) > 0]).toEqual([step, true]);
  expect(total(results, 'excused')).toBe(0);
});

test('keeps the invariants when nodes lose power before any step', async () => {
  const results = await runSeeds(90, {
    faultRates: { ...NO_FAULTS, ...LOSSY_NETWORK, powerFails: 0.005 },
    lifecycleIntervalMs: 500,
  });
  const notes = countersOf(results);
  for (const step of STEPS)
    expect([step, (notes.get(`power before ${step}`) ?? 0) > 0]).toEqual([step, true]);
  expect(total(results, 'excused')).toBeGreaterThan(0);
});

test('keeps the invariants under all faults combined', async () => {
  const results = await runSeeds(60, {
    faultRates: { ...LOSSY_NETWORK, workFails: 0.02, agentDies: 0.004, powerFails: 0.001 },
    ...PARTITIONS,
    lifecycleIntervalMs: 1_000,
    config: { participantMs: 10 },
  });
  expect(total(results, 'commits')).toBeGreaterThan(1000);
});

test('keeps the invariants when partitions outlast the home and remote timeouts', async () => {
  const results = await runSeeds(30, {
    faultRates: { ...NO_FAULTS, ...LOSSY_NETWORK, agentDies: 0.002 },
    partitionIntervalMs: 4_000,
    maxPartitionMs: 60_000,
    config: { homeTimeoutMs: 20_000, remoteTimeoutMs: 20_000 },
  });
  for (const limit of ['suspended', 'remote-lost'])
    expect(countersOf(results).get(limit)).toBeGreaterThan(10);
  expect(total(results, 'commits')).toBeGreaterThan(500);
});

test('gives the same result for the same seed', async () => {
  const scenario: FaultScenario = {
    ...BASELINE,
    seed: 77,
    faultRates: { ...LOSSY_NETWORK, workFails: 0.02, agentDies: 0.004, powerFails: 0.001 },
    ...PARTITIONS,
  };
  expect(await runFaultScenario(scenario)).toEqual(await runFaultScenario(scenario));
});
