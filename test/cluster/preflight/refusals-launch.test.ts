// Tests two krgrun features that affect whether a program can migrate. A seccomp filter denies io_uring,
// which would prevent migration, and --lock keeps a program on its node.
import { chmodSync, rmSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import {
  compileFixture,
  migrateTo,
  scratchDirectory,
  locateProcess,
  untilExecuted,
} from '../../helpers/migration';
import { killFixture, refusalOf, startFixture } from '../../helpers/refusals';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';
import { RUN_HERE_HEX, runFrame } from '../../helpers/run-options';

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

test('denies io_uring to a program under krgrun before and after migration', async () => {
  const { pid, child } = await startFixture(lab, ['krgrun', fixture]);
  rmSync(fixture); // A program must stay migratable after its executable is deleted.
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
  ['root ran krgrun', ['krgrun', ...AS_USER]],
  ['the user passes --no-io-uring', [...AS_USER, 'krgrun', '--no-io-uring']],
])("denies io_uring to an ordinary user's program when %s", async (_when, prefix) => {
  chmodSync(scratch.path, 0o755);
  const { pid, child } = await startFixture(lab, [...prefix, fixture]);
  for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, pid, node);
  await lab.output('n1', ['kill', String(pid)]);
  expect(await child.result()).toMatchObject({
    code: 0,
    stdout: `ready ${pid}\nrings 0 none many other 0\n`,
  });
});

test('refuses a remote start while descriptors wait in an inherited socket', async () => {
  const script = `
import socket, subprocess, sys
ours, theirs = socket.socketpair()
socket.send_fds(ours, [b'x'], [1])
sys.exit(subprocess.call(['krgrun', '--node', 'n2', 'echo', 'started'], stdin=theirs))`;
  expect(await lab.exec('n1', ['python3', '-c', script])).toMatchObject({
    stdout: '',
    stderr: expect.stringContaining('[socket-queue-not-empty]') as string,
  });
});

test("rejects a user's false claim that another seccomp filter is krgrun's", async () => {
  const script = `
import ctypes, os, socket, struct
allow = ctypes.create_string_buffer(struct.pack('HBBI', 6, 0, 0, 0x7fff0000))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, struct.pack('HxxxxxxQ', 1, ctypes.addressof(allow))) == 0
agent = socket.socket(socket.AF_UNIX)
agent.connect('/run/krg/run.sock')
agent.send(bytes.fromhex('${runFrame({ connection: 9, filtered: true }).toString('hex')}'))
assert agent.recv(9).hex() == '${RUN_HERE_HEX}'
agent.close()
print('ready', os.getpid(), flush=True)
os.execvp('sleep', ['sleep', '600'])`;
  const impostor = await startFixture(lab, [...AS_USER, 'python3', '-c', script]);
  await lab.output('n1', ['sh', '-c', untilExecuted('sleep', impostor.pid)]);
  expect(await refusalOf(lab, impostor.pid)).toMatch(refusalText('seccomp-filter', impostor.pid));
  await killFixture(lab, impostor);
});

test('allows io_uring with --io-uring, and then refuses to migrate the program', async () => {
  const started = await startFixture(lab, ['krgrun', '--io-uring', fixture]);
  expect(await refusalOf(lab, started.pid)).toMatch(
    refusalText('uses-io-uring', /descriptor \d+/, 'krgrun --no-io-uring'),
  );
  await lab.output('n1', ['kill', String(started.pid)]);
  expect((await started.child.result()).stdout).toContain('rings 1 none few other 0\n');
});

test('migrates a Node.js program started from a shell under krgrun, even if its libuv would use io_uring', async () => {
  const script =
    "console.log('ready ' + process.pid); let i = 0; setInterval(() => { if (++i % 50 === 0) require('fs').promises.readFile('/etc/hostname'); }, 2)";
  const started = await startFixture(lab, ['krgrun', 'bash', '-c', 'krgrun node -e "$0"; true', script]);
  for (const node of ['n2', 'n1']) await migrateTo(lab, started.pid, node);
  expect(await locateProcess(lab, started.pid)).toBe('n1');
  await killFixture(lab, started);
});

test('refuses to migrate a locked process, or the tree that contains it, until the process is unlocked', async () => {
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

test('launches a program on a node and keeps it there with krgrun --node --lock', async () => {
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
