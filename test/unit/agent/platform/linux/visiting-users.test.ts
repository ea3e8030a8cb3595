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

test('gives the UID of a visitor without a name to a later account', async () => {
  await claimCodes('-');
  setDirectoryAccount('anna');
  expect(await claimCodes('-', 'bob', 'anna')).toEqual(['uid-mismatch', 'uid-mismatch', undefined]);
  expect(await userNameOf(config, UID)).toBe('anna');
});

test('neither names nor admits a user if the lookup fails', async () => {
  jest.mocked(lookUpAccountNames).mockRejectedValue(new Error('timed out'));
  for (const check of [userNameOf, whyOtherUser, claimUid])
    await expect(check(config, UID, '-')).rejects.toThrow('timed out');
});

test("does not give a visitor's UID to a later account of a directory service", async () => {
  await claimCodes('bob');
  setDirectoryAccount('anna');
  expect(await claimCodes('-', 'anna')).toEqual(['uid-mismatch', 'uid-mismatch']);
  expect(await userNameOf(config, UID)).toBe('anna');
});
