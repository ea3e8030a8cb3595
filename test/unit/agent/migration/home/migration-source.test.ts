// Tests that the home record bounds the credentials in the description of a remote process tree.
import { readDescription } from '../../../../../agent/migration/home/migration-source';
import type { Owner, TreeDescription__Output } from '../../../../../proto';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const PID = (1 << 16) + 100;
const TEST_USER = { uid: 1000, gid: 1000, groups: [27], bounding: 7 };
const REPORTED_DESCRIPTION = { user: null, isRoot: true } as unknown as TreeDescription__Output;

const USER_OWNER: Owner = { kind: 'user', credentials: TEST_USER };

function readFromNode(
  owner: Owner | undefined,
  changes: Partial<TreeDescription__Output> = {},
): TreeDescription__Output {
  const peers = { self: { id: 1 } };
  const record = { pid: PID, owner };
  return readDescription({ peers, remoteTrees: { get: () => ({ record }) } } as never, PID, 2, {
    ok: true,
    value: { refusal: null, description: { ...REPORTED_DESCRIPTION, ...changes } },
  });
}

const refusing = (code: Parameters<typeof refusalLike>[0]): Error =>
  expect.objectContaining({ refusal: refusalLike(code) }) as Error;

test('refuses a tree whose owner at home is unknown', () => {
  expect(() => readFromNode(undefined)).toThrow(refusing('owner-unknown'));
});

test('refuses a tree that has more credentials than recorded, or states no owner', () => {
  const asUser = (user: typeof TEST_USER) => () => readFromNode(USER_OWNER, { user, isRoot: false });
  expect(asUser(TEST_USER)().user).toEqual(TEST_USER);
  expect(asUser({ ...TEST_USER, groups: [6] })).toThrow(refusing('credentials-changed'));
  expect(() => readFromNode(USER_OWNER)).toThrow(refusing('credentials-changed'));
  expect(() => readFromNode({ kind: 'root' }, { isRoot: false })).toThrow(refusing('owner-not-stated'));
});
