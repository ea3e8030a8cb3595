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

test('a sandbox shows no files below a shared mount that it cannot bind', async () => {
  chmodSync(scratch.path, 0o755);
  const parent = join(scratch.path, 'parent');
  const child = join(parent, 'child');
  mkdirSync(child, { recursive: true });
  writeFileSync(join(child, 'file'), 'home\n');
  const setup = `mount -t tmpfs none "$0"; cd "$0"; mkdir child; echo covered >child/file
    mount -t tmpfs none child; exec "$@"`;
  const sandbox = await Sandbox.open({
    uid: ATTACKER,
    remotePrefix: ['unshare', '--mount', 'sh', '-ec', setup, parent],
    sharedPaths: [...Array.from({ length: 300 }, () => parent), child], // more than a sandbox can bind
  });
  const reader = sandbox.start(['/bin/cat', join(child, 'file')]);
  expect(await collectOutput(reader).finally(() => sandbox.close())).toBe('home\n');
});
