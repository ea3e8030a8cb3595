// Which programs go to a machine where others may be root, and which leave one.
import {
  untrustedTargetRefusal,
  applyUntrustedRestrictions,
} from '../../../../../agent/cluster/rpc/untrusted-placement';
import type { Refusal } from '../../../../../proto/errors';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const node = (
  id: number,
  isUntrusted = false,
): { id: number; name: string; address: string; port: number } => ({
  id,
  name: `n${id}`,
  address: '',
  port: 0,
  ...(isUntrusted ? { isUntrusted } : {}),
});
const nodes = [node(1), node(2), node(3, true), node(4, true)];
const pidBornOn = (home: number): number => (home << 16) + 100;
const [trustedNode, untrustedNode] = [nodes[0]!, nodes[2]!];

test("root's programs are moved by themselves to no host, those of users to any", () => {
  const sets = { allow: [2, 3], deny: [5] };
  expect(
    applyUntrustedRestrictions(sets, { nodes, self: trustedNode }, { pid: pidBornOn(1), isRootOwned: true }),
  ).toEqual({
    allow: [2, 3],
    deny: [5, 3, 4],
  });
  expect(
    applyUntrustedRestrictions(sets, { nodes, self: trustedNode }, { pid: pidBornOn(1), isRootOwned: false }),
  ).toEqual(sets);
  expect(
    applyUntrustedRestrictions(
      {},
      { nodes: [trustedNode], self: trustedNode },
      { pid: pidBornOn(1), isRootOwned: true },
    ),
  ).toEqual({});
});

test('what runs on a host goes nowhere but home, and its own stays', () => {
  expect(
    applyUntrustedRestrictions({}, { nodes, self: untrustedNode }, { pid: pidBornOn(1), isRootOwned: false }),
  ).toEqual({
    allow: [3, 1],
  });
  expect(
    applyUntrustedRestrictions({}, { nodes, self: untrustedNode }, { pid: pidBornOn(3), isRootOwned: false }),
  ).toEqual({ allow: [3] });
});

test('whoever wants it hears in a sentence why not', () => {
  const refusalMessage = (
    self: typeof trustedNode,
    target: typeof trustedNode,
    isRoots: boolean,
  ): Refusal | undefined => untrustedTargetRefusal({ self }, target, isRoots);
  expect(refusalMessage(trustedNode, untrustedNode, true)).toEqual(
    refusalLike('root-on-untrusted-node', 'n3'),
  );
  expect(refusalMessage(untrustedNode, trustedNode, false)).toEqual(
    refusalLike('source-untrusted', 'n3', 'n1'),
  );
  expect([
    refusalMessage(trustedNode, untrustedNode, false),
    refusalMessage(trustedNode, nodes[1]!, true),
    refusalMessage(untrustedNode, untrustedNode, true),
  ]).toEqual([undefined, undefined, undefined]);
});
