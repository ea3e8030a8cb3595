// Tests memory ushering: a node that is short of memory migrates the process whose departure ends the
// shortage.
import { memoryReserveBytes, memoryDeficitBytes } from '../../../../scheduler/load/memory';
import type { Decision } from '../../../../scheduler/state/decisions';
import type { NodeSample, ProcessSample } from '../../../../scheduler/load/samples';
import { createScheduler } from '../../../../scheduler/state/state';
import { CONFIG, SchedulerDriver, GIB, aNode, aProcess, kindsOf, findDecision } from '../fixtures';

const MIB = 2 ** 20;
/** Returns idle processes with the given resident sizes, in MiB. */
const processes = (...sizes: readonly number[]): ProcessSample[] =>
  sizes.map((size, index) => aProcess(70 + index, { load: 0, rssBytes: size * MIB }));

function decide(
  node: Partial<NodeSample>,
  sizes: readonly ProcessSample[],
  free: readonly number[] = [8 * GIB],
): { driver: SchedulerDriver; decisions: readonly Decision[] } {
  const driver = new SchedulerDriver(createScheduler(CONFIG));
  driver.send({
    kind: 'members',
    members: free.map((_, index) => ({ nodeId: index + 2, status: 'alive' as const })),
  });
  free.forEach((freeMemoryBytes, index) => driver.receiveLoad(index + 2, 0, { freeMemoryBytes }));
  return {
    driver,
    decisions: driver.send({ kind: 'sample', node: aNode({ runnable: 0, ...node }), processes: sizes }),
  };
}

// The node must keep 5% of its 16 GiB free, which is 819 MiB, so the deficit is 419 MiB.
const LOW_MEMORY = { freeMemoryBytes: 400 * MIB };

test('migrates the smallest process that ends the shortage, regardless of CPU load', () => {
  expect(
    findDecision(decide(LOW_MEMORY, processes(100, 900, 500, 4_000)).decisions, 'reserve'),
  ).toMatchObject({
    pid: 72,
    to: 2,
    limitRunnable: Infinity,
    rssBytes: 500 * MIB,
  });
});

test('migrates the largest process when no single process ends the shortage', () => {
  expect(findDecision(decide(LOW_MEMORY, processes(100, 300, 200)).decisions, 'reserve').pid).toBe(71);
});

test('picks the target with the tightest fit, to keep large nodes free for large processes', () => {
  expect(
    findDecision(decide(LOW_MEMORY, processes(500), [8 * GIB, 2 * GIB, GIB]).decisions, 'reserve').to,
  ).toBe(3);
});

test('states the free memory of both nodes in the reason', () => {
  const { driver, decisions } = decide(LOW_MEMORY, processes(500));
  const { to, id } = findDecision(decisions, 'reserve');
  expect(
    findDecision(
      driver.send({ kind: 'reserve-response', from: to, id, granted: true, runnable: 50, reason: '' }),
      'migrate',
    ).reason,
  ).toBe(
    'n1 is short of memory (400 MiB free, 0 % memory pressure), n2 has 8.0 GiB free: migrating 70 (awk) with 500 MiB',
  );
});

test('migrates only one process when that process covers the deficit', () => {
  const { driver, decisions } = decide(LOW_MEMORY, processes(500, 600));
  const { to, id } = findDecision(decisions, 'reserve');
  driver.send({ kind: 'reserve-response', from: to, id, granted: true, runnable: 0, reason: '' });
  expect(
    kindsOf(
      driver.send({
        kind: 'sample',
        node: aNode({ runnable: 0, ...LOW_MEMORY }),
        processes: processes(500, 600),
      }),
    ),
  ).not.toContain('reserve');
});

test.each<[string, Partial<NodeSample>, readonly ProcessSample[]]>([
  ['enough memory is free', { freeMemoryBytes: 900 * MIB }, processes(500)],
  ['memory pressure is low', { freeMemoryBytes: GIB, memoryPressure: 10 }, processes(500)],
  [
    'no process is migratable',
    LOW_MEMORY,
    [aProcess(70, { load: 0, rssBytes: 500 * MIB, migratable: false })],
  ],
  [
    'the only process has just migrated',
    LOW_MEMORY,
    [aProcess(70, { load: 0, rssBytes: 500 * MIB, lastMigratedAtMs: 0 })],
  ],
])('migrates nothing when %s', (_, node, samples) => {
  expect(kindsOf(decide(node, samples).decisions)).not.toContain('reserve');
});

test('does not migrate to a node that would become short of memory', () => {
  expect(kindsOf(decide(LOW_MEMORY, processes(500), [1_300 * MIB]).decisions)).not.toContain('reserve');
});

test('treats memory pressure above the threshold as a shortage', () => {
  expect(kindsOf(decide({ freeMemoryBytes: GIB, memoryPressure: 10.1 }, processes(900)).decisions)).toContain(
    'reserve',
  );
});

test('keeps the larger of 5 percent and 256 MiB free, but at most a quarter of the memory', () => {
  const reserveMib = (total: number): number => memoryReserveBytes(total, CONFIG.policy) / MIB;
  expect([reserveMib(100 * GIB), reserveMib(2 * GIB), reserveMib(GIB / 2)]).toEqual([5_120, 256, 128]);
  expect(memoryDeficitBytes(aNode(LOW_MEMORY), 500 * MIB, CONFIG.policy)).toBe(0);
});
