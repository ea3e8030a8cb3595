// Tests how far a home node trusts the description of a process tree that comes from the node where the tree
// runs.
import { readDescription } from '../../../../../agent/migration/home/migration-source';
import type { TreeDescription__Output } from '../../../../../proto';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const PID = (1 << 16) + 100;
const TEST_USER = { uid: 1000, gid: 1000, groups: [27], bounding: 7 };
const LIMITS = { cpus: 1, memoryBytes: 4096, pids: 9 };
// A forged description: the tree claims to belong to root, to have no cgroup limits, and to use the sandbox,
// and thus the files, of another home node.
const REPORTED_DESCRIPTION = {
  tree: { pid: PID, generation: 1, migrationId: 0 },
  processes: [{ pid: PID, uid: 0, capabilities: '../../system.slice' }],
  terminals: { internal: [{ index: 3, path: '/dev/watchdog' }], masterHolders: [] },
  user: null,
  limits: null,
  sandbox: { id: 'x', home: 2 },
  homefsObstacle: '',
} as unknown as TreeDescription__Output;

const readFromNode = (source: number, user: typeof TEST_USER | null | undefined): TreeDescription__Output => {
  const peers = { isTrusted: (id: number) => id !== 3 };
  const remoteTrees = { get: () => ({ user, record: { limits: LIMITS } }) };
  return readDescription({ peers, remoteTrees } as never, source, {
    ok: true,
    value: { refusal: null, description: REPORTED_DESCRIPTION },
  });
};

test('applies the credentials and limits known at home to a tree that comes from an untrusted node', () => {
  expect(readFromNode(2, TEST_USER)).toMatchObject({ user: null, limits: null, processes: [{ uid: 0 }] });
  expect(readFromNode(3, TEST_USER)).toMatchObject({
    user: TEST_USER,
    limits: LIMITS,
    sandbox: null,
    terminals: { internal: [] },
    processes: [{ pid: PID, uid: 1000, capabilities: '' }],
  });
});

test('refuses a tree from an untrusted node if the owner at home is unknown or root', () => {
  for (const user of [null, undefined])
    expect(() => readFromNode(3, user)).toThrow(
      expect.objectContaining({ refusal: refusalLike('owner-unknown') }) as Error,
    );
});
