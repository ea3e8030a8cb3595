// Tests how far a home node trusts the description of a process tree that comes from the node where the tree
// runs.
import { readDescription } from '../../../../../agent/migration/home/migration-source';
import type { Owner, TreeDescription__Output } from '../../../../../proto';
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
  ...{ channels: [], sockets: [], socketOptions: [], locks: [] },
  ...{ user: null, isRoot: true, hardLimits: [-1], scheduling: [{ tid: 1, nice: -20 }] },
  limits: null,
  sandbox: { id: 'x', home: 2 },
  homefsObstacle: '',
} as unknown as TreeDescription__Output;

const USER_OWNER: Owner = { kind: 'user', credentials: TEST_USER };

function readFromNode(
  source: number,
  owner: Owner | undefined,
  changes: Partial<TreeDescription__Output> = {},
): TreeDescription__Output {
  const peers = { self: { id: 1 }, isTrusted: (id: number) => id !== 3 };
  const record = { pid: PID, pids: [PID], node: 3, owner, limits: LIMITS, hardLimits: [5] };
  return readDescription({ peers, remoteTrees: { get: () => ({ record }) } } as never, PID, source, {
    ok: true,
    value: { refusal: null, description: { ...REPORTED_DESCRIPTION, ...changes } },
  });
}

const refusing = (code: Parameters<typeof refusalLike>[0]): Error =>
  expect.objectContaining({ refusal: refusalLike(code) }) as Error;

test('applies the credentials and limits known at home to a tree that comes from an untrusted node', () => {
  expect(readFromNode(2, { kind: 'root' })).toMatchObject({
    user: null,
    limits: null,
    processes: [{ uid: 0 }],
  });
  expect(readFromNode(3, USER_OWNER)).toMatchObject({
    user: TEST_USER,
    isRoot: false,
    limits: LIMITS,
    hardLimits: [5],
    scheduling: [],
    sandbox: null,
    terminals: { internal: [] },
    processes: [{ pid: PID, uid: 1000, capabilities: '' }],
  });
});

test('refuses a tree from an untrusted node if the owner at home is unknown or root', () => {
  for (const owner of [{ kind: 'root' } as const, undefined])
    expect(() => readFromNode(3, owner)).toThrow(refusing('owner-unknown'));
});

test('refuses a tree from a trusted node that has more credentials than recorded, or states no owner', () => {
  const asUser = (user: typeof TEST_USER) => () => readFromNode(2, USER_OWNER, { user, isRoot: false });
  expect(asUser(TEST_USER)().user).toEqual(TEST_USER);
  expect(asUser({ ...TEST_USER, groups: [6] })).toThrow(refusing('credentials-changed'));
  expect(() => readFromNode(2, USER_OWNER)).toThrow(refusing('credentials-changed'));
  expect(() => readFromNode(2, { kind: 'root' }, { isRoot: false })).toThrow(refusing('owner-not-stated'));
});

test("refuses an untrusted node's description of another tree", () => {
  const tree = { pid: PID + 1, generation: 1, migrationId: 0 };
  expect(() => readFromNode(3, USER_OWNER, { tree })).toThrow(refusing('foreign-pid-claimed'));
});
