// Tests which updates the subscribers of a watch stream receive from the versioned store, including
// subscribers that are slow to accept updates.
import { Subscribers } from '../../../../../agent/api/watch/subscribers';
import { VersionedStore, type ClusterUpdate } from '../../../../../agent/api/watch/versioned-store';
import { isProcessChangeSignificant } from '../../../../../agent/api/watch/change-thresholds';
import { sampleEntry, sampleProcess } from '../../../cli/standalone/samples';

const row = (pid: number, demand = 1) => sampleProcess({ pid, demand });
const pidsOf = ({ processes }: ClusterUpdate): (number | undefined)[] => processes.map(({ pid }) => pid);

/** Adds a subscriber that records its updates and accepts the next update only after `ready` is called. */
function subscribe(subscribers: Subscribers): {
  received: ClusterUpdate[];
  ready: () => void;
  stop: () => void;
} {
  const subscriber = {
    received: [] as ClusterUpdate[],
    ready: () => undefined as void,
    stop: () => undefined as void,
  };
  subscriber.stop = subscribers.add((change, ready) => {
    subscriber.received.push(change);
    subscriber.ready = ready;
  });
  return subscriber;
}

test('sends a snapshot first, then only significant changes', () => {
  const store = new VersionedStore(isProcessChangeSignificant);
  const subscribers = new Subscribers(store, 0);
  store.setProcess(row(7), 0);
  const only = subscribe(subscribers);
  expect(only.received[0]).toMatchObject({ isSnapshot: true });
  only.ready();
  store.setProcess(row(7, 1.02), 1000);
  subscribers.notifyAll();
  expect(only.received).toHaveLength(1);
  store.setProcess(row(8), 2000);
  store.removeProcess(7);
  subscribers.notifyAll();
  expect(only.received[1]).toMatchObject({ isSnapshot: false, removedPids: [7] });
  expect(only.received.slice(1).map(pidsOf)).toEqual([[8]]);
});

test('sends a slow subscriber the latest state in a single update', () => {
  const store = new VersionedStore(isProcessChangeSignificant);
  const subscribers = new Subscribers(store, 0);
  const [slow, quick] = [subscribe(subscribers), subscribe(subscribers)];
  quick.ready();
  for (let second = 1; second <= 100; second++) {
    store.setProcess(row(7, 1 + (second % 2)), 1000 * second);
    store.addEntries([sampleEntry({ text: `entry ${second}` })]);
    subscribers.notifyAll();
    quick.ready();
  }
  expect(quick.received).toHaveLength(101);
  expect(slow.received).toHaveLength(1);
  slow.ready();
  expect(slow.received).toHaveLength(2);
  expect(slow.received[1]?.processes).toMatchObject([{ pid: 7, demand: 1 }]);
  expect(slow.received[1]?.entries).toHaveLength(100);
  slow.stop();
  store.removeProcess(7);
  subscribers.notifyAll();
  slow.ready();
  expect(slow.received).toHaveLength(2);
});

test('sends a new snapshot to a subscriber that missed thousands of removals', () => {
  const store = new VersionedStore(isProcessChangeSignificant);
  store.setProcess(row(1), 0);
  const lastSeenVersion = store.version;
  for (let pid = 10; pid < 6000; pid++) {
    store.setProcess(row(pid), 0);
    store.removeProcess(pid);
  }
  expect(store.changesSince(lastSeenVersion)).toMatchObject({ isSnapshot: true, removedPids: [] });
  expect(pidsOf(store.changesSince(lastSeenVersion))).toEqual([1]);
  expect(store.changesSince(store.version - 2)).toMatchObject({ isSnapshot: false, removedPids: [5999] });
});

test('delays small changes and ignores switches between running and sleeping', () => {
  const before = sampleProcess({ demand: 1, state: 'R+' });
  expect(isProcessChangeSignificant(before, { ...before, demand: 1.08 }, 1000)).toBe(false);
  expect(isProcessChangeSignificant(before, { ...before, demand: 1.08 }, 6000)).toBe(true);
  expect(isProcessChangeSignificant(before, { ...before, demand: 1.3 }, 1000)).toBe(true);
  expect(isProcessChangeSignificant(before, { ...before, state: 'S+', cpuMs: 99, ageMs: 99 }, 60_000)).toBe(
    false,
  );
  expect(isProcessChangeSignificant(before, { ...before, state: 'T+' }, 1000)).toBe(true);
  expect(isProcessChangeSignificant(before, { ...before, node: 2 }, 1000)).toBe(true);
});
