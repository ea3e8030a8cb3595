// Where there are few others: that of each pair one asks and the other is content, and that a node that dies
// is missed no later for it.
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import { DetectorDriver } from './fixtures';
import { Network } from './network';

const ROUND_MS = 2 * DEFAULT_MEMBERSHIP.smallClusterProbeIntervalMs;

/** Pings a second that each of so many nodes sends in peace. */
function pingsPerSecond(size: number): number {
  const network = new Network({ size });
  network.run(5_000);
  const sentBefore = network.sent.length;
  network.run(60_000);
  return network.sent.slice(sentBefore).filter(({ message }) => message.kind === 'ping').length / 60 / size;
}

test('fewer pings go than if both of each pair asked', () => {
  expect(pingsPerSecond(3)).toBeLessThan(1.9); // both would be 2.5
});

test('two nodes ask each other as seldom as each two of three do', () => {
  expect(pingsPerSecond(2)).toBeLessThan(0.95);
});

test('who is asked by a node that hears it does not ask in turn; who only hears is not content', () => {
  const countPings = (answered: boolean): number => {
    const driver = new DetectorDriver(2);
    driver.advance(250);
    for (const { to, seq } of driver.sent('ping').slice(-1))
      driver.receive(to, { kind: 'ack', seq, updates: [] });
    driver.clearEffects();
    for (let round = 0; round < 10; round += 1) {
      driver.advance(200);
      for (const { to, seq } of driver.sent('ping').slice(-1))
        driver.receive(to, { kind: 'ack', seq, updates: [] });
      driver.receive(2, { kind: 'ping', seq: 100 + round, updates: [], answered });
    }
    return driver.sent('ping').length;
  };
  expect(countPings(true)).toBe(0);
  expect(countPings(false)).toBeGreaterThan(4);
});

test('a ping says whether the last one was answered', () => {
  const driver = new DetectorDriver(2);
  driver.advance(250);
  const [first] = driver.sent('ping');
  expect(first?.answered).toBeUndefined();
  driver.receive(2, { kind: 'ack', seq: first?.seq ?? 0, updates: [] });
  driver.clearEffects();
  driver.advance(ROUND_MS);
  expect(driver.sent('ping')[0]?.answered).toBe(true);
  driver.advance(ROUND_MS);
  expect(driver.sent('ping').at(-1)?.answered).toBeUndefined(); // for this one was not
});

test('each node asks, or is asked by, each other within a round: who dies is suspected by all in time', () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const network = new Network({ size: 3, seed });
    network.run(5_000 + 37 * seed);
    const diedMs = network.now;
    network.crash(2);
    network.run(ROUND_MS + DEFAULT_MEMBERSHIP.probeIntervalMs + 50);
    expect(network.changesTo('suspect', 2).length).toBeGreaterThan(0);
    expect(Math.max(...network.changesTo('suspect', 2).map(({ atMs }) => atMs)) - diedMs).toBeLessThanOrEqual(
      ROUND_MS + DEFAULT_MEMBERSHIP.probeIntervalMs + 50,
    );
  }
});

test('a node that hears others and is not heard is found out', () => {
  const network = new Network({ size: 3 });
  network.run(5_000);
  network.isPartitioned = (from) => from === 2;
  network.run(10_000);
  expect([network.status(1, 2), network.status(3, 2)]).toEqual(['dead', 'dead']);
});

test('a node that does not hear others and is heard is found out', () => {
  const network = new Network({ size: 3 });
  network.run(5_000);
  network.isPartitioned = (_, to) => to === 2;
  network.run(10_000);
  expect([network.status(1, 2), network.status(3, 2)]).toEqual(['dead', 'dead']);
});
