// Tests krg-inject, without an agent, on processes that SIGSTOP has stopped. krg-inject uses ptrace to make a
// process execute krg-deputy, the relay that replaces a migrated process on its home node.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { MAX_CHANNELS } from '../../agent/platform/native/channel';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { textOf } from '../../proto/byte-text';
import { eventually } from '../helpers/migration';

const native = join(__dirname, '../../native/build');
const PROGRAMS = 10;
const HANG_TIMEOUT_MS = 60_000;
const REAL_TIME_SIGNAL = 40;

/** Returns krg-inject's warnings. Throws if krg-inject fails. */
function inject(pid: number, plan: string, program = join(native, 'krg-deputy')): string {
  const ownGroup = readFileSync('/proc/self/cgroup', 'utf8').match(/^0::(.*)$/m)?.[1] ?? '';
  const mount = readFileSync('/proc/mounts', 'utf8').match(/^\S+ (\S+) cgroup2 /m)?.[1] ?? '';
  const args = [
    ...['--pid', String(pid), '--procs', join(mount, ownGroup, 'cgroup.procs')],
    ...['--exec', program, '--env', `KRG_DEPUTY_PLAN=${plan}`],
    ...['--env', `KRG_ADDRESS=krg-test-${pid}`, '--', 'sleep', '600'],
  ];
  const { status, stderr } = spawnSync(join(native, 'krg-inject'), args, {
    encoding: 'utf8',
    timeout: HANG_TIMEOUT_MS,
    killSignal: 'SIGKILL',
  });
  if (status !== 0) throw new Error(`krg-inject ended with status ${status}: ${stderr}`);
  return stderr;
}

async function waitUntilStopped(pid: number): Promise<void> {
  await eventually(
    async () => readStat(pid)?.state,
    (state) => state === 'T',
  );
}

/** Starts a process that runs the Python statements in `preparation`, and then stops. */
function spawnStopping(preparation: string): ChildProcess {
  const script = `import os, signal\n${preparation}\nos.kill(os.getpid(), signal.SIGSTOP)`;
  return spawn('/usr/bin/python3', ['-c', script], { stdio: 'ignore' });
}

test('detaches from a stopped process as soon as the deputy listens, and leaves the process stopped', async () => {
  const programs = Array.from({ length: PROGRAMS }, () => spawn('sleep', ['600']));
  try {
    let elapsedMs = 0;
    for (const program of programs) {
      const pid = program.pid ?? 0;
      await eventually(
        async () => readStat(pid)?.comm,
        (comm) => comm === 'sleep',
      );
      program.kill('SIGSTOP');
      await waitUntilStopped(pid);
      const startMs = performance.now();
      inject(pid, encodeDeputyPlan({ pid, name: 'sleep' }));
      elapsedMs += performance.now() - startMs;
      expect(readFileSync('/proc/net/unix', 'utf8')).toContain(`@krg-test-${pid}`);
      await waitUntilStopped(pid);
    }
    // If krg-inject missed the deputy's readiness, each run would last until the timeout of 1 s.
    expect(elapsedMs).toBeLessThan(800 * PROGRAMS);
  } finally {
    programs.forEach((program) => program.kill('SIGKILL'));
  }
});

test('rejects a malformed plan, and delivers a large plan with a name that is not UTF-8', async () => {
  const fds = Array.from({ length: 256 }, (_, index) => 300 + index);
  const script = `import os, signal
for fd in ${JSON.stringify(fds)}: os.dup2(1, fd, inheritable=False)
print(flush=True); os.kill(os.getpid(), signal.SIGSTOP)`;
  const program = spawn('/usr/bin/python3', ['-c', script]);
  const pid = program.pid ?? 0;
  const name = Buffer.from('a,=\xff\xc3', 'latin1');
  const plan = encodeDeputyPlan({
    pid,
    name: textOf(name),
    channels: fds.slice(0, MAX_CHANNELS).map((fd, id) => ({ id, kind: 'sock', direction: 'out', fd })),
    keptFds: fds.slice(MAX_CHANNELS),
    dumpedSignals: Array<number>(1000).fill(64),
  });
  try {
    await once(program.stdout, 'data');
    await waitUntilStopped(pid);
    expect(() => inject(pid, plan.slice(0, -2))).toThrow('the DeputyPlan message is malformed');
    inject(pid, plan);
    program.kill('SIGCONT');
    await eventually(
      async () => readFileSync('/proc/net/unix', 'utf8').includes(`@krg-test-${pid}`),
      (isListening) => isListening,
    );
    expect(readFileSync(`/proc/${pid}/comm`).subarray(0, -1)).toEqual(name);
    expect(readdirSync(`/proc/${pid}/fd`).map(Number)).toEqual(expect.arrayContaining(fds));
  } finally {
    program.kill('SIGKILL');
  }
});

test.each([
  [
    '1000 pending signals',
    `signal.pthread_sigmask(signal.SIG_BLOCK, [${REAL_TIME_SIGNAL}])
for _ in range(1000): os.kill(os.getpid(), ${REAL_TIME_SIGNAL})`,
    Array<number>(1000).fill(REAL_TIME_SIGNAL),
  ],
  [
    '500 zombie children',
    'for _ in range(500): os.waitid(os.P_PID, os.fork() or os._exit(0), os.WEXITED | os.WNOWAIT)',
    [],
  ],
])('lets the deputy of a stopped process with %s listen', async (_title, preparation, dumpedSignals) => {
  const program = spawnStopping(preparation);
  const pid = program.pid ?? 0;
  try {
    await waitUntilStopped(pid);
    expect(inject(pid, encodeDeputyPlan({ pid, dumpedSignals }))).toBe('');
    await waitUntilStopped(pid);
    expect(readFileSync('/proc/net/unix', 'utf8').includes(`@krg-test-${pid}`)).toBe(true);
  } finally {
    program.kill('SIGKILL');
  }
});

// A user can make the process execute any program instead of the deputy.
test.each([
  ['makes system calls in a loop', '/usr/bin/yes'],
  ['sleeps', '/usr/bin/sleep'],
])('warns about a program that %s instead of listening, and leaves it stopped', async (_title, path) => {
  const program = spawnStopping('');
  const pid = program.pid ?? 0;
  try {
    await waitUntilStopped(pid);
    expect(inject(pid, encodeDeputyPlan({ pid }), path)).toContain(
      `process ${pid} did not finish starting: timed out`,
    );
    await waitUntilStopped(pid);
  } finally {
    program.kill('SIGKILL');
  }
});
