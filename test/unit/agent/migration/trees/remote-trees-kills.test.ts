// Tests the Terminate requests that the home node sends after a tree's deputies have ended.
import { join } from 'node:path';
import { setImmediate as immediate } from 'node:timers/promises';
import { RemoteTrees } from '../../../../../agent/migration/trees/remote-trees';
import { RecordStore, type HomeRecord } from '../../../../../agent/platform/daemon/record-store';
import { eventually } from '../../../../helpers/eventually';
import { scratchDirectory } from '../../../../helpers/scratch';

const [ROOT, CHILD] = [2 ** 22, 2 ** 22 + 1]; // above every PID

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const logError = jest.fn();
const readRecord = (): HomeRecord | undefined =>
  new RecordStore<HomeRecord>(join(scratch.path, 'homes'), 'power').get(ROOT);

function newTrees(call: (...args: never[]) => Promise<unknown>): RemoteTrees {
  const peers = { name: String, call } as never;
  const services = { add: () => undefined, error: logError, isJobCgroupEmpty: () => true } as never;
  const limits = { remote_timeout_s: 60 };
  const never = (): boolean => false;
  return new RemoteTrees(scratch.path, services, never, services, peers, limits, services, services, never);
}

// The remote node reports status 0 for a child, whose true status goes to its parent there.
test.each([
  ['has no sentinel', undefined, CHILD],
  ["has already received its guest's exit", 0, ROOT],
])('kills the descendants if the last deputy to end %s', async (_title, childStatus, knownDeputy) => {
  const jobKills: number[] = [];
  const call = (node: number, _method: string, { job }: { job?: boolean }): Promise<unknown> => {
    if (job === true) jobKills.push(node);
    return Promise.resolve({ ok: true, value: { usage: null } });
  };
  const trees = newTrees(call);
  const record = { pid: ROOT, pids: [ROOT, CHILD], generation: 1, channels: [], node: 3, visited: [2, 3] };
  const tree = trees.commit(record as never);
  tree.deputyCgroups.set(knownDeputy, { cgroup: '/job', user: 1000 });

  tree.emit('ended', ROOT, undefined, true);
  tree.emit('ended', CHILD, childStatus, false);

  await eventually(
    () => Promise.resolve(jobKills),
    (nodes) => nodes.length === 2,
    3000,
  );
  expect(jobKills).toEqual([2, 3]);
});

test('receives the totals if the periodic check runs while the exit report awaits its reply', async () => {
  const usage = { userMs: 1000 };
  const replies: ((reply: unknown) => void)[] = [];
  const trees = newTrees(() => new Promise((resolve) => replies.push(resolve)));
  const totals = new Promise((resolve) => (trees.onRootEnded = (_record, reported) => resolve(reported)));
  const tree = trees.commit({ pid: ROOT, pids: [ROOT], generation: 1, channels: [], node: 3 } as never);
  jest.spyOn(tree, 'isJoined', 'get').mockReturnValue(true);

  tree.emit('ended', ROOT, 0, false);
  trees.check(0);
  // The remote node forgets the guest at the first request, and answers any further request sooner.
  for (const reply of replies.slice(1)) reply({ ok: true, value: { usage: null, fileRoundTrips: null } });
  replies[0]?.({ ok: true, value: { usage, fileRoundTrips: null } });

  expect(await totals).toEqual(usage);
});

test("receives the totals if the root ends while a child's exit report awaits its reply", async () => {
  const usage = { userMs: 1000 };
  const trees = newTrees((_node, _method, { pid }: { pid: number }) =>
    immediate({ ok: true, value: { usage: pid === ROOT ? usage : null, fileRoundTrips: null } }),
  );
  const totals = new Promise((resolve) => (trees.onRootEnded = (_record, reported) => resolve(reported)));
  const record = { pid: ROOT, pids: [ROOT, CHILD], generation: 1, channels: [], node: 3 };
  const tree = trees.commit(record as never);

  tree.emit('ended', CHILD, 0, false);
  tree.emit('ended', ROOT, 0, false);

  expect(await totals).toEqual(usage);
});

test("reports a child's kill to the target too if the source has acknowledged the kill during a migration", async () => {
  const nodes: number[] = [];
  const trees = newTrees((node: number) => {
    nodes.push(node);
    return Promise.resolve({ ok: true, value: { usage: null, fileRoundTrips: null } });
  });
  const record = { pid: ROOT, pids: [ROOT, CHILD], generation: 1, channels: [], node: 3 };
  const tree = trees.commit(record as never);
  jest.spyOn(tree, 'isJoined', 'get').mockReturnValue(true);
  jest.spyOn(tree, 'connectDeputies').mockResolvedValue();

  trees.lock(ROOT);
  tree.emit('ended', CHILD, undefined, false);
  await immediate();
  trees.commit({ ...tree.record, generation: 2, node: 4 });
  trees.unlock(ROOT);
  trees.check(0);
  await immediate();
  trees.check(0);

  expect(nodes).toEqual([3, 4]);
});

test("checks other trees for failed nodes while one tree's node withholds a reply", () => {
  const trees = newTrees(() => new Promise(() => undefined));
  const record = { pid: ROOT, pids: [ROOT], generation: 1, channels: [], node: 3 };
  const stalled = trees.commit({ ...record, unreportedKills: [CHILD] } as never);
  const other = trees.commit({ ...record, pid: CHILD + 1, node: 4 } as never);
  jest.spyOn(stalled, 'isJoined', 'get').mockReturnValue(true);
  for (const tree of [stalled, other]) jest.spyOn(tree, 'connectDeputies').mockResolvedValue();
  const checkNodeFailure = jest.spyOn(other, 'checkNodeFailure');

  trees.check(0);

  expect(checkNodeFailure).toHaveBeenCalledTimes(1);
});

test('repeats a failed write of the record, and logs the failure once', () => {
  const trees = newTrees(() => new Promise(() => undefined));
  const tree = trees.commit({ pid: ROOT, pids: [ROOT, CHILD], generation: 1, channels: [] } as never);
  jest.spyOn(tree, 'connectDeputies').mockResolvedValue();
  logError.mockClear();
  const write = jest.spyOn(RecordStore.prototype, 'write').mockImplementation(() => {
    throw new Error('ENOSPC');
  });

  tree.emit('ended', CHILD, 0, false);
  trees.check(0);
  trees.flushRecords();
  write.mockRestore();
  trees.check(0);
  trees.flushRecords();

  expect(readRecord()?.pids).toEqual([ROOT]);
  expect(logError).toHaveBeenCalledTimes(1);
});

describe('when 100 deputies end at once, and each write of the record takes 30 ms', () => {
  const children = Array.from({ length: 100 }, (_, index) => CHILD + index);
  let [trees, writeCount, callCount] = [undefined as RemoteTrees | undefined, 0, 0];

  beforeEach(() => {
    [writeCount, callCount] = [0, 0];
    // The node is unreachable, and the failures are staggered.
    trees = newTrees(() => (callCount++, immediate({ ok: false })));
    const tree = trees.commit({ pid: ROOT, pids: [ROOT, ...children], generation: 1, channels: [] } as never);
    const { write } = RecordStore.prototype;
    jest.spyOn(RecordStore.prototype, 'write').mockImplementation(function (this: unknown, ...args) {
      writeCount++;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
      write.apply(this, args);
    });
    for (const pid of children) tree.emit('ended', pid, undefined, true);
  });

  afterEach(async () => {
    await trees?.get(ROOT)?.exitReports;
    jest.restoreAllMocks();
    trees?.flushRecords();
  });

  test('writes the record only a few times in that turn, and completes the record later', async () => {
    expect(writeCount).toBeLessThan(10);
    await eventually(
      () => Promise.resolve(readRecord()?.pids),
      (pids) => pids?.length === 1,
      30_000,
    );
  });

  test('completes the record before the agent exits', () => {
    trees?.flushRecords();
    expect(readRecord()?.killed).toEqual(children);
  });

  test('reports each deputy once', async () => {
    await trees?.get(ROOT)?.exitReports;
    expect(callCount).toBe(children.length);
  });
});
