// Tests the syntax of node lists such as "1,3-5,n7", and the error message for each kind of mistake.
import * as fc from 'fast-check';
import { parseNode, parseNodeList } from '../../../proto/node-list';
import { refusalLike } from '../../helpers/refusal-matchers';

const NODES = [
  { id: 1, name: 'n1' },
  { id: 2, name: 'n2' },
  { id: 3, name: 'big-3' },
  { id: 4, name: '5-6' },
  { id: 5, name: 'twin' },
  { id: 6, name: 'twin' },
];

const ids = (text: string): unknown => {
  const list = parseNodeList(text, NODES);
  return list.ok ? list.value.map(({ id }) => id) : list.error;
};

test.each([
  ['1', [1]],
  ['1,3-5', [1, 3, 4, 5]],
  ['5,1,5', [5, 1]],
  ['n2,big-3', [2, 3]],
  [' 1 , 2-3 ', [1, 2, 3]],
  ['3-3', [3]],
  ['5-6', [4]],
  ['2-4,3-5', [2, 3, 4, 5]],
  ['01', [1]],
])('parses %j as the nodes %j', (text, expected) => {
  expect(ids(text)).toEqual(expected);
});

test.each([
  ['', 'bad-input', refusalLike('invalid-node-list', '""')],
  ['1,,2', 'bad-input', refusalLike('invalid-node-list', '"1,,2"')],
  ['4-2', 'bad-input', refusalLike('reversed-node-range', '4-2', '2-4')],
  ['0', 'bad-input', refusalLike('node-id-out-of-range', '0', 1, 255)],
  ['250-256', 'bad-input', refusalLike('node-id-out-of-range', '256', 1, 255)],
  ['99999999999999999999', 'bad-input', refusalLike('node-id-out-of-range', '100000000000000000000', 1, 255)],
  ['twin', 'bad-input', refusalLike('ambiguous-node-name', 5, 6, '"twin"')],
  [
    '7',
    'not-found',
    refusalLike('unknown-node-id', 7, '1 (n1), 2 (n2), 3 (big-3), 4 (5-6), 5 (twin), 6 (twin)'),
  ],
  [
    '1-7',
    'not-found',
    refusalLike('unknown-node-id', 7, '1 (n1), 2 (n2), 3 (big-3), 4 (5-6), 5 (twin), 6 (twin)'),
  ],
  [
    '-3',
    'not-found',
    refusalLike('unknown-node-name', '"-3"', '1 (n1), 2 (n2), 3 (big-3), 4 (5-6), 5 (twin), 6 (twin)'),
  ],
])('rejects %j as %s', (text, kind, expected) => {
  expect(ids(text)).toMatchObject({ kind });
  expect(ids(text)).toEqual(expected);
});

test('finds a single node by ID or name, and returns the original object', () => {
  expect(parseNode('n2', NODES)).toEqual({ ok: true, value: NODES[1] });
  const found = parseNode(' 3 ', NODES);
  expect(found.ok && found.value).toBe(NODES[2]);
});

test('treats a number as an ID even if a node has that number as its name', () => {
  const shadowing = [
    { id: 1, name: '2' },
    { id: 2, name: 'two' },
  ];
  expect(parseNode('2', shadowing)).toEqual({ ok: true, value: shadowing[1] });
});

test('rejects an empty name, an unknown node in an empty cluster, and an oversized list', () => {
  expect(parseNode('', NODES)).toMatchObject({
    error: refusalLike('missing-node-argument'),
  });
  expect(parseNode('4', [])).toMatchObject({
    error: refusalLike('unknown-node-id', 4, 'none'),
  });
  expect(parseNodeList('1,'.repeat(3_000), NODES)).toMatchObject({ error: { kind: 'bad-input' } });
});

test('abbreviates the list of nodes in the error message for a large cluster', () => {
  const many = Array.from({ length: 20 }, (_, index) => ({ id: index + 1, name: `n${index + 1}` }));
  const unknown = parseNode('x', many);
  expect(unknown.ok ? '' : unknown.error.message).toMatch(/ 8 \(n8\) and 12 more\.$/);
});

test('returns either distinct nodes or a one-line error for any input', async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.stringMatching(/^[0-9,n-]{0,12}$/)), (text) => {
      const list = parseNodeList(text, NODES);
      if (list.ok) {
        expect(list.value.length).toBeGreaterThan(0);
        expect(new Set(list.value).size).toBe(list.value.length);
      } else {
        expect(list.error.message).toMatch(/^[^\n]{10,}$/);
      }
    }),
  );
});

test('parses any list of IDs and ranges into the expected nodes', async () => {
  const many = Array.from({ length: 63 }, (_, index) => ({ id: index + 1, name: `n${index + 1}` }));
  const item = fc
    .tuple(fc.integer({ min: 1, max: 63 }), fc.integer({ min: 0, max: 62 }))
    .map(([low, width]) => [low, Math.min(63, low + width)] as const);
  await fc.assert(
    fc.property(fc.array(item, { minLength: 1, maxLength: 8 }), (items) => {
      const text = items.map(([low, high]) => (low === high ? `${low}` : `${low}-${high}`)).join(',');
      const expected = new Set(
        items.flatMap(([low, high]) => Array.from({ length: high - low + 1 }, (_, index) => low + index)),
      );
      const list = parseNodeList(text, many);
      expect(list.ok && list.value.map(({ id }) => id)).toEqual([...expected]);
    }),
  );
});
