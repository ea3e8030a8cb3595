// Tests ClusterWatch, which streams live cluster updates to local clients (watchers). The agent opens one
// stream to each other node and merges the updates.
import { EventEmitter } from 'node:events';
import { Duplex } from 'node:stream';
import { pino } from 'pino';
import { ClusterWatch } from '../../../../../agent/api/watch/cluster-watch';
import { NodeWatch } from '../../../../../agent/api/watch/node-watch';
import type { WatchStream } from '../../../../../agent/api/watch/subscribers';
import type { ClusterChange } from '../../../../../proto';
import { Journal } from '../../../../../agent/platform/daemon/log';

const log = pino({ level: 'silent' });
const OTHER = { id: 2, name: 'n2', address: '', port: 1 };
const SELF = { id: 1, name: 'n1', address: '', port: 1 };
const EMPTY_CHANGE = {
  ...{ isSnapshot: true, timeMs: 0, nodes: [], removedNodes: [], processes: [], removedPids: [], idle: [] },
  ...{ entries: [], migrations: [], migrationsChanged: false, viewer: null },
};

/** The client side of the watch stream from another node. */
class FakeNodeStream extends EventEmitter {
  isCancelled = false;
  ackCount = 0;
  write(): void {
    this.ackCount += 1;
  }
  cancel(): void {
    this.isCancelled = true;
  }
}

/** A watcher that acknowledges each update immediately, unless `acknowledges` is false. */
class FakeWatcher extends Duplex {
  readonly received: ClusterChange[] = [];
  error: { details: string } | undefined;
  acknowledges = true;
  constructor() {
    super({ objectMode: true, read: () => undefined });
  }
  override write(change: unknown, onWritten?: unknown): boolean {
    (onWritten as () => void)();
    this.received.push(change as ClusterChange);
    if (this.acknowledges) this.push({});
    return true;
  }
}

function createCluster(others: readonly object[] = [OTHER]): {
  watch: ClusterWatch;
  streams: FakeNodeStream[];
  startWatching: (uid: number) => FakeWatcher;
} {
  const streams: FakeNodeStream[] = [];
  const peers = Object.assign(new EventEmitter(), {
    ...{ self: SELF, members: [SELF, ...others], otherMembers: others },
    client: () => ({ watch: () => streams[streams.push(new FakeNodeStream()) - 1] }),
  });
  peers.setMaxListeners(0);
  const agent = {
    peers,
    log,
    journal: new Journal(1, log),
    gossip: { failureDetector: { isReachable: () => true } },
  };
  const processes = { samples: 0, scan: () => ({ processes: [], idle: 3 }), activeMigrations: () => [] };
  const watch = new ClusterWatch(
    agent as never,
    { nodes: () => [SELF, OTHER] },
    new NodeWatch(agent as never, processes),
  );
  const startWatching = (uid: number): FakeWatcher => {
    const watcher = new FakeWatcher();
    watcher.on('error', (error: { details: string }) => (watcher.error = error));
    watch.serve(watcher as unknown as WatchStream, { uid });
    return watcher;
  };
  return { watch, streams, startWatching };
}

// The agent polls once per second with a random phase, and the first poll can take half an interval longer.
const FIRST_POLL_MS = 1500;

beforeEach(() => jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] }));
afterEach(() => jest.useRealTimers());

test('shares one stream per node among all watchers, and limits the watchers per user', async () => {
  const { streams, startWatching } = createCluster();
  const first = startWatching(0);
  streams[0]?.emit('data', { ...EMPTY_CHANGE, idle: [{ node: 9, processes: 5 }] });
  const users = Array.from({ length: 17 }, () => startWatching(1000));
  await jest.advanceTimersByTimeAsync(50);
  expect(streams).toHaveLength(1);
  expect(first.received[0]).toMatchObject({ isSnapshot: true, viewer: { uid: 0, node: 1 } });
  expect(first.received[0]?.idle).toEqual([
    { node: 1, processes: 3 },
    { node: 2, processes: 5 },
  ]);
  expect(users.map(({ error }) => error?.details).filter(Boolean)).toEqual([
    'user 1000 has reached the limit of 16 concurrent cluster watchers on this node',
  ]);
  users[0]?.emit('cancelled');
  await jest.advanceTimersByTimeAsync(10);
  expect(startWatching(1000).error).toBeUndefined();
});

test('keeps one update in flight per watcher and then sends only the latest state', async () => {
  const { watch, streams, startWatching } = createCluster();
  const watcher = startWatching(0);
  watcher.acknowledges = false;
  const stop = watch.start();
  const idle = (processes: number): void =>
    void streams[0]?.emit('data', { ...EMPTY_CHANGE, isSnapshot: false, idle: [{ node: 2, processes }] });
  idle(1);
  await jest.advanceTimersByTimeAsync(20);
  for (let count = 2; count < 20; count++) idle(count);
  await jest.advanceTimersByTimeAsync(FIRST_POLL_MS);
  expect(streams[0]?.ackCount).toBe(19);
  expect(watcher.received).toHaveLength(1);
  watcher.push({});
  await jest.advanceTimersByTimeAsync(200);
  stop();
  expect(watcher.received).toHaveLength(2);
  expect(watcher.received[1]?.idle).toEqual([{ node: 2, processes: 19 }]);
});

test('sends an empty update as a keepalive when nothing changes', async () => {
  const { watch, streams, startWatching } = createCluster();
  const watcher = startWatching(0);
  const stop = watch.start();
  streams[0]?.emit('data', EMPTY_CHANGE);
  await jest.advanceTimersByTimeAsync(FIRST_POLL_MS);
  stop();
  expect(watcher.received[1]).toMatchObject({ isSnapshot: false, nodes: [], processes: [] });
});

test('keeps the row of a departed process until its migration has ended', async () => {
  let [processes, migrations] = [[{ pid: 65_601, node: 1 }], [{ pid: 65_601, source: 1, target: 2 }]];
  const source = { samples: 0, scan: () => ({ processes, idle: 0 }), activeMigrations: () => migrations };
  const watch = new NodeWatch({ peers: { self: SELF }, journal: new Journal(1, log) } as never, source);
  const removedPids: number[] = [];
  const stops = [
    watch.start(log),
    watch.subscribe(
      (update, ready) => (removedPids.push(...update.removedPids), void Promise.resolve().then(ready)),
    ),
  ];
  const scanAgain = (): Promise<void> => (source.samples++, jest.advanceTimersByTimeAsync(3000));

  processes = [];
  await scanAgain();
  const removedEarly = [...removedPids];
  migrations = [];
  await scanAgain();
  for (const stop of stops) stop();

  expect([removedEarly, removedPids]).toEqual([[], [65_601]]);
});
