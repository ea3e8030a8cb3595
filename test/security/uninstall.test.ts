// Tests that root's `krgadm uninstall` deletes nothing outside a directory whose entries a user replaces meanwhile,
// and that the agent follows no link when it creates such a directory.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

// Exchanges a large directory with a link to the target as soon as the removal of its entries begins.
const ATTACK = `import ctypes, os, sys
IN_DELETE, AT_FDCWD, RENAME_EXCHANGE = 0x200, -100, 2
libc = ctypes.CDLL(None); os.mkdir('directory'); os.symlink(sys.argv[1], 'link')
for name in [*range(3000), 'secret']: os.mknod(f'directory/{name}')
events = libc.inotify_init(); libc.inotify_add_watch(events, b'directory', IN_DELETE); print(flush=True)
os.read(events, 999); libc.renameat2(AT_FDCWD, b'directory', AT_FDCWD, b'link', RENAME_EXCHANGE)`;

test("follows no link that replaces a directory among a user's deleted files", async () => {
  const scratch = scratchDirectory();
  const inRoot = (path: string): string => join(scratch.path, path);
  try {
    for (const path of ['target/secret', 'var/lib/krg', 'var/lib/krg-deleted/1000'])
      mkdirSync(inRoot(path), { recursive: true });
    writeFileSync(inRoot('var/lib/krg/installed.json'), '{"files":[],"folders":[]}');
    const attacker = spawn('python3', ['-c', ATTACK, inRoot('target')], {
      cwd: inRoot('var/lib/krg-deleted/1000'),
      timeout: 30_000,
    });
    await once(attacker.stdout, 'data');
    spawnSync(join(__dirname, '../../bin/krgadm'), ['uninstall', '--root', scratch.path]);
    expect(await once(attacker, 'exit')).toEqual([0, null]);
    expect(existsSync(inRoot('target/secret'))).toBe(true);
  } finally {
    scratch.remove();
  }
});

test.each([
  'mkdir krg-deleted; ln -s ../target krg-deleted/0',
  'ln -s target krg-deleted',
  'mkdir krg-deleted; mv target krg-deleted/0; ln -s krg-deleted/0 target',
])("does not adopt a user's directory for root's deleted files after: %s", (attack) => {
  const module = join(__dirname, '../../dist/agent/platform/criu/ghost-directory');
  const script = `mount -t tmpfs none /var/lib; cd /var/lib; install -d -m 700 -o 1000 target; ${attack}
    "$0" -e 'require(process.argv[1]).makeGhostDirectory("root")' "$1" || stat -Lc '%u %a' target`;
  const result = spawnSync('unshare', ['--mount', 'sh', '-ec', script, process.execPath, module], {
    encoding: 'utf8',
  });
  expect(result).toMatchObject({
    stdout: '1000 700\n',
    stderr: expect.stringContaining('makeGhostDirectory') as string,
  });
});
