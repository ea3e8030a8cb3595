// Tests both ends of krg-homefs, the FUSE file system that serves the home node's files to migrated
// processes. Processes in a sandbox (a mount namespace whose root is homefs) must see the same behavior as on
// a local disk, and the server must not expose hidden files to a malicious client. Both ends run on this
// machine, connected through a TCP proxy that the tests can break.
//
// KRG_LONG=1 injects faults for longer and runs more random seeds.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  constants as fileFlags,
  chownSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer as createTcpServer, type AddressInfo } from 'node:net';
import { constants } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createServer, type TLSSocket } from 'node:tls';
import { decodeControl, encodeControl, type HeldLock } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { identifyProcesses } from '../../agent/platform/linux/proc/process-ref';
import { UserFiles } from '../../agent/platform/native/user-files';
import { ServerBarrier } from '../../agent/migration/sandbox/file-barrier';
import { prefetchFiles } from '../../agent/migration/sandbox/prefetch-files';
import { HomeLocks } from '../../agent/migration/sandbox/home-locks';
import { dialEndpoint, PREAMBLE_BYTES } from '../helpers/cluster-port';
import { compileFixture, eventually, scratchDirectory } from '../helpers/migration';
import { FUSE, INVALIDATION, RawFuse, type Invalidation } from '../helpers/raw-fuse';
import {
  collectOutput,
  Sandbox,
  SandboxEndpoint,
  runAs,
  runOutside,
  startHome,
  loopback,
} from '../helpers/sandbox';
import { isSanitized } from '../helpers/sanitizers';

const NATIVE = join(__dirname, '../../native/build');
const UID = 1234; // unused on the test machine, and has no passwd entry
const LONG = process.env.KRG_LONG === '1';
const SECONDS = LONG ? 60 : 2;
const FAULT_COUNT = LONG ? 180 : 5;
// The timeout is generous, because on a busy machine the test program may not even start until the faults
// have stopped.
const FAULT_TEST_TIMEOUT_MS = LONG ? 400_000 : 120_000;
const SEEDS = Array.from({ length: LONG ? 200 : 2 }, (_, seed) => seed);
// Matches the output or the fatal signal of a shell whose homefs has ended. A call fails with ENOTCONN or
// ECONNABORTED, which the dynamic loader prints as numbers. A page fault raises SIGBUS. The shell's own code is
// mapped from homefs too, so SIGBUS can kill the shell before the shell prints a message.
// If a page fault fails inside execve(2), after the old program is gone, the kernel sends SIGSEGV.
const HOMEFS_GONE = /connect|Error 10[37]|Bus error|SIGBUS|Segmentation fault/;

const scratch = scratchDirectory();
chmodSync(scratch.path, 0o711); // like /home on many systems: users can traverse it but not list it
const hidden = join(scratch.path, 'hidden');
mkdirSync(hidden);
writeFileSync(join(hidden, 'key'), 'secret\n');

function createUserDirectory(): string {
  const path = mkdtempSync(join(scratch.path, 'of-user-'));
  chownSync(path, UID, UID);
  return path;
}

let sandbox: Sandbox;
const requestCount = async ({ remote } = sandbox): Promise<number> =>
  decodeControl('HomefsStats', await remote.request(FRAME.stats)).waits;
beforeAll(async () => (sandbox = await Sandbox.open({ uid: UID, hide: [hidden] })));
afterAll(async () => {
  await sandbox.close();
  scratch.remove();
});

test('gives processes the same file semantics as a local disk', async () => {
  const [remote, local] = await Promise.all([
    sandbox.run('semantics.py', createUserDirectory()),
    runOutside(UID, 'semantics.py', createUserDirectory()),
  ]);
  expect(local.split('\n').length).toBeGreaterThan(35);
  expect(remote).toBe(local);
});

test('shows no stale state of a deleted file in a new file of the same name', async () => {
  expect(await sandbox.run('recreate.py', createUserDirectory(), '100')).toBe('0 wrong\n');
});

test('reports a creation as successful although a local process removes the new name immediately', async () => {
  expect(await sandbox.run('vanishing.py', createUserDirectory(), '/proc/self/fd/3')).toBe('errors: []\n');
});

test('shows no stale data of a deleted file in a new file that reuses the inode number', async () => {
  const privateSandbox = await Sandbox.open({ uid: UID });
  for (const pid of privateSandbox.home.pids(UID))
    execFileSync('prlimit', ['--nofile=140', '--pid', pid], { uid: UID, gid: UID });
  // Kill the file server's worker process. Its replacement adapts to the new limit and keeps at most half
  // that many files open.
  privateSandbox.home.killWorker();
  const [directory, stagingDir] = [createUserDirectory(), createUserDirectory()];
  const replaceFile = (text: string): void => {
    writeFileSync(join(stagingDir, text), text);
    chownSync(join(stagingDir, text), UID, UID);
    renameSync(join(stagingDir, text), join(directory, 'file'));
  };
  const run = (command: string): Promise<string> =>
    collectOutput(privateSandbox.start(['/bin/sh', '-c', `cd ${directory}; ${command}; ls -l >/dev/null`]));
  const others = Array.from({ length: 150 }, (_, n) => join(directory, `other${n}`));
  for (const path of others) writeFileSync(path, '');
  replaceFile('old');
  expect(await run('cat <>file')).toBe('old');
  for (let times = 0; times < 3; times++) {
    for (const path of others) utimesSync(path, 0, times);
    await run(':');
  }
  rmSync(join(directory, 'file'));
  replaceFile('new');
  expect(await run('cat file')).toBe('new');
  await privateSandbox.close();
});

test('makes changes on either node visible on the other node', async () => {
  expect(await sandbox.run('invalidation.py', createUserDirectory(), '/proc/self/fd/3')).toBe(
    'that was all\n',
  );
});

// Recent kernels invalidate the last page themselves. `scripts/vm bookworm` has a kernel that does not.
test('shows appended data to a reader in the same sandbox that has cached the last page', async () => {
  expect(await sandbox.run('appends.py', createUserDirectory())).toBe('done\n');
});

test('reports the same inotify events for changes on the home node as a local disk', async () => {
  const [remote, local] = await Promise.all([
    sandbox.run('watches.py', createUserDirectory(), '/proc/self/fd/3'),
    runOutside(UID, 'watches.py', createUserDirectory()),
  ]);
  expect(local).toContain('remove a watched directory: ');
  expect(remote).toBe(local);
});

test('frees the space of cached files that are deleted on the home node', async () => {
  const directory = createUserDirectory();
  const path = (name: string): string => join(directory, name);
  mkdirSync(path('tree'));
  for (const name of ['removed', 'replaced', 'renamed', 'linked', 'tree/file', 'in-use'])
    writeFileSync(path(name), `${name}\n`);
  linkSync(path('linked'), path('linked.too'));
  const heldFiles = async (): Promise<string[]> => {
    const descriptors = sandbox.home.pids(UID).map((pid) => `/proc/${pid}/fd`);
    const targets = spawnSync('find', [...descriptors, '-lname', `${directory}/*`, '-printf', '%l\n']);
    return [...new Set(String(targets.stdout).split('\n'))].filter((line) => line.endsWith('(deleted)'));
  };
  // The first files are opened by their lookups, and the others after a listing.
  const script = `cd ${directory}; { cat removed linked; cat * tree/*; } >/dev/null 2>&1; exec 4<in-use; echo; read x; cat <&4`;
  const guest = sandbox.start(['/bin/sh', '-c', script]);
  await once(guest.stdout ?? guest, 'data');
  writeFileSync(path('new'), '');
  renameSync(path('new'), path('replaced'));
  renameSync(path('renamed'), path('renamed.1'));
  for (const name of ['removed', 'renamed.1', 'linked', 'linked.too', 'tree', 'in-use'])
    rmSync(path(name), { recursive: true });
  expect(await eventually(heldFiles, (held) => held.length === 1)).toEqual([`${path('in-use')} (deleted)`]);
  guest.stdin?.end();
  expect(await collectOutput(guest)).toBe('in-use\n');
  await eventually(heldFiles, (held) => held.length === 0);
});

test('serves more files than the inherited RLIMIT_NOFILE allows to be open', async () => {
  const limitedSandbox = await Sandbox.open({ uid: UID, openFiles: 500 });
  const directory = createUserDirectory();
  for (let file = 0; file < 1000; file++) writeFileSync(join(directory, String(file)), 'x');
  const read = await collectOutput(limitedSandbox.start(['/bin/sh', '-c', `cat ${directory}/* | wc -c`]));
  await limitedSandbox.close();
  expect(read).toBe('1000\n');
});

// Opens and closes a file 3,000 times while holding a lock on another file. The lock must not cause each
// close to be sent to the home node.
const OPEN_LOOP_SCRIPT = `
import fcntl, os, sys
lock = open(sys.argv[1] + '.lock', 'w'); fcntl.lockf(lock, fcntl.LOCK_EX)
for _ in range(3000): os.close(os.open(sys.argv[1], os.O_RDONLY))`;
const noop = (): void => undefined;
const addHardLink = (file: string): void => linkSync(file, `${file}.too`);
const close = (file: string): void => chmodSync(dirname(file), 0o300);
const open = (file: string): void => chmodSync(dirname(file), 0o700);

test.each([
  ['with several hard links', addHardLink, noop],
  ['that have gained a hard link', noop, addHardLink],
  ['in directories that have become readable', close, open],
])('answers repeated opens from the cache for files %s', async (_, before, after) => {
  const file = join(createUserDirectory(), 'one');
  writeFileSync(file, '');
  before(file);
  // A used sandbox may remember a lock under the same node ID and owner ID, because both IDs are reused.
  const fresh = await Sandbox.open({ uid: UID });
  await collectOutput(fresh.start(['/bin/sh', '-c', `: <${file}`]));
  after(file);
  const requestsBefore = await requestCount(fresh);
  const output = await collectOutput(fresh.start(['/usr/bin/python3', '-c', OPEN_LOOP_SCRIPT, file]));
  const requests = (await requestCount(fresh)) - requestsBefore;
  await fresh.close();
  expect(output).toBe('');
  expect(requests).toBeLessThan(3000);
});

// The user may not read the working directory, so the server cannot watch the directory.
const REPLACED_DIRECTORY_SCRIPT = `
import os
home = '/proc/self/fd/3'
for round in range(10):
    os.mkdir(f'{home}/out'); open('out/result', 'w').close(); os.rename(f'{home}/out', f'{home}/out{round}')
print(sum(os.path.exists(f'{home}/out{round}/result') for round in range(10)))`;

test('writes into the current directory of a name that a local process keeps replacing', async () => {
  const directory = createUserDirectory();
  chmodSync(directory, 0o300);
  const script = `import os; os.chdir('${directory}')${REPLACED_DIRECTORY_SCRIPT}`;
  expect(await collectOutput(sandbox.start(['/usr/bin/python3', '-c', script], { directory }))).toBe('10\n');
});

test('opens and reads a small file with one request', async () => {
  const directory = createUserDirectory();
  const lines = Array.from({ length: 200 }, (_, index) => `${index + 100}\n`);
  for (const line of lines) {
    writeFileSync(join(directory, line.trim()), line);
    utimesSync(join(directory, line.trim()), 0, 0);
  }
  const run = (script: string): Promise<string> =>
    collectOutput(sandbox.start(['/bin/sh', '-c', `cd ${directory}; ${script}`]));
  await run('ls -l | cat >/dev/null');
  const requestsBefore = await requestCount();
  expect(await run('cat *')).toBe(lines.join(''));
  expect((await requestCount()) - requestsBefore).toBeLessThan(1.5 * lines.length);
});

/** Creates files that are old enough to be sent in advance, in a new directory. Each file contains its name. */
function createOldFiles(count: number): { directory: string; names: string[] } {
  const directory = createUserDirectory();
  const names = Array.from({ length: count }, (_, index) => `file${index}`);
  for (const name of names) {
    writeFileSync(join(directory, name), name);
    utimesSync(join(directory, name), 0, 0);
  }
  return { directory, names };
}

/** Runs a shell script in the sandbox, and counts the requests for which the script waits. */
async function countRequests(script: string): Promise<{ output: string; requests: number }> {
  const requestsBefore = await requestCount();
  const output = await collectOutput(sandbox.start(['/bin/sh', '-c', script]));
  return { output, requests: (await requestCount()) - requestsBefore };
}

test('looks up, opens and reads a small file with one request', async () => {
  const { directory, names } = createOldFiles(400);
  await countRequests(`cd ${directory}; cat /dev/null`);
  const { output, requests } = await countRequests(`cd ${directory}; cat ${names.join(' ')}`);
  expect(output).toBe(names.join(''));
  // The open is a second request whenever the thread is not asleep yet during its lookup.
  expect(requests).toBeLessThan(2 * names.length);
});

test('does not read a file that a process only looks up', async () => {
  const { directory, names } = createOldFiles(2);
  const script = `import os; os.chdir('${directory}'); os.stat('file0'); os.open('file1', os.O_PATH)`;
  expect(await collectOutput(sandbox.start(['/usr/bin/python3', '-c', script]))).toBe('');
  expect(names.map((name) => statSync(join(directory, name)).atimeMs)).toEqual([0, 0]);
});

test("tells a dumping CRIU the type of its files' file system with one request", async () => {
  const { directory } = createOldFiles(1);
  const script = `
import ctypes, os
fstatfs = ctypes.CDLL(None).fstatfs64
fds, types = [os.open('${directory}/file0', os.O_RDONLY), os.pipe()[0]], set()
for fd in fds * 1000:
    result = (ctypes.c_long * 15)()
    types.add((fds.index(fd), fstatfs(fd, result), hex(result[0])))
print(sorted(types))`;
  const command = `LD_PRELOAD=${join(NATIVE, 'krg-skip.so')} /usr/bin/python3 - <<'END'${script}\nEND`;
  await countRequests(command); // fills the cache
  const { output, requests } = await countRequests(command);
  expect(output.trim()).toBe("[(0, 0, '0x65735546'), (1, 0, '0x50495045')]"); // FUSE and pipefs
  expect(requests).toBeLessThan(500);
});

test('finds the end of a listing without a further request', async () => {
  const directory = createUserDirectory();
  const paths = Array.from({ length: 200 }, (_, index) => `${index + 100}/entry`);
  for (const path of paths) mkdirSync(join(directory, path), { recursive: true });
  await countRequests(`cd ${directory}; echo *`);
  const { output, requests } = await countRequests(`cd ${directory}; echo */*`);
  expect(output).toBe(`${paths.join(' ')}\n`);
  expect(requests).toBeLessThan(2.5 * paths.length); // one open and one listing per directory
});

test('reads the current contents of a file that has changed since it was opened', async () => {
  expect(await sandbox.run('changed-after-open.py', createUserDirectory(), '/proc/self/fd/3')).toBe('done\n');
});

describe('executes every operation exactly once when', () => {
  const runWithFaults = async (injectFault: () => void): Promise<string> => {
    const rounds = sandbox.run('rounds.py', createUserDirectory(), String(SECONDS));
    for (let times = 0; times < FAULT_COUNT; times++) {
      await delay(300);
      injectFault();
    }
    return rounds;
  };

  test.each<[string, () => void]>([
    ['connections break', () => sandbox.proxy.disconnect(true)],
    ['the worker on the home node is killed', () => sandbox.home.killWorker()],
    ['the worker on the remote node is killed', () => sandbox.remote.killWorker()],
  ])(
    '%s',
    async (_, injectFault) => {
      expect(await runWithFaults(injectFault)).toBe('nothing wrong\n');
    },
    FAULT_TEST_TIMEOUT_MS,
  );
});

test('does not leave processes blocked when a worker is killed while delivering invalidations', async () => {
  const directory = createUserDirectory();
  const change = 'while :; do mkdir a; mv a b; rmdir b; echo >>c; done';
  const use =
    'i=0; while [ $i -lt 30 ]; do mkdir d$i; echo >>c; cat c >/dev/null; rmdir d$i; i=$((i + 1)); done; echo done';
  const others = [1, 2, 3].map(() => runAs(UID, ['/bin/sh', '-c', `cd ${directory}; ${change}`]));
  const users = [1, 2, 3].map((n) =>
    collectOutput(
      sandbox.start([
        '/bin/sh',
        '-c',
        `mkdir ${directory}/${n}; cd ${directory}; ${use.replaceAll('d$i', `${n}d$i`)}`,
      ]),
    ),
  );
  let ended = false;
  const all = Promise.all(users).finally(() => (ended = true));
  for (let i = 0; i < 12 && !ended; i++) {
    await delay(400);
    sandbox.remote.killWorker();
  }
  // Kill the writers outside the sandbox, so that no further cache invalidation can wake a stuck process and
  // hide the hang.
  for (const other of others) other.kill('SIGKILL');
  expect(await all).toEqual(['done\n', 'done\n', 'done\n']);
});

test.each(SEEDS)('gives the same results as a local disk for random operations (seed %i)', async (seed) => {
  const run = ['random-ops.py', createUserDirectory(), String(seed), '1500'] as const;
  const remote = await sandbox.run(...run);
  expect(remote).toBe(await runOutside(UID, run[0], createUserDirectory(), ...run.slice(2)));
});

// Maps a file privately and a second file shared, and then prints one line per further argument, waiting for
// input after each line. The argument "read" reads 1 MiB of the private mapping.
const READER_SCRIPT = `
import mmap, os, sys
part = slice(4 << 20, 5 << 20)
with open(sys.argv[1], 'rb') as file:
    memory = mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ)
    shared = mmap.mmap(os.open(sys.argv[1] + '.shared', os.O_RDWR), 0, prot=mmap.PROT_READ); shared[0]
    for wanted in sys.argv[2:]:
        print(memory[part].count(b'x') if wanted == 'read' else wanted, flush=True)
        sys.stdin.readline()
`;

test('prefetches the resident parts of mapped files, which can then be read without the home node', async () => {
  const file = join(createUserDirectory(), 'mapped');
  writeFileSync(file, Buffer.alloc(8 << 20, 'x'));
  writeFileSync(`${file}.shared`, 'changed without a word');
  chownSync(`${file}.shared`, UID, UID);
  const reader = ['/usr/bin/python3', '-c', READER_SCRIPT, file];
  const outside = runAs(UID, [...reader, 'read']);
  await once(outside.stdout ?? outside, 'data');
  const files = new UserFiles(NATIVE);
  const used = await files.residentRanges(
    identifyProcesses([outside.pid ?? 0]).map((found) => ({ ...found, uid: UID })),
  );
  files.close();
  expect(used.some(({ path, offset, bytes }) => path === file && offset <= 4 << 20 && bytes < 3 << 20)).toBe(
    true,
  );
  expect(used.map(({ path }) => path)).not.toContain(`${file}.shared`);
  const inside = sandbox.start([...reader, 'there', 'read']);
  await once(inside.stdout ?? inside, 'data');
  const host = {
    guestNamespace: { commandPrefix: [], initPid: 1, unsharePid: 0, pidNamespace: '' },
    nativeDirectory: NATIVE,
  };
  const user = { uid: UID, gid: UID, groups: [], bounding: 0 };
  await prefetchFiles(
    host,
    {
      id: '',
      home: 1,
      holderPid: sandbox.holderPid,
      holderStartTicks: sandbox.holderStartTicks,
      hasFiles: true,
      hasNetwork: false,
    },
    user,
    used,
  );
  sandbox.proxy.disconnect(false);
  inside.stdin?.write('\n');
  const [reply] = (await once(inside.stdout ?? inside, 'data')) as [Buffer];
  sandbox.proxy.restore();
  expect(String(reply)).toBe(`${1 << 20}\n`);
  for (const program of [inside, outside]) program.stdin?.end();
  await Promise.all([inside, outside].map((program) => once(program, 'close')));
});

// For each input line, opens and maps the file. "look" prints the first four bytes; any other line overwrites
// them through the mapping.
const MAPPER_SCRIPT = `
import mmap, os, sys
for word in map(str.strip, sys.stdin):
    file = os.open(sys.argv[1], os.O_RDWR); memory = mmap.mmap(file, 4)
    if word != 'look': memory[:] = word.encode()
    seen = memory[:].decode(); memory.close(); os.close(file); print(seen, flush=True)
`;

test("shows changes made through another node's mapping to a process that opens the file for writing", async () => {
  const file = join(createUserDirectory(), 'mapped');
  writeFileSync(file, 'zero');
  chownSync(file, UID, UID);
  const mapper = ['/usr/bin/python3', '-c', MAPPER_SCRIPT, file];
  const [local, remote] = [runAs(UID, mapper), sandbox.start(mapper)];
  const sendCommand = async (program: ChildProcess, command: string): Promise<string> => {
    program.stdin?.write(`${command}\n`);
    return String(((await once(program.stdout ?? program, 'data')) as [Buffer])[0]).trim();
  };
  for (const command of ['one.', 'two.', 'wow.']) {
    await sendCommand(local, command);
    expect(await sendCommand(remote, 'look')).toBe(command);
  }
  expect(await sendCommand(remote, 'back')).toBe('back');
  expect(await sendCommand(local, 'look')).toBe('back');
  for (const program of [local, remote]) program.stdin?.end();
});

test('enforces a remote lock on the home node, and lists the lock with its owner', async () => {
  const file = join(createUserDirectory(), 'locked');
  const isFree = (): boolean => spawnSync('flock', ['--nonblock', file, 'true']).status === 0;
  const locks = async (): Promise<readonly HeldLock[]> =>
    decodeControl('HeldLocks', await sandbox.home.request(FRAME.locks)).locks;
  const holder = sandbox.start(['/usr/bin/flock', file, 'cat']);
  expect(await eventually(locks, (list) => list.length > 0)).toMatchObject([
    { pid: holder.pid, kind: 'FLOCK', write: true, start: 0, length: 0, path: file },
  ]);
  expect(isFree()).toBe(false);
  holder.stdin?.end();
  await once(holder, 'close');
  await eventually(locks, (list) => list.length === 0);
  expect(isFree()).toBe(true);
});

// Simulates a process that has just migrated, whose original still holds a read lock on the home node. The
// script takes a read lock outside the sandbox (through descriptor 3), releases that lock after 0.3 s, and
// meanwhile requests a non-blocking write lock through homefs.
const STALE_LOCK_SCRIPT = `
import fcntl, os, sys, threading
outside = os.open('locked', os.O_RDWR, dir_fd=3); fcntl.lockf(outside, fcntl.LOCK_SH)
threading.Timer(0.3, fcntl.lockf, (outside, fcntl.LOCK_UN)).start()
fcntl.lockf(os.open(sys.argv[1], os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB); print('locked')`;

test("waits for a process's original on the home node to release its read locks", async () => {
  const directory = createUserDirectory();
  const file = join(directory, 'locked');
  writeFileSync(file, '');
  chownSync(file, UID, UID);
  expect(
    await collectOutput(sandbox.start(['/usr/bin/python3', '-c', STALE_LOCK_SCRIPT, file], { directory })),
  ).toBe('locked\n');
});

test('hands over the locks of a migrating process only after the server has acknowledged the migration', async () => {
  const { home } = sandbox;
  const handedOver: unknown[] = [];
  const none = (): Promise<undefined> => Promise.resolve(undefined);
  const locks = new HomeLocks(
    {
      nativeSockets: { address: (kind, id) => `${kind}-${id}` },
      files: { run: (name, request) => (handedOver.push([name, request]), Promise.resolve(Buffer.alloc(0))) },
      peers: { self: { id: 1, name: 'n1', address: '', port: 0 } },
    },
    {
      pendingServerOf: () => ({ id: 'sbox', number: 1, target: 2, link: home.link }),
      findServer: none,
      serverOf: none,
      sandboxIdOf: () => undefined,
    },
  );
  const signal = (name: NodeJS.Signals): void =>
    home.pids().forEach((pid) => process.kill(Number(pid), name));
  signal('SIGSTOP');
  const taken = locks.takeFromLocal(
    new Map([[70_001, { outerPid: process.pid, startTicks: 0, uid: 0 }]]),
    [{ pid: 70_001, fd: { fd: 1, locks: ['FLOCK'] } as never }],
    [],
  );
  await delay(100);
  const early = handedOver.length;
  signal('SIGCONT');
  await taken;
  expect(early).toBe(0);
  const descriptor = { process: { outerPid: process.pid, startTicks: 0, uid: 0 }, fd: 1 };
  const localLocks = [{ pid: 70_001, descriptor, isFlock: true }];
  expect(handedOver).toEqual([['locks', { to: 'homefs-locks-sbox', localLocks, servedLocks: [] }]]);
});

test('lets a blocked process be killed while the home node is unreachable, and resumes the others afterwards', async () => {
  // Use two directories. The kernel serializes file creation within a directory, and a process that waits for
  // the directory's lock cannot be killed.
  const directories = [createUserDirectory(), createUserDirectory()];
  const [killed, survivor] = directories.map((directory) =>
    sandbox.start(['/bin/sh', '-c', 'cd "$0"; echo ready; read line; echo there >said', directory]),
  );
  if (killed === undefined || survivor === undefined) throw new Error('nothing was started');
  await Promise.all([killed, survivor].map((program) => once(program.stdout ?? program, 'data')));
  sandbox.proxy.disconnect(false);
  for (const program of [killed, survivor]) program.stdin?.write('\n');
  await delay(300);
  killed.kill('SIGKILL');
  expect(await once(killed, 'close')).toEqual([null, 'SIGKILL']);
  sandbox.proxy.restore();
  expect(await once(survivor, 'close')).toEqual([0, null]);
  expect(readFileSync(join(directories[1] ?? '', 'said'), 'utf8')).toBe('there\n');
});

// Writes to a file, and closes the file at the end of the standard input.
const CLOSE_SCRIPT = `
import errno, os, sys
file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT); os.write(file, b'x'); os.write(1, b'ready')
os.read(0, 1)
try: os.close(file); print('closed')
except OSError as error: print(errno.errorcode[error.errno])`;

describe("on a home file system that reports a write's error only on close,", () => {
  let directory: string;
  let fileSystem: ChildProcess;
  let privateSandbox: Sandbox;
  beforeAll(async () => {
    const source = createUserDirectory();
    directory = createUserDirectory();
    writeFileSync(join(source, 'over-quota'), '');
    fileSystem = spawn(compileFixture('far-home', scratch.path), [source, directory]);
    await once(fileSystem.stdout ?? fileSystem, 'data');
    privateSandbox = await Sandbox.open({ uid: UID });
  });
  afterAll(async () => {
    await privateSandbox.close();
    fileSystem.kill();
    execFileSync('umount', ['-l', directory]);
  });
  const startWriter = async (name: string): Promise<ChildProcess> => {
    const writer = privateSandbox.start(['/usr/bin/python3', '-c', CLOSE_SCRIPT, join(directory, name)]);
    await once(writer.stdout ?? writer, 'data');
    return writer;
  };

  test('close returns the error', async () => {
    const writer = await startWriter('connected');
    writer.stdin?.end();
    expect(await collectOutput(writer)).toBe('EDQUOT\n');
  });

  test('close waits for an unreachable home node, but an exit does not', async () => {
    const [closing, exiting] = await Promise.all([startWriter('closing'), startWriter('exiting')]);
    const output = collectOutput(closing);
    privateSandbox.proxy.disconnect(false);
    closing.stdin?.end();
    exiting.kill('SIGTERM');
    expect(await once(exiting, 'exit')).toEqual([null, 'SIGTERM']);
    privateSandbox.proxy.restore();
    expect(await output).toBe('EDQUOT\n');
  });
});

test('reports the current state to a restarted agent', async () => {
  await Promise.all([sandbox.home.reconnect(), sandbox.remote.reconnect()]);
  const [holder] = await Promise.all([
    sandbox.remote.receive(FRAME.sandbox),
    sandbox.remote.receive(FRAME.connected),
    sandbox.home.receive(FRAME.listening),
    sandbox.home.receive(FRAME.connected),
  ]);
  expect(decodeControl('SandboxReady', holder).holderPid).toBe(sandbox.holderPid);
  expect(decodeControl('HomefsStats', await sandbox.remote.request(FRAME.stats)).waits).toBeGreaterThan(0);
});

test('denies other users, including root, access to a sandbox', async () => {
  const list = ['/bin/ls', '-d', hidden];
  expect(await collectOutput(sandbox.start(list, { uid: 0 }))).toMatch(/Permission denied/);
  expect(await collectOutput(sandbox.start(list, { uid: UID + 1 }))).toMatch(/Permission denied/);
  expect(await collectOutput(sandbox.start(list))).toBe(`${hidden}\n`);
});

test('does not let the user "nobody" kill the processes of a sandbox', async () => {
  const ids = [sandbox.holderPid, ...sandbox.remote.pids()].join(' ');
  const script = `for pid in ${ids}; do kill -9 $pid && echo killed $pid; done 2>&1 | grep killed`;
  expect(await collectOutput(runAs(65534, ['/bin/sh', '-c', script]))).toBe('');
});

test('gives a sandbox its own hostname, /dev and /run, and shows hidden directories as empty', async () => {
  const look = `hostname; ls ${hidden}; ls /run | grep -xv -e lock -e media -e user -e systemd; test -e /dev/fuse || echo no fuse; echo fine >/dev/null`;
  expect(await collectOutput(sandbox.start(['/bin/sh', '-c', look]))).toBe(
    'elsewhere\nkrg\nkrg-programs\nno fuse\n',
  );
});

test('blocks writers instead of buffering without limit while the home node is unreachable', async () => {
  const write = `
import os, sys, threading
files = [os.open(str(i), os.O_CREAT | os.O_WRONLY | os.O_APPEND) for i in range(80)]
print("ready", flush=True)
sys.stdin.readline()
threads = [threading.Thread(target=os.write, args=(file, bytes(1 << 20))) for file in files]
for thread in threads: thread.start()
for thread in threads: thread.join()
print(sum(os.stat(file).st_size for file in files) >> 20)`;
  const writer = sandbox.start([
    '/usr/bin/env',
    '-C',
    createUserDirectory(),
    '/usr/bin/python3',
    '-c',
    write,
  ]);
  await once(writer.stdout ?? writer, 'data');
  sandbox.proxy.disconnect(false);
  writer.stdin?.write('\n');
  const threads = `/proc/${writer.pid}/task`;
  const waiting = (): number =>
    readdirSync(threads).filter((tid) =>
      /fuse|request_wait/.test(readFileSync(`${threads}/${tid}/stack`, 'utf8')),
    ).length;
  await eventually(
    () => Promise.resolve(waiting()),
    (count) => count === 80,
  );
  await eventually(
    () => Promise.resolve(sandbox.remote.memoryMib()),
    (mib) => mib > 32,
  );
  await delay(500);
  if (!isSanitized) expect(sandbox.remote.memoryMib()).toBeLessThan(60);
  sandbox.proxy.restore();
  expect(await collectOutput(writer)).toBe('80\n');
});

test('limits memory use when a malicious server floods the remote node with invalidations', async () => {
  const token = randomBytes(32);
  const server = createServer({ minVersion: 'TLSv1.3', pskCallback: () => token });
  const listener = createTcpServer((client) =>
    client.once('readable', () => {
      client.read(PREAMBLE_BYTES);
      server.emit('connection', client);
    }),
  ).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const host = await SandboxEndpoint.start('remote');
  const { port } = listener.address() as AddressInfo;
  const request = { transport: { address: loopback(port), token }, name: 'bad', user: { uid: 1, gid: 1 } };
  host.link.send(FRAME.connect, encodeControl('HomefsConnect', request));
  const [socket] = (await once(server, 'secureConnection')) as [TLSSocket];
  const [hello] = (await once(socket, 'data')) as [Buffer];
  // 400,000 invalidations, each a fuse_out_header followed by a fuse_notify_inval_inode_out.
  const changes = Buffer.alloc(40 * 400_000);
  for (let at = 0; at < changes.length; at += 40) {
    changes.writeUInt32LE(40, at);
    changes.writeInt32LE(2, at + 4);
    changes.writeUInt32LE(at, at + 16);
  }
  const before = host.memoryMib();
  await new Promise((resolve) => socket.write(Buffer.concat([hello, changes]), resolve));
  if (!isSanitized) expect(host.memoryMib() - before).toBeLessThan(30);
  await host.end();
  socket.destroy();
  listener.close();
});

test('ends the sandbox when the server on the home node shuts down', async () => {
  const temporarySandbox = await Sandbox.open({ uid: UID });
  const look = 'echo ready; while ls / >/dev/null; do sleep 0.1; done';
  const started = temporarySandbox.start(['/bin/sh', '-c', look]);
  const program = collectOutput(started);
  await once(started.stdout ?? started, 'data');
  const ended = expect(temporarySandbox.remote.receive(FRAME.connected)).rejects.toThrow(
    'the home node closed the session',
  );
  await temporarySandbox.home.end();
  await ended;
  expect(`${await program} ${started.signalCode}`).toMatch(HOMEFS_GONE);
  await temporarySandbox.close();
});

test("starts more file servers than the kernel's default of 128 fanotify groups per user", async () => {
  const servers: SandboxEndpoint[] = [];
  try {
    while (servers.length < 130) servers.push((await startHome({ uid: UID })).home);
    expect(servers.filter(({ link }) => !link.closed)).toHaveLength(130);
  } finally {
    await Promise.all(servers.map((server) => server.end()));
  }
}, 120_000);

test("answers every barrier of the agent on the agent's first connection", async () => {
  const sockets = new NativeSockets(NATIVE, mkdtempSync(join(scratch.path, 'state-')));
  const { home } = await startHome({ uid: UID, barrier: sockets.address('homefs-barrier', 'test') });
  const connect = jest.fn(() => sockets.open('homefs-barrier', 'test'));
  const barrier = new ServerBarrier(connect);
  for (let count = 0; count < 3; count++) await barrier.pass();
  barrier.close();
  sockets.close();
  await home.end();
  expect(connect).toHaveBeenCalledTimes(1);
});

// While a file is both changed and read, a thread of krg-homefs blocks in the kernel on a FUSE request that
// krg-homefs itself has to answer. Killing krg-homefs in that state must not deadlock.
test('fails pending reads when all homefs processes on the remote node are killed', async () => {
  const directory = createUserDirectory();
  const change = `
import os
file = os.open("file", os.O_WRONLY | os.O_CREAT)
os.truncate(file, 30_000_000)
print("ready", flush=True)
while True:
    for at in range(0, 30_000_000, 500_000): os.pwrite(file, b"x", at)`;
  const other = runAs(UID, ['/usr/bin/env', '-C', directory, '/usr/bin/python3', '-c', change]);
  await once(other.stdout ?? other, 'data');
  const temporarySandbox = await Sandbox.open({ uid: UID });
  const use = `cd ${directory}; echo ready; while cat file >/dev/null; do :; done`;
  const users = Array.from({ length: 4 }, () => temporarySandbox.start(['/bin/sh', '-c', use]));
  const ended = Promise.all(users.map(collectOutput));
  await Promise.all(users.map((user) => once(user.stdout ?? user, 'data')));
  await delay(200); // lets the reads begin; under this writer, a whole pass over the file can take minutes
  temporarySandbox.remote.kill(temporarySandbox.holderPid);
  const outcomes = [...(await ended), ...users.map(({ signalCode }) => signalCode)];
  other.kill('SIGKILL');
  await temporarySandbox.close();
  expect(outcomes.join()).toMatch(HOMEFS_GONE);
});

describe('the server, facing a malicious client,', () => {
  let home: SandboxEndpoint;
  let port: number;
  let token: Buffer;
  beforeAll(async () => ({ home, port, token } = await startHome({ uid: UID, hide: [hidden] })));
  afterAll(() => home.end());

  const number = (...values: number[]): Buffer => {
    const bytes = Buffer.alloc(8 * values.length);
    values.forEach((value, at) => bytes.writeBigInt64LE(BigInt(value), 8 * at));
    return bytes;
  };
  const name = (text: string): Buffer => Buffer.from(`${text}\0`);

  test('requires the token, and replaces the session when a new client presents the token', async () => {
    await expect(RawFuse.connect(port, Buffer.alloc(32, 1))).rejects.toThrow();
    await expect(dialEndpoint(port, 'homefs', token, Buffer.alloc(32, 1))).rejects.toThrow();
    const first = await RawFuse.connect(port, token, 5n);
    // A new session ID makes the server close the connection and restart with empty state.
    await expect(RawFuse.connect(port, token)).rejects.toThrow('closed');
    const next = await eventually(
      () => RawFuse.connect(port, token).catch(() => undefined),
      (fuse) => fuse !== undefined,
    );
    await expect(RawFuse.connect(port, token, 5n)).rejects.toThrow('another has its place');
    expect(await next?.lookupPath('/etc')).toBeGreaterThan(1);
    expect(first.socket.destroyed).toBe(true);
    next?.socket.destroy();
  });

  test('returns errors for invalid requests, and finds no hidden paths', async () => {
    const fuse = await RawFuse.connect(port, token);
    const errorOf = async (opcode: number, node: number | bigint, body: Buffer): Promise<number> =>
      -(await fuse.request(opcode, node, body)).error;
    const fifo = join(scratch.path, 'fifo');
    execFileSync('mkfifo', ['-m', '666', fifo]);
    const { EINVAL, ENAMETOOLONG, ESTALE, EBADF, ENXIO, ENOSYS } = constants.errno;
    for (const bad of ['..', '.', '', 'etc/passwd', '/etc'])
      expect(await errorOf(FUSE.lookup, 1, name(bad))).toBe(EINVAL);
    expect(await errorOf(FUSE.lookup, 1, name('n'.repeat(256)))).toBe(ENAMETOOLONG);
    expect(await errorOf(FUSE.lookup, 1, Buffer.from('no end'))).toBe(EINVAL);
    expect(await errorOf(FUSE.rename, 1, Buffer.concat([number(1), name('tmp')]))).toBe(EINVAL);
    for (const node of [0, 99_999, 1n << 40n, (1n << 64n) - 1n])
      expect(await errorOf(FUSE.getattr, node, number(0, 0))).toBe(ESTALE);
    for (const handle of [0, 1, 3, 4, 5, 6, 7, 8, 9, 2 ** 40])
      expect(await errorOf(FUSE.read, 1, number(handle, 0, 100, 0, 0))).toBe(EBADF);
    expect(await errorOf(FUSE.read, 1, number(3))).toBe(EINVAL);
    expect(await errorOf(FUSE.write, 1, number(3, 0, 1 << 20, 0, 0))).toBe(EINVAL);
    expect(await errorOf(FUSE.open, await fuse.lookupPath(fifo), number(0))).toBe(ENXIO);
    expect(await errorOf(4711, 1, number(0))).toBe(ENOSYS);
    for (const path of [`${hidden}/key`, '/proc/self', '/proc/1', '/run/krg', '/dev/null', '/sys/kernel'])
      expect(await fuse.lookupPath(path)).toBe(0);
    fuse.socket.destroy();
  });

  test('opens only a regular file that the user may read along with its lookup', async () => {
    const [ENTRY_BYTES, OPEN_BYTES, WANTS_OPEN] = [128, 16, Buffer.of(1)];
    const { directory } = createOldFiles(2);
    chmodSync(join(directory, 'file1'), 0o600);
    execFileSync('mkfifo', ['-m', '666', join(directory, 'fifo')]);
    symlinkSync('file0', join(directory, 'link'));
    const fuse = await RawFuse.connect(port, token);
    const parent = await fuse.lookupPath(directory);
    const lookUp = async (file: string): Promise<Buffer> =>
      (await fuse.request(FUSE.lookup, parent, Buffer.concat([name(file), WANTS_OPEN]))).body;
    for (const file of ['file1', 'fifo', 'link', 'missing'])
      expect(await lookUp(file)).toHaveLength(ENTRY_BYTES);
    expect(String((await lookUp('file0')).subarray(ENTRY_BYTES + OPEN_BYTES))).toBe('file0');
    fuse.socket.destroy();
  });

  test('reports a full disk, and not the conflict on an earlier page of the same writeback', async () => {
    const [PAGE, WRITE_CACHE] = [4096, 1];
    const disk = createUserDirectory();
    const file = join(disk, 'mapped');
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${PAGE}`, 'disk', disk]);
    const { home: server, port: at, token: serverToken } = await startHome({ uid: UID });
    try {
      writeFileSync(file, 'old');
      chownSync(file, UID, UID);
      const fuse = await RawFuse.connect(at, serverToken);
      const node = await fuse.lookupPath(file);
      const opened = await fuse.request(FUSE.open, node, number(fileFlags.O_RDWR));
      const handle = Number(opened.body.readBigUInt64LE(0));
      await fuse.request(FUSE.read, node, number(handle, 0, PAGE, 0, 0));
      writeFileSync(file, 'new');
      const writeBack = async (size: number): Promise<number> => {
        const header = number(handle, 0, WRITE_CACHE * 2 ** 32 + size, 0, 0);
        return -(await fuse.request(FUSE.write, node, Buffer.concat([header, Buffer.alloc(size, 'x')])))
          .error;
      };
      expect(await writeBack(PAGE)).toBe(constants.errno.EBUSY);
      expect(await writeBack(2 * PAGE)).toBe(constants.errno.ENOSPC);
      fuse.socket.destroy();
    } finally {
      await server.end();
      execFileSync('umount', ['-l', disk]);
    }
  });

  test('sends a limited number of invalidations to a client that confirms none', async () => {
    const { home: server, port: at, token: serverToken } = await startHome({ uid: UID });
    const fuse = await RawFuse.connect(at, serverToken);
    const directory = createUserDirectory();
    await fuse.request(FUSE.lookup, await fuse.lookupPath(directory), name('absent'));
    const countReceived = async (): Promise<number> => {
      await fuse.request(FUSE.getattr, 1, number(0, 0));
      return fuse.invalidations.length;
    };
    writeFileSync(join(directory, 'file'), '');
    // Each name causes three invalidations. The kernel's queue holds 16,384 events.
    for (let index = 0; index < 50_000; index++) {
      linkSync(join(directory, 'file'), join(directory, String(index)));
      if (index % 1000 === 0) await countReceived();
    }
    const count = await eventually(countReceived, (received) => received >= 32_768);
    const confirm = (): Promise<number> => {
      fuse.send(FUSE.applied, fuse.invalidations.length, Buffer.alloc(0));
      return countReceived();
    };
    try {
      expect(count).toBeLessThan(100_000);
      await eventually(confirm, (received) => received > count);
    } finally {
      fuse.socket.destroy();
      await server.end();
    }
  }, 120_000);

  test('denies access to a file that replaces a hidden file', async () => {
    const [before, after] = ['1', '2'].map((version) => join(scratch.path, version)) as [string, string];
    writeFileSync(before, 'one\n');
    const { home: server, port: at, token: serverToken } = await startHome({ uid: UID, hide: [before] });
    const fuse = await RawFuse.connect(at, serverToken);
    const directory = await fuse.lookupPath(scratch.path);
    const read = async (file: string): Promise<number> =>
      (await fuse.request(FUSE.lookup, directory, name(file))).error;
    expect(await read('1')).toBe(0); // finds the empty file mounted over the hidden file
    writeFileSync(after, 'two\n');
    renameSync(after, before);
    expect(await read('1')).toBe(-constants.errno.EACCES);
    const rename = Buffer.concat([number(directory), name('1'), name('3')]);
    expect((await fuse.request(FUSE.rename, directory, rename)).error).toBe(-constants.errno.EACCES);
    fuse.socket.destroy();
    await server.end();
  });

  test('hides paths below directories that are created later, renamed or reached through a symlink', async () => {
    const top = createUserDirectory();
    const hide = [join(top, 'a/b/keys'), join(top, 'link/keys')];
    const { home: server, port: at, token: serverToken } = await startHome({ uid: UID, hide });
    const fuse = await RawFuse.connect(at, serverToken);
    const node = await fuse.lookupPath(top);
    const look = async (path: string): Promise<number> => {
      const [last = '', ...parents] = path.split('/').reverse();
      const directory = await fuse.lookupPath(join(top, ...parents.reverse()));
      return (await fuse.request(FUSE.lookup, directory, name(last))).error;
    };
    const refused = -constants.errno.EACCES;
    for (const directory of ['a/b/keys', 'a/b/other', 'real/keys'])
      mkdirSync(join(top, directory), { recursive: true });
    symlinkSync('real', join(top, 'link'));
    // Rename the parent directory before any request has looked up the hidden path.
    const rename = Buffer.concat([number(node), name('a'), name('c')]);
    expect((await fuse.request(FUSE.rename, node, rename)).error).toBe(0);
    expect(await look('c/b/other')).toBe(0);
    for (const path of ['c/b/keys', 'real/keys']) expect(await look(path)).toBe(refused);
    mkdirSync(join(top, 'a/b/keys'), { recursive: true });
    expect(await look('a/b/keys')).toBe(refused);
    fuse.socket.destroy();
    await server.end();
  });

  test("lists a directory handle only under the directory's own node ID", async () => {
    const fuse = await RawFuse.connect(port, token);
    const directory = await fuse.lookupPath('/usr/bin');
    const opened = await fuse.request(FUSE.opendir, directory, number(0));
    const handle = Number(opened.body.readBigUInt64LE(0));
    const listAs = async (node: number): Promise<number> =>
      (await fuse.request(FUSE.readdirplus, node, number(handle, 0, 65536, 0, 0))).error;
    for (const node of [99_999, 2 ** 20 + 5, 2 ** 32 - 16])
      expect(await listAs(node)).toBe(-constants.errno.ESTALE);
    expect(await listAs(1)).toBe(-constants.errno.EBADF);
    expect(await listAs(directory)).toBe(0);
    const byHandle = number(1, handle);
    expect((await fuse.request(FUSE.getattr, 2 ** 32 - 16, byHandle)).error).toBe(0);
    fuse.socket.destroy();
  });

  test('refuses to create a hidden path that does not exist yet', async () => {
    const directory = createUserDirectory();
    const [folder, file] = [join(directory, 'folder'), join(directory, 'file')];
    const {
      home: server,
      port: at,
      token: serverToken,
    } = await startHome({ uid: UID, hide: [folder, file] });
    const fuse = await RawFuse.connect(at, serverToken);
    const node = await fuse.lookupPath(directory);
    const make = async (opcode: number, ...parts: Buffer[]): Promise<number> =>
      -(await fuse.request(opcode, node, Buffer.concat(parts))).error;
    const { EACCES } = constants.errno;
    const { O_WRONLY, O_TRUNC } = fileFlags;
    expect(await make(FUSE.symlink, name('folder'), name('/tmp'))).toBe(EACCES);
    expect(await make(FUSE.mkdir, number(0o755), name('folder'))).toBe(EACCES);
    expect(await make(FUSE.create, number(O_WRONLY, 0), name('file'))).toBe(EACCES);
    writeFileSync(file, 'secret');
    expect(await make(FUSE.create, number(O_WRONLY | O_TRUNC, 0), name('file'))).toBe(EACCES);
    expect(await make(FUSE.unlink, name('file'))).toBe(EACCES);
    expect(readdirSync(directory)).toEqual(['file']);
    expect(readFileSync(file, 'utf8')).toBe('secret');
    fuse.socket.destroy();
    await server.end();
  });

  test('disconnects after an impossible message length, and accepts a new connection', async () => {
    for (const length of [0, 39, 2 ** 31, 2 ** 32 - 1]) {
      const fuse = await RawFuse.connect(port, token);
      fuse.send(FUSE.lookup, 1, name('etc'), length);
      await once(fuse.socket, 'close');
    }
    const fuse = await RawFuse.connect(port, token);
    expect(await fuse.lookupPath('/etc')).toBeGreaterThan(1);
    fuse.socket.destroy();
  });

  test('invalidates a file that the client renames while the event of a write is queued', async () => {
    const { home: server, port: at, token: serverToken } = await startHome({ uid: UID });
    const fuse = await RawFuse.connect(at, serverToken);
    const directory = createUserDirectory();
    const path = (file: string): string => join(directory, file);
    writeFileSync(path('old'), '');
    const [parent, node] = [await fuse.lookupPath(directory), await fuse.lookupPath(path('old'))];
    await fuse.request(FUSE.open, node, number(fileFlags.O_RDONLY));
    const countReceived = async (): Promise<number> => {
      await fuse.request(FUSE.getattr, 1, number(0, 0));
      return fuse.invalidations.length;
    };
    try {
      // The server reads no further events while 32,768 invalidations are unconfirmed. Each link causes three.
      writeFileSync(path('other'), '');
      for (let index = 0; index < 12_000; index++) linkSync(path('other'), path(String(index)));
      await eventually(countReceived, (received) => received >= 32_768);
      writeFileSync(path('old'), 'x');
      await fuse.request(FUSE.rename, parent, Buffer.concat([number(parent), name('old'), name('new')]));
      await eventually(
        () => {
          fuse.send(FUSE.applied, fuse.invalidations.length, Buffer.alloc(0));
          return countReceived();
        },
        () => fuse.invalidations.some((sent) => sent.code === INVALIDATION.inode && sent.node === node),
      );
    } finally {
      fuse.socket.destroy();
      await server.end();
    }
  }, 120_000);

  // The kernel drops an invalidation for an inode that the kernel does not know yet, as during a lookup in
  // progress. Invalidating the name first closes this race, because that invalidation waits for the lookup.
  test('invalidates the name of a changed file before the inode', async () => {
    const fuse = await RawFuse.connect(port, token);
    const file = join(createUserDirectory(), 'changed');
    writeFileSync(file, '');
    const node = await fuse.lookupPath(file);
    fuse.invalidations.length = 0;
    writeFileSync(file, 'x', { flag: 'r+' });
    const isInvalidationOfFile = ({ code, node: noticeNode }: Invalidation): boolean =>
      code === INVALIDATION.inode && noticeNode === node;
    await eventually(
      () => fuse.request(FUSE.getattr, node, number(0, 0)),
      () => fuse.invalidations.some(isInvalidationOfFile),
    );
    // Other processes change the file's ancestors at any time.
    const earlier = fuse.invalidations.slice(0, fuse.invalidations.findIndex(isInvalidationOfFile));
    expect(earlier.filter(({ body }) => body.includes(name('changed')))).toMatchObject([
      { code: INVALIDATION.entry },
    ]);
    fuse.socket.destroy();
  });
});
