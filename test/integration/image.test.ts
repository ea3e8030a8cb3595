// Tests the scripts that assemble the netboot image for diskless machines, above all which files the image
// may contain. test/machines/image.test.ts builds and boots a complete image.
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdirSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const SCRIPTS = join(__dirname, '../../scripts');
// Use /var/tmp, which all users can traverse, because make-image accepts only world-readable files.
const folder = scratchDirectory('/var/tmp');
afterAll(() => folder.remove());

const run = (
  script: string,
  args: readonly string[],
  input = '',
): { status: number | null; stdout: Buffer; stderr: string } => {
  const { status, stdout, stderr } = spawnSync(join(SCRIPTS, script), args, { input });
  return { status, stdout, stderr: stderr.toString() };
};

describe('additions to the image', () => {
  const expectRejection = (addition: string): string => {
    const { status, stderr } = run('make-image', [join(folder.path, 'image'), addition]);
    expect(status).not.toBe(0);
    return stderr;
  };
  const writeFile = (name: string, mode: number): string => {
    const path = join(folder.path, name);
    writeFileSync(path, 'psk=secret\n');
    chmodSync(path, mode);
    return path;
  };

  beforeAll(() => chmodSync(folder.path, 0o755));

  test('refuses a file that is not world-readable, also behind a symlink or in a private directory', () => {
    const secret = writeFile('wifi.conf', 0o600);
    const expectedMessage =
      'is not world-readable. Add only public files, because anyone on the network can read the image.\n';
    expect(expectRejection(secret)).toBe(`${secret} ${expectedMessage}`);
    const link = join(folder.path, 'link');
    symlinkSync(secret, link);
    expect(expectRejection(link)).toBe(`${link} ${expectedMessage}`);
    mkdirSync(join(folder.path, 'closed'), { mode: 0o700 });
    expect(expectRejection(writeFile('closed/motd', 0o644))).toContain(expectedMessage);
  });

  test('refuses an argument that is neither a file nor a package name before downloading anything', () => {
    expect(expectRejection(`${folder.path}/nothing`)).toBe(`${folder.path}/nothing is not a regular file.\n`);
    expect(expectRejection('--allow-anything')).toMatch(
      /expected a Debian package, or a file path with a slash/,
    );
  });
});

test.each([
  ['make-image', ['/nonexistent'], '/nonexistent is not a regular file'],
  ['make-stick', ['/dev/null', ''], 'vmlinuz'],
])('%s needs no work directory in the shared /var/tmp', (script, args, laterFailure) => {
  const command = 'mount --bind "$0" "$0" && mount --rbind -o ro /var/tmp /var/tmp && exec "$@"';
  const { stderr } = spawnSync(
    'unshare',
    ['--mount', 'sh', '-c', command, folder.path, join(SCRIPTS, script), `${folder.path}/image`, ...args],
    { encoding: 'utf8' },
  );
  expect(stderr).toContain(laterFailure);
});

test('includes network drivers and no disk drivers', () => {
  const offered = [
    'drivers/net/ethernet/realtek/r8169',
    'drivers/net/virtio_net',
    'drivers/usb/host/xhci-pci',
    'fs/overlayfs/overlay',
    ...['drivers/ata/ahci', 'drivers/nvme/host/nvme', 'drivers/scsi/sd_mod', 'drivers/mmc/core/mmc_block'],
    ...[
      'drivers/usb/storage/usb-storage',
      'drivers/block/virtio_blk',
      'drivers/block/nbd',
      'drivers/md/dm-mod',
    ],
    ...['drivers/scsi/iscsi_tcp', 'drivers/xen/xen-scsiback', 'fs/ext4/ext4', 'drivers/virtio/virtio_pci'],
  ].map((name) => `kernel/${name}.ko.xz`);
  const { stdout } = run('image/choose-modules', [], `${offered.join('\n')}\n`);
  expect(stdout.toString().trim().split('\n')).toEqual([...offered.slice(0, 4), offered.at(-1)]);
});

test('removes the download from /run when an update is interrupted', async () => {
  writeFileSync(
    join(folder.path, 'busybox'),
    '#!/bin/sh\nshift $(($# - 2))\necho "${1%/*}"\nexec sleep 10\n',
    { mode: 0o755 },
  );
  const update = spawn(
    join(SCRIPTS, 'image/root/usr/local/sbin/krg-next'),
    ['127.0.0.1:69', '1', 'a'.repeat(64), '4', '4'],
    { env: { PATH: `${folder.path}:${process.env['PATH']}` }, stdio: ['ignore', 'pipe', 'inherit'] },
  );
  const [fetched] = (await once(update.stdout, 'data')) as [Buffer];
  const directory = fetched.toString().trim();
  expect(existsSync(directory)).toBe(true);
  update.kill();
  await once(update, 'close'); // 'close' also waits for children that hold the stdout pipe
  const stillExists = existsSync(directory);
  rmSync(directory, { recursive: true, force: true });
  expect([directory, stillExists]).toEqual([expect.stringMatching(/^\/run\/krg-next\./), false]);
});

test.each([
  ['an endless download', 'exec cat /dev/zero'],
  ['files whose boundary has moved', 'case $1 in *vmlinuz) printf abc ;; *) printf defgh ;; esac'],
])('an update rejects %s', (_label, serve) => {
  // The check protects the machine's memory if krg-next sets no limit.
  const server = `#!/bin/sh\nshift $(($# - 2))\n[ "$(ulimit -f)" != unlimited ] || exit 9\nexec >"$1"\n${serve}\n`;
  writeFileSync(join(folder.path, 'busybox'), server, { mode: 0o755 });
  const sum = createHash('sha256').update('abcdefgh').digest('hex');
  const { status, stderr } = spawnSync(
    join(SCRIPTS, 'image/root/usr/local/sbin/krg-next'),
    ['127.0.0.1:69', '1', sum, '4', '4'],
    { env: { PATH: `${folder.path}:${process.env['PATH']}` }, encoding: 'utf8' },
  );
  expect([status, stderr]).toEqual([1, expect.stringContaining('does not serve a vmlinuz of 4 bytes')]);
});

test('packs identical files into identical bytes, regardless of timestamps and creation order', () => {
  const packTree = (name: string, files: readonly string[], mtime: number): Buffer => {
    const tree = join(folder.path, name);
    mkdirSync(join(tree, 'etc'), { recursive: true });
    for (const path of files) {
      writeFileSync(join(tree, path), path);
      utimesSync(join(tree, path), mtime, mtime);
    }
    const { status, stdout, stderr } = run('image/pack', [tree]);
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
    return stdout;
  };
  const names = ['init', 'etc/hosts', 'etc/motd'];
  const packed = packTree('first', names, 1);
  expect(packed.toString('latin1')).toMatch(/^070701.*TRAILER!!!/s);
  expect(packed.equals(packTree('second', [...names].reverse(), 1_700_000_000))).toBe(true);
  expect(packed.equals(packTree('third', names.slice(1), 1))).toBe(false);
});
