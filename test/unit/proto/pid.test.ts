// PID arithmetic: every PID has one home, ranges do not touch, aliases are never PIDs.
import fc from 'fast-check';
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

test.each(CLUSTER_SIZES)('a cluster for %i nodes fills the PIDs Linux has, exactly', (size) => {
  setClusterSize(size);
  expect(pidMax()).toBe(4_194_304);
  expect(maxNodes()).toBe(size);
  expect(guestRange(size).high).toBe(pidMax() - 1);
  expect(() => guestRange(size + 1)).toThrow(`not in 1..${size}`);
});

test.each(CLUSTER_SIZES)('of %i nodes every range tells its home, and touches no other', (size) => {
  setClusterSize(size);
  let last = 2 ** 22 / (size + 1) - 1; // of the processes from before krg
  for (let node = 1; node <= size; node += 1) {
    for (const { low, high } of [localRange(node), guestRange(node)]) {
      expect(low).toBeGreaterThan(last);
      expect([homeNode(low), homeNode(high)]).toEqual([node, node]);
      last = high;
    }
  }
});

test("a process from before krg has an alias where its PID is another node's to give", () => {
  expect(localPid(2, 131_200)).toBe(131_200);
  expect(localPid(2, 300)).toBe(300);
  expect(localPid(2, 812_300)).toBe(alias(2, 812_300));
  expect(localPid(2, 2 * 65_536 + 40_000)).toBe(alias(2, 2 * 65_536 + 40_000)); // of the guest range
});

test('node 1 gives out 65600 to 98303, and its guests 98304 to 131071', () => {
  expect(localRange(1)).toEqual({ low: 65_600, high: 98_303 });
  expect(guestRange(1)).toEqual({ low: 98_304, high: 131_071 });
});

test('a PID is of the guest namespace of one node, or was born outside of any', () => {
  fc.assert(
    fc.property(anyNode, fc.integer({ min: 0, max: 65_535 }), anyNode, (node, local, other) => {
      expect(isGuestRangePid(node * 65_536 + local, other)).toBe(local >= 32_768 && node === other);
    }),
  );
});

test('every PID of a range tells its home', () => {
  fc.assert(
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

test('a PID is its home and its local part, and no other', () => {
  fc.assert(
    fc.property(anyPid, (pid) => {
      expect((homeNode(pid) ?? 0) * 65_536 + localPart(pid)).toBe(pid);
    }),
  );
});

test.each([0, 1, 300, 65_535])('%i is from before krg and has no home', (pid) => {
  expect(homeNode(pid)).toBeUndefined();
});

test.each([-1, 1.5, Number.NaN, 4_194_304, Infinity])('%d is no PID at all', (pid) => {
  expect(isClusterPid(pid)).toBe(false);
  expect(homeNode(pid)).toBeUndefined();
});

test('an alias is above every PID and leads back', () => {
  fc.assert(
    fc.property(anyNode, anyPid, (node, pid) => {
      const aliasPid = alias(node, pid);
      expect(aliasPid).toBeGreaterThanOrEqual(pidMax());
      expect(aliasPid).toBeLessThan(2 ** 31);
      expect(aliasPid).toBe((node << 22) | pid);
      expect(parseAlias(aliasPid)).toEqual({ node, pid });
    }),
  );
});

test('a plain PID, a fraction and a number above all aliases are no alias', () => {
  fc.assert(fc.property(anyPid, (pid) => parseAlias(pid) === undefined));
  expect([4_194_304.5, 256 * 2 ** 22, -1, Number.NaN].map(parseAlias)).toEqual([
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
});

test('an impossible node or PID is a broken invariant and throws', () => {
  for (const node of [0, 256, 1.5, -1, Number.NaN]) {
    expect(isNodeId(node)).toBe(false);
    expect(() => localRange(node)).toThrow(/not in 1\.\.63/);
    expect(() => alias(node, 5)).toThrow(/not in 1\.\.63/);
  }
  expect(() => alias(1, pidMax())).toThrow(/22 bits/);
});
