// Tests that the agent handles the names, paths and lists that users choose in /proc and in sessions. Needs no lab.
import * as proc from '../../agent/platform/linux/proc/proc';
import fs from 'node:fs';
import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { ownerOf } from '../../agent/api/procfs/rewrite';
import { decodeRow } from '../../agent/api/procfs/row-format';
import { readSecurityContext } from '../../agent/platform/linux/proc/confinement';
import { treeUser } from '../../agent/platform/linux/proc/credentials';
import { readFileCredentials, readStat } from '../../agent/platform/linux/proc/proc';
import { readProcessSnapshot } from '../../agent/platform/linux/proc/process-snapshot';
import { readSignals } from '../../agent/platform/linux/proc/threads';
import { readViewText } from '../../agent/platform/linux/proc/view-files';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { UserPresence } from '../../agent/platform/linux/user-presence';
import { kernelCredentials } from '../../agent/platform/native/program-credentials';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(60_000);

// Security tests for the names that users choose: of processes, files and mount points. The kernel escapes a
// newline in such a name, but not the other characters at which JavaScript's `^` and `$` match.
describe('names', () => {
  // Sets no_new_privs, and then takes each line of its input as the name of both its threads.
  const PROGRAM = `import ctypes, sys, threading, time
libc = ctypes.CDLL(None); libc.prctl(38, 1, 0, 0, 0)
other = threading.Thread(target=time.sleep, args=[600]); other.start()
while name := sys.stdin.buffer.readline():
    open(f'/proc/self/task/{other.native_id}/comm', 'wb', 0).write(name[:-1])
    libc.prctl(15, name[:-1]); print(flush=True)`;

  let child: ChildProcess;

  beforeAll(() => void (child = spawn('python3', ['-c', PROGRAM])));
  afterAll(() => void child.kill('SIGKILL'));

  /** Renames the child, and returns everything that the agent derives from the child's status file. */
  async function factsUnderName(name: string): Promise<unknown> {
    child.stdin?.write(`${name}\n`);
    await once(child.stdout as NodeJS.ReadableStream, 'data');
    const pid = child.pid ?? 0;
    const snapshot = readProcessSnapshot(pid);
    const { uid, nsPids, tracerPid } = proc.readStatus(pid) ?? {};
    return [
      { uid, nsPids, tracerPid },
      snapshot && kernelCredentials(snapshot, { uid: 0, gid: 0, pid }),
      treeUser([proc.readStatusText(pid) ?? '']),
      treeUser(proc.readThreadStatuses(pid)),
      proc.readFileCredentials(pid),
      proc.readTracer(pid),
      proc.readThreadGroup('self', pid),
      readSecurityContext(pid),
      readSignals(pid, pid)?.innerTid,
      ownerOf(readViewText(pid, 'status') ?? ''),
    ];
  }

  test.each([
    '\rGroups:\t6 42',
    '\rUid:\t7\t7\t7\t7',
    '\rNoNewPrivs:\t0',
    '\rNSpid:\t1\t2',
    '\rTgid:\t1',
    'TracerPid:7',
  ])('the process name %j forges no field of the status file', async (name) => {
    const honest = await factsUnderName('honest');
    expect(await factsUnderName(name)).toEqual(honest);
  });

  test.each(['\r', '\u2028'])('%j in a path forges no mapping and no mount', (separator) => {
    const path = `/tmp/a${separator}3-4 r--p 0 08:01 9 /etc/shadow`;
    expect(proc.parseMaps(`1-2 r--p 0 08:01 7 ${path}\n`, 1).map((map) => map.path)).toEqual([path]);
    const mounts = proc.parseMounts(`7 1 0:9 / /tmp/a${separator}8 rw - fuse b${separator}c rw\n`);
    expect([...mounts]).toEqual([
      [7, expect.objectContaining({ path: `/tmp/a${separator}8`, type: 'fuse' })],
    ]);
  });
});

// Tests that the agent reads all groups of a process with very many, and that such processes or long paths do not
// make the cluster-wide /proc exceed the size limit of a message.
describe('long statuses', () => {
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
    const crowded = {
      pid,
      outerPid: pid,
      uid: 0,
      schedstat: '',
      stat: { ...readStat(pid), threads: 32_768 },
    };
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
});

// Tests that the agent does not look up a path that a user has registered as the terminal of a login session. The
// path could lead to a file system that does not respond.
describe('login terminals', () => {
  afterEach(() => jest.restoreAllMocks());

  test("only terminals in root's directories are looked up", async () => {
    const terminals = ['tty1', 'shm/link', 'pts/3', 'pts/../shm/link', '/tmp/link', 'ttyS0'];
    const readFile = (path: string): string | Buffer =>
      path === '/run/utmp' ? Buffer.alloc(0) : `TTY=${terminals[Number(path.at(-1))]}\n`;
    jest.spyOn(fs, 'readdirSync').mockReturnValue(Object.keys(terminals) as never);
    jest.spyOn(fs, 'readFileSync').mockImplementation(readFile as never);
    const stat = jest.spyOn(fs, 'statSync').mockReturnValue({ atimeMs: 7 } as never);
    const inputMs = await new UserPresence('auto').lastInputMs(0, 0);
    const paths = stat.mock.calls.map(([path]) => path);
    jest.restoreAllMocks();
    expect([inputMs, paths]).toEqual([7, ['/dev/tty1', '/dev/pts/3', '/dev/ttyS0']]);
  });
});
