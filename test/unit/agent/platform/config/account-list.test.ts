// Tests the lists of users and groups in krg.toml.
import * as v from 'valibot';
import { accountListSchema, isInAccountList } from '../../../../../agent/platform/config/account-list';

const ALICE = { uid: 1042, name: 'alice', groups: ['alice', 'domain users'] };

test.each([
  [['*'], true],
  [['bob', 'alice'], true],
  [['1042'], true],
  [['@domain users'], true],
  [[], false],
  [['bob', '104', '@staff', 'domain users'], false],
])('the list %j includes alice: %s', (list, isIncluded) => {
  expect(v.is(accountListSchema, list)).toBe(true);
  expect(isInAccountList(list, ALICE)).toBe(isIncluded);
});

test.each(['', '@', '@*', 'al*', ' alice', 'alice:staff', 1042])('rejects the entry %j', (entry) => {
  expect(v.is(accountListSchema, [entry])).toBe(false);
});
