// Tests the DISTANT_FORK capability, with which krg intercepts execve and launches a shell's ordinary
// commands on a node that has a free CPU. The commands must behave as they do locally, and short commands
// must stay local. Every command must run even if krg-exec-watch (the interceptor) or the agent dies.
import { chmodSync, copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, PRINT_NODE, scratchDirectory } from '../../helpers/migration';
import { callAgent } from '../../helpers/node-client';
import type { CommandResult, TestProcess } from '../../helpers/running';

const scratch = scratchDirectory();
const INHERITED = join(__dirname, '../../fixtures/inherited.py');
const GRANT_CAPABILITIES = 'krgcapset -d +CAN_MIGRATE,DISTANT_FORK';
const LONG_BUSY = './busy $((400 * ATTEMPT)) 0 < /dev/null';
let lab: Lab;
let busy: string;
const load: TestProcess[] = [];

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  busy = compileFixture('busy', scratch.path);
  lab = await startLab({ nodes: 2, balance: true });
  for (let count = 0; count < 2; count++) load.push(lab.spawn('n1', ['sh', '-c', 'while :; do :; done']));
  await eventually(
    async () => (await shell(`krgrun ${PRINT_NODE}`)).stdout,
    (name) => name === 'n2\n',
    60_000,
  ); // the scheduler now knows that n1 is busy
}, 120_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function shell(script: string, timeoutMs = 60_000): Promise<CommandResult> {
  return lab.exec('n1', ['bash', '-c', `cd ${scratch.path}; ${script}`], { stdin: '', timeoutMs });
}

/** Returns how many programs named `comm` n1 has launched on other nodes. */
async function countLaunches(comm: string): Promise<number> {
  const log = await callAgent(lab, 'n1', (agent) => agent.log({ last: 0 }));
  if (!log.ok) throw new Error(log.error.message);
  return log.value.entries.filter(({ kind, text }) => kind === 'launch' && text.includes(`(${comm})`)).length;
}

/**
 * Runs `command` repeatedly until n1 has learned that programs named `comm` use enough CPU time, and launches
 * one remotely. The command must multiply its work by `$ATTEMPT`, because earlier launches on a busy machine
 * can raise the estimated cost of a launch above any fixed amount of work.
 */
async function trainPlacement(command: string, comm: string): Promise<void> {
  const before = await countLaunches(comm);
  let attempt = 0;
  await eventually(
    async () => {
      await shell(`export ATTEMPT=${++attempt}; ${GRANT_CAPABILITIES}; ${command}; true`);
      return countLaunches(comm);
    },
    (count) => count > before,
    60_000,
  );
}

/**
 * Repeats a script until, in one run, all `count` programs named `comm` are launched remotely. Retries are
 * needed because a program starts locally if the placement decision is late. Every run must produce the same
 * result as the local run `home`.
 */
async function expectAllLaunchedRemotely(
  script: string,
  comm: string,
  count: number,
  home: CommandResult,
): Promise<void> {
  await eventually(
    async () => {
      const before = await countLaunches(comm);
      expect(await shell(`${GRANT_CAPABILITIES}; ${script}`)).toEqual(home);
      return (await countLaunches(comm)) - before;
    },
    (launched) => launched === count,
  );
}

/** Six concurrent commands. Each reads from a pipe, writes to a file and has its own exit status. */
const SIX_JOBS =
  'for i in 1 2 3 4 5 6; do (seq $i | ./busy 250 $i > out.$i; echo $i ${PIPESTATUS[1]} $(md5sum < out.$i) >> ended) & done; wait; sort ended; rm ended out.*';

async function expectedOutput(): Promise<string> {
  return (
    await lab.exec('n2', ['bash', '-c', 'for i in 1 2 3 4 5 6; do echo $i $i $(seq $i | md5sum); done'])
  ).stdout;
}

test("launches a shell's commands on the idle node, with their pipes, files and exit statuses", async () => {
  await trainPlacement(LONG_BUSY, 'busy');
  const before = await countLaunches('busy');
  // After a late placement decision, all commands start locally for two seconds.
  await eventually(
    async () => {
      expect(await shell(`${GRANT_CAPABILITIES}; ${SIX_JOBS}`)).toMatchObject({
        code: 0,
        stderr: '',
        stdout: await expectedOutput(),
      });
      return countLaunches('busy');
    },
    (count) => count > before,
    60_000,
  );
}, 120_000);

test.each(['landlock', 'seccomp'])(
  'launches no command out of a sandbox with %s',
  async (kind) => {
    await trainPlacement(LONG_BUSY, 'busy');
    const before = await countLaunches('busy');
    const confine = `python3 ${join(__dirname, '../../fixtures/confine.py')} ${kind}`;
    const commands = 'for i in 1 2; do ./busy 400 $i < /dev/null; echo $?; done';
    expect(await shell(`${GRANT_CAPABILITIES}; ${confine} bash -c '${commands}'; true`)).toMatchObject({
      stdout: '1\n2\n',
      stderr: '',
    });
    expect(await countLaunches('busy')).toBe(before);
  },
  120_000,
);

test('launches a child of make 4.4 remotely, although MAKEFLAGS offers it the jobserver', async () => {
  await trainPlacement(`MAKEFLAGS="-j6 --jobserver-auth=fifo:/tmp/GMfifo1" ${LONG_BUSY}`, 'busy');
}, 120_000);

test('keeps programs that run for only milliseconds local', async () => {
  const before = await countLaunches('date');
  expect(
    (
      await shell(
        `${GRANT_CAPABILITIES}; for i in $(seq 30); do date > /dev/null || echo failed; done; echo done`,
      )
    ).stdout,
  ).toBe('done\n');
  expect(await countLaunches('date')).toBe(before);
});

test('gives a remote program the same inherited state as a local one', async () => {
  mkdirSync(join(scratch.path, 'same'), { recursive: true });
  writeFileSync(
    join(scratch.path, 'same/inherited.py'),
    'import os\nsum(range(100_000_000 * int(os.environ["ATTEMPT"])))\n',
  );
  await trainPlacement('/usr/bin/python3 same/inherited.py', 'python3');
  const probe = `/usr/bin/python3 ${INHERITED} a 'b  c' 2>&1 5< ${busy} 8>> added < /dev/null | cat`;
  await expectAllLaunchedRemotely(probe, 'python3', 1, await shell(probe));
}, 120_000);

test('preserves the names by which a script and a program with a different argv[0] were called', async () => {
  writeFileSync(
    join(scratch.path, 'tool'),
    '#!/bin/bash -u\nread -r comm < /proc/$$/comm\necho "$0 $comm ($*)"\n[ $# -gt 1 ] || for ((i = 0; i < 300000 * ATTEMPT; i++)); do :; done\n',
    { mode: 0o755 },
  );
  writeFileSync(join(scratch.path, 'interpreter'), '#!./tool x\n', { mode: 0o755 });
  copyFileSync('/usr/bin/perl', join(scratch.path, 'named'));
  await shell('chmod +x named');
  await trainPlacement('./tool warm', 'tool');
  const call = "./tool one 'two  three'; PATH=$PATH:.; tool four five; echo $?";
  await expectAllLaunchedRemotely(call, 'tool', 2, await shell(call));
  const renamed = `(exec -a funny ./named -e 'for (1..$ENV{LOOPS}) {} open(F, "/proc/self/cmdline"); print "$^X ", join(" ", @ARGV, <F>), "\\n"; exit 9' a b); echo $?`;
  // A remote launch is expensive on a busy node, so the program must run long enough to justify it.
  await trainPlacement(`export LOOPS=$((40000000 * ATTEMPT)); ${renamed}`, 'named');
  expect(await shell(`${GRANT_CAPABILITIES}; ${renamed}`)).toMatchObject({
    code: 0,
    stderr: '',
    stdout: (await shell(renamed)).stdout,
  });
}, 180_000);

test('distributes krgrun make -j for an ordinary user without further options', async () => {
  mkdirSync(join(scratch.path, 'made'), { recursive: true });
  chmodSync(join(scratch.path, 'made'), 0o777);
  writeFileSync(
    join(scratch.path, 'made/Makefile'),
    'all: $(foreach i,1 2 3 4 5 6,made.$i)\nmade.%:\n\t../busy $(MS) 0 < Makefile > $@\n',
  );
  // The launched process is either the program or the shell that runs the recipe line.
  const countMakeLaunches = async (): Promise<number> =>
    (await countLaunches('busy')) + (await countLaunches('sh'));
  const before = await countMakeLaunches();
  let workMs = 125; // doubled until the work outweighs the launch cost on a busy machine
  await eventually(
    async () => {
      workMs *= 2;
      expect(
        await shell(
          `cd made; ${setprivFor(ATTACKER).join(' ')} krgrun make -s -j6 MS=${workMs} && cat made.* | md5sum; for i in 1 2 3 4 5 6; do cat Makefile; done | md5sum; rm made.*`,
        ),
      ).toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(/^(\S+  -\n)\1$/) as string });
      return countMakeLaunches();
    },
    (count) => count > before,
    60_000,
  );
  expect(await countLaunches('make')).toBe(0);
}, 120_000);

test('launches a program that has too many groups to return only on request', async () => {
  await trainPlacement(LONG_BUSY, 'busy');
  const before = await countLaunches('busy');
  const inGroups = 'setpriv --groups $(seq -s, 20000 20700)';
  await shell(`${inGroups} bash -c '${GRANT_CAPABILITIES}; ${SIX_JOBS}'`);
  const launches = (await countLaunches('busy')) - before;
  const { stdout } = await shell(
    `${inGroups} krgrun ${PRINT_NODE}; ${inGroups} krgrun --node n2 ${PRINT_NODE}`,
  );
  expect([launches, stdout]).toEqual([0, 'n1\nn2\n']);
}, 120_000);

// A job (a process tree that krg checkpoints periodically) could not be checkpointed while some of its
// processes ran on another node.
test('neither launches remotely nor automatically migrates the children of a job', async () => {
  await trainPlacement(LONG_BUSY, 'busy');
  const before = await countLaunches('busy');
  const { stdout } = await shell(`
    ${GRANT_CAPABILITIES}; krgcapset -k $$ -e +SURVIVE; ${SIX_JOBS}; krgrun ${PRINT_NODE}
    ./busy 60000 0 < /dev/null > /dev/null &
    for try in $(seq 60); do krgadm why $! | grep -o 'is part of job' && break; sleep 0.5; done; kill $!`);
  expect(stdout).toBe(`${await expectedOutput()}n1\nis part of job\n`);
  expect(await countLaunches('busy')).toBe(before);
}, 120_000);

test('does not block other commands when the arguments of an execve are in memory that hangs on access', async () => {
  const hungFile = join(scratch.path, 'far');
  writeFileSync(hungFile, '');
  writeFileSync(
    join(scratch.path, 'hang.py'),
    `import ctypes, os
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
file = os.open('${hungFile}', os.O_RDONLY)
os.fstat(file) # makes the kernel fetch the file's size
page = ctypes.c_void_p(libc.mmap(None, 4096, 1, 2, file, 0))
print('hangs', flush=True)
input()
libc.execve(b'/usr/bin/tac', page, page)
`,
  );
  const server = lab.spawn('n1', [
    'bash',
    '-c',
    'echo $$; exec "$@"',
    '-',
    compileFixture('silent-fs', scratch.path),
    hungFile,
  ]);
  const [, pid = ''] = await server.waitForOutput(/^(\d+)\nready$/m);
  const hanging = lab.spawn(
    'n1',
    [...setprivFor(ATTACKER), 'krgrun', '--home', '/usr/bin/python3', join(scratch.path, 'hang.py')],
    { cwd: '/' },
  );
  await hanging.waitForOutput(/^(hangs)$/m);
  const watcher = await execMonitorPid();
  await lab.output('n1', ['kill', '-STOP', pid]);
  hanging.stdin.write('\n');
  expect(await shell(`${GRANT_CAPABILITIES}; sleep 3; ${SIX_JOBS}`)).toMatchObject({
    code: 0,
    stderr: '',
    stdout: await expectedOutput(),
  });
  expect(await execMonitorPid()).toBe(watcher);
  await lab.output('n1', ['kill', '-KILL', pid]);
  hanging.kill('SIGKILL');
  await lab.output('n1', ['umount', '--lazy', hungFile]);
}, 120_000);

async function execMonitorPid(): Promise<string> {
  return await eventually(
    async () => (await lab.exec('n1', ['pgrep', '-x', 'krg-exec-watch'])).stdout.trim(),
    (pid) => pid !== '',
  );
}

test('runs all commands and restarts krg-exec-watch when it is killed during launches', async () => {
  // Keep a process with DISTANT_FORK alive, because krg-exec-watch runs only while such a process exists.
  const capabilityHolder = lab.spawn('n1', ['bash', '-c', `${GRANT_CAPABILITIES}; sleep 300; true`]);
  const killedPid = await execMonitorPid();
  const running = shell(`${GRANT_CAPABILITIES}; echo started >> started; ${SIX_JOBS}`);
  await eventually(
    () => lab.exec('n1', ['cat', join(scratch.path, 'started')]),
    ({ code }) => code === 0,
  );
  await lab.exec('n1', ['kill', '-9', killedPid]);
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await expectedOutput() });
  // Poll, because the killed process is listed until the agent has reaped it.
  await eventually(execMonitorPid, (pid) => pid !== killedPid);
  capabilityHolder.kill('SIGTERM');
}, 120_000);

test('does not block commands for long when krg-exec-watch hangs', async () => {
  const running = shell(
    `${GRANT_CAPABILITIES}; for i in 1 2 3 4; do sleep 0.5; done; krgkill -0 $$ & kill -STOP $(pgrep -x krg-exec-watch); ${SIX_JOBS}`,
    100_000,
  ); // krgkill makes the agent itself execute a program meanwhile
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await expectedOutput() });
}, 150_000);

test('runs all commands when the agent is killed during launches', async () => {
  const agent = (await lab.exec('n1', ['pgrep', '-o', '-f', '^krgd --config'])).stdout.trim();
  const running = shell(`${GRANT_CAPABILITIES}; echo started >> again; ${SIX_JOBS}`);
  await eventually(
    () => lab.exec('n1', ['cat', join(scratch.path, 'again')]),
    ({ code }) => code === 0,
  );
  await lab.exec('n1', ['kill', '-9', agent]);
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await expectedOutput() });
  // The commands may finish before the next agent is up.
  await eventually(
    () => shell('krgrun --node n2 true'),
    ({ code }) => code === 0,
    60_000,
  );
}, 120_000);

test('never launches a krgrun --home command remotely', async () => {
  const before = await countLaunches('busy');
  const done = await shell(
    `${GRANT_CAPABILITIES}; for i in 1 2 3; do krgrun --home ./busy 250 0 < /dev/null > /dev/null; done`,
  );
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(await countLaunches('busy')).toBe(before);
}, 120_000);
