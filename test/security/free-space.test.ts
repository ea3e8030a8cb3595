// Tests that the guests of an untrusted node can fill neither the memory nor a disk of their home node with files.
// n1 is the home node, n2 is untrusted, and n3 is trusted.
import { join } from 'node:path';
import { ATTACKER, asUser } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import { joinNode } from '../helpers/join-command';
import { startLab, type Lab } from '../helpers/lab';
import { nodeStates } from '../helpers/node-states';
import { PYTHON } from '../helpers/sandbox';
import { setUntrustedMode, setUntrustedUsers } from '../helpers/untrusted-opt-in';

const FILL = join(__dirname, '../fixtures/fill-file-system.py');
const [SIZE_MIB, INODES] = [64, 400];
const LIMITS = `size=${SIZE_MIB}m,nr_inodes=${INODES}`;
let lab: Lab;

const onHome = (script: string): Promise<string> => lab.output('n1', ['bash', '-ec', script], { cwd: '/' });

/** Runs a shell command as a guest on `node`, and returns its output and errors. */
async function asGuest(directory: string, command: string, node = 'n2'): Promise<string> {
  const line = `cd ${directory}; krgrun --node ${node} ${command} 2>&1`;
  return (await asUser(lab, 'n1', line)).stdout.trim();
}

/** Returns the used fractions of a file system's blocks and inodes on the home node. */
async function usageOf(path: string): Promise<{ blocks: number; inodes: number }> {
  const counts = (await onHome(`stat -fc '%b %f %c %d' ${path}`)).split(' ').map(Number);
  const [blocks = 0, freeBlocks = 0, inodes = 0, freeInodes = 0] = counts;
  return { blocks: 1 - freeBlocks / blocks, inodes: 1 - freeInodes / inodes };
}

beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
  await onHome('krgadm init');
  await joinNode(lab, 'n2', '--untrusted');
  await joinNode(lab, 'n3');
  await eventually(
    () => onHome('krgadm nodes'),
    (output) => /2:online.*3:online/s.test(nodeStates(output)),
  );
  await setUntrustedMode(lab, 'n1', 'one-way');
  await setUntrustedUsers(lab, 'n1', ['*']);
  await onHome(`krgadm cluster stop --stay
    mount -o remount,${LIMITS} /dev/shm
    mkdir -p /srv/memory /srv/unlimited; cp ${FILL} /usr/local/bin/fill.py
    mount -t tmpfs -o ${LIMITS},uid=${ATTACKER},mode=700 tmpfs /srv/memory
    mount -t tmpfs -o size=0,uid=${ATTACKER},mode=700 tmpfs /srv/unlimited`);
}, 180_000);
afterEach(async () => {
  await onHome('rm -rf /dev/shm/fill-* /srv/memory/*');
  // A file server holds the deleted files until its idle sandbox ends.
  for (const path of ['/dev/shm', '/srv/memory'])
    await eventually(
      () => usageOf(path),
      ({ blocks, inodes }) => blocks === 0 && inodes < 0.02,
    );
});
afterAll(() => lab.stop());

const fill = (directory: string, method: string, node?: string): Promise<string> =>
  asGuest('/srv/memory', `${PYTHON} /usr/local/bin/fill.py ${directory} ${method}`, node);

test.each([
  ['/dev/shm', 'write', 'blocks'],
  ['/dev/shm', 'append', 'blocks'],
  ['/dev/shm', 'fallocate', 'blocks'],
  ['/dev/shm', 'copy', 'blocks'],
  ['/dev/shm', 'create', 'inodes'],
  ['/dev/shm', 'mkdir', 'inodes'],
  ['/dev/shm', 'link', 'inodes'],
  ['/srv/memory', 'create', 'inodes'],
  ['/srv/memory', 'mkdir', 'inodes'],
  ['/srv/memory', 'link', 'inodes'],
  ['/srv/memory', 'whiteout', 'inodes'],
] as const)(
  'lets a guest fill only a quarter of the tmpfs %s with %s',
  async (directory, method, resource) => {
    expect(await fill(directory, method)).toBe('ENOSPC');
    const used = (await usageOf(directory))[resource];
    expect(used).toBeGreaterThan(0.2);
    expect(used).toBeLessThanOrEqual(0.25);
  },
);

test('counts the files of earlier guests, and reports the remaining space', async () => {
  expect(await asGuest('/srv/memory', 'fallocate -l 10M first')).toBe('');
  expect(await asGuest('/srv/memory', 'df -m --output=avail .')).toMatch(/\s6$/);
  expect(await asGuest('/srv/memory', 'fallocate -l 10M second')).toContain('No space left on device');
});

test('lets a guest add nothing to a tmpfs without a size limit', async () => {
  expect(await asGuest('/srv/unlimited', "sh -c 'echo data >file'")).not.toBe('');
  expect(await onHome('cat /srv/unlimited/* 2>/dev/null || true')).toBe('');
});

test('refuses a large ACL on a tmpfs, which does not count the memory of ACLs', async () => {
  const setAcl = (users: number): Promise<string> => {
    const entries = `[(1, 6, -1), *((2, 4, uid) for uid in range(${users})), (4, 0, -1), (16, 4, -1), (32, 0, -1)]`;
    const acl = `struct.pack("I", 2) + b"".join(struct.pack("HHi", *entry) for entry in ${entries})`;
    const program = `import os, struct; os.setxattr(os.open("file", os.O_CREAT), "system.posix_acl_access", ${acl})`;
    return asGuest('/srv/memory', `${PYTHON} -c '${program}'`);
  };
  expect(await setAcl(10)).toBe('');
  expect(await setAcl(400)).toContain('No space left on device');
});

test('keeps a margin of a disk free', async () => {
  await onHome(`mkdir /srv/disk; truncate -s ${SIZE_MIB}M /srv/disk.img; mkfs.ext4 -qm 0 /srv/disk.img
    mount -o loop /srv/disk.img /srv/disk; chown ${ATTACKER} /srv/disk`);
  expect(await asGuest('/srv/disk', `${PYTHON} /usr/local/bin/fill.py . write`)).toBe('ENOSPC');
  const availableMib = Number(await onHome('df -m --output=avail /srv/disk | tail -n 1'));
  expect(availableMib).toBeGreaterThanOrEqual(3); // a sixteenth of the file system
  expect(availableMib).toBeLessThan(8);
});

test('does not limit the guest of a trusted node', async () => {
  expect(await fill('/srv/memory', 'write', 'n3')).toBe('ENOSPC');
  expect((await usageOf('/srv/memory')).blocks).toBe(1);
});
