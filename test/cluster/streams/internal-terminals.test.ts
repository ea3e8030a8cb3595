// Tests pseudoterminals whose master side is held by a process of the migrating tree. All processes of the
// tree must keep these terminals, with their sessions, process groups and window sizes, on every node.
import type { Lab } from '../../helpers/lab';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText, refusalStderr } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;
let lastPid = 0;

beforeAll(async () => {
  lab = await sharedLab();
});

// Clean up even after a failure, so that the next test's terminal is /dev/pts/0 again.
afterEach(async () => {
  await lab.exec('n1', ['kill', '-9', String(lastPid)]);
  for (const node of ['n1', 'n2', 'n3']) await waitForNoTerminals(node);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function start(
  argv: readonly string[],
  readyPattern: RegExp,
): Promise<{ running: TestProcess; pid: number }> {
  // Remove SHELL from the environment. script(1) then runs its command through sh, so a bash in that command
  // is not the session leader.
  const { SHELL: _shell, ...env } = process.env;
  const running = lab.spawn('n1', ['bash', '-c', 'echo $$; exec "$@"', 'bash', ...argv], {
    env: { ...env, TERM: 'dumb' },
  });
  lastPid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  await running.waitForOutput(readyPattern);
  return { running, pid: lastPid };
}

const NESTED = ['script', '-qfc', 'bash --norc --noprofile -i; true', '/dev/null'];
const FORMAT = 'pid=,ppid=,pgid=,sid=,tpgid=,tty=,args=';

// Waits until no pseudoterminal is open on the node.
async function waitForNoTerminals(node: string): Promise<void> {
  await eventually(
    () => lab.output(node, ['ls', '/dev/pts']),
    (names) => names === 'ptmx',
  );
}

// Returns the ps rows of the descendants of `root`, with cluster-wide PIDs. On a node other than the home
// node n1, ps therefore runs in the PID namespace of the guests (the migrated processes).
async function listDescendants(node: string, root: number): Promise<string[]> {
  const guests =
    node === 'n1'
      ? []
      : ['nsenter', '--target', await lab.output(node, ['cat', '/run/krg/guest.pid']), '--mount', '--pid'];
  const rows = (await lab.output(node, [...guests, 'ps', '-eo', FORMAT]))
    .split('\n')
    .map((row) => row.trim().split(/\s+/));
  const found = new Set([String(root)]);
  for (const [pid = '', parent = ''] of rows) if (found.has(parent)) found.add(pid); // ps lists parents first
  return rows.filter(([pid]) => pid !== String(root) && found.has(pid ?? '')).map((row) => row.join(' '));
}

test('preserves sessions, groups, sizes, a detached process and an unopened slave in three modes', async () => {
  const { running, pid } = await start([compileFixture('terminals', scratch.path)], /ready\n/);
  for (const [node, mode] of [
    ['n2', 'copy'],
    ['n3', 'postcopy'],
    ['n2', 'auto'],
    ['n1', 'copy'],
  ] as const) {
    expect(await lab.exec('n1', ['migrate', '--mode', mode, String(pid), node])).toMatchObject({
      code: 0,
      stderr: '',
    });
  }
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n`, stderr: '' });
});

test('keeps unread output and input, a Ctrl-D and an unfinished line across a failed and two successful migrations', async () => {
  const script = `import fcntl, os, select, termios
master, slave = os.openpty(); os.write(slave, b'unread\\n'); select.select([master], [], [])
os.write(master, b'\\x04line\\x16\\r\\nunfinx')
while fcntl.ioctl(master, termios.FIONREAD, bytes(4))[0] < 24: pass # the output and the echo
print('ready', flush=True); input(); os.write(slave, b'later\\n'); os.write(master, b'\\x7fished\\n'); output = b''
while not output.endswith(b'ished\\r\\n'): output += os.read(master, 100)
print(output, *(select.select([slave], [], [], 10)[0] and os.read(slave, 100) for _ in range(3)))`;
  const { running, pid } = await start(['/usr/bin/python3', '-c', script], /ready\n/);
  await lab.output('n2', ['sh', '-c', 'echo fail > /run/krg/failpoints/target-paused']);
  const failed = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  await lab.output('n2', ['rm', '-f', '/run/krg/failpoints/target-paused']);
  expect(failed.stderr).toContain('failpoint target-paused');
  await migrateTo(lab, pid, 'n3');
  await waitForNoTerminals('n1');
  await migrateTo(lab, pid, 'n1');
  running.stdin.write('\n');
  const withoutKrg = await lab.output('n1', ['/usr/bin/python3', '-c', script], { stdin: '\n' });
  expect(withoutKrg).toContain("b'' b'line\\r\\n' b'unfinished\\n'");
  expect((await running.result()).stdout).toBe(`${pid}\n${withoutKrg}\n`);
});

// The outsider is an orphan of the tree. The outsider runs `use`, and exits together with the tree.
function startWithOutsider(use: string): ReturnType<typeof start> {
  const script = `import ctypes, fcntl, os, signal, termios
(master, slave), (done, doing), (alive, _) = os.openpty(), os.pipe(), os.pipe()
libc = ctypes.CDLL(None)
def become_user(): os.setgroups([]); os.setgid(51000); os.setuid(51000); libc.prctl(4, 1) # PR_SET_DUMPABLE
def acquire(): os.setsid(); fcntl.ioctl(slave, termios.TIOCSCTTY, 0)
def open_container_pty():
    assert libc.unshare(0x20000) == 0 and libc.mount(None, b'/', None, 0x44000, None) == 0 # MS_REC | MS_PRIVATE
    assert libc.mount(b'devpts', b'/dev/pts', b'devpts', 0, None) == 0
    libc.unlockpt(os.open('/dev/pts/ptmx', os.O_RDWR)); return os.open('/dev/pts/0', os.O_RDWR)
if os.fork() == 0:
    if os.fork() == 0:
        for fd in (0, 1, 2, master, _): os.close(fd)
        ${use}; os.write(doing, b'x'); os.read(alive, 1)
    os._exit(0)
os.wait(); os.close(doing); assert os.read(done, 1); os.close(done); os.close(alive)
os.fchown(slave, 51000, -1); become_user(); print('ready', flush=True); signal.pause()`;
  return start(['env', '-C', '/', '/usr/bin/python3', '-c', script], /ready\n/);
}

test.each([
  ['has the slave open', 'become_user()'],
  ['has the slave open as /dev/tty', "acquire(); os.open('/dev/tty', os.O_RDWR); os.close(slave)"],
  ["leads the slave's session", 'acquire(); os.close(slave)'],
])('refuses a tree with a master while an outside process %s', async (_, use) => {
  const { pid } = await startWithOutsider(use);
  const { stderr } = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  expect(stderr).toMatch(refusalText('pty-used-outside', '/dev/pts/0', /\d+ \(python3\)/));
});

test("ignores a container's pty with the same number", async () => {
  const { pid } = await startWithOutsider('os.close(slave); slave = open_container_pty(); acquire()');
  await migrateTo(lab, pid, 'n2');
});

test('leaves the tree unchanged and no terminal on the target after a failed migration', async () => {
  const { running, pid } = await start([compileFixture('terminals', scratch.path)], /ready\n/);
  const migrate = async (): Promise<string> => (await lab.exec('n1', ['migrate', String(pid), 'n2'])).stderr;
  await lab.output('n2', ['sh', '-c', 'echo fail > /run/krg/failpoints/target-paused']);
  expect(await migrate()).toContain('failpoint target-paused');
  await waitForNoTerminals('n2');
  await lab.output('n2', ['rm', '/run/krg/failpoints/target-paused']);
  // With this fault, the restore fails right after CRIU has created the root process of the tree.
  await lab.output('n2', ['sh', '-c', 'echo CRIU_FAULT=2 > /run/krg/failpoints/criu-restore']);
  expect(await migrate()).toMatch(refusalText('criu-restore-failed'));
  await waitForNoTerminals('n2');
  await lab.output('n2', ['rm', '/run/krg/failpoints/criu-restore']);
  expect(await migrate()).toBe('');
  await lab.exec('n1', ['kill', String(pid)]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nready\nok\n`, stderr: '' });
});

test('keeps job control for a shell that is not the session leader', async () => {
  const { running, pid } = await start(NESTED, /[#$] $/);
  const send = (text: string): void => void running.stdin.write(text);
  send('sleep 1000\n');
  await eventually(
    () => listDescendants('n1', pid),
    (rows) => rows.some((row) => row.endsWith(' sleep 1000')),
  );
  const before = await listDescendants('n1', pid);
  expect(before.map((row) => row.split(' ')[5])).toEqual(['pts/0', 'pts/0', 'pts/0']);
  await migrateTo(lab, pid, 'n2');
  expect(await listDescendants('n2', pid)).toEqual(before);
  await migrateTo(lab, pid, 'n3');
  expect(await listDescendants('n3', pid)).toEqual(before);
  send('\x1a');
  await running.waitForOutput(/\[1\]\+ {2}Stopped {17}sleep 1000/);
  send('bg; jobs -r; (exec 3</dev/tty) && echo op"ened"\n');
  await running.waitForOutput(/\[1\]\+ {2}Running.*opened\r\n/s);
  await migrateTo(lab, pid, 'n1');
  send('fg\n');
  await running.waitForOutput(/fg\r\nsleep 1000\r\n/);
  // bash prints the job's command before it hands the terminal to the job.
  const guests = [
    'nsenter',
    '--target',
    await lab.output('n1', ['cat', '/run/krg/guest.pid']),
    '--mount',
    '--pid',
  ];
  await eventually(
    () => lab.output('n1', [...guests, 'ps', '-o', 'stat=', '-C', 'sleep']),
    (state) => state.includes('+'),
  );
  send('\x03');
  send('echo "status $?"; exit 6\n');
  await running.waitForOutput(/status 130\r\n/);
  running.stdin.end();
  expect((await running.result()).code).toBe(0);
});

test('migrates a terminal whose foreground process group no longer exists', async () => {
  const { running, pid } = await start(
    ['script', '-qfc', 'bash --norc --noprofile -i; sleep 1000', '/dev/null'],
    /[#$] $/,
  );
  const shell = (await listDescendants('n1', pid)).find((row) => row.endsWith(' -i'))?.split(' ')[0] ?? '';
  await lab.output('n1', ['kill', '-9', shell]);
  await eventually(
    () => listDescendants('n1', pid),
    (rows) => rows.some((row) => / pts\/\d+ sleep 1000$/.test(row)),
  );
  const before = await listDescendants('n1', pid);
  expect(before.map((row) => row.split(' ')[4])).toEqual([shell, shell]);
  await migrateTo(lab, pid, 'n2');
  expect(await listDescendants('n2', pid)).toEqual(before);
  // Kill sleep, for which script(1) is waiting. Closing the input of script would not end sleep.
  await lab.output('n1', ['kill', before.at(-1)?.split(' ')[0] ?? '']);
  expect((await running.result()).code).toBe(0);
});

test("refuses a migration before freezing if the terminal's number is in use on the target", async () => {
  const { running, pid } = await start(NESTED, /[#$] $/);
  const other = lab.spawn('n3', ['script', '-qfc', 'sleep 1000', '/dev/null']);
  await eventually(
    () => lab.exec('n3', ['test', '-e', '/dev/pts/0']),
    ({ code }) => code === 0,
  );
  const state = `cut -d' ' -f22 /proc/${pid}/stat; tail -1 /proc/${pid}/cgroup`;
  const before = await lab.output('n1', ['sh', '-c', state]);
  expect(await lab.exec('n1', ['migrate', String(pid), 'n3'])).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(
      refusalStderr('migrate', 'shim-start-failed', 'n3', pid, '/dev/pts/0 is already in use'),
    ) as string,
  });
  expect(await lab.output('n1', ['sh', '-c', state])).toBe(before);
  await migrateTo(lab, pid, 'n2');
  expect(await lab.exec('n1', ['migrate', String(pid), 'n3'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('shim-start-failed', '/dev/pts/0 is already in use')) as string,
  });
  other.kill('SIGTERM');
  await other.result();
  await waitForNoTerminals('n3');
  await migrateTo(lab, pid, 'n3');
  expect(await listDescendants('n3', pid)).toHaveLength(2);
  running.stdin.write('exit\n');
  running.stdin.end();
  expect((await running.result()).code).toBe(0);
});
