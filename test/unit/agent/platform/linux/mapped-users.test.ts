// Tests the allocation of local IDs for mapped users, and the ID maps of their user namespaces.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Config } from '../../../../../agent/platform/config/config';
import { allocateIds, formatIdMap, withHomeIds } from '../../../../../agent/platform/linux/mapped-users';

jest.mock('../../../../../agent/platform/linux/account-names', () => ({
  lookUpAccountNames: () => Promise.resolve({ name: undefined }), // the real lookup needs a native helper
}));

const FIRST = 0x7800_0000;
const state = mkdtempSync(join(tmpdir(), 'krg-mapped-'));
const config = { paths: { state } } as Pick<Config, 'paths'>;

afterAll(() => rmSync(state, { recursive: true }));

test('users with the same UID get separate IDs, and groups keep their order whichever set came first', async () => {
  const home = { uid: 1000, gid: 1000, groups: [27, 1000] };
  const first = { uid: FIRST, gid: FIRST + 1, groups: [FIRST, FIRST + 1] };
  expect(await allocateIds(config, home, 'alice')).toEqual({ ok: true, value: first });
  expect(await allocateIds(config, home, 'carol')).toMatchObject({ value: { uid: FIRST + 64 } });
  expect(await allocateIds(config, { ...home, groups: [0, 27] }, 'alice')).toMatchObject({
    value: { uid: FIRST, gid: FIRST + 130, groups: [FIRST + 128, FIRST + 129] },
  });
  expect(await allocateIds(config, home, 'alice')).toEqual({ ok: true, value: first });
  expect(withHomeIds(config, first)).toEqual(home);
});

test("refuses groups that would spill into another user's block", async () => {
  const groups = Array.from({ length: 64 }, (_, index) => 2000 + index);
  expect(await allocateIds(config, { uid: 1000, gid: 1000, groups }, 'alice')).toMatchObject({
    error: { code: 'cannot-map-user' },
  });
});

test('an ID map replaces the given IDs, and keeps all others outside the reserved range', () => {
  const map = formatIdMap(new Map([0, 1000, 1001].map((id, index) => [id, FIRST + index])));
  expect(map.trimEnd().split('\n')).toEqual([
    `0 ${FIRST} 1`,
    `1000 ${FIRST + 1} 1`,
    `1001 ${FIRST + 2} 1`,
    '1 1 999',
    `1002 1002 ${FIRST - 1002}`,
    `${FIRST + 65_536} ${FIRST + 65_536} ${2 ** 32 - 1 - FIRST - 65_536}`,
  ]);
});

test("the largest ID map fits the kernel's limit", () => {
  const ids = Array.from({ length: 64 }, (_, index) => [2.2e9 + 3e7 * index, FIRST + index] as const);
  expect(formatIdMap(new Map(ids)).length).toBeLessThan(4096);
});
