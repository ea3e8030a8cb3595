// Tests which jobs a node holds, migrates and suspends when it is about to run out of memory, and where suspended
// jobs resume. A node has 1000 MiB, and so a reserve of 250 MiB and a floor of 125 MiB.
import { DEFAULT_POLICY as CONFIG } from '../../../../scheduler/config/config';
import type { QueueNode } from '../../../../scheduler/queue/types';
import {
  guardMemory,
  isCritical,
  planResumptions,
  type GuardedJob,
  type GuardInput,
  type MemoryReading,
} from '../../../../scheduler/rules/memory-guard';

const MIB = 1 << 20;
const NOW = 1_000_000;
const GROWING = { grewAtMs: NOW };
const STUCK = { maySuspend: false };

const memory = (freeMib: number, fallMibPerMs = 0): MemoryReading => ({
  freeBytes: freeMib * MIB,
  totalBytes: 1000 * MIB,
  fallBytesPerMs: fallMibPerMs * MIB,
});
const node = (id: number, mib: number): QueueNode => ({ id, hasFreeCpu: true, availableBytes: mib * MIB });

// A higher PID means a younger job.
const job = (pid: number, mib: number, changes: Partial<GuardedJob> = {}): GuardedJob => ({
  ...{ pid, startedAtMs: pid, rssBytes: mib * MIB, grewAtMs: 0, activeAtMs: NOW, isHeld: false },
  ...{ nodes: {}, mayMigrate: true, maySuspend: true, ...changes },
});
const decide = (jobs: GuardedJob[], changes: Partial<GuardInput> = {}): ReturnType<typeof guardMemory> =>
  guardMemory({ memory: memory(100), jobs, targets: [], isRelieving: false, ...changes }, NOW, CONFIG);

test.each([
  [130, 0, false, false],
  [120, 0, false, true],
  [400, 2, false, true],
  [240, 0, true, true],
  [260, 0, true, false],
])(
  '%d MiB free, falling by %d MiB/ms, after a shortage (%s): critical is %s',
  (free, fall, was, expected) => {
    expect(isCritical(memory(free, fall), was, CONFIG)).toBe(expected);
  },
);

describe('relief', () => {
  test('holds the growing job, and suspends the youngest', () => {
    expect(decide([job(1, 500, GROWING), job(3, 100), job(2, 300)])).toEqual({
      held: [1],
      relief: { kind: 'suspend', pid: 3 },
    });
  });

  test('prefers to migrate the growing job, to an allowed node with memory to spare', () => {
    const jobs = [job(1, 500, { ...GROWING, nodes: { deny: [4] } }), job(2, 400)];
    const targets = [node(2, 550), node(3, 700), node(4, 900)];
    expect(decide(jobs, { targets }).relief).toEqual({ kind: 'migrate', pid: 1, target: 3 });
  });

  test('skips a job that is tiny, has just failed, or could never resume', () => {
    const jobs = [job(1, 50), job(2, 50, STUCK), job(3, 795), job(4, 5)];
    expect(decide(jobs).relief).toEqual({ kind: 'suspend', pid: 1 });
  });

  test('does not suspend a job whose shared pages add up to more than the node has', () => {
    expect(decide([job(1, 2000), job(2, 2000)]).relief).toBeUndefined();
  });

  test('only holds a fast job while enough memory is free, and during an earlier relief', () => {
    const jobs = [job(1, 300), job(2, 300, GROWING)];
    expect(decide(jobs, { memory: memory(400, 2) })).toEqual({ held: [2] });
    expect(decide(jobs, { isRelieving: true })).toEqual({ held: [2] });
  });
});

describe('without a possible relief', () => {
  const HELD = { ...STUCK, isHeld: true };

  test('the only job continues', () => {
    expect(decide([job(1, 900, GROWING)])).toEqual({ held: [] });
  });

  test('growing jobs wait for a large, active job', () => {
    expect(decide([job(1, 400, STUCK), job(2, 250, HELD), job(3, 250, HELD)]).held).toEqual([3, 2]);
  });

  test.each([
    ['small', job(1, 20, STUCK)],
    ['idle', job(1, 400, { ...STUCK, activeAtMs: 0 })],
  ])('the oldest growing job continues if the other job is %s', (_name, other) => {
    expect(decide([other, job(2, 250, HELD), job(3, 250, HELD)]).held).toEqual([3]);
  });
});

describe('resumption', () => {
  test('a younger job does not take the memory for which an older job waits', () => {
    const plan = planResumptions([job(2, 100), job(1, 500)], [node(1, 300), node(2, 50)], CONFIG);
    expect(plan.next).toBeUndefined();
    expect(plan.nodes.map(({ availableBytes }) => availableBytes < 0)).toEqual([true, true]);
  });

  test('a younger job resumes on another node', () => {
    const plan = planResumptions([job(2, 100), job(1, 500)], [node(1, 300), node(2, 200)], CONFIG);
    expect(plan.next).toEqual({ pid: 2, target: 2 });
  });

  test('prefers an allowed node with a free CPU', () => {
    const nodes = [{ ...node(1, 700), hasFreeCpu: false }, node(2, 200), node(3, 600)];
    expect(planResumptions([job(1, 100, { nodes: { deny: [3] } })], nodes, CONFIG).next?.target).toBe(2);
  });
});
