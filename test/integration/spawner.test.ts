// Tests that programs started through krg-spawn behave like programs that the agent forks itself. krg-spawn
// is a small helper that avoids the cost of forking Node.js.
import { once } from 'node:events';
import fs, { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { startByFork, type StartProgram } from '../../agent/platform/linux/child-process';
import { Spawner } from '../../agent/platform/native/spawner';
import { scratchDirectory } from '../helpers/scratch';

const NATIVE_DIRECTORY = join(__dirname, '../../native/build');
const spawner = new Spawner(NATIVE_DIRECTORY);
afterAll(() => spawner.close());

const SPAWN_METHODS: readonly (readonly [string, StartProgram])[] = [
  ['krg-spawn', spawner.start],
  ['a fork', startByFork],
];

describe.each(SPAWN_METHODS)('started by %s', (_name, start) => {
  test('a program gets its arguments, its environment and the requested streams', async () => {
    const script = 'read -r line; echo "$line $1 $ADDED $PATH"; echo wrong >&2; readlink /proc/self/fd/2 >&2';
    const { stdin, stdout, stderr, ended } = await start('sh', ['-c', script, 'sh', 'ä b'], {
      streams: ['stdin', 'stdout', 'stderr'],
      environment: { ADDED: 'one' },
    });
    stdin.end('told\n');
    // When a child exits, Node.js discards the output of each stream that has no reader yet.
    const [output, errors] = await Promise.all([text(stdout), text(stderr)]);
    expect(output).toBe(`told ä b one ${process.env['PATH']}\n`);
    expect(errors).toMatch(/^wrong\n(pipe|socket):/);
    expect(await ended).toEqual({ code: 0, signal: null });
  });

  test('a program gets /dev/null for other streams, and its exit status is reported', async () => {
    const { stdout, ended } = await start('sh', ['-c', 'readlink /proc/self/fd/0 /proc/self/fd/2; exit 7'], {
      streams: ['stdout'],
    });
    expect(await text(stdout)).toBe('/dev/null\n/dev/null\n');
    expect(await ended).toEqual({ code: 7, signal: null });
  });

  test('a program can be killed, and the signal is reported', async () => {
    const { kill, ended } = await start('sleep', ['60'], {});
    kill('SIGTERM');
    expect(await ended).toEqual({ code: null, signal: 'SIGTERM' });
    kill('SIGTERM');
  });

  test("a program's stdin is closed when the program exits", async () => {
    const { stdin, ended } = await start('sh', ['-c', 'read -r _'], { streams: ['stdin'] });
    stdin.write('line\n');
    await ended;
    expect(stdin.destroyed).toBe(true);
  });

  test('a missing program fails with ENOENT', async () => {
    await expect(start('/nowhere', [], { streams: ['stdout'] })).rejects.toMatchObject({ code: 'ENOENT' });
  });

  test('a program gets its own session, with no signal blocked or ignored', async () => {
    const { stdout } = await start('cat', ['/proc/self/stat', '/proc/self/status'], {
      streams: ['stdout'],
      ownSession: true,
    });
    const output = await text(stdout);
    const [pid, , , , , session] = output.split(' ');
    expect(session).toBe(pid);
    expect(output).toMatch(/SigBlk:\t0+\nSigIgn:\t0+\n/);
  });
});

test('a program does not get a descriptor that krg-spawn has inherited by accident', async () => {
  const scratch = scratchDirectory();
  const wrapper = `#!/bin/sh\nexec ${join(NATIVE_DIRECTORY, 'krg-spawn')} 9</dev/urandom\n`;
  fs.writeFileSync(join(scratch.path, 'krg-spawn'), wrapper, { mode: 0o755 });
  const leaking = new Spawner(scratch.path);
  try {
    const script = 'readlink /proc/$PPID/fd/9; [ -e /proc/$$/fd/9 ] || echo closed';
    const { stdout } = await leaking.start('sh', ['-c', script], { streams: ['stdout'] });
    expect(await text(stdout)).toBe('/dev/urandom\nclosed\n');
  } finally {
    leaking.close();
    scratch.remove();
  }
});

test('keeps concurrent programs separate, and leaks no descriptors in krg-spawn', async () => {
  const numbers = Array.from({ length: 100 }, (_, index) => String(index));
  const output = await Promise.all(
    numbers.map(async (number) => {
      const { stdout } = await spawner.start('echo', [number], { streams: ['stdout'] });
      return text(stdout);
    }),
  );
  expect(output).toEqual(numbers.map((number) => `${number}\n`));
  const { stdout } = await spawner.start('sh', ['-c', 'ls /proc/$PPID/fd | wc -l'], { streams: ['stdout'] });
  // krg-spawn has its own descriptors, and briefly both ends of this program's pipe. A leak would add one
  // descriptor for each of the 100 programs.
  expect(Number(await text(stdout))).toBeLessThan(20);
});

test.each([
  ['long', Array.from({ length: 12 }, () => 'x'.repeat(100_000))],
  ['many', Array.from({ length: 70_000 }, () => 'x')],
])(
  'starts a program whose arguments are too %s for krg-spawn without affecting other programs',
  async (_label, args) => {
    const { stdout, ended } = await spawner.start('sh', ['-c', 'echo $PPID; sleep 0.5; exit 3'], {
      streams: ['stdout'],
    });
    const [spawnerPid] = (await once(stdout, 'data')) as [Buffer];
    const large = await spawner.start('sh', ['-c', 'echo $#', 'sh', ...args], { streams: ['stdout'] });
    expect(await text(large.stdout)).toBe(`${args.length}\n`);
    expect(await ended).toEqual({ code: 3, signal: null });
    expect(readFileSync(`/proc/${Number(spawnerPid)}/comm`, 'latin1')).toBe('krg-spawn\n');
  },
);

test('times out a start that hangs, and uses a new krg-spawn for the next program', async () => {
  const timedSpawner = new Spawner(join(__dirname, '../../native/build'), 30_000);
  const { stdout } = await timedSpawner.start('sh', ['-c', 'echo $PPID'], { streams: ['stdout'] });
  const spawnerPid = Number(await text(stdout));
  process.kill(spawnerPid, 'SIGSTOP'); // like an exec from an unresponsive disk
  jest.useFakeTimers({ doNotFake: ['setImmediate', 'nextTick'] });
  const hanging = timedSpawner.start('true', [], {});
  jest.advanceTimersByTime(30_000);
  jest.useRealTimers();
  await expect(hanging).rejects.toMatchObject({ code: 'ETIMEDOUT' });
  const next = await timedSpawner.start('sh', ['-c', 'echo $PPID'], { streams: ['stdout'] });
  expect(Number(await text(next.stdout))).not.toBe(spawnerPid);
  timedSpawner.close();
});

test('rejects an argument that contains a NUL instead of splitting the argument', async () => {
  await expect(
    spawner.start('env', ['a\0LD_PRELOAD=x'], { environment: { ADDED: 'one' } }),
  ).rejects.toMatchObject({ code: 'ERR_INVALID_ARG_VALUE' });
});

test('reports an error instead of empty output if the agent runs out of descriptors', async () => {
  const open = jest.spyOn(fs, 'openSync').mockImplementation(() => {
    throw Object.assign(new Error('EMFILE: too many open files'), { code: 'EMFILE' });
  });
  try {
    await expect(spawner.start('echo', ['told'], { streams: ['stdout'] })).rejects.toMatchObject({
      code: 'EMFILE',
    });
  } finally {
    open.mockRestore();
  }
});

test("keeps waiting for a dead krg-spawn's program while the agent is out of descriptors", async () => {
  // A second crash of the shared krg-spawn would cause a backoff, during which the next test would fork.
  const crashing = new Spawner(NATIVE_DIRECTORY);
  const { stdin, stdout, ended } = await crashing.start('sh', ['-c', 'echo $PPID; read -r _'], {
    streams: ['stdin', 'stdout'],
  });
  const [parent] = (await once(stdout, 'data')) as [Buffer];
  const open = jest.spyOn(fs, 'openSync');
  const polled = new Promise<void>((resolve) =>
    open.mockImplementation(() => {
      resolve();
      throw Object.assign(new Error('EMFILE: too many open files'), { code: 'EMFILE' });
    }),
  );
  process.kill(Number(parent), 'SIGKILL');
  await polled;
  open.mockRestore();
  stdin.end('\n');
  expect(await ended).toEqual({ code: null, signal: 'SIGKILL' });
});

test('lets a running program finish if krg-spawn is killed, and still starts the next program', async () => {
  const { stdin, stdout, ended } = await spawner.start('sh', ['-c', 'echo $PPID; read -r _; echo end'], {
    streams: ['stdin', 'stdout'],
  });
  const [first] = (await once(stdout, 'data')) as [Buffer];
  expect(readFileSync(`/proc/${Number(first)}/comm`, 'latin1')).toBe('krg-spawn\n');
  process.kill(Number(first), 'SIGKILL');
  stdin.end('\n');
  expect(await text(stdout)).toBe('end\n');
  expect(await ended).toEqual({ code: null, signal: 'SIGKILL' });
  const next = await spawner.start('sh', ['-c', 'cat /proc/$PPID/comm'], { streams: ['stdout'] });
  expect(await text(next.stdout)).toBe('krg-spawn\n');
});
