// Tests that the size of a user's process tree cannot occupy the agent's main thread, and that the preflight in
// a worker thread reaches the same results. A worker loads JavaScript, so the tests use the modules in dist/.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type * as Index from '../../agent/migration/preflight/descriptor-index';
import type * as LargeTrees from '../../agent/migration/preflight/large-trees';
import type { PreflightContext, TreeFacts } from '../../agent/migration/preflight/tree-facts';
import { WorkerPool } from '../../agent/platform/daemon/worker-pool';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { ProcessTable } from '../../agent/platform/linux/process-table';
import type * as Probe from '../../agent/platform/native/confinement-probe';
import type * as Files from '../../agent/platform/native/user-files';
import { sharedLab } from '../helpers/shared-lab';
import { scratchDirectory } from '../helpers/scratch';
import { createProcessTable } from '../helpers/process-table';

jest.setTimeout(180_000);

const ROOT = join(__dirname, '../..');
const built = <Module extends object>(path: string): Module =>
  jest.requireActual<Module>(join(ROOT, 'dist/agent', path));
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

describe('a pool of workers', () => {
  const script = join(scratch.path, 'worker.js');
  const poolWith = (timeoutMs: number): WorkerPool<string, unknown, { double: (value: number) => number }> =>
    new WorkerPool({ script, timeoutMs, idleMs: 0, limitError: (limit) => new Error(`over ${limit}`) });
  const jobOf = (code: string) => ({ build: () => code, calls: { double: (value: number) => 2 * value } });
  beforeAll(() => {
    const jobs = JSON.stringify(join(ROOT, 'dist/agent/platform/daemon/worker-jobs'));
    writeFileSync(script, `require(${jobs}).serveJobs(async (code, call) => eval(code))`);
  });

  test('ends a job at its deadline', () =>
    expect(poolWith(1000).run(1, jobOf('for (;;);'))).rejects.toThrow('over 1 s'));

  test("an endless job delays only its owner's jobs, until the job is canceled", async () => {
    const pool = poolWith(120_000);
    const whyCanceled = jest.fn<Error | undefined, []>();
    const endless = pool.run(1, { ...jobOf('for (;;);'), whyCanceled });
    const build = jest.fn(() => "call('double', 1)");
    const next = pool.run(1, { ...jobOf(''), build });
    expect(await pool.run(2, jobOf("call('double', 2)"))).toBe(4);
    expect(build).not.toHaveBeenCalled();
    whyCanceled.mockReturnValue(new Error('canceled'));
    await expect(endless).rejects.toThrow('canceled');
    expect(await next).toBe(2);
  });
});

describe('the preflight', () => {
  const { gatherTreeFacts } = built<typeof LargeTrees>('migration/preflight/large-trees');
  const { DescriptorIndex } = built<typeof Index>('migration/preflight/descriptor-index');
  const files = new (built<typeof Files>('platform/native/user-files').UserFiles)(join(ROOT, 'native/build'));
  const children: ChildProcess[] = [];
  afterEach(() => children.splice(0).forEach((child) => child.kill('SIGKILL')));
  afterAll(() => files.close());

  const THREADS = `import threading
threading.stack_size(1 << 18)
for _ in range(600): threading.Thread(target=threading.Event().wait, daemon=True).start()`;

  /** Runs Python code, and returns the process, which then sleeps, in a table without other processes. */
  async function start(code: string): Promise<{ root: NodeProcess; table: ProcessTable }> {
    const program = `import fcntl, mmap, os, sys\n${code}\nprint(flush=True); sys.stdin.read()`;
    const child = spawn('python3', ['-c', program], { cwd: scratch.path });
    children.push(child);
    await once(child.stdout, 'data');
    const all = createProcessTable('/nonexistent', 1);
    all.refreshAncestry(child.pid ?? 0);
    const root = { ...all.byOuterPid(child.pid ?? 0), pid: 65_536 + 1000 } as NodeProcess;
    return { root, table: ProcessTable.snapshotOf([root]) };
  }

  async function check(
    { root, table }: Awaited<ReturnType<typeof start>>,
    changes: Partial<PreflightContext> = {},
  ): Promise<TreeFacts & { readonly usedWorker: boolean }> {
    const index = new DescriptorIndex({ table, files });
    const context = { table, index, files, record: () => undefined, nodeName: () => '', ...changes };
    let usedWorker = false;
    const facts = await gatherTreeFacts(root, { ...context, reference: 'self' }, undefined, () => {
      usedWorker = true;
    });
    return { ...facts, usedWorker };
  }

  test("reads the status of many threads outside the agent's main thread", async () => {
    const readBytes = (): number => Number(/\d+/.exec(readFileSync('/proc/thread-self/io', 'latin1'))?.[0]);
    const tree = await start(THREADS);
    const before = readBytes();
    expect((await check(tree)).user).toBe('root');
    expect(readBytes() - before).toBeLessThan(256 << 10);
  });

  test.each([
    ['an ordinary process', '', false],
    ['many mappings', 'kept = [mmap.mmap(-1, 4096) for _ in range(20000)]', true],
    [
      'descriptors with long paths',
      `for _ in range(14): os.makedirs('d' * 250, exist_ok=True); os.chdir('d' * 250)
kept = [os.open('file', os.O_RDONLY | os.O_CREAT) for _ in range(400)]`,
      true,
    ],
  ])('of %s chooses the thread by the size', async (_label, code, usedWorker) =>
    expect(await check(await start(code))).toMatchObject({ usedWorker }),
  );

  test("in a worker applies the main thread's knowledge of locks, capabilities and Landlock", async () => {
    const lock = "file = open('locked', 'w'); fcntl.flock(file, fcntl.LOCK_EX)";
    const [small, large] = [
      await start(lock),
      await start(`${lock}\n${THREADS}`.replace("'locked'", "'other'")),
    ];
    const compare = async (changes: Partial<PreflightContext>): Promise<string | undefined> => {
      const [inline, inWorker] = [await check(small, changes), await check(large, changes)];
      expect([inline.usedWorker, inWorker.usedWorker]).toEqual([false, true]);
      expect(inWorker.reason?.code).toBe(inline.reason?.code);
      expect(inWorker.transferredLocks).toHaveLength(inline.transferredLocks.length);
      return inline.reason?.code;
    };
    expect(await compare({ ignoresLock: () => true })).not.toBe(await compare({}));
    expect(await compare({ record: () => ({ locked: true }) as never })).toBe('locked-by-user');
    for (const { root } of [small, large])
      built<typeof Probe>('platform/native/confinement-probe').rememberLandlocked({ ...root, ...root.stat });
    expect(await compare({})).toBe('process-confined');
  });
});

test.each([
  ['semget(0, 1, 0o600)', 'readSemaphoreSets'],
  ['msgget(0, 0o600)', 'readIpcUsers'],
])('the main thread leaves the table to a worker after many calls of %s', (call, reader) => {
  const create = `import ctypes; libc = ctypes.CDLL(None); [libc.${call} for _ in range(3000)]`;
  const read = `try { require('./dist/agent/platform/linux/proc/sysvipc').${reader}() }
    catch (error) { console.log(error.constructor.name) }`;
  const script = ['sh', '-ec', 'python3 -c "$1"; "$0" -e "$2"', process.execPath, create, read];
  expect(String(execFileSync('unshare', ['--ipc', ...script], { cwd: ROOT }))).toBe(
    'TooLargeForMainThread\n',
  );
});

test("a user's large tree migrates, and so does a tree on a node with a huge table of sockets", async () => {
  const lab = await sharedLab();
  const asUser = (script: string): Promise<string> =>
    lab.output('n1', ['setpriv', '--reuid=1000', '--regid=1000', '--clear-groups', 'bash', '-ec', script], {
      cwd: '/tmp',
      timeoutMs: 120_000,
    });
  const migrate = (setup: string): string => `d=$(mktemp -d)
python3 -c '
import os, socket, time
${setup}
open("'$d'/ready", "w").close()
while not os.path.exists("'$d'/end"): time.sleep(0.1)
print(os.readlink("/run/krg/node"))' </dev/null &
until [ -e $d/ready ]; do sleep 0.1; done
migrate $! n2 >&2 || kill $!; touch $d/end; wait $!`;

  const longPaths = `os.chdir("'$d'")
for _ in range(4): os.mkdir("d" * 250); os.chdir("d" * 250)
file = os.open("file", os.O_RDONLY | os.O_CREAT); copies = [os.dup(file) for _ in range(800)]`;
  expect(await asUser(migrate(longPaths))).toBe('n2');

  const hog = lab.spawn('n1', [
    'python3',
    '-c',
    `import resource, socket, time
resource.setrlimit(resource.RLIMIT_NOFILE, (10000, 10000))
sockets = [socket.socket(socket.AF_INET, socket.SOCK_RAW, 253) for _ in range(9900)]
open('/run/hog', 'w'); time.sleep(600)`,
  ]);
  try {
    await lab.output('n1', ['sh', '-c', 'until [ -e /run/hog ]; do sleep 0.1; done']);
    expect(await asUser(migrate('pair = socket.socketpair()'))).toBe('n2');
  } finally {
    hog.kill('SIGKILL');
  }
});
