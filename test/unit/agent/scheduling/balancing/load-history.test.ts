// Tests a node's bounded history of the last hour: the load at five-second intervals, and a span for each
// period in which a process was busy.
import {
  sliceHistory,
  LoadHistory,
  type ActiveProcess,
} from '../../../../../agent/scheduling/balancing/load-history';

const START_MS = 1_000_000_000;
const ALL_QUERY = { pid: 0, loadsOnly: false };

const activeProcess = (pid: number, overrides: Partial<ActiveProcess> = {}): ActiveProcess => ({
  ...{ pid, comm: 'awk', home: 1, uid: 0, rssBytes: 1000, demand: 1, used: 0.5 },
  ...overrides,
});

/** Records one sample per second from `fromS` up to but excluding `toS`, with the given busy processes. */
function recordSamples(
  history: LoadHistory,
  fromS: number,
  toS: number,
  load: number,
  activeProcesses: readonly ActiveProcess[] = [],
): void {
  for (let second = fromS; second < toS; second++)
    history.record(load, () => activeProcesses, START_MS + 1000 * second);
}

test('keeps one hour of load as five-second averages', () => {
  const history = new LoadHistory();
  recordSamples(history, 0, 5000, 1);
  recordSamples(history, 5000, 5010, 3);
  const { startMs = 0, intervalMs, loadCenti = [] } = history.query(1, ALL_QUERY);
  expect(loadCenti).toHaveLength(720);
  expect(intervalMs).toBe(5000);
  expect(Number(startMs) + 719 * 5000).toBe(START_MS + 5_005_000);
  // The value 140 averages four seconds at load 1 with the first second at load 3.
  expect(loadCenti.slice(-3)).toEqual([100, 140, 300]);
});

test('fills a gap with the previous value, and restarts when the clock is set back', () => {
  const history = new LoadHistory();
  recordSamples(history, 0, 10, 1);
  recordSamples(history, 60, 61, 2);
  expect(history.query(1, ALL_QUERY).loadCenti).toHaveLength(13);
  expect(history.query(1, ALL_QUERY).loadCenti?.slice(2, 12)).toEqual(Array.from({ length: 10 }, () => 100));
  recordSamples(history, 30, 31, 5);
  expect(history.query(1, ALL_QUERY)).toMatchObject({ startMs: START_MS + 30_000, loadCenti: [500] });
});

test('records when and how much each process was busy, and leaves ongoing spans open', () => {
  const history = new LoadHistory();
  recordSamples(history, 0, 60, 1, [activeProcess(7), activeProcess(8, { demand: 2 })]);
  recordSamples(history, 60, 100, 1, [activeProcess(8, { demand: 4, rssBytes: 5000 })]);
  const { spans = [] } = history.query(1, ALL_QUERY);
  expect(spans).toHaveLength(2);
  expect(spans[0]).toMatchObject({ pid: 7, endMs: START_MS + 60_000, demandCenti: 100, usedCenti: 50 });
  expect(spans[1]).toMatchObject({ pid: 8, endMs: 0, demandCenti: 280, rssBytes: 5000 });
  expect(history.query(1, { ...ALL_QUERY, pid: 7 }).spans).toHaveLength(1);
  expect(history.query(1, { ...ALL_QUERY, loadsOnly: true }).spans).toEqual([]);
  const laterWindow = sliceHistory(history.query(1, ALL_QUERY), {
    fromMs: START_MS + 70_000,
    toMs: START_MS + 80_000,
  });
  expect(laterWindow.spans?.map(({ pid }) => pid)).toEqual([8]);
  expect(laterWindow).toMatchObject({ startMs: START_MS + 70_000, loadCenti: [100, 100, 100] });
});

test('starts a new span when another program reuses a PID', () => {
  const history = new LoadHistory();
  recordSamples(history, 0, 20, 1, [activeProcess(7)]);
  recordSamples(history, 20, 40, 1, [activeProcess(7, { comm: 'make' })]);
  expect(history.query(1, ALL_QUERY).spans?.map(({ comm }) => comm)).toEqual(['awk', 'make']);
});

test('stays bounded under any workload and keeps the spans with the most CPU use', () => {
  const history = new LoadHistory();
  recordSamples(history, 0, 600, 1, [activeProcess(1, { comm: 'long'.repeat(1000) })]);
  for (let round = 0; round < 20; round++) {
    const manyProcesses = Array.from({ length: 3000 }, (_, index) =>
      activeProcess(10_000 + 3000 * round + index, { demand: 0.1 }),
    );
    recordSamples(history, 600 + 5 * round, 605 + 5 * round, 1, manyProcesses);
  }
  const { spans = [] } = history.query(1, ALL_QUERY);
  expect(spans.length).toBeLessThanOrEqual(3000);
  expect(spans.find(({ pid }) => pid === 1)?.comm).toHaveLength(64);
});

test('forgets spans that ended more than an hour ago', () => {
  const history = new LoadHistory();
  recordSamples(history, 0, 20, 1, [activeProcess(7)]);
  recordSamples(history, 20, 3700, 1);
  expect(history.query(1, ALL_QUERY).spans).toEqual([]);
});
