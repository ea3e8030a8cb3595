// Tests that the agent reads all groups of a process with very many, and that such processes or long paths do not
// make the cluster-wide /proc exceed the size limit of a message. Needs no lab.
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { decodeRow } from '../../agent/api/procfs/row-format';
import { readFileCredentials, readStat } from '../../agent/platform/linux/proc/proc';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(60_000);

const USER = 51_101;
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

test('keeps all groups that root has assigned', async () => {
  const { pid = 0 } = await start(`os.setgroups(list(range(1, 20001))); os.setuid(${USER}); ready()`);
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
