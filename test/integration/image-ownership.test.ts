// Tests the ownership of CRIU's image files when CRIU runs with a user's credentials. The user must be able
// to write and read the images, but never to replace a file that root opens later.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  collectImages,
  createDumpDirectory,
  prepareImagesForUser,
} from '../../agent/platform/criu/unprivileged-images';

test("gives the image files to the user, but keeps the directories root's so that no file can be replaced", () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-images-'));
  try {
    mkdirSync(join(directory, '1'));
    writeFileSync(join(directory, '1/pages-1.img'), '');
    prepareImagesForUser(directory, { uid: 4711, gid: 4712, groups: [], bounding: 0 });
    const ownerAndMode = (name: string): number[] => {
      const { uid, mode } = statSync(join(directory, name));
      return [uid, mode & 0o7777];
    };
    expect([ownerAndMode('.'), ownerAndMode('1')]).toEqual([
      [0, 0o755],
      [0, 0o755],
    ]);
    expect([ownerAndMode('restore.log')[0], ownerAndMode('1/pages-1.img')[0]]).toEqual([4711, 4711]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('prevents the user from replacing collected images, even from a working directory inside the dump', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'krg-images-'));
  const [dumpDir, images] = [join(directory, 'place'), join(directory, 'images')];
  try {
    mkdirSync(images);
    createDumpDirectory(dumpDir, { uid: 4711, gid: 4712, groups: [], bounding: 0 });
    const script =
      'mkdir inner; echo >core-1.img; read go; ln -s /etc/passwd core-2.img || ln -s / inner/there';
    const user = spawn('/bin/sh', ['-c', `echo; ${script}`], {
      uid: 4711,
      gid: 4712,
      cwd: dumpDir,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    await once(user.stdout, 'data');
    while (!readdirSync(dumpDir).includes('core-1.img')) await new Promise(setImmediate);
    await collectImages(dumpDir, images);
    user.stdin.write('\n');
    expect(await once(user, 'exit')).toEqual([1, null]);
    expect(readdirSync(images)).toEqual(['core-1.img']);
  } finally {
    rmSync(directory, { recursive: true });
  }
});
