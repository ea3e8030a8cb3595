// Tests the detection of mounts that a home node and a remote node share. Guests access shared mounts
// directly instead of through homefs. Each node is represented by its /proc/PID/mountinfo.
import { parseMounts } from '../../../../../agent/platform/linux/proc/proc';
import {
  findSharedMounts,
  visibleMounts,
  type NodeMounts,
} from '../../../../../agent/migration/sandbox/shared-mounts';

/**
 * Builds a node's mounts from lines of the form `PATH TYPE SOURCE [DEVICE [ROOT]]`. The parent of each mount
 * is the earlier mount with the longest matching path.
 */
function nodeMounts(kernelId: string, ...lines: readonly string[]): NodeMounts {
  return { kernelId, mounts: visibleMounts(parseMounts(mountinfo(lines))) };
}

function mountinfo(lines: readonly string[]): string {
  const mounts: { id: number; path: string }[] = [];
  const text = lines.map((line, index) => {
    const [path = '', type = '', source = '', device = `0:${index}`, root = '/'] = line.split(' ');
    const ancestors = mounts.filter((mount) => `${path}/`.startsWith(mount.path.replace(/\/?$/, '/')));
    const parentMount = ancestors
      .sort((left, right) => left.path.length - right.path.length || left.id - right.id)
      .at(-1);
    mounts.push({ id: index + 10, path });
    return `${index + 10} ${parentMount?.id ?? 1} ${device} ${root} ${path} rw,relatime shared:1 - ${type} ${source} rw\n`;
  });
  return text.join('');
}

const DISK = '/ ext4 /dev/sda1 8:1';
const HOMES = '/home nfs4 nas:/homes';

test('shares everything between nodes with the same kernel and mounts, ignoring /run, /dev, /proc and /sys', () => {
  const home = nodeMounts('k', DISK, '/run tmpfs run 0:50', '/dev/shm tmpfs shm 0:51', '/srv tmpfs x 0:9');
  const remote = nodeMounts('k', DISK, '/run tmpfs run 0:60', '/proc proc proc 0:61', '/srv tmpfs x 0:9');
  expect(findSharedMounts(home, remote)).toBe('everything');
  expect(findSharedMounts({ ...home, kernelId: 'cloned' }, remote)).toEqual([]);
});

test('does not treat two empty kernel IDs as the same machine', () => {
  expect(findSharedMounts(nodeMounts('', DISK), nodeMounts('', DISK))).toEqual([]);
});

test.each([
  ['only the home node has', [DISK, '/data ext4 /dev/sdb1 8:17'], [DISK]],
  ['only the remote node has', [DISK], [DISK, '/data ext4 /dev/sdb1 8:17']],
  ['differs between the nodes', [DISK, '/tmp tmpfs tmp 0:7'], [DISK, '/tmp tmpfs tmp 0:8']],
])('does not share everything if there is a mount that %s', (_, home, remote) => {
  expect(findSharedMounts(nodeMounts('k', ...home), nodeMounts('k', ...remote))).toEqual([]);
});

test('shares everything between machines that mount / and all other paths from one server', () => {
  const mounts = ['/ nfs nas:/root', HOMES];
  expect(findSharedMounts(nodeMounts('a', ...mounts), nodeMounts('b', ...mounts))).toBe('everything');
});

test.each([
  ['the same export, NFS 3 and 4', HOMES, '/home nfs nas:/homes', ['/home']],
  ['Ceph', '/home ceph 10.0.0.1:/', '/home ceph 10.0.0.1:/', ['/home']],
  ['sshfs', '/home fuse.sshfs nas:/srv', '/home fuse.sshfs nas:/srv', ['/home']],
  ['another export', HOMES, '/home nfs4 nas:/guests', []],
  ['another directory of the same export', HOMES, '/home nfs4 nas:/homes 0:1 /old', []],
  ['another mount point', HOMES, '/homes nfs4 nas:/homes', []],
  ['disks with the same name', '/home ext4 /dev/sdb1 8:17', '/home ext4 /dev/sdb1 8:17', []],
  ['virtiofs shares from different hypervisors', '/home virtiofs homes', '/home virtiofs homes', []],
  ['NFS through local tunnels', '/home nfs4 127.0.0.1:/', '/home nfs4 127.0.0.1:/', []],
  ['sshfs to localhost', '/home fuse.sshfs me@localhost:/', '/home fuse.sshfs me@localhost:/', []],
])('compares the mounts of two machines: %s', (_, home, remote, expected) => {
  expect(findSharedMounts(nodeMounts('a', DISK, home), nodeMounts('b', DISK, remote))).toEqual(expected);
});

test('lists shared mounts before their submounts, and ignores submounts that only the remote node has', () => {
  const projects = '/home/projects nfs4 nas:/projects';
  const home = nodeMounts('a', DISK, HOMES, projects);
  const remote = nodeMounts('b', DISK, HOMES, projects, '/home/scratch ext4 /dev/sdb1 8:17');
  expect(findSharedMounts(home, remote)).toEqual(['/home', '/home/projects']);
});

test('leaves a shared mount to homefs if the home node has a local mount below it', () => {
  const home = nodeMounts('a', DISK, HOMES, '/home/scratch ext4 /dev/sdb1 8:17', '/home2 nfs4 nas:/two');
  const remote = nodeMounts('b', DISK, HOMES, '/home/scratch ext4 /dev/sdb1 8:17', '/home2 nfs4 nas:/two');
  expect(findSharedMounts(home, remote)).toEqual(['/home2']);
});

test('distinguishes subvolumes and bind mounts of one file system by their root', () => {
  const home = nodeMounts('k', '/ btrfs /dev/sda1 0:20 /@', '/home btrfs /dev/sda1 0:20 /@home');
  const remote = nodeMounts('k', '/ btrfs /dev/sda1 0:20 /@other', '/home btrfs /dev/sda1 0:20 /@home');
  expect(findSharedMounts(home, remote)).toEqual(['/home']);
});

test('shares a common volume between containers on one machine, but not their overlays', () => {
  const container = (device: string): NodeMounts =>
    nodeMounts('k', `/ overlay overlay ${device}`, '/data ext4 /dev/sda1 8:1 /var/lib/volumes/data');
  expect(findSharedMounts(container('0:70'), container('0:71'))).toEqual(['/data']);
});

test('ignores a mount that is overmounted, or hidden below a later mount', () => {
  const visible = nodeMounts('a', DISK, HOMES, '/home ext4 /dev/sdb1 8:17').mounts.map(
    ({ path, type }) => path + type,
  );
  expect(visible).toEqual(['/ext4', '/homeext4']);
  // The parent of /mnt/deep/nfs is also /, because that mount was made before /mnt.
  const shadowed =
    '10 1 8:1 / / rw - ext4 /dev/sda1 rw\n11 10 0:5 / /mnt/deep/nfs rw - nfs nas:/x rw\n' +
    '12 11 0:6 / /mnt/deep/nfs/in rw - nfs nas:/y rw\n13 10 8:2 / /mnt rw - ext4 /dev/sda2 rw\n';
  expect(visibleMounts(parseMounts(shadowed)).map(({ path }) => path)).toEqual(['/', '/mnt']);
});

test('decodes escaped spaces and backslashes in names', () => {
  const text = '10 1 0:5 /my\\040files /home/a\\040b\\134 rw master:1 - cifs //nas/all\\040of\\040it rw\n';
  expect([...parseMounts(text).values()]).toEqual([
    {
      parent: 1,
      path: '/home/a b\\',
      type: 'cifs',
      source: '//nas/all of it',
      root: '/my files',
      device: '0:5',
    },
  ]);
});

test('shares nothing if the home node reports nonexistent or duplicate mounts', () => {
  const remote = nodeMounts('b', '/ nfs nas:/root', HOMES, '/secret ext4 /dev/sdb1 8:17');
  const [root] = remote.mounts;
  if (root === undefined) throw new Error('no mount');
  const home = { kernelId: 'a', mounts: [root, root, root, { ...root, path: '/home/../secret' }] };
  expect(findSharedMounts(home, remote)).toEqual([]);
});
