// What a unit has inside itself goes with it: programs that do nothing else, moved from node to node while
// they are at it, check it.
import { mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const FIXTURES_DIR = join(__dirname, '../../fixtures');
const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function start(argv: readonly string[]): Promise<{ running: TestProcess; pid: number }> {
  const running = lab.spawn('n1', ['bash', '-c', 'echo $$; exec "$@"', 'bash', ...argv]);
  await running.waitForOutput(/ready\n/);
  return { running, pid: Number(running.stdout.split('\n')[0]) };
}

// To n2, n3 and home at one go, and then the signal that makes it tell.
async function roundTrip(pid: number, signal = 'TERM'): Promise<void> {
  const script = `for node in n2 n3 n1; do migrate ${pid} $node || exit; done; krgps --no-headers -o node,nmigs -p ${pid}; kill -${signal} ${pid}`;
  expect(await lab.exec('n1', ['bash', '-c', script])).toMatchObject({
    stdout: expect.stringMatching(/^\s*n1 +3\n$/) as string,
    stderr: '',
  });
}

const freshDirectory = (): string => mkdtempSync(join(scratch.path, 'd-'));

test.each([
  ['threads: condition, futex, thread-local memory, robust mutex', 'threads', []],
  ['vector and x87 registers, how sums are rounded', 'registers', []],
  ['shared memory: anonymous and memfd', 'memory', []],
  ['POSIX shared memory that was unlinked', 'memory', ['/inside-unlinked', 'unlinked']],
  ['POSIX shared memory with a name', 'memory', ['/inside-named']],
  ['epoll with eventfd, timerfd, signalfd, pipe and another epoll', 'events', []],
  ['a deleted file, appends of two members, a shared offset, a directory', 'files', [freshDirectory()]],
  ['unread bytes in pipes and sockets among members', 'messages', []],
  ['descriptors on their way through a socket', 'messages', ['rights']],
  ['zombie, session, process groups, pidfd, vfork', 'family', []],
])('%s', async (_name, fixture, args) => {
  const { running, pid } = await start([compileFixture(fixture, scratch.path), ...args]);
  await roundTrip(pid);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n`, stderr: '' });
});

test('inotify: events after the move arrive', async () => {
  const directory = freshDirectory();
  const { running, pid } = await start([compileFixture('inotify', scratch.path), directory]);
  // Between making a file and reading of it a move is refused: "try again when it has".
  for (const node of ['n2', 'n3']) {
    const result = await eventually(
      () => lab.exec('n1', ['migrate', String(pid), node]),
      ({ stderr }) => !stderr.includes('inotify'),
    );
    expect(result).toMatchObject({ code: 0, stderr: '' });
  }
  // what is changed at home it does not hear of
  const outside = ['outside.1', 'outside.2'].map((name) => join(directory, name));
  await lab.output('n1', ['krgrun', '--node', 'n3', 'touch', ...outside]);
  // It hears of both before it can end: they come before what it makes itself in the next round, which the
  // directory's time tells of; the first change may be that it removes what it made in the round before.
  const changedAt = (): Promise<bigint> => Promise.resolve(statSync(directory, { bigint: true }).mtimeNs);
  for (let changes = 0; changes < 2; changes++) {
    const before = await changedAt();
    await eventually(changedAt, (now) => now !== before);
  }
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\noutside 2\nok\n` });
});

test('inotify: a move does not lose events that were not read yet', async () => {
  const directory = freshDirectory();
  const { running, pid } = await start([compileFixture('inotify', scratch.path), directory, 'later']);
  writeFileSync(join(directory, 'outside.1'), '');
  const refused = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('unread-inotify-events')) as string,
  });
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\noutside 1\nok\n` });
});

test('System V IPC in a namespace of its own', async () => {
  const fixture = compileFixture('sysv', scratch.path);
  const { running, pid } = await start(['krgrun', '--ipc', fixture]);
  const segments = async (): Promise<string> =>
    lab.output('n1', ['nsenter', '--target', String(pid), '--ipc', 'ipcs', '-m']);
  expect(await segments()).toContain('0x006b7267');
  await migrateTo(lab, pid, 'n2');
  expect(await segments()).not.toContain('0x006b7267'); // nothing of it stays behind with the deputy
  await migrateTo(lab, pid, 'n3');
  await migrateTo(lab, pid, 'n1');
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n`, stderr: '' });
});

test('System V IPC of the node keeps a program there, and is named', async () => {
  const { running, pid } = await start([compileFixture('sysv', scratch.path)]);
  expect(await lab.exec('n1', ['migrate', String(pid), 'n2'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('uses-sysv-ipc', '/SYSV006b7267', 'krgrun --ipc')) as string,
  });
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n` });
});

test('what the kernel keeps of a process is kept, except for four things', async () => {
  const { running, pid } = await start([
    '/usr/bin/python3',
    join(FIXTURES_DIR, 'attributes.py'),
    scratch.path,
  ]);
  await roundTrip(pid, 'USR1');
  const { code, stdout } = await running.result();
  const changed = stdout
    .split('\n')
    .filter((line) => line.startsWith('- '))
    .map((line) => line.slice(2).split(':')[0]);
  expect(changed).toEqual(['coredump_filter', 'autogroup', 'timerslack_ns', 'timerslack', 'ioprio']);
  expect(code).toBe(0);
});

test('a shell with job control on a terminal that a member owns', async () => {
  const running = lab.spawn(
    'n1',
    ['bash', '-c', `echo $$; exec script -qfc 'bash --norc --noprofile -i' /dev/null`],
    { env: { ...process.env, PS1: '$ ', TERM: 'dumb', SHELL: '/bin/bash' } },
  ); // script starts $SHELL
  const send = (text: string): void => void running.stdin.write(text);
  const pid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  send('echo be"gun"\n');
  await running.waitForOutput(/begun\r\n/);
  await migrateTo(lab, pid, 'n2');
  send('sleep 1000\n');
  await eventually(
    () => lab.exec('n1', ['krgps', '--no-headers', '-o', 'node,args']),
    ({ stdout }) => /n2 sleep 1000/.test(stdout),
  );
  await migrateTo(lab, pid, 'n3');
  send('\x1a');
  await running.waitForOutput(/\[1\]\+ {2}Stopped {17}sleep 1000/);
  send('bg; jobs -r; echo li"sted"\n');
  await running.waitForOutput(/\[1\]\+ {2}Running.*listed\r\n/s);
  await migrateTo(lab, pid, 'n1');
  send('fg\n');
  await running.waitForOutput(/fg\r\nsleep 1000\r\n/);
  // the shell says so before it gives the terminal away
  await eventually(
    () => lab.exec('n1', ['ps', '-eo', 'stat,args']),
    ({ stdout }) => /^\S+\+ +sleep 1000$/m.test(stdout),
  );
  send('\x03');
  send('echo "status $?"; exit 6\n');
  await running.waitForOutput(/status 130\r\n/);
  running.stdin.end();
  expect((await running.result()).code).toBe(0);
});
