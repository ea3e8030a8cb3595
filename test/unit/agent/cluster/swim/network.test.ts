// Tests several SWIM failure detectors on a simulated network with packet loss, delays, partitions and
// stalled nodes. All nodes must detect a crash, no live node may be declared dead without cause, and a
// returning node must be seen as alive again. All times are virtual.
import * as fc from 'fast-check';
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import { Network } from './network';

const PERIOD_MS = DEFAULT_MEMBERSHIP.probeIntervalMs;

const settledNetwork = (options: ConstructorParameters<typeof Network>[0]): Network => {
  const network = new Network(options);
  network.run(3_000);
  return network;
};
const allStatuses = (network: Network): string[] => [
  ...new Set(network.ids.flatMap((id) => network.statusesOf(id).map(String))),
];

test('suspects no node in a healthy cluster, and sends only pings, acks and state exchanges', () => {
  const network = settledNetwork({ size: 50 });
  const sentBefore = network.sent.length;
  network.run(30_000);
  expect(network.changesTo('suspect')).toEqual([]);
  expect([...new Set(network.sent.slice(sentBefore).map(({ message }) => message.kind))].sort()).toEqual([
    'ack',
    'ping',
    'sync',
  ]);
  // Each node runs two probes per second, and each probe is one ping and one ack.
  expect((network.sent.length - sentBefore) / 30 / 50).toBeLessThan(4.2);
});

test.each([
  [3, 0.01, 10],
  [50, 0.01, 3],
])('declares only the crashed node dead among %d nodes with packet loss', (size, loss, seeds) => {
  for (let seed = 1; seed <= seeds; seed += 1) {
    const network = settledNetwork({ size, seed, loss });
    network.crash(2);
    network.run(20_000);
    expect(network.statusesOf(2)).toEqual(['dead']);
    expect(network.changesTo('dead').filter(({ nodeId }) => nodeId !== 2)).toEqual([]);
  }
});

test('suspects any crashed node within three probe periods, because each node has a ring predecessor', () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const network = settledNetwork({ size: 50, seed });
    const node = 1 + Math.floor(network.rng() * 50);
    const diedMs = network.now;
    network.crash(node);
    network.run(3_000);
    expect((network.changesTo('suspect', node)[0]?.atMs ?? Infinity) - diedMs).toBeLessThanOrEqual(
      2 * PERIOD_MS + PERIOD_MS + 1,
    );
  }
});

test.each([0, 50, 100])('detects a crash with a tick interval of %d ms', (tickMs) => {
  const network = settledNetwork({ size: 10, tickMs });
  network.crash(2);
  network.run(15_000);
  expect(network.statusesOf(2)).toEqual(['dead']);
  expect(network.changesTo('suspect').every(({ nodeId }) => nodeId === 2)).toBe(true);
});

test('suspects a node within 50 ms of a connection reset, and never declares a quickly restarted agent dead', () => {
  const network = settledNetwork({ size: 10 });
  const crashedAtMs = network.now;
  network.crash(2, true);
  network.run(50);
  expect(network.statusesOf(2)).toEqual(['suspect']);
  expect(Math.max(...network.changesTo('suspect', 2).map(({ atMs }) => atMs)) - crashedAtMs).toBeLessThan(50);
  network.run(500);
  network.start(2, 2);
  network.run(5_000);
  expect(network.statusesOf(2)).toEqual(['alive']);
  expect(network.changesTo('dead')).toEqual([]);
  expect(network.changesTo('alive', 2).every(({ rebooted }) => !rebooted)).toBe(true);
});

test('revives a dead node after a reboot, and reports the reboot on all other nodes', () => {
  const network = settledNetwork({ size: 10 });
  network.crash(2);
  network.run(10_000);
  network.start(2, 2, 'another');
  network.run(5_000);
  expect(network.statusesOf(2)).toEqual(['alive']);
  expect(network.changesTo('alive', 2).filter(({ rebooted }) => rebooted)).toHaveLength(9);
});

test.each([3, 50])('declares none of %d nodes dead despite repeated two-second stalls', (size) => {
  for (let seed = 1; seed <= (size === 3 ? 20 : 2); seed += 1) {
    const network = settledNetwork({ size, seed });
    for (let round = 0; round < 10; round += 1) {
      network.stall(1 + (round % 3), 2_000);
      network.run(3_000 + 1_000 * network.rng());
    }
    expect(network.changesTo('dead')).toEqual([]);
    network.run(5_000);
    expect(allStatuses(network)).toEqual(['alive']);
  }
});

test('declares a node dead during a 30 s stall; the node accuses no others and then recovers', () => {
  const network = settledNetwork({ size: 10 });
  network.stall(2, 30_000);
  network.run(30_000);
  expect(network.statusesOf(2)).toEqual(['dead']);
  network.run(10_000);
  expect(network.changesTo('dead').filter(({ nodeId, observer }) => nodeId !== 2 || observer === 2)).toEqual(
    [],
  );
  expect(allStatuses(network)).toEqual(['alive']);
});

test('bypasses a one-way link failure with indirect probes', () => {
  const network = settledNetwork({ size: 5 });
  network.isPartitioned = (from, to) => from === 1 && to === 2;
  network.run(30_000);
  expect(network.changesTo('suspect')).toEqual([]);
});

test('refutes through the third node when the link between two of three nodes fails permanently', () => {
  for (let seed = 1; seed <= 60; seed += 1) {
    const network = settledNetwork({ size: 3, seed });
    network.isPartitioned = (from, to) => from !== 3 && to !== 3;
    network.run(2_000 + 500 * network.rng());
    network.send(1, { kind: 'reset', nodeId: 2 });
    network.run(100 * network.rng()); // the other end notices the reset later
    network.send(2, { kind: 'reset', nodeId: 1 });
    network.run(5_000);
    expect(network.changesTo('dead')).toEqual([]);
    expect(allStatuses(network)).toEqual(['alive']);
  }
});

test('declares a node dead that can receive but not send, and revives it when the partition heals', () => {
  const network = settledNetwork({ size: 5 });
  network.isPartitioned = (from) => from === 2;
  network.run(15_000);
  expect(network.statusesOf(2)).toEqual(['dead']);
  network.isPartitioned = () => false;
  network.run(15_000);
  expect(allStatuses(network)).toEqual(['alive']);
});

test.each([
  [3, 1],
  [50, 25],
])('reunites %d nodes after a partition between the first %d and the rest heals', (size, at) => {
  const network = settledNetwork({ size });
  network.isPartitioned = (from, to) => from <= at !== to <= at;
  network.run(40_000);
  expect(network.statusesOf(1)).toEqual(at === 1 ? ['dead'] : ['alive', 'dead']);
  network.isPartitioned = () => false;
  network.run(30_000);
  expect(allStatuses(network)).toEqual(['alive']);
});

test('recovers automatically from a total network outage', () => {
  const network = settledNetwork({ size: 10 });
  network.isPartitioned = () => true;
  network.run(60_000);
  expect(allStatuses(network)).toEqual(['dead']);
  network.isPartitioned = () => false;
  network.run(15_000);
  expect(allStatuses(network)).toEqual(['alive']);
});

test('spreads a graceful leave to all nodes quickly, without any suspicion', () => {
  const network = settledNetwork({ size: 50 });
  network.send(2, { kind: 'leave' });
  network.schedule(100, () => network.crash(2));
  network.run(1_000);
  expect(network.statusesOf(2)).toEqual(['left']);
  network.run(30_000);
  expect(network.changesTo('suspect')).toEqual([]);
  network.start(2, 2);
  network.run(3_000);
  expect(allStatuses(network)).toEqual(['alive']);
});

test('teaches a late joiner all members, including dead nodes, and announces the joiner to all', () => {
  const network = settledNetwork({ size: 20 });
  network.crash(2);
  network.run(15_000);
  // The new node knows only nodes 1 to 3, and may contact the dead node first.
  network.start(21, 1, 'boot-21', 3);
  network.run(5_000);
  expect(network.statusesOf(21)).toEqual(['alive']);
  expect(network.statusesOf(2)).toEqual(['dead']);
  expect(network.state(21).table.counts).toEqual({ alive: 20, suspect: 0, dead: 1, left: 0 });
});

/**
 * The faults that the property test can inject on a node. `forMs` is the duration of a stall, and `epoch` is
 * the agent's epoch after a restart.
 */
const FAULTS: Readonly<
  Record<string, (network: Network, node: number, forMs: number, epoch: number) => void>
> = {
  crash: (network, node) => network.crash(node),
  reset: (network, node) => network.crash(node, true),
  leave: (network, node) => {
    network.send(node, { kind: 'leave' });
    network.crash(node);
  },
  restart: (network, node, _, epoch) => {
    network.crash(node);
    network.start(node, epoch, `boot-${node}`);
  },
  reboot: (network, node, _, epoch) => {
    network.crash(node);
    network.start(node, epoch, `boot-${epoch}`);
  },
  stall: (network, node, forMs) => network.stall(node, forMs),
  cut: (network, node) => {
    network.isPartitioned = (from, to) => from === node || to === (node % 5) + 1;
  },
  heal: (network) => {
    network.isPartitioned = () => false;
  },
};

test('converges on the true membership after any sequence of faults', async () => {
  const fault = fc.record({
    kind: fc.constantFrom(...Object.keys(FAULTS)),
    node: fc.integer({ min: 1, max: 5 }),
    forMs: fc.integer({ min: 10, max: 4_000 }),
  });
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 1e6 }), fc.array(fault, { maxLength: 12 }), (seed, faults) => {
      const network = settledNetwork({ size: 5, seed, loss: 0.02 });
      faults.forEach(({ kind, node, forMs }, index) => {
        FAULTS[kind]?.(network, node, forMs, index + 2);
        network.run(forMs);
      });
      network.isPartitioned = () => false;
      network.run(120_000);
      for (const id of network.ids) {
        const expected = network.isUp(id) ? ['alive'] : ['dead', 'left'];
        expect(network.statusesOf(id).filter((status) => !expected.includes(status ?? 'unknown'))).toEqual(
          [],
        );
      }
    }),
    { numRuns: 15 },
  );
});
