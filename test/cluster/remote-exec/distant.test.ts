// DISTANT_FORK: ordinary commands of a shell are born where a CPU is free, and nobody notices; what is short
// stays; whoever dies, every command runs.
import { chmodSync, copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, rightsOf } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import { compileVictim, eventually, PLACE, scratchDirectory } from '../../helpers/migration';
import { askAgent } from '../../helpers/node-client';
import type { CommandResult, Running } from '../../helpers/running';

const scratch = scratchDirectory();
const INHERITED = join(__dirname, '../../victims/inherited.py');
const GIVE = 'krgcapset -d +CAN_MIGRATE,DISTANT_FORK';
let lab: Lab;
let busy: string;
const load: Running[] = [];

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  busy = compileVictim('busy', scratch.path);
  lab = await startLab({ nodes: 2, balance: true });
  for (let count = 0; count < 2; count++) load.push(lab.spawn('n1', ['sh', '-c', 'while :; do :; done']));
  await eventually(
    async () => (await shell(`krgrun ${PLACE}`)).stdout,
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
async function births(comm: string): Promise<number> {
  const log = await askAgent(lab, 'n1', (agent) => agent.log({ last: 0 }));
  if (!log.ok) throw new Error(log.error.sentence);
  return log.value.entries.filter(({ kind, text }) => kind === 'birth' && text.includes(`(${comm})`)).length;
}

/** Lets n1 learn that a program of that name computes for long: runs it until one is born elsewhere. */
async function teach(command: string, comm: string): Promise<void> {
  const before = await births(comm);
  await eventually(
    async () => (await shell(`${GIVE}; ${command}; true`), await births(comm)),
    (count) => count > before,
    60_000,
  );
}

/**
 * Runs a script until all `count` programs of that name in it are born elsewhere: who is not answered within
 * a second begins at home. Each time it has to end as `home` did.
 */
async function allBorn(script: string, comm: string, count: number, home: CommandResult): Promise<void> {
  await eventually(
    async () => {
      const before = await births(comm);
      expect(await shell(`${GIVE}; ${script}`)).toEqual(home);
      return (await births(comm)) - before;
    },
    (born) => born === count,
  );
}

/** Six at once, each with a pipe before it, a file behind it and a status of its own. */
const SIX =
  'for i in 1 2 3 4 5 6; do (seq $i | ./busy 250 $i > out.$i; echo $i ${PIPESTATUS[1]} $(md5sum < out.$i) >> ended) & done; wait; sort ended; rm ended out.*';

async function right(): Promise<string> {
  return (
    await lab.exec('n2', ['bash', '-c', 'for i in 1 2 3 4 5 6; do echo $i $i $(seq $i | md5sum); done'])
  ).stdout;
}

test('commands of a shell with it are born on the node that is free; pipes, files and statuses are theirs', async () => {
  await teach('./busy 400 0 < /dev/null', 'busy');
  const before = await births('busy');
  expect(await shell(`${GIVE}; ${SIX}`)).toMatchObject({ code: 0, stderr: '', stdout: await right() });
  expect(await births('busy')).toBeGreaterThan(before);
}, 120_000);

test('what make 4.4 starts is, though all of it may take part in its job server', async () => {
  await teach('MAKEFLAGS="-j6 --jobserver-auth=fifo:/tmp/GMfifo1" ./busy 400 0 < /dev/null', 'busy');
}, 120_000);

test('what lives for milliseconds stays', async () => {
  const before = await births('date');
  expect(
    (await shell(`${GIVE}; for i in $(seq 30); do date > /dev/null || echo failed; done; echo done`)).stdout,
  ).toBe('done\n');
  expect(await births('date')).toBe(before);
});

test('everything a program inherits is as at home', async () => {
  mkdirSync(join(scratch.path, 'same'), { recursive: true });
  writeFileSync(join(scratch.path, 'same/inherited.py'), 'sum(range(100_000_000))\n');
  await teach('/usr/bin/python3 same/inherited.py', 'python3');
  const look = `/usr/bin/python3 ${INHERITED} a 'b  c' 2>&1 5< ${busy} 8>> added < /dev/null | cat`;
  await allBorn(look, 'python3', 1, await shell(look));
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
  await teach('./tool warm', 'tool');
  const call = "./tool one 'two  three'; PATH=$PATH:.; tool four five; echo $?";
  await allBorn(call, 'tool', 2, await shell(call));
  const renamed = `(exec -a funny ./named -e 'for (1..$ENV{LOOPS}) {} open(F, "/proc/self/cmdline"); print "$^X ", join(" ", @ARGV, <F>), "\\n"; exit 9' a b); echo $?`;
  await teach(`export LOOPS=40000000; ${renamed}`, 'named'); // a birth is dear on a busy node, and must pay
  expect(await shell(`${GIVE}; ${renamed}`)).toMatchObject({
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
  const made = async (): Promise<number> => (await births('busy')) + (await births('sh'));
  const before = await made();
  let workMs = 125; // on a busy machine a birth costs more than these compute at first
  await eventually(
    async () => {
      workMs *= 2;
      expect(
        await shell(
          `cd made; ${rightsOf(ATTACKER).join(' ')} krgrun make -s -j6 MS=${workMs} && cat made.* | md5sum; for i in 1 2 3 4 5 6; do cat Makefile; done | md5sum; rm made.*`,
        ),
      ).toMatchObject({ code: 0, stderr: '', stdout: expect.stringMatching(/^(\S+  -\n)\1$/) as string });
      return made();
    },
    (count) => count > before,
    60_000,
  );
  expect(await births('make')).toBe(0);
}, 120_000);

// While some of it ran elsewhere it could not be saved.
test('what a job starts is neither born elsewhere nor moved by itself', async () => {
  await teach('./busy 400 0 < /dev/null', 'busy');
  const before = await births('busy');
  const { stdout } = await shell(`
    ${GIVE}; krgcapset -k $$ -e +SURVIVE; ${SIX}; krgrun ${PLACE}
    ./busy 60000 0 < /dev/null > /dev/null &
    for try in $(seq 60); do krgadm why $! | grep -o 'saved as one with' && break; sleep 0.5; done; kill $!`);
  expect(stdout).toBe(`${await right()}n1\nsaved as one with\n`);
  expect(await births('busy')).toBe(before);
}, 120_000);

test('memory that never answers who reads it holds up nobody else', async () => {
  const far = join(scratch.path, 'far');
  writeFileSync(far, '');
  writeFileSync(
    join(scratch.path, 'hang.py'),
    `import ctypes, os
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
file = os.open('${far}', os.O_RDONLY)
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
    compileVictim('silent-fs', scratch.path),
    far,
  ]);
  const [, pid = ''] = await server.printed(/^(\d+)\nready$/m);
  const hanging = lab.spawn(
    'n1',
    [...rightsOf(ATTACKER), 'krgrun', '--home', '/usr/bin/python3', join(scratch.path, 'hang.py')],
    { cwd: '/' },
  );
  await hanging.printed(/^(hangs)$/m);
  const watcher = await helper();
  await lab.output('n1', ['kill', '-STOP', pid]);
  hanging.stdin.write('\n');
  expect(await shell(`${GIVE}; sleep 3; ${SIX}`)).toMatchObject({
    code: 0,
    stderr: '',
    stdout: await right(),
  });
  expect(await helper()).toBe(watcher);
  await lab.output('n1', ['kill', '-KILL', pid]);
  hanging.kill('SIGKILL');
  await lab.output('n1', ['umount', '--lazy', far]);
}, 120_000);

async function helper(): Promise<string> {
  return await eventually(
    async () => (await lab.exec('n1', ['pgrep', '-x', 'krg-exec'])).stdout.trim(),
    (pid) => pid !== '',
  );
}

test('krg-exec is killed while commands are on their way: all run, and it is back', async () => {
  const keeper = lab.spawn('n1', ['bash', '-c', `${GIVE}; sleep 300; true`]); // somebody has the capability
  const victim = await helper();
  const running = shell(`${GIVE}; echo begun >> begun; ${SIX}`);
  await eventually(
    () => lab.exec('n1', ['cat', join(scratch.path, 'begun')]),
    ({ code }) => code === 0,
  );
  await lab.exec('n1', ['kill', '-9', victim]);
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await right() });
  await eventually(helper, (pid) => pid !== victim); // it is listed until the agent has heard of its end
  keeper.kill('SIGTERM');
}, 120_000);

test('krg-exec that does not answer holds nobody for long', async () => {
  const running = shell(
    `${GIVE}; for i in 1 2 3 4; do sleep 0.5; done; krgkill -0 $$ & kill -STOP $(pgrep -x krg-exec); ${SIX}`,
    100_000,
  ); // krgkill has the agent execute something meanwhile
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await right() });
}, 150_000);

test('the agent is killed while commands are on their way: all run', async () => {
  const agent = (
    await lab.exec('n1', ['pgrep', '-o', '-f', '^[^ ]*/node .*dist/agent/main.js --config'])
  ).stdout.trim();
  const running = shell(`${GIVE}; echo begun >> again; ${SIX}`);
  await eventually(
    () => lab.exec('n1', ['cat', join(scratch.path, 'again')]),
    ({ code }) => code === 0,
  );
  await lab.exec('n1', ['kill', '-9', agent]);
  expect(await running).toMatchObject({ code: 0, stderr: '', stdout: await right() });
}, 120_000);

test('krgrun --home is no command that could go', async () => {
  const before = await births('busy');
  const done = await shell(
    `${GIVE}; for i in 1 2 3; do krgrun --home ./busy 250 0 < /dev/null > /dev/null; done`,
  );
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(await births('busy')).toBe(before);
}, 120_000);
