// DISTANT_FORK: ordinary commands of a shell are born where a CPU is free, and nobody notices; what is short
// stays; whoever dies, every command runs.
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
  ); // n1 is known to be busy
}, 120_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function shell(script: string, timeoutMs = 60_000): Promise<CommandResult> {
  return lab.exec('n1', ['bash', '-c', `cd ${scratch.path}; ${script}`], { stdin: '', timeoutMs });
}

/** How many programs of that name n1 has had born elsewhere. */
async function countLaunches(comm: string): Promise<number> {
  const log = await callAgent(lab, 'n1', (agent) => agent.log({ last: 0 }));
  if (!log.ok) throw new Error(log.error.message);
  return log.value.entries.filter(({ kind, text }) => kind === 'launch' && text.includes(`(${comm})`)).length;
}

/** Lets n1 learn that a program of that name computes for long: runs it until one is born elsewhere. */
async function trainPlacement(command: string, comm: string): Promise<void> {
  const before = await countLaunches(comm);
  await eventually(
    async () => (await shell(`${GRANT_CAPABILITIES}; ${command}; true`), await countLaunches(comm)),
    (count) => count > before,
    60_000,
  );
}

/**
 * Runs a script until all `count` programs of that name in it are born elsewhere: who is not answered within
 * a second begins at home. Each time it has to end as `home` did.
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

/** Six at once, each with a pipe before it, a file behind it and a status of its own. */
const SIX_JOBS =
  'for i in 1 2 3 4 5 6; do (seq $i | ./busy 250 $i > out.$i; echo $i ${PIPESTATUS[1]} $(md5sum < out.$i) >> ended) & done; wait; sort ended; rm ended out.*';

async function expectedOutput(): Promise<string> {
  return (
    await lab.exec('n2', ['bash', '-c', 'for i in 1 2 3 4 5 6; do echo $i $i $(seq $i | md5sum); done'])
  ).stdout;
}

test('commands of a shell with it are born on the node that is free; pipes, files and statuses are theirs', async () => {
  await trainPlacement('./busy 400 0 < /dev/null', 'busy');
  const before = await countLaunches('busy');
  expect(await shell(`${GRANT_CAPABILITIES}; ${SIX_JOBS}`)).toMatchObject({
    code: 0,
    stderr: '',
    stdout: await expectedOutput(),
  });
  expect(await countLaunches('busy')).toBeGreaterThan(before);
}, 120_000);

test('what make 4.4 starts is, though all of it may take part in its job server', async () => {
  await trainPlacement('MAKEFLAGS="-j6 --jobserver-auth=fifo:/tmp/GMfifo1" ./busy 400 0 < /dev/null', 'busy');
}, 120_000);

test('what lives for milliseconds stays', async () => {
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

test('everything a program inherits is as at home', async () => {
  mkdirSync(join(scratch.path, 'same'), { recursive: true });
  writeFileSync(join(scratch.path, 'same/inherited.py'), 'sum(range(100_000_000))\n');
  await trainPlacement('/usr/bin/python3 same/inherited.py', 'python3');
  const probe = `/usr/bin/python3 ${INHERITED} a 'b  c' 2>&1 5< ${busy} 8>> added < /dev/null | cat`;
  await expectAllLaunchedRemotely(probe, 'python3', 1, await shell(probe));
}, 120_000);

test('a script and a program by another name see the names they were called by', async () => {
  writeFileSync(
    join(scratch.path, 'tool'),
    '#!/bin/bash -u\nread -r comm < /proc/$$/comm\necho "$0 $comm ($*)"\n[ $# -gt 1 ] || for ((i = 0; i < 300000; i++)); do :; done\n',
    { mode: 0o755 },
  );
  writeFileSync(join(scratch.path, 'interpreter'), '#!./tool x\n', { mode: 0o755 });
  copyFileSync('/usr/bin/perl', join(scratch.path, 'named'));
  await shell('chmod +x named');
  await trainPlacement('./tool warm', 'tool');
  const call = "./tool one 'two  three'; PATH=$PATH:.; tool four five; echo $?";
  await expectAllLaunchedRemotely(call, 'tool', 2, await shell(call));
  const renamed = `(exec -a funny ./named -e 'for (1..$ENV{LOOPS}) {} open(F, "/proc/self/cmdline"); print "$^X ", join(" ", @ARGV, <F>), "\\n"; exit 9' a b); echo $?`;
  await trainPlacement(`export LOOPS=40000000; ${renamed}`, 'named'); // a birth is dear on a busy node, and must pay
  expect(await shell(`${GRANT_CAPABILITIES}; ${renamed}`)).toMatchObject({
    code: 0,
    stderr: '',
    stdout: (await shell(renamed)).stdout,
  });
}, 180_000);

test('krgrun make -j of an ordinary user spreads with no other word', async () => {
  mkdirSync(join(scratch.path, 'made'), { recursive: true });
  chmodSync(join(scratch.path, 'made'), 0o777);
  writeFileSync(
    join(scratch.path, 'made/Makefile'),
    'all: $(foreach i,1 2 3 4 5 6,made.$i)\nmade.%:\n\t../busy $(MS) 0 < Makefile > $@\n',
  );
  // make starts the program, or the shell that it is a line of
  const countMakeLaunches = async (): Promise<number> =>
    (await countLaunches('busy')) + (await countLaunches('sh'));
  const before = await countMakeLaunches();
  let workMs = 125; // on a busy machine a birth costs more than these compute at first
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

// While some of it ran elsewhere it could not be saved.
test('what a job starts is neither born elsewhere nor moved by itself', async () => {
  await trainPlacement('./busy 400 0 < /dev/null', 'busy');
  const before = await countLaunches('busy');
  const { stdout } = await shell(`
    ${GRANT_CAPABILITIES}; krgcapset -k $$ -e +SURVIVE; ${SIX_JOBS}; krgrun ${PRINT_NODE}
    ./busy 60000 0 < /dev/null > /dev/null &
    for try in $(seq 60); do krgadm why $! | grep -o 'is part of job' && break; sleep 0.5; done; kill $!`);
  expect(stdout).toBe(`${await expectedOutput()}n1\nis part of job\n`);
  expect(await countLaunches('busy')).toBe(before);
}, 120_000);

test('memory that never answers who reads it holds up nobody else', async () => {
  const hungFile = join(scratch.path, 'far');
  writeFileSync(hungFile, '');
  writeFileSync(
    join(scratch.path, 'hang.py'),
    `import ctypes, os
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
file = os.open('${hungFile}', os.O_RDONLY)
os.fstat(file) # the kernel asks for its size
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

test('krg-exec-watch is killed while commands are on their way: all run, and it is back', async () => {
  const capabilityHolder = lab.spawn('n1', ['bash', '-c', `${GRANT_CAPABILITIES}; sleep 300; true`]); // somebody has the capability
  const killedPid = await execMonitorPid();
  const running = shell(`${GRANT_CAPABILITIES}; echo begun >> begun; ${SIX_JOBS}`);
  await eventually(
    () => lab.exec('n1', ['cat', join(scratch.path, 'begun')]),
    ({ code }) => code === 0,
  );
  await lab.exec('n1', ['kill', '-9', killedPid]);
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await expectedOutput() });
  await eventually(execMonitorPid, (pid) => pid !== killedPid); // it is listed until the agent has heard of its end
  capabilityHolder.kill('SIGTERM');
}, 120_000);

test('krg-exec-watch that does not answer holds nobody for long', async () => {
  const running = shell(
    `${GRANT_CAPABILITIES}; for i in 1 2 3 4; do sleep 0.5; done; krgkill -0 $$ & kill -STOP $(pgrep -x krg-exec-watch); ${SIX_JOBS}`,
    100_000,
  ); // krgkill has the agent execute something meanwhile
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await expectedOutput() });
}, 150_000);

test('the agent is killed while commands are on their way: all run', async () => {
  const agent = (
    await lab.exec('n1', ['pgrep', '-o', '-f', '^[^ ]*/node .*dist/agent/main.js --config'])
  ).stdout.trim();
  const running = shell(`${GRANT_CAPABILITIES}; echo begun >> again; ${SIX_JOBS}`);
  await eventually(
    () => lab.exec('n1', ['cat', join(scratch.path, 'again')]),
    ({ code }) => code === 0,
  );
  await lab.exec('n1', ['kill', '-9', agent]);
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await expectedOutput() });
}, 120_000);

test('krgrun --home is no command that could go', async () => {
  const before = await countLaunches('busy');
  const done = await shell(
    `${GRANT_CAPABILITIES}; for i in 1 2 3; do krgrun --home ./busy 250 0 < /dev/null > /dev/null; done`,
  );
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(await countLaunches('busy')).toBe(before);
}, 120_000);
