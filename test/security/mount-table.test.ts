// Tests the limit on the size of a mount table, and the handling of many or deep mount points. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { findSharedMounts, visibleMounts } from '../../agent/migration/sandbox/shared-mounts';
import { readMounts, type Mount } from '../../agent/platform/linux/proc/proc';
import { readMountTable } from '../../agent/platform/linux/proc/read-text';
import { scratchDirectory } from '../helpers/migration';

jest.setTimeout(60_000);

// Makes 10 mounts whose paths take 1 MB each in mountinfo, where a space takes four bytes.
const PROGRAM = `import os, subprocess, sys
def mount(path): os.makedirs(path, exist_ok=True); subprocess.check_call(['mount', '-t', 'tmpfs', 'none', path])
top = sys.argv[1]; mount(top); os.chdir(top)
for index in range(10): mount(f'{top}/mounts/{index}')
for _ in range(1000): os.mkdir(' ' * 255); os.chdir(' ' * 255)
os.rename(f'{top}/mounts', 'mounts'); print('ready', flush=True); sys.stdin.read()`;

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const mountAt = (path: string, parent = 1): Mount => ({
  parent,
  path,
  type: 'fuse.sshfs',
  source: 'server:',
  root: '/',
  device: '0:1',
});

test('a huge mount table is refused, and its oldest mounts stay readable', async () => {
  const child = spawn('unshare', ['--mount', 'python3', '-c', PROGRAM, scratch.path], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  try {
    await once(child.stdout, 'data');
    expect(() => void readMounts(child.pid)).toThrow('mountinfo has more than 4 MiB');
    const { text } = readMountTable(child.pid);
    expect([text.length <= 4 << 20, text.includes(' - cgroup2 '), text.at(-1)]).toEqual([true, true, '\n']);
  } finally {
    child.stdin.end();
    await once(child, 'exit');
  }
});

test('the depth of a mount point does not matter', () => {
  const deep = '/a'.repeat(100_000);
  const paths = ['/', deep, `${deep}-b`, `${deep}/hidden`];
  const mounts = visibleMounts(new Map(paths.map((path, index) => [index + 1, mountAt(path, index && 1)])));
  expect(mounts.map(({ path }) => paths.indexOf(path))).toEqual([0, 1, 2]);
});

test('the search for shared mounts does not compare all pairs of paths', () => {
  const mountsIn = (directory: string): Mount[] =>
    Array.from({ length: 200 }, (_, index) => mountAt(`${directory}/${index}`));
  const shared = mountsIn('/shared');
  const home = [...shared, ...mountsIn('/home'), mountAt('/shared/1-b'), mountAt('/shared/1/own')];
  const startsWith = jest.spyOn(String.prototype, 'startsWith');
  const found = findSharedMounts({ kernelId: 'a', mounts: home }, { kernelId: 'b', mounts: shared });
  const comparisons = startsWith.mock.calls.length;
  startsWith.mockRestore();
  expect(found).toEqual(shared.map(({ path }) => path).filter((path) => path !== '/shared/1'));
  expect(comparisons).toBeLessThan(home.length);
});
