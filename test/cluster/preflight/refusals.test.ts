// Tests that `migrate` refuses a process that cannot be migrated, gives the reason before anything is frozen,
// and leaves the process running untouched.
import type { Lab } from '../../helpers/lab';
import { compileFixture, eventually, scratchDirectory, locateProcess } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface Case {
  readonly name: string;
  readonly script: string;
  readonly message: RegExp;
}

// Builds a script whose descriptors lead to a process outside the migrating process tree. The Python code
// `make` creates pairs of descriptors. An orphaned grandchild runs `keep` to close all but the far ends, and
// the main process runs `drop` to close its copies of the far ends.
const withOrphan = (make: string, keep: string, drop: string): string => `exec python3 -c "
import os, pty, socket, time
${make}
closed, closing = os.pipe()
if os.fork() == 0:
    if os.fork() == 0:
        for fd in (0, 1, 2): os.close(fd)
        ${keep}
        os.close(closed), os.close(closing)
        time.sleep(30)
    os._exit(0)
os.wait()
os.close(closing), os.read(closed, 1), os.close(closed) # waits for the orphan to close its descriptors
${drop}
print('ready', flush=True)
time.sleep(60)"`;
const socketPairScript = (type: string): string =>
  withOrphan(`a, b = socket.socketpair(socket.AF_UNIX, socket.SOCK_${type})`, 'a.close()', 'b.close()');
const TERMINALS = withOrphan(
  '(m, s), (n, t) = pty.openpty(), pty.openpty()',
  'os.close(s), os.close(t)',
  'os.close(m), os.close(n)',
);

const cases: readonly Case[] = [
  {
    name: 'an io_uring',
    script: '$FIXTURE',
    message: refusalText('uses-io-uring'),
  },
  {
    name: 'a device',
    script: 'exec 5</dev/fuse; echo ready; exec sleep 60',
    message: refusalText('device-open', '/dev/fuse'),
  },
  {
    name: 'a datagram socket to another process',
    script: socketPairScript('DGRAM'),
    message: refusalText('external-packet-socket', 'Unix datagram socket'),
  },
  {
    name: 'a seqpacket socket to another process',
    script: socketPairScript('SEQPACKET'),
    message: refusalText('external-packet-socket', 'Unix seqpacket socket'),
  },
  {
    name: 'a Unix socket that is bound but does not listen yet',
    script: `cd ${scratch.path}; exec python3 -c "
import socket, time
server = socket.socket(socket.AF_UNIX); server.bind('bound')
print('ready', flush=True)
time.sleep(60)"`,
    message: refusalText('socket-not-migratable', 'a Unix socket bound to bound'),
  },
  {
    name: 'a TCP port that is bound as a lock, unlike the port of a failed connection',
    script: `exec python3 -c "
import os, socket, time
lock, failed = socket.socket(), socket.socket()
lock.bind(('127.0.0.1', 0)); os.dup2(lock.fileno(), 20); failed.connect_ex(lock.getsockname()); lock.close()
print('ready', flush=True)
time.sleep(60)"`,
    message: refusalText('socket-not-migratable', 'non-listening TCP socket open (descriptor 20)'),
  },
  {
    name: 'two terminals',
    script: TERMINALS,
    message: refusalText('multiple-terminals', /\/dev\/pts\/\d+/, /\/dev\/pts\/\d+/),
  },
];

test.each(cases)(
  'refuses a process with $name, exits with status 1, and shows the same reason in krgps',
  async ({ script, message }) => {
    const fixture = compileFixture('io-uring', scratch.path);
    const child = lab.spawn('n1', [
      'bash',
      '-c',
      `echo $$; exec bash -c '${script.replace('$FIXTURE', fixture).replaceAll("'", `'\\''`)}'`,
    ]);
    const pid = Number(
      (
        await eventually(
          () => Promise.resolve(child.stdout),
          (text) => text.includes('ready'),
        )
      ).split('\n')[0],
    );
    const before = await readStartTimeAndCgroup(pid);
    const refused = await lab.exec('n1', ['migrate', String(pid), 'n2']);
    expect(refused.code).toBe(1);
    expect(refused.stderr).toMatch(message);
    const output = await lab.exec('n1', ['krgps', '--no-headers', '-o', 'cantmove', '-p', String(pid)]);
    expect(refused.stderr).toContain(output.stdout.trim());
    expect(await locateProcess(lab, pid)).toBe('n1');
    expect(await readStartTimeAndCgroup(pid)).toBe(before);
    child.kill('SIGTERM');
    await child.result();
  },
);

test('refuses a traced process and names the tracer', async () => {
  const child = lab.spawn('n1', ['strace', '-qq', '-o', '/dev/null', 'sleep', '61']);
  const pid = Number(
    await eventually(
      async () => (await lab.exec('n1', ['pgrep', '-fx', 'sleep 61'])).stdout.trim(),
      (text) => /^\d+$/.test(text),
    ),
  );
  const refused = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  expect(refused).toMatchObject({ code: 1 });
  expect(refused.stderr).toMatch(refusalText('being-traced', /\d+ \(strace\)/));
  await lab.exec('n1', ['kill', String(pid)]);
  await child.result();
});

test.each([
  [['migrate', '1', 'n2'], 1, refusalText('started-before-krg', 1)],
  [['migrate', '98300', 'n2'], 1, refusalText('process-not-on-node', 98300)],
  [['migrate', '98300', 'n9'], 1, refusalText('unknown-node-name', '"n9"', '1 (n1), 2 (n2)')],
  [['migrate', 'x', 'n2'], 2, /migrate: /],
  [['migrate', '98300'], 2, /migrate: /],
])('rejects %j with a one-line error', async (argv, code, message) => {
  const refused = await lab.exec('n1', argv);
  expect(refused.code).toBe(code);
  expect(refused.stderr).toMatch(message);
  expect(refused.stderr.trim().split('\n')).toHaveLength(1);
});

// Returns the start time and the cgroup of a process on n1. Both stay unchanged if no migration was
// attempted.
async function readStartTimeAndCgroup(pid: number): Promise<string> {
  const output = await lab.exec('n1', [
    'bash',
    '-c',
    `cut -d' ' -f22 /proc/${pid}/stat; tail -1 /proc/${pid}/cgroup`,
  ]);
  return output.stdout;
}
