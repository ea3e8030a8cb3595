// Which programs go to a machine where others may be root, and which leave one.
import { whyNotToHost, withoutHosts } from '../../../../agent/cluster/hosts';
import type { Refusal } from '../../../../proto/errors';
import { refusalLike } from '../../../helpers/refusal-matchers';

const node = (id: number, isHost = false): { id: number; name: string; address: string; port: number } => ({
  id,
  name: `n${id}`,
  address: '',
  port: 0,
  ...(isHost ? { isHost } : {}),
});
const nodes = [node(1), node(2), node(3, true), node(4, true)];
const born = (home: number): number => (home << 16) + 100;
const [own, host] = [nodes[0]!, nodes[2]!];

test("root's programs are moved by themselves to no host, those of users to any", () => {
  const sets = { allow: [2, 3], deny: [5] };
  expect(withoutHosts(sets, { nodes, self: own }, { pid: born(1), isRoots: true })).toEqual({
    allow: [2, 3],
    deny: [5, 3, 4],
  });
  expect(withoutHosts(sets, { nodes, self: own }, { pid: born(1), isRoots: false })).toEqual(sets);
  expect(withoutHosts({}, { nodes: [own], self: own }, { pid: born(1), isRoots: true })).toEqual({});
});

test('what runs on a host goes nowhere but home, and its own stays', () => {
  expect(withoutHosts({}, { nodes, self: host }, { pid: born(1), isRoots: false })).toEqual({
    allow: [3, 1],
  });
  expect(withoutHosts({}, { nodes, self: host }, { pid: born(3), isRoots: false })).toEqual({ allow: [3] });
});

test('whoever wants it hears in a sentence why not', () => {
  const why = (self: typeof own, target: typeof own, isRoots: boolean): Refusal | undefined =>
    whyNotToHost({ self }, target, isRoots);
  expect(why(own, host, true)).toEqual(refusalLike('root-on-untrusted-node', 'n3'));
  expect(why(host, own, false)).toEqual(refusalLike('source-untrusted', 'n3', 'n1'));
  expect([why(own, host, false), why(own, nodes[1]!, true), why(host, host, true)]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});
