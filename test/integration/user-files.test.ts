// Tests krg-user-files, the helper that inspects users' files and processes for the agent. A user must not be
// able to block or deceive the helper.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { identifyProcesses, NO_PROCESS } from '../../agent/platform/linux/proc/process-ref';
import { decodeReplies } from '../../agent/platform/linux/helper-calls';
import { UserFiles } from '../../agent/platform/native/user-files';
import { eventually } from '../helpers/eventually';
import { rootProcess, USER_FILES } from '../helpers/user-files';

const OTHER_USER = { uid: 4711, gid: 4711, groups: [4712] };
const files = new UserFiles(join(__dirname, '../../native/build'));
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'krg-test-'));
  chmodSync(directory, 0o755);
});
afterEach(() => rmSync(directory, { recursive: true }));
afterAll(() => files.close());

test('rejects a string with a NUL, with which another node could inject a request', async () => {
  const sandboxHolder = rootProcess(process.pid);
  const descriptor = { process: sandboxHolder, fd: 0 };
  const sockets = [
    { descriptor, kind: 'OPEN_CONNECTION', local: '0.0.0.0:1\0\0boot-id\0', remote: '' } as const,
  ];
  await expect(files.run('connect', { sandboxHolder, sockets })).rejects.toThrow('contains a NUL byte');
});

test('returns the replies of a confined command', async () => {
  // The namespace, and thus the set, ends with the helper. The first set of a namespace has the ID 0.
  const useSemaphore = 'semop(semget(0, 1, 0600), pack("s3", 0, 1, 0)); exec @ARGV';
  const script = `#!/bin/sh\necho $$ >${directory}/pid\nexec unshare --ipc perl -e '${useSemaphore}' ${USER_FILES} "$@"\n`;
  writeFileSync(join(directory, 'krg-user-files'), script, { mode: 0o755 });
  const isolated = new UserFiles(directory);
  const findUsers = async (...outerPids: number[]): Promise<unknown> =>
    decodeReplies('SemaphoreUser', await isolated.run('semaphore-user', { outerPids, setIds: [7, 0] }));
  try {
    expect(await findUsers(process.pid)).toEqual([]);
    const outerPid = Number(readFileSync(join(directory, 'pid'), 'utf8'));
    expect(await findUsers(process.pid, outerPid)).toEqual([{ outerPid }]);
  } finally {
    isolated.close();
  }
});

// /proc/PID/mem keeps its inode when the process executes a setuid program. A chroot has such files under any path.
test("never lets root reopen one of the kernel's files for a user", async () => {
  const found = await files.findForRoot('/', [
    '/etc/passwd',
    '/etc',
    '/proc/version',
    '/proc/sys',
    '/dev/null',
  ]);
  expect(found.map((file) => file?.mayRead)).toEqual([true, true, false, false, false]);
});

test("looks up a path with the user's credentials, confined to the given root directory", async () => {
  mkdirSync(join(directory, 'private'), { mode: 0o700 });
  writeFileSync(join(directory, 'private/file'), 'x');
  writeFileSync(join(directory, 'tool'), '#!/bin/sh\n', { mode: 0o755 });
  symlinkSync('/tool', join(directory, 'link'));
  symlinkSync('/proc/self/root/etc/passwd', join(directory, 'out'));
  const names = ['/private/file', '/link', '/../tool', '/out'];
  const found = await files.find(OTHER_USER, directory, names, true);
  const tool = { path: join(directory, 'tool'), isExecutable: true, head: Buffer.from('#!/bin/sh\n') };
  expect(found).toMatchObject([undefined, tool, tool, undefined]);
  expect((await files.find('root', directory, ['/private/file']))[0]).toMatchObject({ sizeBytes: 1 });
});

test('does not block on a FIFO without a writer', async () => {
  execFileSync('mkfifo', [join(directory, 'fifo')]);
  const [fifo] = await files.find('root', '/', [join(directory, 'fifo')], true);
  expect(fifo?.head).toHaveLength(0);
});

test('finds the descriptors that share an open file description, among thousands', async () => {
  const path = join(directory, 'file');
  writeFileSync(path, '');
  const opened = Array.from({ length: 2000 }, () => openSync(path, 'r'));
  // the same file, but a new open file description
  const reopened = openSync(`/proc/self/fd/${opened[7] ?? 0}`, 'r');
  const descriptors = [...opened, reopened, opened[7], opened[1999]].map((fd) => ({
    outerPid: process.pid,
    fd: fd ?? 0,
  }));
  const [first = []] = await files.compare([descriptors]);
  expect(first.slice(-3)).toEqual([2000, 7, 1999]);
  expect(first.slice(0, 2000)).toEqual(opened.map((_, index) => index));
  for (const fd of [...opened, reopened]) closeSync(fd);
});

test('reads terminal settings only from a terminal, and reads a timespec from process memory', async () => {
  const script = `
import ctypes, os, pty, time
master, slave = pty.openpty()
sleep = (ctypes.c_int64 * 2)(3, 5_000_000)
print(ctypes.addressof(sleep), slave, os.open('/dev/null', os.O_PATH), flush=True)
time.sleep(60)`;
  const child = spawn('python3', ['-c', script], { stdio: ['ignore', 'pipe', 'inherit'] });
  const [output] = (await once(createInterface({ input: child.stdout }), 'line')) as [string];
  const [address = '', slave, device] = output.split(' ');
  const ref = { ...NO_PROCESS, ...identifyProcesses([child.pid ?? 0])[0] };
  expect(await files.terminal(ref, Number(slave))).toMatch(/^0:0:0:0:[0-9a-f]{72}$/);
  expect(await files.terminal(ref, Number(device))).toBeUndefined();
  expect(
    await files.readTimespecs([
      { ...ref, address: BigInt(address) },
      { ...ref, address: 1n },
    ]),
  ).toEqual([3005, undefined]);
  child.kill();
});

test('does not let a crafted socket name forge the entry of another socket', async () => {
  const script = `
import socket, time
one, other = socket.socketpair()
inodes = [__import__('os').fstat(end.fileno()).st_ino for end in (one, other)]
forger = socket.socket(socket.AF_UNIX)
forger.bind(f'\\0\\n0: 2 0 00010000 0001 01 {inodes[0]} /run/forged')
forger.listen()
print(*inodes, flush=True)
time.sleep(60)`;
  const child = spawn('unshare', ['--net', 'python3', '-c', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const [output] = (await once(createInterface({ input: child.stdout }), 'line')) as [string];
  const [inode = 0, peer = 0] = output.split(' ').map(Number);
  const [started = NO_PROCESS] = identifyProcesses([child.pid ?? 0]);
  const sockets = await files.unixSockets({ ...started, uid: 0 });
  child.kill();
  expect(sockets.size).toBe(3);
  expect(sockets.get(inode)).toEqual({
    inode,
    peer,
    isListening: false,
    isConnected: true,
    pendingConnections: 0,
    packetType: undefined,
    path: '',
  });
});

test('does not take a helper that waits for a busy child for a hung file system', async () => {
  const helper = join(__dirname, '../../native/build/krg-user-files');
  const script = `#!/bin/sh\ntimeout 2 sh -c 'while :; do :; done'\nexec ${helper} "$@"\n`;
  writeFileSync(join(directory, 'krg-user-files'), script, { mode: 0o755 });
  const slowFiles = new UserFiles(directory);
  expect(await slowFiles.follow(['/']).finally(() => slowFiles.close())).toMatchObject([{ path: '/' }]);
});

// The targets of an epoll instance can fill the list of watched files, so one more entry would overflow the list.
test('does not take a replaced descriptor for both an epoll instance and a watched directory', async () => {
  const program = `import fcntl, os, select
epoll, watched = select.epoll(), os.open("/", os.O_RDONLY)
fcntl.fcntl(watched, fcntl.F_SETOWN, os.getpid())
for fd in epoll.fileno(), watched: os.dup2(fd, 9); os.write(1, b"."); input()`;
  const trace = join(directory, 'trace');
  // The leak check of a sanitized build uses ptrace itself.
  const stopAfterLink = `strace -E LSAN_OPTIONS=detect_leaks=0 -Df -o ${trace} -P fd/9 -e inject=readlinkat:signal=STOP:when=1`;
  const script = `#!/bin/sh\nexec ${stopAfterLink} ${__dirname}/../../native/build/krg-user-files "$@"\n`;
  writeFileSync(trace, '');
  writeFileSync(join(directory, 'krg-user-files'), script, { mode: 0o755 });
  const [holder, traced] = [spawn('/usr/bin/python3', ['-c', program]), new UserFiles(directory)];
  try {
    await once(holder.stdout, 'data');
    const processes = identifyProcesses([holder.pid ?? 0]).map((found) => ({ ...found, uid: 0 }));
    const listing = traced.descriptors(processes, { onlyFds: [9] });
    const stoppedPid = await eventually(
      async () => /^(\d+) +--- stopped by SIGSTOP/m.exec(readFileSync(trace, 'utf8'))?.[1],
      Boolean,
    );
    holder.stdin.write('\n');
    await once(holder.stdout, 'data');
    process.kill(Number(stoppedPid), 'SIGCONT');
    expect(await listing).toMatchObject({ open: [[{ link: 'anon_inode:[eventpoll]', watched: [] }]] });
  } finally {
    holder.kill();
    traced.close();
  }
});
