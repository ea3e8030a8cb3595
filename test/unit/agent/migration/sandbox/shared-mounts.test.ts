// Nodes stand here for their /proc/PID/mountinfo.
import { parseMounts } from '../../../../../agent/platform/linux/proc/proc';
import {
  findSharedMounts,
  visibleMounts,
  type NodeMounts,
} from '../../../../../agent/migration/sandbox/shared-mounts';

/** Lines of mountinfo from `PATH TYPE SOURCE [DEVICE [ROOT]]`, each standing on the longest path before it. */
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

test('nodes of one machine with the same mounts share everything, whatever each has in /run, /dev, /proc and /sys', () => {
  const home = nodeMounts('k', DISK, '/run tmpfs run 0:50', '/dev/shm tmpfs shm 0:51', '/srv tmpfs x 0:9');
  const remote = nodeMounts('k', DISK, '/run tmpfs run 0:60', '/proc proc proc 0:61', '/srv tmpfs x 0:9');
  expect(findSharedMounts(home, remote)).toBe('everything');
  expect(findSharedMounts({ ...home, kernelId: 'cloned' }, remote)).toEqual([]);
});

test('a kernel that nobody could name is no machine that both have', () => {
  expect(findSharedMounts(nodeMounts('', DISK), nodeMounts('', DISK))).toEqual([]);
});

test.each([
  ['only the home has', [DISK, '/data ext4 /dev/sdb1 8:17'], [DISK]],
  ['only the host has', [DISK], [DISK, '/data ext4 /dev/sdb1 8:17']],
  ['both have, each its own,', [DISK, '/tmp tmpfs tmp 0:7'], [DISK, '/tmp tmpfs tmp 0:8']],
])('one mount that %s, and they do not share everything', (_, home, remote) => {
  expect(findSharedMounts(nodeMounts('k', ...home), nodeMounts('k', ...remote))).toEqual([]);
});

test('machines that have / and all else from one server share everything', () => {
  const mounts = ['/ nfs nas:/root', HOMES];
  expect(findSharedMounts(nodeMounts('a', ...mounts), nodeMounts('b', ...mounts))).toBe('everything');
});

test.each([
  ['the same export, NFS 3 and 4', HOMES, '/home nfs nas:/homes', ['/home']],
  ['Ceph', '/home ceph 10.0.0.1:/', '/home ceph 10.0.0.1:/', ['/home']],
  ['sshfs', '/home fuse.sshfs nas:/srv', '/home fuse.sshfs nas:/srv', ['/home']],
  ['another export', HOMES, '/home nfs4 nas:/guests', []],
  ['another directory of it', HOMES, '/home nfs4 nas:/homes 0:1 /old', []],
  ['at another place', HOMES, '/homes nfs4 nas:/homes', []],
  ['disks with the same name', '/home ext4 /dev/sdb1 8:17', '/home ext4 /dev/sdb1 8:17', []],
  ['what each host gives its guests', '/home virtiofs homes', '/home virtiofs homes', []],
  ['two ends of tunnels', '/home nfs4 127.0.0.1:/', '/home nfs4 127.0.0.1:/', []],
  ['sshfs to themselves', '/home fuse.sshfs me@localhost:/', '/home fuse.sshfs me@localhost:/', []],
])('of two machines: %s', (_, home, remote, expected) => {
  expect(findSharedMounts(nodeMounts('a', DISK, home), nodeMounts('b', DISK, remote))).toEqual(expected);
});

test('shared mounts come before those below them, and what only the host has below them does not matter', () => {
  const projects = '/home/projects nfs4 nas:/projects';
  const home = nodeMounts('a', DISK, HOMES, projects);
  const remote = nodeMounts('b', DISK, HOMES, projects, '/home/scratch ext4 /dev/sdb1 8:17');
  expect(findSharedMounts(home, remote)).toEqual(['/home', '/home/projects']);
});

test("a shared mount below which the home has one of its own would hide that, and is left to the home's server", () => {
  const home = nodeMounts('a', DISK, HOMES, '/home/scratch ext4 /dev/sdb1 8:17', '/home2 nfs4 nas:/two');
  const remote = nodeMounts('b', DISK, HOMES, '/home/scratch ext4 /dev/sdb1 8:17', '/home2 nfs4 nas:/two');
  expect(findSharedMounts(home, remote)).toEqual(['/home2']);
});

test('subvolumes and bound directories of one file system are told apart by what is seen of them', () => {
  const home = nodeMounts('k', '/ btrfs /dev/sda1 0:20 /@', '/home btrfs /dev/sda1 0:20 /@home');
  const remote = nodeMounts('k', '/ btrfs /dev/sda1 0:20 /@other', '/home btrfs /dev/sda1 0:20 /@home');
  expect(findSharedMounts(home, remote)).toEqual(['/home']);
});

test('containers of one machine share the volume that both have, not their overlays', () => {
  const container = (device: string): NodeMounts =>
    nodeMounts('k', `/ overlay overlay ${device}`, '/data ext4 /dev/sda1 8:1 /var/lib/volumes/data');
  expect(findSharedMounts(container('0:70'), container('0:71'))).toEqual(['/data']);
});

test('what is mounted over counts as little as what is buried below a later mount', () => {
  const visible = nodeMounts('a', DISK, HOMES, '/home ext4 /dev/sdb1 8:17').mounts.map(
    ({ path, type }) => path + type,
  );
  expect(visible).toEqual(['/ext4', '/homeext4']);
  // the second line's parent is / as well: it was there first
  const shadowed =
    '10 1 8:1 / / rw - ext4 /dev/sda1 rw\n11 10 0:5 / /mnt/deep/nfs rw - nfs nas:/x rw\n' +
    '12 11 0:6 / /mnt/deep/nfs/in rw - nfs nas:/y rw\n13 10 8:2 / /mnt rw - ext4 /dev/sda2 rw\n';
  expect(visibleMounts(parseMounts(shadowed)).map(({ path }) => path)).toEqual(['/', '/mnt']);
});

test('names with spaces are read as they are', () => {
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

test('a home that names mounts which nobody has, or one many times, gets nothing by it', () => {
  const remote = nodeMounts('b', '/ nfs nas:/root', HOMES, '/secret ext4 /dev/sdb1 8:17');
  const [root] = remote.mounts;
  if (root === undefined) throw new Error('no mount');
  const home = { kernelId: 'a', mounts: [root, root, root, { ...root, path: '/home/../secret' }] };
  expect(findSharedMounts(home, remote)).toEqual([]);
});
