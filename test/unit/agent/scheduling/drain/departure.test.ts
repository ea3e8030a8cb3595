// Tests a drain with a deadline: what is migrated, checkpointed and reported, and when the node reopens.
import { DrainService } from '../../../../../agent/scheduling/drain/drain-service';
import { FakeNode, GUEST } from './fake-node';

jest.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)),
}));

const DEADLINE_MS = 10_000;
const NOTICE = { cause: 'for a test', deadlineMs: DEADLINE_MS };
const TOO_LARGE = { rssBytes: 2 ** 30 }; // takes more than 10 s at the node's bandwidth
const never = (): Promise<never> => new Promise(() => undefined);
let node: FakeNode;
beforeEach(() => {
  jest.useFakeTimers();
  node = new FakeNode();
});
afterEach(() => jest.useRealTimers());

/** Runs a departure, and returns its simulated duration in ms. */
async function depart(): Promise<number> {
  const startMs = performance.now();
  const done = new DrainService(node.deps)
    .depart(NOTICE, new AbortController().signal, node.report)
    .then(() => performance.now() - startMs);
  await jest.advanceTimersByTimeAsync(2 * DEADLINE_MS);
  return done;
}

test('migrates what fits, checkpoints a job that does not, and then tries the large trees', async () => {
  const [large, job, idle, busy] = [GUEST, GUEST + 1, GUEST + 2, GUEST + 3];
  node.addGuest(large, { ...TOO_LARGE, cpuTicks: 1e6 });
  node.addGuest(job, { ...TOO_LARGE, isJob: true });
  node.addGuest(idle);
  node.addGuest(busy, { cpuTicks: 1000 });
  const steps: [string, number][] = [];
  node.migrate = (pid) => (
    steps.push(['migrate', pid]),
    pid === large ? never() : Promise.resolve(undefined)
  );
  node.checkpoint = (pid) => (steps.push(['checkpoint', pid]), Promise.resolve({}));
  expect(await depart()).toBe(DEADLINE_MS);
  expect(steps).toEqual([
    ['migrate', busy],
    ['migrate', idle],
    ['checkpoint', job],
    ['migrate', large],
  ]);
  expect(node.events).toMatchObject([
    { pid: busy, target: 'n1' },
    { pid: idle, target: 'n1' },
    { pid: large, reason: 'the time ran out', checkpointed: false },
    { pid: job, reason: 'the time ran out', checkpointed: true },
  ]);
});

test('leaves time for a checkpoint if no target becomes available, and reports a failed checkpoint', async () => {
  node.addGuest(GUEST);
  node.addGuest(GUEST + 1);
  node.migrate = () => Promise.resolve({ kind: 'busy', message: 'not now' });
  node.checkpoint = (pid) => Promise.resolve(pid === GUEST ? {} : { refusal: { message: 'disk full' } });
  expect(await depart()).toBeLessThan(DEADLINE_MS);
  expect(node.events).toMatchObject([
    { reason: 'not now', checkpointed: true },
    { reason: 'not now; not checkpointed: disk full', checkpointed: false },
  ]);
});

test('waits for a post-copy that the node serves', async () => {
  node.servedPids = [GUEST];
  setTimeout(() => (node.servedPids = []), 3000);
  expect(await depart()).toBeGreaterThanOrEqual(3000);
  expect(node.events).toEqual([]);
});

test('migrates a tree that arrives during the drain', async () => {
  node.arriving = [GUEST];
  setTimeout(() => ((node.arriving = []), node.addGuest(GUEST)), 7000);
  await depart();
  expect(node.events).toMatchObject([{ pid: GUEST, target: 'n1' }]);
});

test('reports an unfinished arrival, an unfinished post-copy and an outdated checkpoint', async () => {
  node.arriving = [GUEST];
  node.servedPids = [GUEST + 1];
  node.ownJobs = [
    { pid: 7, checkpointAgeMs: 500 },
    { pid: 8, checkpointAgeMs: 60_000, reason: 'disk full' },
  ];
  expect(await depart()).toBe(DEADLINE_MS);
  expect(node.events).toMatchObject([
    { pid: GUEST, reason: expect.stringContaining('still arriving') },
    { pid: GUEST + 1, reason: expect.stringContaining('still needs memory') },
    { pid: 7, checkpointed: true },
    { pid: 8, reason: expect.stringContaining('disk full') },
  ]);
});

test('refuses guests and post-copy until every departure is cancelled', async () => {
  const service = new DrainService(node.deps);
  const [suspend, eviction] = [new AbortController(), new AbortController()];
  for (const { signal } of [suspend, eviction]) await service.depart(NOTICE, signal);
  suspend.abort();
  expect([node.admission, node.outgoingMigrations.isNodeDeparting]).toEqual(['draining', true]);
  eviction.abort();
  expect([node.admission, node.outgoingMigrations.isNodeDeparting]).toEqual(['open', false]);
});
