// Tests node sets, the lists of nodes on which a process is allowed or forbidden to run: membership,
// intersection, encoding, changes and formatting.
import * as fc from 'fast-check';
import {
  decodeNodes,
  encodeNodes,
  intersectNodeSets,
  mayRunOn,
  formatNodeSets,
  withNodes,
  type NodeSets,
} from '../../../proto/node-sets';
import { refusalLike } from '../../helpers/refusal-matchers';

const node = fc.integer({ min: 1, max: 255 });
const anyNodeSet = fc.uniqueArray(node, { minLength: 1, maxLength: 10 });
const anyNodeSets: fc.Arbitrary<NodeSets> = fc.record({
  allow: fc.option(anyNodeSet, { nil: undefined }),
  deny: fc.option(anyNodeSet, { nil: undefined }),
});
const nameOf = (id: number): string => `n${id}`;

test.each<[NodeSets, boolean]>([
  [{}, true],
  [{ allow: [1, 2] }, true],
  [{ allow: [1] }, false],
  [{ deny: [2] }, false],
  [{ deny: [1] }, true],
  [{ allow: [2], deny: [2] }, false],
  [{ allow: [] }, false],
])('given %j, permits node 2: %s', (sets, isAllowed) => expect(mayRunOn(sets, 2)).toBe(isAllowed));

test('permits a node for a process tree only if every process permits the node', async () => {
  await fc.assert(
    fc.property(fc.array(anyNodeSets, { maxLength: 4 }), node, (sets, id) => {
      expect(mayRunOn(intersectNodeSets(sets), id)).toBe(sets.every((nodeSets) => mayRunOn(nodeSets, id)));
    }),
  );
});

test('round-trips any nonempty subset of the 255 nodes through at most 64 hex digits', async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(node, { minLength: 1 }), (nodes) => {
      expect(encodeNodes(nodes)).toMatch(/^[0-9a-f]{1,64}$/);
      expect(decodeNodes(encodeNodes(nodes))).toEqual([...nodes].sort((left, right) => left - right));
    }),
  );
});

test('replaces one set and keeps the other, and clears a set with "all" or "none"', () => {
  const knownNodes = [1, 2, 3];
  const allowed = withNodes({ deny: [1] }, 'allow', '3,2,3', knownNodes);
  expect(allowed).toEqual({ ok: true, value: { deny: [1], allow: [2, 3] } });
  expect(withNodes({ allow: [2], deny: [1] }, 'deny', 'none', knownNodes)).toEqual({
    ok: true,
    value: { allow: [2] },
  });
  expect(withNodes({ allow: [2], deny: [1] }, 'allow', 'all', knownNodes)).toEqual({
    ok: true,
    value: { deny: [1] },
  });
});

test.each([
  ['allow', '1', refusalLike('empty-node-set')],
  ['deny', '1,2,3', refusalLike('empty-node-set')],
  ['deny', '7', refusalLike('unknown-node-argument', 7)],
  ['allow', 'none', refusalLike('unknown-node-argument', 'NaN')],
] as const)('refuses "%s %s" when node 1 is denied', (which, spec, expected) => {
  expect(withNodes({ deny: [1] }, which, spec, [1, 2, 3])).toEqual({
    ok: false,
    error: expected,
  });
});

test('describes the sets in words', () => {
  expect(formatNodeSets({}, nameOf)).toBeUndefined();
  expect(formatNodeSets({ allow: [2, 3] }, nameOf)).toBe('allows only n2, n3');
  expect(formatNodeSets({ allow: [2], deny: [1, 3] }, nameOf)).toBe('allows only n2 and denies n1, n3');
});
