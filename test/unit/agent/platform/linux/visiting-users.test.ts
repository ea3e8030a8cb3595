// Tests to whom a UID without an entry in /etc/passwd belongs.
import { lookUpAccountNames } from '../../../../../agent/platform/linux/account-names';
import { claimUid, userNameOf, whyOtherUser } from '../../../../../agent/platform/linux/visiting-users';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/platform/linux/account-names');

const UID = 3_999_111;

let scratch: ReturnType<typeof scratchDirectory>;
let config: { paths: { lib: string } };

function setDirectoryAccount(name: string | undefined): void {
  jest.mocked(lookUpAccountNames).mockResolvedValue({ uid: UID, name, groups: [] });
}

async function claimCodes(...names: string[]): Promise<(string | undefined)[]> {
  const reasons = await Promise.all(names.map((name) => claimUid(config, UID, name)));
  return reasons.map((reason) => reason?.code);
}

beforeEach(() => {
  scratch = scratchDirectory();
  config = { paths: { lib: scratch.path } };
  setDirectoryAccount(undefined);
});

afterEach(() => scratch.remove());

test('gives a UID to only one of several concurrent visitors', async () => {
  expect(await claimCodes('anna', 'bob', 'anna')).toEqual([undefined, 'uid-mismatch', undefined]);
  expect(await claimCodes('-')).toEqual(['uid-mismatch']);
});

test.each([
  ['anna', '-'],
  ['-', 'anna'],
])('admits the user of a directory service as "%s" and then as "%s"', async (first, second) => {
  setDirectoryAccount('anna');
  for (const name of [first, second, first]) {
    expect(await claimCodes(name)).toEqual([undefined]);
    expect(await whyOtherUser(config, UID, name)).toBeUndefined();
  }
  expect(userNameOf(config, UID)).toBe('anna');
});

test("does not give a visitor's UID to a later account of a directory service", async () => {
  await claimCodes('bob');
  setDirectoryAccount('anna');
  expect(await claimCodes('-', 'anna')).toEqual(['uid-mismatch', 'uid-mismatch']);
});
