// Tests that the short-lived C helpers drop their capabilities and install a system call allowlist before they
// act on a user's input, and that the allowlists suffice. The evidence is the output of strace(1). Also tests
// the deny list that krgrun installs.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CONTROL_GID } from '../../agent/platform/native/peer-credentials';
import { encodeRequest } from '../../agent/platform/linux/helper-calls';
import type { CommandName, RequestOf } from '../../agent/platform/native/user-file-commands';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { scratchDirectory } from '../helpers/scratch';
import { commandInput, rootProcess } from '../helpers/user-files';

const scratch = scratchDirectory();
const directory = scratch.path;
const [file, trace] = [`${directory}/data`, `${directory}/trace`];
const PROXY = `krg-test-proxy-${process.pid}`.padEnd(107, '.');
// Holds a UDP socket as descriptor 3 and a TCP socket as 4, and hangs up on every connection to PROXY.
const HOLDER = `import os, socket
udp, tcp, proxy = socket.socket(type=socket.SOCK_DGRAM), socket.socket(), socket.socket(socket.AF_UNIX)
os.setegid(${CONTROL_GID}); proxy.bind('\\0${PROXY}'); proxy.listen(); os.setegid(0); print(flush=True)
while True: proxy.accept()[0].close()`;
const holder = spawn('python3', ['-c', HOLDER]);
const sandboxHolder = rootProcess(holder.pid);
const [udp, tcp] = [
  { process: sandboxHolder, fd: 3 },
  { process: sandboxHolder, fd: 4 },
];

writeFileSync(file, 'contents');

beforeAll(async () => {
  await once(holder.stdout, 'data');
});

afterAll(() => {
  holder.kill();
  scratch.remove();
});

/** Runs a helper, and returns its system calls from the last change of its capabilities on. */
function confinedCalls(program: string, args: readonly string[], input?: Buffer): string {
  const isPrefetch = args[0] === 'prefetch';
  spawnSync(
    'strace',
    [...(isPrefetch ? ['-f'] : []), '-s99', '-o', trace, join(NATIVE_DIRECTORY, program), ...args],
    {
      input: input ?? '\x01\0\0\0?', // the latter is a request for CRIU
      stdio: ['pipe', 'pipe', 'pipe', 'pipe'],
      env: { ...process.env, ASAN_OPTIONS: 'detect_leaks=0' }, // the leak check uses ptrace itself
    },
  );
  const calls = readFileSync(trace, 'utf8');
  return calls.slice(calls.lastIndexOf('capset('));
}

function expectConfined(calls: string, capabilities: string, work: string): void {
  const [before = '', after = ''] = calls
    .split(/seccomp\(SECCOMP_SET_MODE_FILTER, .*len=\d{2,}.*\n/)
    .slice(-2);
  expect(/^capset.*?permitted=([^,]*)/.exec(calls)?.[1]?.replaceAll('1<<CAP_', '')).toBe(capabilities);
  expect(before).not.toContain(work);
  expect(after).toContain(work);
  expect(after.split('\n').filter((call) => call.includes('ENOSYS') && !call.includes('clone3'))).toEqual([]);
}

const [FILES, REPAIR] = ['DAC_OVERRIDE|FOWNER', 'NET_BIND_SERVICE|NET_ADMIN'];
const user = { uid: 0, gid: 0 };
const batch = { user, directory, first: 0 };
const prefetchInput = Buffer.concat([
  encodeRequest('PrefetchTarget', { sandboxHolder, uid: 65_534, gid: 65_534 }),
  encodeRequest('PrefetchRanges', { ranges: [{ path: file, offset: 0, bytes: 1 }] }),
]);
const call = <Name extends CommandName>(name: Name, request: RequestOf<Name>): [string, Buffer] => [
  name,
  commandInput(name, request),
];

test.each([
  [
    ...call('options', { sockets: [{ descriptor: udp, options: [{ level: 1, name: 29, value: 1 }] }] }),
    '0',
    'SO_TIMESTAMP',
  ],
  [...call('disconnect', { descriptors: [udp] }), '0', 'AF_UNSPEC'],
  [
    ...call('share', { pid: 1, to: PROXY, files: [{ channel: 0, descriptor: udp }] }),
    'SYS_PTRACE',
    'sendmsg(',
  ],
  [
    ...call('connect', {
      sandboxHolder,
      sockets: [{ descriptor: tcp, kind: 'LOST_CONNECTION', local: '', remote: '' }],
    }),
    REPAIR,
    'TCP_REPAIR',
  ],
  [
    ...call('hand-over-local', { to: PROXY, treePid: 1, sockets: [{ descriptor: udp }] }),
    'SYS_PTRACE',
    'sendmsg(',
  ],
  [...call('forward', { from: PROXY, to: PROXY, treePid: 1 }), 'SYS_PTRACE', 'sendmsg('],
  [...call('locks', { from: PROXY, servedLocks: [{ pid: 1, ownerId: 1 }] }), 'SYS_PTRACE', 'sendmsg('],
  ['prefetch', prefetchInput, '0', `"${file}", {flags=`],
  [...call('truncate', { user, path: file, inode: 0, sizeBytes: 4 }), FILES, 'ftruncate('],
  [...call('backup', { batch, files: [{ path: file, inode: statSync(file).ino }] }), FILES, 'sendfile('],
  [...call('flush', { user, paths: [file] }), FILES, 'fdatasync('],
  [...call('verify', { batch, files: [{ path: file, sizeBytes: 1 }] }), FILES, file],
  [
    ...call('recreate', { batch, files: [{ path: `${file}-again`, mode: 0o600, sizeBytes: 0 }] }),
    FILES,
    'sendfile(',
  ],
])('krg-user-files %s is confined before it does its work', (command, input, capabilities, work) => {
  expectConfined(confinedCalls('krg-user-files', [command], input), capabilities, work);
});

test.each([
  ['krg-criu-worker', ['--user', 'root']],
  [
    'krg-job-streams',
    [`--socket=${directory}/job`, '--uid=0', '--stdin=tty', '--stdout=tty', '--stderr=none'],
  ],
])('%s confines itself, but not the program that it starts', (program, args) => {
  const command = ['/bin/sh', '-c', `grep Seccomp_filters /proc/self/status >${file}`];
  expectConfined(confinedCalls(program, [...args, '--', ...command]), '0', 'exit_group(0');
  expect(readFileSync('/proc/self/status', 'utf8')).toContain(readFileSync(file, 'utf8'));
});

test('krg-compress is confined before it reads its input, in both directions', () => {
  const [plain, packed] = [`${directory}/memory`, `${directory}/memory.zst`];
  writeFileSync(plain, 'hostile bytes');
  expectConfined(confinedCalls('krg-compress', ['compress', plain, packed, '99']), '0', 'hostile bytes');
  expectConfined(
    confinedCalls('krg-compress', ['decompress', packed, `${plain}-2`, '99']),
    '0',
    'hostile bytes',
  );
  expect(readFileSync(trace, 'utf8')).toMatch(/^chroot\(.* = 0$[^]*^setresuid\(65531, 65531, 65531\) += 0$/m);
});

test('krg-listener is confined before it accepts a connection', async () => {
  const listener = spawn(join(NATIVE_DIRECTORY, 'krg-listener'), [`${directory}/public`], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  try {
    await once(listener, 'message');
    const status = readFileSync(`/proc/${listener.pid}/status`, 'utf8');
    const filtersIn = (text: string): number => Number(/^Seccomp_filters:\t(\d+)/m.exec(text)?.[1]);
    expect(status).toContain('CapPrm:\t0000000000280040'); // SYS_ADMIN, SYS_PTRACE, SETGID
    expect(filtersIn(status)).toBeGreaterThan(filtersIn(readFileSync('/proc/self/status', 'utf8')));
  } finally {
    listener.kill();
  }
});

test("krgrun's filter denies exactly its calls in each ABI", () => {
  const program = join(directory, 'denied-calls');
  const sources = [join(__dirname, '../fixtures/denied-calls.c'), '-I', NATIVE_DIRECTORY];
  execFileSync('gcc', ['-o', program, ...sources]);
  const common = '425 426 427 444 445 446';
  expect(execFileSync(program, { encoding: 'utf8' }).trim().split('\n')).toEqual([
    `x86-64 ${common}`,
    `x32 ${common}`,
    `i386 ${common}`,
  ]);
});

// setresuid(2) and setresgid(2) ignore this ID, so a helper that accepted the ID would keep root's.
const NO_ID = 2 ** 32 - 1;
const signalRequest = (uid: number, gid: number): Buffer =>
  encodeRequest('SignalRequest', {
    uid,
    gid,
    kind: 'TARGET_PROCESS',
    ids: [process.pid],
    signal: 0,
    sender: 0,
  });

test.each([
  ['krg-procctl', 'UID', ['kill'], signalRequest(NO_ID, 1000)],
  ['krg-procctl', 'GID', ['kill'], signalRequest(1000, NO_ID)],
  ['krg-account', 'UID', [], encodeRequest('AccountQuery', { uid: NO_ID, isNamesOnly: true })],
])('%s rejects the %s -1', (program, _, args, input) => {
  const { status, stdout, stderr } = spawnSync(join(NATIVE_DIRECTORY, program), args, { input });
  expect([status, String(stdout)]).toEqual([2, '']);
  expect(String(stderr)).toContain('is not a user');
});
