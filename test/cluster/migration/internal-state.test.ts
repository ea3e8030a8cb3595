// Tests that migration preserves the state inside a process tree: threads, registers, shared memory,
// descriptors, IPC objects and process relationships. Each fixture program continuously exercises and
// verifies one kind of state while it is migrated from node to node.
import { mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const FIXTURES_DIR = join(__dirname, '../../fixtures');
const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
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

// Migrates the process to n2, n3 and back to n1, and then sends the signal that makes the fixture print its
// result. The process is then on n1, so a warning of krgps about a slow node is irrelevant.
async function roundTrip(pid: number, signal = 'TERM', options = ''): Promise<void> {
  const script = `for node in n2 n3 n1; do migrate ${options} ${pid} $node || exit; done; krgps --no-headers -o node,nmigs -p ${pid} 2>/dev/null; kill -${signal} ${pid}`;
  expect(await lab.exec('n1', ['bash', '-c', script])).toMatchObject({
    stdout: expect.stringMatching(/^\s*n1 +3\n$/) as string,
    stderr: '',
  });
}

const freshDirectory = (): string => mkdtempSync(join(scratch.path, 'd-'));

test.each([
  ['threads: condition variable, futex, thread-local storage, robust mutex', 'threads', []],
  ['vector and x87 registers and the rounding mode', 'registers', []],
  ['shared memory: anonymous and memfd', 'memory', []],
  ['POSIX shared memory that was unlinked', 'memory', ['/inside-unlinked', 'unlinked']],
  ['POSIX shared memory with a name', 'memory', ['/inside-named']],
  ['epoll with eventfd, timerfd, signalfd, pipe and another epoll', 'events', []],
  ['a deleted file, two appenders, a shared offset, an open directory', 'files', [freshDirectory()]],
  ['unread bytes in pipes and sockets within the tree', 'messages', []],
  ['zombies, sessions, process groups, pidfd and vfork', 'family', []],
])('preserves %s', async (_name, fixture, args) => {
  const { running, pid } = await start([compileFixture(fixture, scratch.path), ...args]);
  await roundTrip(pid, 'TERM', fixture === 'files' ? '--force' : ''); // an open directory is no safe point
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n`, stderr: '' });
});

// CRIU sends all but one end of each pipe through a socket, which holds about 280 descriptors by default.
test('preserves hundreds of ends of one pipe, and hundreds of pipes whose read ends come first', async () => {
  const script = `
import fcntl, os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
def pipe():
    reader, writer = os.pipe(); moved = fcntl.fcntl(writer, fcntl.F_DUPFD, 700); os.close(writer)
    return reader, moved
pipes = [pipe() for _ in range(300)]; reader, writer = pipes[0]
pipes += [(os.open(f'/proc/self/fd/{reader}', os.O_RDONLY), writer) for _ in range(300)]
before = os.listdir('/proc/self/fd')
print('ready', flush=True); signal.sigwait([signal.SIGUSR1])
assert os.listdir('/proc/self/fd') == before
for reader, writer in pipes: os.write(writer, b'%d' % reader); assert int(os.read(reader, 9)) == reader`;
  const { running, pid } = await start([...AS_USER, '/usr/bin/python3', '-c', script]);
  await roundTrip(pid, 'USR1');
  expect(await running.result()).toMatchObject({ code: 0, stderr: '' });
});

// The parent restores the pipes and the child restores the pty. A socket queues 10 messages from other sockets.
test('restores two processes that send each other many descriptors', async () => {
  const script = `
import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
master, slave = os.openpty(); pipes = [os.pipe() for _ in range(20)]
if os.fork() == 0:
    os.close(slave); os._exit(any(os.read(reader, 1) != b'x' for reader, _ in pipes))
os.close(master)
slaves = [os.open(os.ttyname(slave), os.O_RDWR | os.O_NOCTTY) for _ in range(20)]; os.close(slave)
print('ready', flush=True); signal.sigwait([signal.SIGUSR1])
assert all(map(os.isatty, slaves))
for _, writer in pipes: os.write(writer, b'x')
assert os.wait()[1] == 0`;
  const { running, pid } = await start([...AS_USER, '/usr/bin/python3', '-c', script]);
  await roundTrip(pid, 'USR1');
  expect(await running.result()).toMatchObject({ code: 0, stderr: '' });
});

test('delivers inotify events after a migration', async () => {
  const directory = freshDirectory();
  const { running, pid } = await start([compileFixture('inotify', scratch.path), directory]);
  // Retry, because a migration is refused between the fixture's creating a file and reading the resulting
  // event.
  for (const node of ['n2', 'n3']) {
    const result = await eventually(
      () => lab.exec('n1', ['migrate', String(pid), node]),
      ({ stderr }) => !stderr.includes('inotify'),
    );
    expect(result).toMatchObject({ code: 0, stderr: '' });
  }
  // Create the files on n3, because the events of changes on other nodes arrive with a delay.
  const outside = ['outside.1', 'outside.2'].map((name) => join(directory, name));
  await lab.output('n1', ['krgrun', '--node', 'n3', 'touch', ...outside]);
  // Wait until the fixture must have read both events. The events are queued before the event for the file
  // that the fixture creates in its next round, and that creation changes the directory's mtime. Two changes
  // are needed, because the first may be only the removal of the previous round's file.
  const changedAt = (): Promise<bigint> => Promise.resolve(statSync(directory, { bigint: true }).mtimeNs);
  for (let changes = 0; changes < 2; changes++) {
    const before = await changedAt();
    await eventually(changedAt, (now) => now !== before);
  }
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\noutside 2\nok\n` });
});

test('preserves the numbers of inotify watches, IN_ONESHOT and IN_EXCL_UNLINK', async () => {
  const script = `
import ctypes, re, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
libc = ctypes.CDLL(None); flagged, plain = libc.inotify_init(), libc.inotify_init()
watch = lambda fd, path, flags: libc.inotify_add_watch(fd, path, 0x400 | flags) # IN_DELETE_SELF
paths = [b'${freshDirectory()}', b'${freshDirectory()}', b'${freshDirectory()}']
for path, flags in zip(paths, (0x80000000, 0x4000000, 0)): watch(flagged, path, flags); watch(plain, path, 0)
masks = lambda fd: sorted(re.findall('wd:([0-9a-f]+).* mask:([0-9a-f]+)', open(f'/proc/self/fdinfo/{fd}').read()))
before = masks(flagged), masks(plain)
print('ready', flush=True); signal.sigwait([signal.SIGUSR1])
assert (masks(flagged), masks(plain)) == before, masks(flagged)
assert watch(flagged, b'/', 0) == 4`;
  const { running, pid } = await start(['/usr/bin/python3', '-c', script]);
  await roundTrip(pid, 'USR1');
  expect(await running.result()).toMatchObject({ code: 0, stderr: '' });
});

test('keeps a one-shot watch that the reopening of its file would trigger', async () => {
  const script = `
import ctypes, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
libc = ctypes.CDLL(None); fd = libc.inotify_init(); file = open(b'${freshDirectory()}/file', 'w')
libc.inotify_add_watch(fd, file.name, 0x80000020) # IN_ONESHOT | IN_OPEN
print('ready', flush=True); signal.sigwait([signal.SIGUSR1])
assert 'wd:1' in open(f'/proc/self/fdinfo/{fd}').read()`;
  const { running, pid } = await start(['/usr/bin/python3', '-c', script]);
  await migrateTo(lab, pid, 'n2');
  await lab.output('n1', ['kill', '-USR1', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stderr: '' });
});

test('refuses to migrate a process with unread inotify events, so that none are lost', async () => {
  const directory = freshDirectory();
  const { running, pid } = await start([compileFixture('inotify', scratch.path), directory, 'later']);
  writeFileSync(join(directory, 'outside.1'), '');
  const refused = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  expect(refused).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('unread-inotify-events')) as string,
  });
  // krgps never freezes a process, so the preflight has found the events.
  expect(await lab.output('n1', ['krgps', '-o', 'cantmove', '-p', String(pid)])).toMatch(
    refusalText('unread-inotify-events'),
  );
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\noutside 1\nok\n` });
});

test('migrates System V IPC objects in a private IPC namespace', async () => {
  const fixture = compileFixture('sysv', scratch.path);
  const { running, pid } = await start(['krgrun', '--ipc', fixture]);
  const segments = async (): Promise<string> =>
    lab.output('n1', ['nsenter', '--target', String(pid), '--ipc', 'ipcs', '-m']);
  expect(await segments()).toContain('0x006b7267');
  await migrateTo(lab, pid, 'n2');
  // The deputy, the relay that keeps the PID on the home node, retains no segment.
  expect(await segments()).not.toContain('0x006b7267');
  await migrateTo(lab, pid, 'n3');
  await migrateTo(lab, pid, 'n1');
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n`, stderr: '' });
});

test("refuses to migrate a process that uses the node's System V IPC, and names the segment", async () => {
  const { running, pid } = await start([compileFixture('sysv', scratch.path)]);
  expect(await lab.exec('n1', ['migrate', String(pid), 'n2'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('uses-sysv-ipc', '/SYSV006b7267', 'krgrun --ipc')) as string,
  });
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n` });
});

test('preserves process attributes, except for coredump filter, autogroup and I/O priority', async () => {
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
  expect(changed).toEqual(['coredump_filter', 'autogroup', 'ioprio']);
  expect(code).toBe(0);
});

test("preserves each thread's timer slack and mitigations of speculation", async () => {
  const script = `
import ctypes, signal, threading
prctl = ctypes.CDLL(None).prctl
settings = lambda: [prctl(option, feature, 0, 0, 0) for option, feature in ((30, 0), (52, 0), (52, 1))]
def work():
    prctl(29, 7, 0, 0, 0); prctl(53, 1, 8, 0, 0); before = settings()
    print('ready', flush=True); signal.sigwait([signal.SIGUSR1]); print(settings() == before)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1]); before = settings()
thread = threading.Thread(target=work); thread.start(); thread.join(); print(settings() == before)`;
  const { running, pid } = await start([...AS_USER, '/usr/bin/python3', '-c', script]);
  await roundTrip(pid, 'USR1');
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nTrue\nTrue\n` });
});

test('migrates a tree with no_new_privs whose children start after the probe for Landlock', async () => {
  const script = `$| = 1; $SIG{USR1} = sub { $done = 1 }; print "ready\\n";
    until ($done) { fork or select(undef, undef, undef, 0.002), exit; wait }`;
  const { running, pid } = await start([...AS_USER, '--no-new-privs', 'perl', '-e', script]);
  await roundTrip(pid, 'USR1');
  expect(await running.result()).toMatchObject({ code: 0 });
});

test('preserves job control in a shell whose terminal is owned by a process in the same tree', async () => {
  const running = lab.spawn(
    'n1',
    ['bash', '-c', `echo $$; exec script -qfc 'bash --norc --noprofile -i' /dev/null`],
    { env: { ...process.env, PS1: '$ ', TERM: 'dumb', SHELL: '/bin/bash' } },
  ); // script(1) starts $SHELL
  const send = (text: string): void => void running.stdin.write(text);
  const pid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  send('echo sta"rted"\n');
  await running.waitForOutput(/started\r\n/);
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
  // Wait until sleep is in the foreground, because bash prints the job's name before handing over the
  // terminal.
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
