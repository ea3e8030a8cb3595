// Tests the order in which queued jobs start, and the memory that each job is given.
import { JobQueue } from '../../../../scheduler/queue/job-queue';
import type { QueuedJob, QueueNode } from '../../../../scheduler/queue/types';

const HALF_LIFE_MS = 60_000;
const NODE: QueueNode = { id: 1, hasFreeCpu: true, availableBytes: 1000 };

let queue: JobQueue;
let lastPid: number;

beforeEach(() => {
  queue = new JobQueue(() => HALF_LIFE_MS);
  lastPid = 0;
});

function submit(changes: Partial<QueuedJob> = {}): number {
  const pid = ++lastPid;
  const defaults = { uid: 1, command: 'job', declaredBytes: 0, nodes: {} };
  queue.submit({ ...defaults, pid, position: pid, ...changes });
  return pid;
}

function startNext(now = 0, node = NODE): number | undefined {
  const job = queue.next([node], now)?.job;
  if (job !== undefined) queue.start(job, node.id, now);
  return job?.pid;
}

function startAll(now = 0): number {
  let count = 0;
  while (startNext(now) !== undefined) count++;
  return count;
}

function runToEnd(changes: Partial<QueuedJob>, peakBytes: number, cpuMs = 0, now = 0): void {
  const pid = submit(changes);
  expect(startNext(now)).toBe(pid);
  queue.observe(pid, 1, { rssBytes: peakBytes, peakBytes, cpuMs }, now);
  queue.remove(pid);
}

describe('order', () => {
  test("one user's thousand jobs delay another user's job only until the next free CPU", () => {
    for (let count = 0; count < 1000; count++) submit({ declaredBytes: 1 });
    expect(startNext()).toBe(1);
    const single = submit({ uid: 2 });
    expect([startNext(), startNext()]).toEqual([single, 2]);
  });

  test.each([
    [1, 2],
    [3, 1],
  ])('after %d half-lives, user %d comes first', (halfLives, uid) => {
    const now = halfLives * HALF_LIFE_MS;
    runToEnd({ uid: 1 }, 1, 40_000);
    runToEnd({ uid: 2 }, 1, 10_000, now);
    submit({ uid: 1 });
    submit({ uid: 2 });
    expect(queue.next([NODE], now)?.job.uid).toBe(uid);
  });

  test('a job that ends before its first measurement is charged, and a measured job only once', () => {
    const outcome = { command: 'job', peakBytes: 0, runMs: 1 };
    runToEnd({ uid: 1 }, 1, 500);
    queue.settle({ ...outcome, pid: lastPid, uid: 1, cpuMs: 500 }, 0);
    runToEnd({ uid: 2 }, 0);
    queue.settle({ ...outcome, pid: lastPid, uid: 2, cpuMs: 700 }, 0);
    submit({ uid: 2 });
    submit({ uid: 1 });
    expect(queue.next([NODE], 0)?.job.uid).toBe(1);
  });

  test('a new queue recalls the decayed CPU use and the peaks of earlier jobs', () => {
    queue.recall(
      { pid: 7, uid: 1, command: 'job', cpuMs: 4000, peakBytes: 100, runMs: 1 },
      -3 * HALF_LIFE_MS,
      0,
    );
    queue.recall({ pid: 8, uid: 2, command: 'job', cpuMs: 1000, peakBytes: 0, runMs: 1 }, 0, 0);
    submit({ uid: 2 });
    submit({ uid: 1 });
    expect(queue.next([NODE], 0)).toMatchObject({ job: { uid: 1 }, requiredBytes: 1.1 * 100 });
  });

  test("another home's report replaces its previous report, and a silent home gets no offers", () => {
    const report = { waitingUids: [2], usedMemory: [], reservedNode: 0, reservedUid: 0 };
    const home = { ...NODE, isHome: true };
    queue.recall({ pid: 7, uid: 1, command: 'job', cpuMs: 1000, peakBytes: 0, runMs: 1 }, 0, 0);
    submit();
    for (const cpuMs of [600, 900]) queue.otherHomes.receive(5, { ...report, usage: [{ uid: 2, cpuMs }] }, 0);
    expect(queue.next([home], 0)?.offer).toEqual({ node: 1, belowMs: 1000, homes: [5] });
    queue.otherHomes.markSilent(5);
    expect(queue.next([home], 0)?.offer).toBeUndefined();
  });

  test("reports a user whose job's node is unavailable, so that offers reach the job once the node is back", () => {
    submit({ uid: 2, nodes: { allow: [NODE.id] } });
    expect(queue.next([], 0)).toBeUndefined();
    expect(queue.report(0).waitingUids).toEqual([2]);
    const offer = { node: NODE.id, belowMs: 1000 };
    expect([queue.accept(offer, [], 0), queue.accept(offer, [NODE], 0)]).toEqual([false, true]);
  });

  test('a job for an absent node does not block later jobs', () => {
    const [blocked, free] = [submit({ nodes: { allow: [2] } }), submit()];
    expect(startNext()).toBe(free);
    expect(queue.obstacleOf(blocked)).toEqual({ kind: 'node' });
  });

  test.each([
    ['prompt', 0, 25],
    ['slow', 900, 18_900],
  ])('later jobs go ahead of a job after a %s refusal of its placement', (_, refusedAtMs, retryAtMs) => {
    const [refused, other] = [submit(), submit({ uid: 2 })];
    queue.backOff(refused, false, 0, refusedAtMs);
    expect([refusedAtMs, retryAtMs - 1, retryAtMs].map((now) => startNext(now))).toEqual([
      other,
      undefined,
      refused,
    ]);
  });

  test.each([
    ['takes an offered CPU if the nodes were only overloaded', false, 1],
    ['declines an offered CPU if a node has rejected the job', true, undefined],
  ])('a job in backoff %s', (_, isRejected, started) => {
    queue.backOff(submit(), isRejected, 0, 125);
    expect(queue.accept({ node: NODE.id, belowMs: 1000 }, [NODE], 600)).toBe(!isRejected);
    expect(startNext(600)).toBe(started);
  });

  test('a user who keeps an idle node for an oversized job is overtaken by other users', () => {
    runToEnd({ uid: 2 }, 1, 1000);
    submit({ declaredBytes: 2000 });
    for (const now of [0, 30_001]) expect(startNext(now)).toBeUndefined();
    const victim = submit({ uid: 2, declaredBytes: 1 });
    expect([startNext(30_002), startNext(35_000)]).toEqual([undefined, victim]);
  });

  test('a reservation survives while its job may use no node', () => {
    runToEnd({}, 900);
    submit({ uid: 2, declaredBytes: 800 });
    expect(startNext()).toBe(2);
    submit();
    for (const now of [0, 30_001]) expect(startNext(now)).toBeUndefined();
    expect(startNext(30_002, { ...NODE, isBlocked: true })).toBeUndefined();
  });

  test('an exit frees one CPU before the next load report shows it', () => {
    const busy = { ...NODE, hasFreeCpu: false };
    for (let count = 0; count < 3; count++) submit({ declaredBytes: 1 });
    expect([startNext(), startNext(0, busy)]).toEqual([1, undefined]);
    queue.remove(1);
    expect([startNext(0, busy), startNext(0, busy)]).toEqual([2, undefined]);
  });

  test('small jobs overtake a large job only for a limited time', () => {
    const [first, large, second] = [300, 900, 300, 300].map((declaredBytes) => submit({ declaredBytes }));
    expect([startNext(), startNext(), startNext(31_000)]).toEqual([first, second, undefined]);
    const [tiny] = [submit({ declaredBytes: 60 }), submit({ declaredBytes: 60 })];
    expect([startNext(31_000), startNext(31_000)]).toEqual([tiny, undefined]);
    for (const pid of [first, second]) queue.remove(pid ?? 0);
    expect(startNext(31_000)).toBe(large);
  });
});

describe('a job that may never fit', () => {
  const IDLE = { ...NODE, isIdle: true };

  test('starts on the idle node after a while, and is not overtaken meanwhile', () => {
    const [running, large] = [300, 1100, 300].map((declaredBytes) => submit({ declaredBytes }));
    expect(startNext()).toBe(running);
    expect(startNext(0, { ...IDLE, availableBytes: 500 })).toBeUndefined();
    expect(startNext(31_000, IDLE)).toBeUndefined();
    queue.remove(running ?? 0);
    expect([startNext(31_000), startNext(31_000, IDLE)]).toEqual([undefined, large]);
  });

  test('a plain krgrun needs memory, but no CPU', () => {
    const [busy, pid] = [{ ...NODE, hasFreeCpu: false }, submit({ ignoresCpu: true })];
    expect([startNext(0, { ...busy, availableBytes: -1 }), startNext(0, busy)]).toEqual([undefined, pid]);
  });
});

describe('memory', () => {
  const submitMany = (): void => {
    for (let count = 0; count < 20; count++) submit();
  };

  test('the highest peak of earlier runs limits the number of jobs', () => {
    runToEnd({}, 300);
    runToEnd({}, 30);
    submitMany();
    expect(startAll()).toBe(3);
  });

  describe('after a run that paused for a second before it grew to 500 bytes', () => {
    const observe = (pid: number, bytes: number, now: number): void =>
      queue.observe(pid, 1, { rssBytes: 0, peakBytes: bytes, cpuMs: now }, now);

    beforeEach(() => {
      const pid = submit();
      startNext(-9000);
      observe(pid, 50, -8500);
      observe(pid, 50, -7500);
      observe(pid, 500, -7000);
      observe(pid, 510, -1000);
      queue.remove(pid);
      submitMany();
      startAll();
    });

    test('a small job releases the rest of its estimate after a longer pause', () => {
      observe(2, 50, 500);
      observe(2, 50, 1900);
      expect(startAll(2100)).toBe(0);
      observe(2, 50, 2100);
      expect(startAll(2100)).toBe(1);
    });

    test('a job that still grows keeps its estimate', () => {
      observe(2, 50, 1000);
      observe(2, 60, 5000);
      expect(startAll(5000)).toBe(0);
    });

    test('a peak that only the totals show counts as a pause until the exit', () => {
      queue.settle({ pid: 1, uid: 1, command: 'job', cpuMs: 0, peakBytes: 600, runMs: 9000 }, 0);
      observe(2, 50, 500);
      observe(2, 50, 5000);
      expect(startAll(5000)).toBe(0);
    });
  });

  test("another user's runs do not count", () => {
    runToEnd({ uid: 2 }, 300);
    submit();
    expect(queue.next([NODE], 0)?.requiredBytes).toBe(0);
  });

  test('the jobs of an unknown program double each second, until a sibling shows its size', () => {
    submitMany();
    expect([startAll(0), startAll(1000), startAll(2000)]).toEqual([1, 1, 2]);
    queue.observe(1, 1, { rssBytes: 180, peakBytes: 180, cpuMs: 1 }, 2500);
    expect(startAll(9000)).toBe(1);
  });

  test('an estimate above the size of every node does not make a job wait forever', () => {
    runToEnd({}, 5000);
    submitMany();
    expect(startAll()).toBe(1);
  });
});

test('many waiting jobs that differ only in their pipes do not block a job that fits', () => {
  submit({ declaredBytes: 900 });
  startAll();
  for (let index = 0; index < 200; index++) submit({ declaredBytes: 900, outputPipe: `pipe ${index}` });
  const small = submit({ declaredBytes: 1 });
  expect(startNext(0)).toBe(small);
});

describe('a stalled job that holds the memory', () => {
  const BOTH_PIPES = { inputPipe: 'a', outputPipe: 'b' };

  test.each([
    ['gets one nested job', {}, { parent: 1 }, 1],
    ['gets its reader', { outputPipe: 'a' }, { inputPipe: 'a' }, 1],
    ['gets its writer', { inputPipe: 'a' }, { outputPipe: 'a' }, 1],
    ['gets no job of another pipeline', BOTH_PIPES, { inputPipe: 'c', outputPipe: 'd' }, 0],
    ['gets no job that only shares its pipes', BOTH_PIPES, BOTH_PIPES, 0],
    ['gets no unrelated job', {}, {}, 0],
  ])('%s', (_name, stalled, waiting, count) => {
    submit({ declaredBytes: 900, ...stalled });
    const unrelated = submit({ declaredBytes: 1, outputPipe: 'z' });
    startAll();
    submit({ declaredBytes: 900, ...waiting });
    submit({ declaredBytes: 900, ...waiting });
    queue.observe(1, 1, { rssBytes: 0, peakBytes: 0, cpuMs: 4000 }, 4000);
    expect(startAll(6000)).toBe(0);
    queue.observe(1, 1, { rssBytes: 0, peakBytes: 0, cpuMs: 4020 }, 9000); // polls
    queue.observe(unrelated, 1, { rssBytes: 0, peakBytes: 0, cpuMs: 9000 }, 9000);
    expect(startAll(10_000)).toBe(count);
  });

  test.each([
    ['its reader behind a filter', { outputPipe: 'a' }, { inputPipe: 'b' }, 1],
    ['its writer behind a filter', { inputPipe: 'b' }, { outputPipe: 'a' }, 1],
    ['no job that only shares its pipes', BOTH_PIPES, BOTH_PIPES, 0],
    ['no other writer', { outputPipe: 'a' }, { outputPipe: 'b' }, 0],
  ])('gets %s after a minute', (_name, stalled, waiting, count) => {
    const full = { ...NODE, availableBytes: 100 };
    submit({ declaredBytes: 900, ...stalled });
    startAll();
    submit({ declaredBytes: 900, ...waiting });
    submit({ declaredBytes: 900, ...waiting });
    expect(startNext(59_000, full)).toBeUndefined();
    const started = [startNext(61_000, full), startNext(61_000, full)];
    expect(started.filter((pid) => pid !== undefined)).toHaveLength(count);
  });

  test('gets one more nested job for each minute in which all of its nested jobs are idle', () => {
    const full = { ...NODE, availableBytes: 100 };
    for (const parent of [undefined, 1]) {
      submit({ declaredBytes: 400, parent });
      startAll();
    }
    const [first, second] = [1, 1].map((parent) => submit({ declaredBytes: 900, parent }));
    expect(startNext(59_000, full)).toBeUndefined();
    expect([startNext(61_000, full), startNext(120_000, full)]).toEqual([first, undefined]);
    expect(startNext(122_000, full)).toBe(second);
  });

  test('loses its unused memory to any other job after a minute, but keeps the used memory', () => {
    submit({ declaredBytes: 900 });
    startAll();
    const other = submit({ uid: 2, declaredBytes: 900 });
    expect(startNext(59_000)).toBeUndefined();
    expect(startNext(61_000, { ...NODE, availableBytes: 100 })).toBeUndefined();
    expect(startNext(61_000)).toBe(other);
  });

  test('gets no second nested job while the first one sleeps', () => {
    for (const parent of [undefined, 1, 1]) {
      submit({ declaredBytes: 900, parent });
      startAll();
    }
    expect([startAll(10_000), startAll(20_000)]).toEqual([1, 0]);
  });
});
