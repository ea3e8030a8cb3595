// Tests the SWIM optimization for small clusters, in which one ping serves both directions of a pair of
// nodes. The optimization must not delay the detection of a failed node.
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import { DetectorDriver } from './fixtures';
import { Network } from './network';

const ROUND_MS = 2 * DEFAULT_MEMBERSHIP.smallClusterProbeIntervalMs;

/** Returns the pings per second that each node sends in a healthy cluster of `size` nodes. */
function pingsPerSecond(size: number): number {
  const network = new Network({ size });
  network.run(5_000);
  const sentBefore = network.sent.length;
  network.run(60_000);
  return network.sent.slice(sentBefore).filter(({ message }) => message.kind === 'ping').length / 60 / size;
}

test('sends fewer pings than if both nodes of each pair probed', () => {
  expect(pingsPerSecond(3)).toBeLessThan(1.9); // 2.5 if both nodes probed
});

test('pings no more often per pair with two nodes than with three', () => {
  expect(pingsPerSecond(2)).toBeLessThan(0.95);
});

test('skips its own ping only if the ping from the peer confirms that acks arrive', () => {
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

test('reports in each ping whether the previous ping was acknowledged', () => {
  const driver = new DetectorDriver(2);
  driver.advance(250);
  const [first] = driver.sent('ping');
  expect(first?.answered).toBeUndefined();
  driver.receive(2, { kind: 'ack', seq: first?.seq ?? 0, updates: [] });
  driver.clearEffects();
  driver.advance(ROUND_MS);
  expect(driver.sent('ping')[0]?.answered).toBe(true);
  driver.advance(ROUND_MS);
  expect(driver.sent('ping').at(-1)?.answered).toBeUndefined(); // The previous ping received no ack.
});

test('covers every pair in each round, so a crashed node is suspected in time', () => {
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

test('detects a node that can receive but not send', () => {
  const network = new Network({ size: 3 });
  network.run(5_000);
  network.isPartitioned = (from) => from === 2;
  network.run(10_000);
  expect([network.status(1, 2), network.status(3, 2)]).toEqual(['dead', 'dead']);
});

test('detects a node that can send but not receive', () => {
  const network = new Network({ size: 3 });
  network.run(5_000);
  network.isPartitioned = (_, to) => to === 2;
  network.run(10_000);
  expect([network.status(1, 2), network.status(3, 2)]).toEqual(['dead', 'dead']);
});
