// Tests which processes may migrate to or from an untrusted node, which is a machine where someone else may
// have root access.
import {
  untrustedTargetRefusal,
  applyUntrustedRestrictions,
  taskNodeSets,
  type PlacementSubject,
} from '../../../../../agent/cluster/rpc/untrusted-placement';
import type { Config } from '../../../../../agent/platform/config/config';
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
const clusterOf = (
  self: typeof trustedNode,
  mode: Config['untrusted']['mode'] = 'round-trip',
  members = nodes,
): Parameters<typeof applyUntrustedRestrictions>[1] => ({
  peers: { nodes: members, self },
  config: { untrusted: { mode } },
});

test('excludes untrusted nodes from automatic migration unless the process has an opt-in', () => {
  const sets = { allow: [2, 3], deny: [5] };
  const cluster = clusterOf(trustedNode);
  expect(applyUntrustedRestrictions(sets, cluster, pidWithHome(1), () => false)).toEqual({
    allow: [2, 3],
    deny: [5, 3, 4],
  });
  expect(applyUntrustedRestrictions(sets, cluster, pidWithHome(1), () => true)).toEqual(sets);
  expect(
    applyUntrustedRestrictions(
      {},
      clusterOf(trustedNode, 'round-trip', [trustedNode]),
      pidWithHome(1),
      () => false,
    ),
  ).toEqual({});
});

test('excludes untrusted nodes despite an opt-in while untrusted.mode is "off"', () => {
  const setsIn = (mode: 'off' | 'one-way'): unknown =>
    applyUntrustedRestrictions({}, clusterOf(trustedNode, mode), pidWithHome(1), () => true);
  expect([setsIn('off'), setsIn('one-way')]).toEqual([{ deny: [3, 4] }, {}]);
});

test('lets a guest leave an untrusted node only for its home, and keeps local processes in place', () => {
  const cluster = clusterOf(untrustedNode, 'off');
  expect(applyUntrustedRestrictions({}, cluster, pidWithHome(1), () => true)).toEqual({ allow: [3, 1] });
  expect(taskNodeSets(cluster.peers, pidWithHome(3))).toEqual({ allow: [3] });
});

test('refuses a forbidden target with the matching refusal code', () => {
  const refusalFor = (
    self: typeof trustedNode,
    target: typeof trustedNode,
    subject: PlacementSubject,
  ): Refusal | undefined => untrustedTargetRefusal({ self }, target, subject);
  const user = (hasOptIn: boolean, mode: 'off' | 'one-way' = 'one-way'): PlacementSubject => ({
    kind: 'user',
    pid: 7,
    hasOptIn,
    mode,
  });
  expect([
    refusalFor(trustedNode, untrustedNode, { kind: 'root' }),
    refusalFor(trustedNode, untrustedNode, { kind: 'task' }),
    refusalFor(trustedNode, untrustedNode, user(false)),
    refusalFor(trustedNode, untrustedNode, user(true, 'off')),
    refusalFor(untrustedNode, trustedNode, user(true)),
  ]).toEqual([
    refusalLike('root-on-untrusted-node', 'n3'),
    refusalLike('task-on-untrusted-node', 'n3'),
    refusalLike('untrusted-needs-opt-in', 'n3', 7),
    refusalLike('untrusted-nodes-off', 'n3', 'n1'),
    refusalLike('source-untrusted', 'n3', 'n1'),
  ]);
  expect([
    refusalFor(trustedNode, untrustedNode, user(true)),
    refusalFor(trustedNode, nodes[1]!, { kind: 'root' }),
    refusalFor(untrustedNode, untrustedNode, { kind: 'root' }),
  ]).toEqual([undefined, undefined, undefined]);
});
