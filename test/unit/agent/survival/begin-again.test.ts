// A job that cannot be begun again, though all was prepared for it.
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Manifest } from '../../../../agent/checkpoint/store';
import { toldName } from '../../../../agent/linux/user-names';
import { beginAgain } from '../../../../agent/survival/begin-again';
import { ok } from '../../../../proto';

let base: string;
beforeEach(() => (base = mkdtempSync(join(tmpdir(), 'krg-jobs-'))));
afterEach(() => rmSync(base, { recursive: true, force: true }));

test('no copy of its images is left when nobody can say which files it had open', async () => {
  const images = join(base, '.v1.restart-x', 'images');
  const prepare = (): Promise<unknown> => {
    mkdirSync(images, { recursive: true });
    return Promise.resolve(ok({ images, words: [] }));
  };
  const user = { uid: 4711, gid: 4711, groups: [] };
  const found = { manifest: { pid: 65_700, user, userName: toldName(4711) } as unknown as Manifest };
  const begun = beginAgain(
    {} as never,
    { prepare } as never,
    { ...found, directory: join(base, 'v1') },
    { appended: [], ofOtherJobs: jest.fn(), diedByMs: 0 },
  );
  await expect(begun).rejects.toThrow('files.img');
  expect(readdirSync(base)).toEqual([]);
});
