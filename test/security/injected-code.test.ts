// Security tests for the code that root runs inside a user's process with ptrace. The user can replace that
// code and execute a setuid program, which gets its privileges because the tracer is root. Root must not then
// load the user's registers into that program. Needs no lab.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { FrozenTree } from '../../agent/migration/source/frozen-trees';
import { injectDeputies } from '../../agent/migration/source/inject-deputies';
import { defaults } from '../../agent/platform/config/defaults';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { readProcLink, readStat } from '../../agent/platform/linux/proc/proc';
import { type ProcessRef } from '../../agent/platform/linux/proc/process-ref';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { ATTACKER } from '../helpers/attacker';
import { probeArguments } from '../helpers/confinement-probe';
import { eventually } from '../helpers/eventually';
import { compileFixture, scratchDirectory } from '../helpers/migration';

const native = join(__dirname, '../../native/build');
const scratch = scratchDirectory();
const library = join(scratch.path, 'swap-stub.so');
// Holds a read lock as descriptor 9, and has no other descriptor.
const VICTIM = `import fcntl, os, time
os.dup2(os.open('/etc/passwd', os.O_RDONLY), 9); fcntl.lockf(9, fcntl.LOCK_SH, 1)
os.closerange(2, 9); os.close(0); os.close(1); time.sleep(600)`;
let program: string;
let victim: ChildProcess;
let ref: ProcessRef;

beforeAll(() => {
  program = compileFixture('swap-stub', scratch.path);
  execFileSync('gcc', ['-shared', '-fPIC', '-o', library, join(__dirname, '../fixtures/swap-stub.c')]);
  chmodSync(scratch.path, 0o755);
  chmodSync(program, 0o4755);
});
afterAll(() => scratch.remove());

beforeEach(async () => {
  for (const mark of ['swapped', 'hijacked']) rmSync(`${program}.${mark}`, { force: true });
  const options = { uid: ATTACKER, gid: ATTACKER, cwd: '/', env: {}, detached: true };
  victim = spawn('/usr/bin/python3', ['-c', VICTIM], options);
  await once(victim.stdout?.resume() as NodeJS.ReadableStream, 'end');
  const outerPid = victim.pid ?? 0;
  ref = { outerPid, startTicks: readStat(outerPid)?.startTicks ?? 0, uid: ATTACKER };
});
afterEach(() => void victim.kill('SIGKILL'));

function run(
  command: string,
  args: readonly string[],
  { input = '', preload = '' }: { input?: Buffer | string; preload?: string } = {},
): void {
  const swap = { LD_PRELOAD: `${library} ${preload}`, SWAP_PROGRAM: program, SWAP_PID: String(ref.outerPid) };
  spawnSync(command, args, {
    input,
    timeout: 20_000,
    killSignal: 'SIGKILL',
    env: { ...process.env, ...swap },
  });
}

const injectArguments = (pid: number): string[] => [
  ...['--pid', String(pid), '--owner', `${ATTACKER}:${ATTACKER}`],
  ...['--procs', join(new Cgroups().pathOf(pid) ?? '', 'cgroup.procs')],
  ...['--exec', join(native, 'krg-deputy'), '--', 'victim'],
];

const TRACERS: Record<string, (pid: number) => void> = {
  'krg-precopy': (pid) => {
    const request = encodeControl('PrecopyProcess', { ...ref, pid, tid: pid, asleepMs: 0 });
    const input = encodeFrame(FRAME.precopyProcess, request);
    run(join(native, 'krg-precopy'), [scratch.path, join(scratch.path, 'skip')], { input });
  },
  'krg-inject': (pid) => run(join(native, 'krg-inject'), injectArguments(pid)),
  CRIU: (pid) =>
    run(
      defaults.criu.command,
      [
        'dump',
        '--tree',
        String(pid),
        '--file-locks',
        '--images-dir',
        mkdtempSync(join(scratch.path, 'images-')),
      ],
      { preload: join(native, 'krg-skip.so') },
    ),
};

test.each(Object.keys(TRACERS))(
  '%s changes no register of a program that the injected code has executed',
  async (tracer) => {
    TRACERS[tracer]?.(ref.outerPid);
    expect(['swapped', 'hijacked'].filter((mark) => existsSync(`${program}.${mark}`))).toEqual(['swapped']);
    await eventually(
      () => Promise.resolve(readProcLink(ref.outerPid, 'exe')),
      (executable) => executable === program,
    );
  },
  60_000,
);

test.each([
  [
    'krg-confinement',
    (pid: number) => execFileSync(join(native, 'krg-confinement'), probeArguments('landlock', pid)),
  ],
  [
    'krg-precopy',
    (pid: number) => {
      const request = encodeControl('PrecopyProcess', { ...ref, pid, tid: pid, asleepMs: 0 });
      const input = encodeFrame(FRAME.precopyProcess, request);
      spawnSync(join(native, 'krg-precopy'), [scratch.path, join(scratch.path, 'skip')], { input });
    },
  ],
])('%s aborts the restartable sequence that it interrupts', async (_, trace) => {
  victim.kill('SIGKILL');
  victim = spawn(compileFixture('rseq-spinner', scratch.path));
  await once(victim.stdout as NodeJS.ReadableStream, 'data');
  const outerPid = victim.pid ?? 0;
  ref = { outerPid, startTicks: readStat(outerPid)?.startTicks ?? 0, uid: 0 };
  trace(outerPid);
  victim.stdin?.write('\n');
  await eventually(
    () => Promise.resolve(victim.exitCode),
    (code) => code === 0,
  );
});

test("krg-precopy copies no smaps of a process that is not the user's", () => {
  const directory = mkdtempSync(join(scratch.path, 'smaps-'));
  const copiesFor = (uid: number): string[] => {
    const request = encodeControl('PrecopyProcess', { ...ref, uid, pid: uid, tid: 0, asleepMs: 0 });
    const input = Buffer.concat([
      encodeFrame(FRAME.precopyProcess, request),
      encodeFrame(FRAME.precopySmaps),
    ]);
    spawnSync(join(native, 'krg-precopy'), [directory, join(directory, 'skip')], { input });
    return readdirSync(directory);
  };
  expect(copiesFor(ATTACKER + 1)).toEqual([]);
  expect(copiesFor(ATTACKER)).toEqual([`skip.${ATTACKER}`]);
});

// The mount stands for a listed thread that has exited, and whose ID another process has taken.
test('krg-inject does not take a later holder of a thread ID for a thread', () => {
  const bystander = spawn('sleep', ['600']);
  const tasks = `/proc/${ref.outerPid}/task`;
  const script = `mount -t tmpfs none ${tasks}; mkdir ${tasks}/${ref.outerPid} ${tasks}/${bystander.pid}; exec "$@"`;
  const { stderr } = spawnSync(
    'unshare',
    ['-m', 'sh', '-ec', script, 'sh', join(native, 'krg-inject'), ...injectArguments(ref.outerPid)],
    { encoding: 'utf8', timeout: 60_000 },
  );
  bystander.kill('SIGKILL');
  expect(stderr).toContain(`thread ${bystander.pid} exited`);
});

// The process stops itself in front of `syscall; int3`, the code with which CRIU makes its own calls.
test("a stopped process executes no instruction while root's CRIU seizes it", async () => {
  const script = `import ctypes, mmap, os
code = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 7); code.write(bytes.fromhex('b83e000000 0f05 0f05 cc'))
kill = ctypes.CFUNCTYPE(None, ctypes.c_int, ctypes.c_int)(ctypes.addressof(ctypes.c_char.from_buffer(code)))
kill(os.getpid(), 19)`;
  victim.kill('SIGKILL');
  victim = spawn('/usr/bin/python3', ['-c', script], {
    uid: ATTACKER,
    gid: ATTACKER,
    cwd: '/',
    detached: true,
    stdio: 'ignore',
  });
  const pid = victim.pid ?? 0;
  const stopAddress = async (): Promise<string | undefined> => {
    await eventually(
      () => Promise.resolve(readStat(pid)?.state),
      (state) => state === 'T',
    );
    const call = await eventually(
      () => readFile(`/proc/${pid}/syscall`, 'utf8'),
      (text) => text !== 'running\n',
    );
    return call.split(' ').at(-1);
  };
  const before = await stopAddress();
  const images = mkdtempSync(join(scratch.path, 'images-'));
  spawnSync(
    defaults.criu.command,
    ['dump', '--tree', String(pid), '--leave-stopped', '--images-dir', images],
    {
      env: { ...process.env, LD_PRELOAD: join(native, 'krg-skip.so'), KRG_ANSWERS: 'answers' },
    },
  );
  expect(existsSync(join(images, 'answers'))).toBe(true);
  expect(await stopAddress()).toBe(before);
});

describe('a process that executes a setuid program instead of the deputy', () => {
  /** Runs the agent's injection, and returns the number of runs of krg-inject. */
  async function injectAsAgent(
    nativeDirectory: string,
    injector = join(native, 'krg-inject'),
  ): Promise<number> {
    const cgroups = new Cgroups();
    const lists = { args: [], dumpedSignals: [], keptFds: [0], privateResources: [] };
    const pid = ref.outerPid;
    const processes = [{ ...ref, ...lists, pid, comm: 'victim', owner: { uid: ATTACKER, gid: ATTACKER } }];
    const record = { pid, migrationId: 1, processes, channels: [], origins: { [pid]: cgroups.pathOf(pid) } };
    const command = jest.fn(() => [injector]);
    const nativeSockets = { address: () => `krg-test-${pid}` };
    const agent = { cgroups, nativeDirectory, nativeSockets, failpoints: { command } };
    const tree = { record, freezeCgroup: `${cgroups.pathOf(pid)}/krg-test-${pid}` } as unknown as FrozenTree;
    const frozen = { isFrozenExternally: () => false };
    expect(await injectDeputies(agent as never, frozen as never, tree, false)).toBeUndefined();
    return command.mock.calls.length;
  }

  const expectKilled = (): Promise<unknown> =>
    eventually(
      () => Promise.resolve(victim.signalCode),
      (signal) => signal === 'SIGKILL',
    );

  test('is killed after the first injection', async () => {
    const directory = mkdtempSync(join(scratch.path, 'native-'));
    chmodSync(directory, 0o755);
    symlinkSync(program, join(directory, 'krg-deputy'));
    expect(await injectAsAgent(directory)).toBe(1);
    await expectKilled();
  });

  test("does not learn the deputy's address from krg-inject's arguments, which every user can read", async () => {
    const directory = mkdtempSync(join(scratch.path, 'native-'));
    const [spy, notes] = [join(directory, 'spy'), join(directory, 'notes')];
    writeFileSync(spy, `#!/bin/sh\necho "$@" >${notes}\nexec ${native}/krg-inject "$@"\n`, { mode: 0o755 });
    await injectAsAgent(native, spy);
    expect(readFileSync(notes, 'utf8')).toContain('KRG_DEPUTY_PLAN=');
    expect(readFileSync(notes, 'utf8')).not.toContain(`=krg-test-${ref.outerPid}`);
    expect(readFileSync(notes, 'utf8')).not.toContain(
      Buffer.from(`krg-test-${ref.outerPid}`).toString('hex'),
    );
  });

  test('is killed by a second injection, although the program has dropped its privileges', async () => {
    TRACERS['krg-inject']?.(ref.outerPid);
    await eventually(
      () => Promise.resolve(readFileSync(`/proc/${ref.outerPid}/status`, 'utf8')),
      (status) => status.includes('State:\tT') && status.includes(`Uid:${`\t${ATTACKER}`.repeat(4)}`),
    );
    expect(readProcLink(ref.outerPid, 'exe')).toBe(program);
    expect(await injectAsAgent(native)).toBe(1);
    await expectKilled();
  });
});

// Another user may truncate a library, which discards the stub, and then write their own code there.
// The kernel protects only the executed file, which is ld.so in this case.
test('krg-inject puts its code into the executed file, and into no library', async () => {
  const loader = realpathSync('/lib64/ld-linux-x86-64.so.2');
  victim.kill('SIGKILL');
  victim = spawn(loader, ['/bin/sh', '-c', 'echo; read -r line']);
  await once(victim.stdout as NodeJS.ReadableStream, 'data');
  const pid = victim.pid ?? 0;
  const { stderr } = spawnSync(join(native, 'krg-inject'), [
    ...['--pid', String(pid), '--procs', join(new Cgroups().pathOf(pid) ?? '', 'cgroup.procs')],
    ...['--exec', '/missing', '--', 'missing'],
  ]);
  expect(String(stderr)).toContain('cannot execute /missing');
  // The rollback leaves a private copy of the patched page.
  const code = readFileSync(`/proc/${pid}/smaps`, 'utf8').matchAll(
    / r-xp .* (\S+)$[^]*?^Anonymous: +(\d+)/gm,
  );
  expect([...code].filter(([, , size]) => size !== '0').map(([, path]) => path)).toEqual([loader]);
});

// The owner of a mapped file could replace the path that the injected code executes. A line of /proc/PID/maps has
// no length limit, so that owner can put a forged line at any column where a reader's buffer might end.
test('krg-inject puts no data into a mapped file whose long path contains a line of a stack', async () => {
  const script = `import ctypes, mmap, os, sys
top = os.open(sys.argv[1], os.O_PATH); file = os.open('data', os.O_RDWR | os.O_CREAT, dir_fd=top)
os.ftruncate(file, 1 << 16); data = mmap.mmap(file, 0, mmap.MAP_PRIVATE)
start = ctypes.addressof(ctypes.c_char.from_buffer(data)); os.fchdir(top)
def descend(name): os.mkdir(name); os.chdir(name); return 1 + len(name)
column = next(line for line in open('/proc/self/maps') if line.startswith(f'{start:x}')).rindex('/')
for size in (4096, 4608, 8192):
    while (gap := size - 2 - column) > 0: column += descend('x' * (gap - 1 if gap < 250 else 200))
    column += descend(f'{start:x}-{start + len(data):x} rw-p 0 0 0 [stack] x')
os.rename('data', 'data', src_dir_fd=top); print(f'{start:x}', end='', flush=True); input()`;
  const directory = mkdtempSync(join(scratch.path, 'deep-'));
  victim.kill('SIGKILL');
  victim = spawn('/usr/bin/python3', ['-c', script, directory]);
  const [start] = (await once(victim.stdout as NodeJS.ReadableStream, 'data')) as [Buffer];
  const pid = victim.pid ?? 0;
  const { stderr } = spawnSync(join(native, 'krg-inject'), [
    ...['--pid', String(pid), '--procs', join(new Cgroups().pathOf(pid) ?? '', 'cgroup.procs')],
    ...['--exec', '/missing', '--', 'missing'],
  ]);
  const smaps = readFileSync(`/proc/${pid}/smaps`, 'utf8');
  execFileSync('rm', ['-r', directory]); // Node.js cannot remove so long a path
  expect(String(stderr)).toContain('cannot execute /missing');
  // The rollback would leave a private copy of a patched page.
  expect(new RegExp(`^${String(start)}-[^]*?^Anonymous: +(\\d+)`, 'm').exec(smaps)?.[1]).toBe('0');
});

// A process can delay the check for Landlock, and can choose which of the two files CRIU opens.
test.each(['fd/3', 'map_files/1000-2000'])(
  "a user's CRIU does not open %s for its parasite code before the check for Landlock",
  (name) => {
    const script = `import os, tempfile
with tempfile.TemporaryDirectory() as proc:
    os.chdir(proc); os.mkdir(os.path.dirname('${name}')); os.mknod('${name}')
    os.open('${name}', os.O_RDWR, dir_fd=os.open('.', os.O_PATH))`;
    const env = { LD_PRELOAD: join(scratch.path, 'krg-skip.so'), KRG_OUTSIDER: '1' };
    copyFileSync(join(native, 'krg-skip.so'), env.LD_PRELOAD); // the user may be unable to read the checkout
    const options = { uid: ATTACKER, gid: ATTACKER, cwd: '/', env, encoding: 'utf8' } as const;
    expect(spawnSync('/usr/bin/python3', ['-c', script], options).stderr).toContain(
      `Operation not permitted: '${name}'`,
    );
  },
);

test.each(['fd/9', 'map_files/1000-2000'])(
  "root's CRIU does not open %s of a user's process for its parasite code",
  (name) => {
    const script = `import os; os.open('${name}', os.O_RDWR, dir_fd=os.open('/proc/${ref.outerPid}', os.O_PATH))`;
    const options = { env: { LD_PRELOAD: join(native, 'krg-skip.so') }, encoding: 'utf8' } as const;
    expect(spawnSync('/usr/bin/python3', ['-c', script], options).stderr).toContain(
      `Operation not permitted: '${name}'`,
    );
  },
);
