// Tests node sets, the allow and deny lists that restrict where a process may run, and how the options of
// krgrun change those sets.
import { checkAffinity } from '../../../../../agent/migration/preflight/node-affinity';
import type { ClusterNode } from '../../../../../agent/cluster/rpc/member-names';
import {
  checkNamedNodeAllowed,
  parseRunRequest,
  requestedNodeSets,
} from '../../../../../agent/scheduling/remote-exec/run-request';
import { defaultSets } from '../../../../../proto/capabilities';
import { encodeSets } from '../../../../../proto/capability-cgroup';
import type { NodeSets } from '../../../../../proto/node-sets';
import { refusalLike } from '../../../../helpers/refusal-matchers';
import { runOptions } from '../../../../helpers/run-options';

const nodes = [1, 2, 3].map((id) => ({ id, name: `n${id}`, address: '', port: 1 })) as ClusterNode[];
const peers = { name: (id: number): string => `n${id}` };
const fakeProcess = (
  pid: number,
  sets: NodeSets,
): {
  pid: number;
  ppid: number;
  comm: string;
  args: string[];
  uid: number;
  userName: string;
  capabilities: string;
} => ({
  pid,
  ppid: 1,
  comm: 'awk',
  args: [],
  uid: 0,
  userName: '',
  capabilities: encodeSets(pid, defaultSets(), false, 0, false, sets),
});
const n2 = { id: 2, name: 'n2' };

test('allows a node only if every process of the tree may run there', () => {
  expect(
    checkAffinity({ processes: [fakeProcess(70, {}), fakeProcess(71, { deny: [1] })] }, n2, peers.name),
  ).toBeUndefined();
  expect(
    checkAffinity({ processes: [{ ...fakeProcess(70, {}), capabilities: '' }] }, n2, peers.name),
  ).toBeUndefined();
  expect(checkAffinity({ processes: [fakeProcess(70, { allow: [1, 3] })] }, n2, peers.name)).toEqual(
    refusalLike('node-not-allowed', 70, 'n2', 'only n1, n3', 'krgadm allow 70 all'),
  );
  expect(
    checkAffinity({ processes: [fakeProcess(70, {}), fakeProcess(71, { deny: [2] })] }, n2, peers.name),
  ).toEqual(refusalLike('node-not-allowed', 'child 71 (awk)', 'n2', 'denies n2', 'krgadm deny 71 none'));
});

test('replaces an inherited set only if the command line specifies that set', () => {
  expect(
    requestedNodeSets(
      parseRunRequest(runOptions({ allow: 'n2,3', deny: '' })),
      { allow: [1], deny: [1] },
      nodes,
    ),
  ).toEqual({
    ok: true,
    value: { allow: [2, 3], deny: [1] },
  });
  expect(
    requestedNodeSets(
      parseRunRequest(runOptions({ allow: 'all', deny: 'none' })),
      { allow: [1], deny: [2] },
      nodes,
    ),
  ).toEqual({
    ok: true,
    value: {},
  });
  expect(requestedNodeSets(parseRunRequest(runOptions({ placement: 'auto' })), { deny: [2] }, nodes)).toEqual(
    {
      ok: true,
      value: { deny: [2] },
    },
  );
  expect(requestedNodeSets(parseRunRequest(runOptions({ deny: 'n9' })), {}, nodes)).toMatchObject({
    error: {
      kind: 'bad-input',
      message: '--deny n9: there is no node named "n9". Known nodes: 1 (n1), 2 (n2), 3 (n3).',
    },
  });
});

test('reports a denied target as bad input if the denial is on the command line, and as not permitted if inherited', () => {
  const [, second] = nodes;
  if (second === undefined) throw new Error('there are three');
  expect(
    checkNamedNodeAllowed(
      parseRunRequest(runOptions({ placement: 'node', node: 'n2', deny: 'n2' })),
      { deny: [2] },
      second,
      peers,
    ),
  ).toMatchObject({
    error: refusalLike('placement-contradicts-node-sets', '--node n2', 'n2', 'denies n2'),
  });
  expect(
    checkNamedNodeAllowed(parseRunRequest(runOptions({ placement: 'home' })), { deny: [2] }, second, peers),
  ).toMatchObject({
    error: refusalLike('placement-denied-by-node-sets', '--home', 'n2', 'denies n2'),
  });
  expect(
    checkNamedNodeAllowed(parseRunRequest(runOptions({ placement: 'node' })), { deny: [1] }, second, peers),
  ).toEqual({
    ok: true,
  });
});
