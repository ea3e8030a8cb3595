// Tests which processes may migrate to or from an untrusted node, which is a machine where someone else may
// have root access.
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
const pidWithHome = (home: number): number => (home << 16) + 100;
const [trustedNode, untrustedNode] = [nodes[0]!, nodes[2]!];

test('excludes untrusted nodes from automatic migration only for processes owned by root', () => {
  const sets = { allow: [2, 3], deny: [5] };
  expect(
    applyUntrustedRestrictions(
      sets,
      { nodes, self: trustedNode },
      { pid: pidWithHome(1), isRootOwned: true },
    ),
  ).toEqual({
    allow: [2, 3],
    deny: [5, 3, 4],
  });
  expect(
    applyUntrustedRestrictions(
      sets,
      { nodes, self: trustedNode },
      { pid: pidWithHome(1), isRootOwned: false },
    ),
  ).toEqual(sets);
  expect(
    applyUntrustedRestrictions(
      {},
      { nodes: [trustedNode], self: trustedNode },
      { pid: pidWithHome(1), isRootOwned: true },
    ),
  ).toEqual({});
});

test('lets a guest leave an untrusted node only for its home, and keeps local processes in place', () => {
  expect(
    applyUntrustedRestrictions(
      {},
      { nodes, self: untrustedNode },
      { pid: pidWithHome(1), isRootOwned: false },
    ),
  ).toEqual({
    allow: [3, 1],
  });
  expect(
    applyUntrustedRestrictions(
      {},
      { nodes, self: untrustedNode },
      { pid: pidWithHome(3), isRootOwned: false },
    ),
  ).toEqual({ allow: [3] });
});

test('refuses a forbidden target with the matching refusal code', () => {
  const refusalFor = (
    self: typeof trustedNode,
    target: typeof trustedNode,
    isRootOwned: boolean,
  ): Refusal | undefined => untrustedTargetRefusal({ self }, target, isRootOwned);
  expect(refusalFor(trustedNode, untrustedNode, true)).toEqual(refusalLike('root-on-untrusted-node', 'n3'));
  expect(refusalFor(untrustedNode, trustedNode, false)).toEqual(refusalLike('source-untrusted', 'n3', 'n1'));
  expect([
    refusalFor(trustedNode, untrustedNode, false),
    refusalFor(trustedNode, nodes[1]!, true),
    refusalFor(untrustedNode, untrustedNode, true),
  ]).toEqual([undefined, undefined, undefined]);
});
