// Security test for the file systems that bypass homefs because both nodes mount them. With FUSE, a user can
// create such mounts, and can change the path to a mount after the agent has read the mount table. Needs no lab.
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER } from '../helpers/attacker';
import { scratchDirectory } from '../helpers/migration';
import { collectOutput, Sandbox } from '../helpers/sandbox';

const scratch = scratchDirectory();

afterAll(() => scratch.remove());

test('a sandbox gets only the shared directories that its user can reach, however many are listed', async () => {
  chmodSync(scratch.path, 0o755);
  const sharedPaths = ['open', 'link', 'private'].map((name) => join(scratch.path, name, 'mount'));
  for (const path of sharedPaths) {
    mkdirSync(path, { recursive: true });
    writeFileSync(join(path, 'file'), 'home\n');
  }
  // The remote node's version of the scratch directory.
  const setup = `mount -t tmpfs none "$0"; cd "$0"; mkdir -p open/mount private/mount; chmod 700 private
    echo shared >open/mount/file; echo secret >private/mount/file; ln -s private link; exec "$@"`;
  const sandbox = await Sandbox.open({
    uid: ATTACKER,
    remotePrefix: ['unshare', '--mount', 'sh', '-ec', setup, scratch.path],
    sharedPaths: [...sharedPaths, ...Array.from({ length: 400 }, () => '/missing')],
  });
  const reader = sandbox.start(['/bin/cat', ...sharedPaths.map((path) => join(path, 'file'))]);
  expect(await collectOutput(reader).finally(() => sandbox.close())).toBe('shared\nhome\nhome\n');
});

test('a sandbox gets the mounts below a shared file system, and not the files that they cover', async () => {
  chmodSync(scratch.path, 0o755);
  const shared = join(scratch.path, 'nested');
  mkdirSync(shared);
  const setup = `mount -t tmpfs none "$0"; cd "$0"; mkdir listed unlisted
    for name in listed unlisted; do
      echo covered >$name/file; mount -t tmpfs none $name; echo $name >$name/file; mount -o remount,ro $name
    done; exec "$@"`;
  const sandbox = await Sandbox.open({
    uid: ATTACKER,
    remotePrefix: ['unshare', '--mount', 'sh', '-ec', setup, shared],
    sharedPaths: [shared, join(shared, 'listed')],
  });
  const script = `cat "$0"/*/file; grep " $0/" /proc/self/mountinfo | cut -d ' ' -f 6 | cut -d , -f 1-3`;
  const reader = sandbox.start(['/bin/sh', '-c', script, shared]);
  expect(await collectOutput(reader).finally(() => sandbox.close())).toBe(
    'listed\nunlisted\nro,nosuid,nodev\nro,nosuid,nodev\n',
  );
});
