// Tests that processes with very many groups, or with long paths, neither stall the agent nor fill its heap. Root
// writes the ID maps here, as newuidmap(1) and newgidmap(1) do for a user with subordinate IDs. Needs no lab.
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { decodeRow } from '../../agent/api/procfs/row-format';
import { readTreeCredentials } from '../../agent/migration/preflight/confinement';
import { readFileCredentials, readStat } from '../../agent/platform/linux/proc/proc';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { scratchDirectory } from '../helpers/scratch';
import { createProcessTable } from '../helpers/process-table';

jest.setTimeout(60_000);

const [MALLORY, ANNA] = [51_101, 51_102];
const scratch = scratchDirectory();
const children: ChildProcessWithoutNullStreams[] = [];

afterEach(() => children.splice(0).forEach((child) => child.stdin.end()));
afterAll(() => scratch.remove());

// Runs Python code, whose processes exit at the end of their input. Resolves when the code calls `ready()`.
async function start(code: string): Promise<ChildProcessWithoutNullStreams> {
  const program = `import ctypes, os, sys\ndef ready(): print(flush=True)\n${code}\nsys.stdin.read()`;
  const child = spawn('python3', ['-c', program], { cwd: scratch.path });
  children.push(child);
  await once(child.stdout, 'data');
  return child;
}

// Starts a user's process in a new user namespace, with `forks` children.
async function startInNamespace(uid: number, groupCount: number, forks = 0): Promise<number> {
  const child = await start(`os.setgid(${uid}); os.setuid(${uid}); ctypes.CDLL(None).unshare(0x10000000)
ready(); sys.stdin.readline(); os.setgroups(list(range(1, ${groupCount} + 1)))
if all(os.fork() for _ in range(${forks})): ready()`);
  writeFileSync(`/proc/${child.pid}/uid_map`, `0 ${uid} 1`);
  writeFileSync(`/proc/${child.pid}/gid_map`, `0 ${uid} 1\n1 500000 65536`);
  child.stdin.write('\n');
  await once(child.stdout, 'data');
  return child.pid ?? 0;
}

const readBytes = (): number => Number(/\d+/.exec(readFileSync('/proc/thread-self/io', 'latin1'))?.[0]);

test("reads one long status of an account, and lets none of the account's processes pass as plain", async () => {
  const [hostile, ordinary] = [await startInNamespace(MALLORY, 65_536, 20), await startInNamespace(ANNA, 2)];
  const pids = readFileSync(`/proc/${hostile}/task/${hostile}/children`, 'latin1')
    .trim()
    .split(' ')
    .map(Number);
  const table = createProcessTable('', 1);
  const before = readBytes();
  for (const pid of pids) table['readOne'](pid);
  expect(readBytes() - before).toBeLessThan(256 << 10);
  expect(table.all().map(({ uid }) => uid)).toEqual(Array(20).fill(MALLORY));
  const { reason } = await readTreeCredentials({} as never, table.all());
  expect(reason?.code).toBe('extra-linux-capabilities');
  expect(readFileCredentials(ordinary).groups).toEqual([500_000, 500_001]);
});

test('keeps all groups that root has assigned', async () => {
  const { pid = 0 } = await start(`os.setgroups(list(range(1, 20001))); os.setuid(${MALLORY}); ready()`);
  expect(readFileCredentials(pid).groups).toHaveLength(20_000);
});

test('shares the bytes of paths and groups among the rows of the cluster-wide /proc', async () => {
  const { pid = 0 } = await start(`for _ in range(14): os.mkdir('d' * 255); os.chdir('d' * 255)
os.setgroups(list(range(500000, 500800))); ready()`);
  const process = { pid, outerPid: pid, uid: 0, schedstat: '', stat: readStat(pid) } as NodeProcess;
  const firstRowAmong = async (count: number): Promise<ReturnType<typeof decodeRow>> => {
    const agent = { table: { refreshChanged: jest.fn() }, files: { procMemory: { read: () => [] } } };
    const listing = { visibleProcesses: () => Array<NodeProcess>(count).fill(process) };
    const source = Object.assign(new ViewSource(agent as never, listing as never), {
      relationsOf: () => ({ pid, state: '' }),
    }) as unknown as ViewSource;
    return decodeRow((await source.snapshot(['cwd', 'limits', 'restricted'])).rows[0] ?? Buffer.alloc(0));
  };
  const [alone, crowded] = [await firstRowAmong(1), await firstRowAmong(8192)];
  expect([[...alone.files.keys()], [...crowded.files.keys()]]).toEqual([['cwd', 'limits'], ['limits']]);
  expect(alone.status).toMatch(/^Groups:\t(\d{6} ){800}$/m);
  expect(crowded.status).toMatch(/^Groups:\t(\d{6} ){100,150}\nNS/m);
});

test("shares the bytes of a command line among the rows of a process's threads", async () => {
  const { pid } = process;
  const crowded = { pid, outerPid: pid, uid: 0, schedstat: '', stat: { ...readStat(pid), threads: 32_768 } };
  const agent = {
    table: { refreshChanged: jest.fn() },
    files: { procMemory: { read: () => [Buffer.alloc(4096, 'a')] } },
  };
  const listing = { visibleProcesses: () => [crowded], clusterPid: () => pid };
  const source = Object.assign(new ViewSource(agent as never, listing as never), {
    relationsOf: () => ({ pid, state: '' }),
  }) as unknown as ViewSource;
  const { rows } = await source.snapshot(['threads']);
  expect(rows.slice(0, 2).map((row) => decodeRow(row).cmdline.length)).toEqual([4096, 256]);
});
