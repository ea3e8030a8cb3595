// Tests the cleanup when the automatic restart of a job fails after the preparation has succeeded. A job is a
// process tree that krg checkpoints periodically and restarts after a failure.
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Manifest } from '../../../../../agent/checkpoint/store';
import { printReply } from '../../../../helpers/fake-helper';
import { scratchDirectory } from '../../../../helpers/scratch';
import { restartJob } from '../../../../../agent/checkpoint/jobs/auto-restart';
import { ok } from '../../../../../proto';

let tempDir: string;
beforeEach(() => (tempDir = mkdtempSync(join(tmpdir(), 'krg-jobs-'))));
afterEach(() => rmSync(tempDir, { recursive: true, force: true }));

test('removes the copy of the images if the list of open files cannot be read', async () => {
  const images = join(tempDir, '.v1.restart-x', 'images');
  const prepare = (): Promise<unknown> => {
    mkdirSync(images, { recursive: true });
    return Promise.resolve(ok({ images, args: [] }));
  };
  const user = { uid: 4711, gid: 4711, groups: [] };
  const found = { manifest: { pid: 65_700, user, userName: '-' } as unknown as Manifest };
  const native = scratchDirectory();
  writeFileSync(join(native.path, 'krg-account'), `#!/bin/sh\n${printReply('AccountReply', {})}`, {
    mode: 0o755,
  });
  const restarted = restartJob(
    { nativeDirectory: native.path } as never,
    { prepare } as never,
    { ...found, directory: join(tempDir, 'v1') },
    { appended: [], listOtherJobsFiles: jest.fn(), diedByMs: 0 },
    { id: 'job' },
  );
  await expect(restarted).rejects.toThrow('files.img');
  native.remove();
  expect(readdirSync(tempDir)).toEqual([]);
});
