// Tests the preload library krg-ctty.so without a migration. A CRIU that runs with a user's credentials needs
// permission to trace the processes that it creates, and the library grants that permission with
// PR_SET_PTRACER. Also tests that krg-criu-worker disturbs nothing when it injects that call before a dump.
import { execFileSync, spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { dumpRequest } from '../../agent/platform/criu/criu';
import { CriuWorker } from '../../agent/platform/criu/worker';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { findCgroup2Mount, readStat, readStatusText } from '../../agent/platform/linux/proc/proc';
import { compileFixture, eventually, scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory('/tmp');
afterAll(() => scratch.remove());

test('a new process allows CRIU to trace it before clone3 returns in the parent', () => {
  const LD_PRELOAD = join(__dirname, '../../native/build/krg-ctty.so');
  const env = { ...process.env, LD_PRELOAD, KRG_CRIU: '4711' };
  expect(execFileSync(compileFixture('tracer', scratch.path), { env, encoding: 'latin1' })).toBe('4711\n');
});

describe('naming the tracer of frozen processes', () => {
  const USER = 4711;
  const CRIU_STATUS = 7;
  let freezeCgroup = '';

  beforeEach(() => {
    chmodSync(scratch.path, 0o755);
    freezeCgroup = mkdtempSync(`${findCgroup2Mount()}/krg-test-yama-`);
  });

  afterEach(async () => {
    await Cgroups.kill(freezeCgroup);
    Cgroups.remove(freezeCgroup);
  });

  async function start(
    program: string,
    args: string[] = [],
    uid = USER,
  ): Promise<ChildProcessWithoutNullStreams> {
    const child = spawn(program, args, { uid, gid: uid, cwd: '/' });
    await once(child.stdout, 'data');
    Cgroups.add(freezeCgroup, Number(child.pid));
    return child;
  }

  // In place of CRIU, a shell exits as soon as the request arrives, and `check` succeeds.
  function requestDump(check = 'true'): Promise<number | null> {
    const worker = new CriuWorker({
      nativeDirectory: join(__dirname, '../../native/build'),
      commandPrefix: [],
      command: ['bash', '-c', `head -c 1 <&$KRG_CRIU_SOCKET && ${check} && exit ${CRIU_STATUS}`],
      environment: ['KRG_ASSUME_YAMA=1'],
      owner: { kind: 'user', credentials: { uid: USER, gid: USER, groups: [], bounding: 0 } },
    });
    worker.setImageDirectory(scratch.path);
    const options = { pid: 1, directory: '.', freezeCgroup, channels: [], hasFileLocks: false };
    return worker.request(dumpRequest(options), 60_000);
  }

  function stateOf({ pid = 0 }: ChildProcessWithoutNullStreams): unknown[] {
    return [
      readFileSync(`/proc/${pid}/syscall`, 'latin1'),
      readStatusText(pid)?.match(/^(State|TracerPid|SigPnd|ShdPnd|SigBlk):.*/gm),
    ];
  }

  async function awaitStop({ pid = 0 }: ChildProcessWithoutNullStreams): Promise<void> {
    await eventually(
      () => Promise.resolve(readStat(pid)?.state),
      (state) => state === 'T',
    );
  }

  test('preserves system calls, signals, stops and restartable sequences', async () => {
    const [i386, source] = [join(scratch.path, 'i386'), join(__dirname, '../fixtures/i386.c')];
    execFileSync('gcc', ['-m32', '-static', '-nostdlib', '-fno-pie', '-no-pie', '-o', i386, source]);
    const shell = ['-c', 'trap "exit 5" USR1; echo; read line'];
    const [signaled, stopped, stopping] = await Promise.all([
      start('sh', shell),
      start('sh', shell),
      start('sh', shell),
    ]);
    const unchanged = [signaled, stopped, await start(i386)];
    const children = [...unchanged, await start(compileFixture('rseq-spinner', scratch.path)), stopping];
    stopped.kill('SIGSTOP');
    await awaitStop(stopped);
    await Cgroups.freeze(freezeCgroup);
    signaled.kill('SIGUSR1');
    stopping.kill('SIGSTOP');
    const settledStates = (): Promise<string> =>
      eventually(
        () => Promise.resolve(unchanged.map(stateOf).join('\n')),
        (text) => !text.includes('running'),
      );
    const before = await settledStates();

    expect(await requestDump()).toBe(CRIU_STATUS);
    expect(await settledStates()).toBe(before);
    await awaitStop(stopping); // a frozen process takes its SIGSTOP only because of the injected call

    for (const child of children) child.stdin.write('\n');
    for (const child of [stopped, stopping]) child.kill('SIGCONT');
    Cgroups.thaw(freezeCgroup);
    const exits = await eventually(
      () => Promise.resolve(children.map((child) => child.exitCode ?? child.signalCode)),
      (codes) => !codes.includes(null),
    );
    expect(exits).toEqual([5, 0, 0, 0, 0]);
  });

  test("confines the helper, which still suspends a process's own seccomp filter", async () => {
    // In seccomp's strict mode, the kernel kills the process for any call but read, write and exit.
    const program = `import ctypes
call, byte = ctypes.CDLL(None).syscall, ctypes.create_string_buffer(1)
call(317, 0, 0, None); call(1, 1, byte, 1); call(0, 0, byte, 1); call(60, 0)`;
    const child = await start('/usr/bin/python3', ['-c', program]);
    const exit = once(child, 'exit');
    await Cgroups.freeze(freezeCgroup);
    // The helper is the worker's youngest child. The capabilities are SYS_PTRACE and DAC_OVERRIDE.
    const helper = '$(grep -oP "\\d+(?= $)" /proc/$PPID/task/$PPID/children)';
    const check = `grep -qzP '(?s)CapPrm:\\t0+80002\\n.*Seccomp:\\t2' /proc/${helper}/status`;
    expect(await requestDump(check)).toBe(CRIU_STATUS);
    child.stdin.write('\n');
    Cgroups.thaw(freezeCgroup);
    expect(await exit).toEqual([0, null]);
  });

  test("injects nothing into another user's process, and leaves the cgroup frozen", async () => {
    const child = await start('sh', ['-c', 'echo; read line'], USER + 1);
    await Cgroups.freeze(freezeCgroup);
    child.kill('SIGSTOP'); // an injected call would consume the signal
    expect(await requestDump()).toBe(CRIU_STATUS);
    expect(readStatusText(Number(child.pid))).toMatch(/^ShdPnd:\t0+40000$/m);
    expect(Cgroups.isFrozenItself(freezeCgroup)).toBe(true);
  });
});
