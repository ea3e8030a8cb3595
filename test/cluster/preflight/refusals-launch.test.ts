// What krgrun does so that a program can move, or so that it does not: the filter against io_uring, and the
// lock.
import { chmodSync, rmSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { compileFixture, migrateTo, scratchDirectory, locateProcess } from '../../helpers/migration';
import { killFixture, refusalOf, startFixture } from '../../helpers/refusals';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;
let fixture: string;

beforeAll(async () => {
  fixture = compileFixture('uring-fallback', scratch.path);
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('a program under krgrun gets no io_uring, before and after it moved, and moves', async () => {
  const { pid, child } = await startFixture(lab, ['krgrun', fixture]);
  rmSync(fixture); // a program may lose its file while it runs, and moves on all the same
  for (const node of ['n2', 'n1', 'n2']) await migrateTo(lab, pid, node);
  await lab.output('n1', ['kill', String(pid)]);
  expect(await child.result()).toMatchObject({
    code: 0,
    stdout: `ready ${pid}\nrings 0 none many other 0\n`,
  });
  fixture = compileFixture('uring-fallback', scratch.path);
});

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];

test.each([
  ['root has given it', ['krgrun', ...AS_USER]],
  ['he wants it', [...AS_USER, 'krgrun', '--no-io-uring']],
])('nor does the program of a user when %s', async (_when, prefix) => {
  chmodSync(scratch.path, 0o755);
  const { pid, child } = await startFixture(lab, [...prefix, fixture]);
  for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, pid, node);
  await lab.output('n1', ['kill', String(pid)]);
  expect(await child.result()).toMatchObject({
    code: 0,
    stdout: `ready ${pid}\nrings 0 none many other 0\n`,
  });
});

test('whoever says that another filter is that one is not believed', async () => {
  const script = `
import ctypes, os, socket, struct
allow = ctypes.create_string_buffer(struct.pack('HBBI', 6, 0, 0, 0x7fff0000))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, struct.pack('HxxxxxxQ', 1, ctypes.addressof(allow))) == 0
agent = socket.socket(socket.AF_UNIX)
agent.connect('/run/krg/run.sock')
agent.send(b'run pid=%d fd=9 lock=0 filter=1 placement=home\\n' % os.getpid())
assert agent.recv(9) == b'ok\\n'
agent.close()
print('ready', os.getpid(), flush=True)
os.execvp('sleep', ['sleep', '600'])`;
  const impostor = await startFixture(lab, [...AS_USER, 'python3', '-c', script]);
  expect(await refusalOf(lab, impostor.pid)).toMatch(refusalText('seccomp-filter', impostor.pid));
  await killFixture(lab, impostor);
});

test('with --io-uring it has one, and cannot move', async () => {
  const started = await startFixture(lab, ['krgrun', '--io-uring', fixture]);
  expect(await refusalOf(lab, started.pid)).toMatch(
    refusalText('uses-io-uring', /descriptor \d+/, 'krgrun --no-io-uring'),
  );
  await lab.output('n1', ['kill', String(started.pid)]);
  expect((await started.child.result()).stdout).toContain('rings 1 none few other 0\n');
});

test('a Node program under krgrun moves, whatever its libuv does; so does what a shell under krgrun starts', async () => {
  const script =
    "console.log('ready ' + process.pid); let i = 0; setInterval(() => { if (++i % 50 === 0) require('fs').promises.readFile('/etc/hostname'); }, 2)";
  const started = await startFixture(lab, ['krgrun', 'bash', '-c', 'krgrun node -e "$0"; true', script]);
  for (const node of ['n2', 'n1']) await migrateTo(lab, started.pid, node);
  expect(await locateProcess(lab, started.pid)).toBe('n1');
  await killFixture(lab, started);
});

test('a locked process stays until it is unlocked, and so does what it belongs to', async () => {
  const started = await startFixture(lab, [
    'bash',
    '-c',
    `krgrun --lock sleep 600 & echo $! > ${scratch.path}/locked; echo ready $$; wait`,
  ]);
  const locked = Number(
    await lab.output('n1', [
      'bash',
      '-c',
      `until grep -qx sleep /proc/$(cat ${scratch.path}/locked)/comm; do :; done; cat ${scratch.path}/locked`,
    ]),
  );
  const unlock = `krgcapset --unlock --pid ${locked}`;
  expect(await refusalOf(lab, locked)).toMatch(refusalText('locked-by-user', unlock));
  expect(await refusalOf(lab, started.pid)).toMatch(
    refusalText('locked-by-user', `child ${locked} (sleep)`, unlock),
  );
  await lab.output('n1', ['krgcapset', '--unlock', '--pid', String(locked)]);
  await migrateTo(lab, started.pid, 'n2');
  await killFixture(lab, started);
});

test('krgrun --node --lock begins there and stays there', async () => {
  const { pid, child } = await startFixture(lab, [
    'krgrun',
    '--node',
    'n2',
    '--lock',
    'bash',
    '-c',
    'echo ready $$; exec sleep 600',
  ]);
  const refused = await lab.exec('n1', ['migrate', String(pid), 'home']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('locked-by-user', `krgcapset --unlock --pid ${pid}`)) as string,
  });
  expect(await locateProcess(lab, pid)).toBe('n2');
  await lab.output('n1', ['krgcapset', '-u', '-k', String(pid)]);
  await migrateTo(lab, pid, 'home');
  await lab.output('n1', ['krgcapset', '-l', '-k', String(pid)]);
  expect((await lab.exec('n1', ['migrate', String(pid), 'n2'])).stderr).toMatch(
    refusalText('locked-by-user'),
  );
  await killFixture(lab, { pid, child });
});
