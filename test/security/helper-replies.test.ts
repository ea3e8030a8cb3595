// Tests that a user cannot make the agent misread the replies of krg-user-files. One helper serves the queries of
// all users, and its results contain text that users choose, so a lost frame boundary would let a user forge
// results. Needs no lab.
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { UserFiles } from '../../agent/platform/native/user-files';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { scratchDirectory } from '../helpers/scratch';
import { rootProcess, USER_FILES } from '../helpers/user-files';

const user = { uid: 51_000, gid: 51_000, groups: [] };
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const inotify = { process: rootProcess(process.pid), fd: 0 };

test.each([
  [
    'watched files',
    encodeFrame(FRAME.queryWatches, encodeControl('WatchesQuery', { inotify, homefsUser: user })),
  ],
  ['paths', encodeFrame(FRAME.queryPaths, encodeControl('PathsQuery', { user, root: '/', paths: ['/'] }))],
])("exits if the user kills the helper's child during a query of %s", (_, input) => {
  const killChild = ['-f', '-o', '/dev/null', '-e', 'inject=setresuid:signal=KILL'];
  const { status, stdout, stderr } = spawnSync('strace', [...killChild, USER_FILES, 'serve'], {
    input,
    env: { ...process.env, ASAN_OPTIONS: 'detect_leaks=0' }, // the leak check uses ptrace itself
  });
  expect([status, stdout.length, stderr.toString()]).toEqual([1, 0, expect.stringContaining('interrupted')]);
});

test('accepts only the end frame as the end of a query', async () => {
  // A result of 4 bytes that was cut after its length, followed by the end frame.
  const script = String.raw`printf '\4\0\0\0\1\0\0\0\227'; exec sleep 60`;
  writeFileSync(join(scratch.path, 'krg-user-files'), `#!/bin/sh\nhead -c 1 >/dev/null; ${script}`, {
    mode: 0o755,
  });
  const files = new UserFiles(scratch.path);
  await expect(files.watchedFiles({ inotify })).rejects.toThrow('invalid frame');
  files.close();
});
