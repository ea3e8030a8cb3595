// Tests the ownership of CRIU's image files when CRIU restores with a user's credentials. The user must be
// able to read the images, but never to change or replace a file that root uses later.
import { mkdirSync, mkdtempSync, readlinkSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { prepareImagesForUser } from '../../agent/platform/criu/unprivileged-images';

test("keeps all files and directories root's, and lets the user write to none", () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-images-'));
  try {
    mkdirSync(join(directory, '1'));
    writeFileSync(join(directory, '1/pages-1.img'), '');
    prepareImagesForUser(directory, { uid: 4711, gid: 4712, groups: [], bounding: 0 });
    const ownerAndMode = (name: string): number[] => {
      const { uid, gid, mode } = statSync(join(directory, name));
      return [uid, gid, mode & 0o7777];
    };
    expect([ownerAndMode('.'), ownerAndMode('1')]).toEqual([
      [0, 0, 0o711],
      [0, 0, 0o711],
    ]);
    expect(ownerAndMode('1/pages-1.img')).toEqual([0, 4712, 0o640]);
    expect(readlinkSync(join(directory, 'restore.log'))).toBe('/proc/self/fd/2');
  } finally {
    rmSync(directory, { recursive: true });
  }
});
