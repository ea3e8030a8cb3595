// Tests the check that a UID belongs to the same user on two machines.
import { homeDirectory, userMismatchReason } from '../../../../../agent/platform/linux/user-names';
import { parsePasswd } from '../../../../../cli/format/name-resolver';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const names = parsePasswd(
  'root:x:0:0::/root:/bin/sh\nbob:x:1000:1000::/home/bob:\nadmin:x:1000:1000::/:\n\n+::::::\n',
);

test('maps a UID to its first name in passwd', () => {
  expect([...names].sort()).toEqual([
    [0, 'root'],
    [1000, 'bob'],
  ]);
});

test.each([
  [1000, 'bob', undefined],
  [1000, 'alice', refusalLike('uid-mismatch', 1000, 'bob', 'alice')],
  [1000, '-', refusalLike('uid-mismatch', 1000, 'bob', 'unassigned')],
  [1001, 'alice', undefined],
  [1000, '', undefined],
])('checks UID %d, which is named "%s" on the home node', (uid, nameAtHome, reason) => {
  expect(userMismatchReason(uid, nameAtHome, names.get(uid))).toEqual(reason);
});

test('returns the local home directory of a user, and undefined for an unknown UID', async () => {
  expect(await homeDirectory(0)).toBe('/root');
  expect(await homeDirectory(4_000_000_000)).toBeUndefined();
});
