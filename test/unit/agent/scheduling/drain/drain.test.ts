// Tests how a drain handles targets that are temporarily unavailable, and process trees that are still
// arriving.
import { Drain } from '../../../../../agent/scheduling/drain/drain';
import { PF_EXITING } from '../../../../../agent/platform/linux/proc/proc';
import { guestRange } from '../../../../../proto/pid';
import { FakeNode, GUEST } from './fake-node';

jest.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)),
}));

const MIGRATED = { pid: GUEST, comm: 'awk', target: 'n1' };
const DAEMON = guestRange(2).low;
let node: FakeNode;
beforeEach(() => {
  jest.useFakeTimers();
  node = new FakeNode();
});
afterEach(() => jest.useRealTimers());

async function drain(only?: ReadonlySet<number>): Promise<void> {
  const done = new Drain(
    node.deps,
    'guests',
    node.report,
    new AbortController().signal,
    only && { only },
  ).run();
  await jest.advanceTimersByTimeAsync(40_000);
  await done;
}

test('waits for a target that is suspected of failure for a few seconds', async () => {
  node.addGuest(GUEST);
  node.isHomeAlive = false;
  setTimeout(() => (node.isHomeAlive = true), 8000);
  await drain();
  expect(node.events).toEqual([MIGRATED]);
});

test.each(['unreachable', 'busy'] as const)('retries a target that is %s for a few seconds', async (kind) => {
  node.addGuest(GUEST);
  const untilMs = performance.now() + 8000;
  node.migrate = () =>
    Promise.resolve(performance.now() < untilMs ? { kind, message: 'not now' } : undefined);
  await drain();
  expect(node.events).toEqual([MIGRATED]);
});

test('reports the last reason if the target stays unavailable', async () => {
  node.addGuest(GUEST);
  node.migrate = () => Promise.resolve({ kind: 'unreachable', message: 'no answer' });
  await drain();
  expect(node.events).toEqual([{ pid: GUEST, comm: 'awk', reason: 'no answer', migratable: true }]);
});

test('retries a tree whose preflight has run out of time', async () => {
  node.addGuest(GUEST);
  const refusals = [{ kind: 'cannot-move', code: 'tree-too-large', message: 'too slow' } as const];
  node.migrate = () => Promise.resolve(refusals.pop());
  await drain();
  expect(node.events).toEqual([MIGRATED]);
});

test('reports a remaining tree that cannot be inspected', async () => {
  node.addGuest(GUEST);
  node.migrate = () => Promise.resolve({ kind: 'cannot-move', message: 'too large' });
  node.inspect = () => Promise.reject(new Error('too large'));
  await drain();
  expect(node.events).toEqual([{ pid: GUEST, comm: 'awk', reason: 'too large', migratable: true }]);
});

test('does not retry after a lasting refusal', async () => {
  node.addGuest(GUEST);
  node.migrate = jest.fn(() => Promise.resolve({ kind: 'cannot-move', message: 'locked' } as const));
  await drain();
  expect(node.migrate).toHaveBeenCalledTimes(1);
});

test('reports a tree that is still arriving', async () => {
  node.arriving = [GUEST];
  await drain();
  expect(node.events).toEqual([
    { pid: GUEST, comm: 'awk', reason: expect.stringContaining('still arriving'), migratable: true },
  ]);
});

test("reports a guest's daemon that runs elsewhere but has the node as its home, except in an eviction", async () => {
  const pid = guestRange(2).low;
  node.remoteOffspring = [pid];
  await drain(new Set([GUEST]));
  expect(node.events).toEqual([]);
  await drain();
  expect(node.events).toEqual([
    { pid, comm: 'awk', reason: 'the process runs on n1, but this node is its home', migratable: true },
  ]);
});

test.each([
  ['daemon', { flags: 0, threads: 1 }],
  ['daemon whose main thread has exited', { flags: PF_EXITING, threads: 2 }],
])("reports a guest's %s that stays on the node, except in an eviction", async (_label, stat) => {
  node.daemons.set(DAEMON, stat);
  await drain(new Set([GUEST]));
  expect(node.events).toEqual([]);
  await drain();
  expect(node.events).toEqual([
    { pid: DAEMON, comm: 'awk', reason: 'the process has detached from its guest', migratable: true },
  ]);
});

test('does not report an orphan that is exiting, or that exits a moment later', async () => {
  node.daemons.set(DAEMON, { flags: PF_EXITING, threads: 1 });
  node.daemons.set(DAEMON + 1, { flags: 0, threads: 1 });
  setTimeout(() => node.daemons.delete(DAEMON + 1), 2000);
  await drain();
  expect(node.events).toEqual([]);
});
