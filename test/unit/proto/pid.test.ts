// Tests the layout of cluster-wide PIDs. Each PID belongs to one home node, and the nodes' ranges do not
// overlap. A process that started before krg can have an alias, a number that is never a valid PID.
import * as fc from 'fast-check';
import {
  CLUSTER_SIZES,
  MIN_NODE,
  alias,
  guestRange,
  homeNode,
  isGuestRangePid,
  isClusterPid,
  isNodeId,
  localPart,
  localRange,
  parseAlias,
  maxNodes,
  localPid,
  pidMax,
  setClusterSize,
} from '../../../proto/pid';

const anyNode = fc.integer({ min: MIN_NODE, max: 63 });
const anyPid = fc.integer({ min: 0, max: pidMax() - 1 });

afterEach(() => setClusterSize(63));

test.each(CLUSTER_SIZES)('uses exactly the PID space of Linux for a cluster of %i nodes', (size) => {
  setClusterSize(size);
  expect(pidMax()).toBe(4_194_304);
  expect(maxNodes()).toBe(size);
  expect(guestRange(size).high).toBe(pidMax() - 1);
  expect(() => guestRange(size + 1)).toThrow(`not in 1..${size}`);
});

test.each(CLUSTER_SIZES)('gives each of %i nodes disjoint ranges that identify the home node', (size) => {
  setClusterSize(size);
  // The end of the lowest range, which is left to processes that started before krg.
  let last = 2 ** 22 / (size + 1) - 1;
  for (let node = 1; node <= size; node += 1) {
    for (const { low, high } of [localRange(node), guestRange(node)]) {
      expect(low).toBeGreaterThan(last);
      expect([homeNode(low), homeNode(high)]).toEqual([node, node]);
      last = high;
    }
  }
});

test('uses an alias for a process from before krg whose PID lies in a range reserved for other processes', () => {
  expect(localPid(2, 131_200)).toBe(131_200);
  expect(localPid(2, 300)).toBe(300);
  expect(localPid(2, 812_300)).toBe(alias(2, 812_300));
  // A PID in the node's own guest range, which is reserved for the guest PID namespace.
  expect(localPid(2, 2 * 65_536 + 40_000)).toBe(alias(2, 2 * 65_536 + 40_000));
});

test('gives node 1 the local PIDs 65600 to 98303 and the guest PIDs 98304 to 131071', () => {
  expect(localRange(1)).toEqual({ low: 65_600, high: 98_303 });
  expect(guestRange(1)).toEqual({ low: 98_304, high: 131_071 });
});

test('assigns a PID to the guest range of at most one node', async () => {
  await fc.assert(
    fc.property(anyNode, fc.integer({ min: 0, max: 65_535 }), anyNode, (node, local, other) => {
      expect(isGuestRangePid(node * 65_536 + local, other)).toBe(local >= 32_768 && node === other);
    }),
  );
});

test('derives the home node from every PID of a range', async () => {
  await fc.assert(
    fc.property(
      anyNode,
      fc.double({ min: 0, max: 1, noNaN: true }),
      fc.boolean(),
      (node, fraction, guest) => {
        const { low, high } = guest ? guestRange(node) : localRange(node);
        const pid = low + Math.floor(fraction * (high - low));
        expect(homeNode(pid)).toBe(node);
        expect(isClusterPid(pid)).toBe(true);
      },
    ),
  );
});

test('splits a PID into a home node and a local part without loss', async () => {
  await fc.assert(
    fc.property(anyPid, (pid) => {
      expect((homeNode(pid) ?? 0) * 65_536 + localPart(pid)).toBe(pid);
    }),
  );
});

test.each([0, 1, 300, 65_535])('finds no home node for PID %i, which is below all node ranges', (pid) => {
  expect(homeNode(pid)).toBeUndefined();
});

test.each([-1, 1.5, Number.NaN, 4_194_304, Infinity])('rejects %d as a PID', (pid) => {
  expect(isClusterPid(pid)).toBe(false);
  expect(homeNode(pid)).toBeUndefined();
});

test('creates aliases above all PIDs, and parses them back', async () => {
  await fc.assert(
    fc.property(anyNode, anyPid, (node, pid) => {
      const aliasPid = alias(node, pid);
      expect(aliasPid).toBeGreaterThanOrEqual(pidMax());
      expect(aliasPid).toBeLessThan(2 ** 31);
      expect(aliasPid).toBe((node << 22) | pid);
      expect(parseAlias(aliasPid)).toEqual({ node, pid });
    }),
  );
});

test('does not parse a plain PID, a fraction or an out-of-range number as an alias', async () => {
  await fc.assert(fc.property(anyPid, (pid) => parseAlias(pid) === undefined));
  expect([4_194_304.5, 256 * 2 ** 22, -1, Number.NaN].map(parseAlias)).toEqual([
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
});

test('throws on an invalid node ID or PID', () => {
  for (const node of [0, 256, 1.5, -1, Number.NaN]) {
    expect(isNodeId(node)).toBe(false);
    expect(() => localRange(node)).toThrow(/not in 1\.\.63/);
    expect(() => alias(node, 5)).toThrow(/not in 1\.\.63/);
  }
  expect(() => alias(1, pidMax())).toThrow(/22 bits/);
});
