// Security tests for the moments between root's inspection of a user's process and root's action on that
// process. The user may have given the PID to another process, or changed the credentials. Needs no lab.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, copyFileSync, existsSync, mkdirSync, readFileSync, statSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { makeJobsRunDirectory, restoreMarkPath } from '../../agent/checkpoint/jobs/auto-restart';
import { Jobs } from '../../agent/checkpoint/jobs/jobs';
import { Restarts } from '../../agent/checkpoint/restarts';
import { readTreeCredentials } from '../../agent/migration/preflight/confinement';
import { identifyFiles } from '../../agent/migration/preflight/file-identity';
import { readMaps, verifiedLookup } from '../../agent/migration/preflight/tree-facts';
import { listTreeFiles, type TreeFile } from '../../agent/migration/preflight/tree-files';
import { FileServers } from '../../agent/migration/sandbox/file-servers';
import { repairCalls } from '../../agent/migration/source/cut-calls';
import { RemoteTrees } from '../../agent/migration/trees/remote-trees';
import { PrecopyHelper } from '../../agent/platform/criu/precopy-helper';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { inspectNamespace } from '../../agent/platform/linux/guest-namespace';
import { readHardLimits } from '../../agent/platform/linux/proc/hard-limits';
import { isDeputy, readStat, type ProcMap } from '../../agent/platform/linux/proc/proc';
import { isUnchanged, type ProcessRef } from '../../agent/platform/linux/proc/process-ref';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import type { ProcessFd } from '../../agent/platform/native/channel';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { UserFiles } from '../../agent/platform/native/user-files';
import { PreExecMigrations } from '../../agent/scheduling/remote-exec/pre-exec-migrations';
import { RemoteExec } from '../../agent/scheduling/remote-exec/remote-exec';
import type { ExpectedDescriptor } from '../../agent/platform/wire/control';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { scratchDirectory } from '../helpers/migration';
import { commandInput, rootProcess, USER_FILES } from '../helpers/user-files';

const native = join(__dirname, '../../native/build');
// Holds a UDP socket as descriptor 9, and becomes the attacker's process after a line of input.
const PROGRAM = `import ctypes, os, socket, time
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); os.dup2(udp.fileno(), 9)
print(flush=True); input()
os.setgid(${ATTACKER}); os.setuid(${ATTACKER}); ctypes.CDLL(None).prctl(4, 1); print(flush=True); time.sleep(600)`;
let victim: ChildProcess;
let pid: number;
let startTicks: number;

const nextLine = (): Promise<unknown> => once(victim.stdout as NodeJS.ReadableStream, 'data');

beforeEach(async () => {
  victim = spawn('python3', ['-c', PROGRAM]);
  await nextLine();
  pid = victim.pid ?? 0;
  startTicks = readStat(pid)?.startTicks ?? 0;
});

afterEach(() => void victim.kill('SIGKILL'));

// Returns the error message of krg-inject.
function inject(start: number, owner: string): string {
  const procs = join(new Cgroups().pathOf(pid) ?? '', 'cgroup.procs');
  return spawnSync(join(native, 'krg-inject'), [
    ...['--pid', String(pid), '--start', String(start), '--owner', owner],
    ...['--procs', procs, '--exec', join(native, 'krg-deputy')],
    ...['--env', `KRG_DEPUTY_PLAN=${encodeDeputyPlan({ pid })}`],
    ...['--env', `KRG_ADDRESS=krg-test-${pid}`, '--', 'victim'],
  ]).stderr.toString();
}

// Replaces the victim with a command that prints a line when it is ready.
async function replaceVictim([command = '', ...args]: readonly string[]): Promise<ProcessRef> {
  victim.kill('SIGKILL');
  victim = spawn(command, args, { cwd: '/' });
  await nextLine();
  pid = victim.pid ?? 0;
  startTicks = readStat(pid)?.startTicks ?? 0;
  return { outerPid: pid, startTicks, uid: ATTACKER };
}

test('krg-inject leaves alone a process with another start time or other credentials', () => {
  expect(inject(startTicks - 1, '0:0')).toContain('has exited');
  expect(inject(startTicks, `${ATTACKER}:0`)).toContain('has changed its credentials');
  expect(inject(startTicks, `0:${ATTACKER}`)).toContain('has changed its credentials');
  expect(isDeputy(pid)).toBe(false);
  expect(inject(startTicks, '0:0')).toBe('');
  expect(isDeputy(pid)).toBe(true);
});

test('root runs no code outside the seccomp filter of a process that the preflight has not seen', async () => {
  const program = `import ctypes, os, struct; libc = ctypes.CDLL(None)
deny_execve = [(0x20, 0, 0, 0), (0x15, 0, 1, 59), (6, 0, 0, 0x50001), (6, 0, 0, 0x7FFF0000)]
code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *line) for line in deny_execve))
assert libc.prctl(22, 2, struct.pack('HP', 4, ctypes.addressof(code)), 0, 0) == 0
print(flush=True); input()`;
  await replaceVictim(['/usr/bin/python3', '-c', program]);
  expect(inject(startTicks, '0:0')).toMatch(/cannot execute .*: Operation not permitted/);
});

test("krg-inject leaves alone a process with the user's IDs and a capability", async () => {
  const capability = ['--inh-caps=+net_raw', '--ambient-caps=+net_raw'];
  await replaceVictim([...setprivFor(ATTACKER).slice(0, -1), ...capability, 'sh', '-c', 'echo; read line']);
  expect(inject(startTicks, `${ATTACKER}:${ATTACKER}`)).toContain('has changed its credentials');
  expect(isDeputy(pid)).toBe(false);
});

describe('krg-user-files', () => {
  const files = new UserFiles(native);
  afterAll(() => files.close());

  test('reads no socket option, lock or socket table of another process than the expected one', async () => {
    const scratch = scratchDirectory();
    const program = `import fcntl, os, socket, struct, sys
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); os.dup2(udp.fileno(), 9)
udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 7); pair = socket.socketpair()
holder = open(sys.argv[1], 'w'); os.dup2(os.open(sys.argv[1], os.O_RDWR), 8)
fcntl.fcntl(holder, fcntl.F_OFD_SETLK, struct.pack('hhqqi4x', fcntl.F_WRLCK, 0, 5, 0, 0))
print(flush=True); input()`;
    const command = ['unshare', '--net', 'python3', '-c', program, join(scratch.path, 'locked')];
    const real = { ...(await replaceVictim(command)), uid: 0 };
    scratch.remove();
    const read = async (ref: ProcessRef): Promise<unknown[]> => [
      ...(await files.socketOptions([{ ...ref, fd: 9 }])),
      ...(await files.lockNumbers([{ ...ref, fd: 8 }])),
      (await files.unixSockets(ref)).size,
    ];
    expect(await read(real)).toEqual([expect.stringContaining('=7'), '5', 2]);
    expect(await read({ ...real, startTicks: startTicks - 1 })).toEqual(['', '', 0]);
    expect(await read({ ...real, uid: ATTACKER })).toEqual(['', '', 0]);
  });

  test('reads no timeout, terminal or resident page of another process than the expected one', async () => {
    const program = `import ctypes, os
os.dup2(os.openpty()[1], 9); timeout = (ctypes.c_long * 2)(3, 0)
while True: print(end=str(ctypes.addressof(timeout)), flush=True); input()`;
    const real = { ...(await replaceVictim(['python3', '-c', program])), uid: 0 };
    victim.stdin?.write('\n');
    const address = BigInt(String(await nextLine()));
    const read = async (ref: ProcessRef): Promise<unknown[]> => [
      ...(await files.readTimespecs([{ ...ref, address }])),
      await files.terminal(ref, 9),
      (await files.residentRanges([ref])).length > 0,
    ];
    expect(await read(real)).toEqual([3000, expect.any(String), true]);
    expect(await read({ ...real, startTicks: startTicks - 1 })).toEqual([undefined, undefined, false]);
    expect(await read({ ...real, uid: ATTACKER })).toEqual([undefined, undefined, false]);
  });

  test("clears no robust list of a process that is no longer the user's", async () => {
    const program = `import ctypes
head = (ctypes.c_long * 3)(1, 0, 0); ctypes.CDLL(None).syscall(273, head, 24)
while True: print(end=str(head[0] != 1), flush=True); input()`;
    let ref = await replaceVictim(['python3', '-c', program]);
    const isClearedAs = async (uid: number): Promise<string> => {
      await files.clearRobustLists([{ ...ref, uid }]);
      victim.stdin?.write('\n');
      return String(await nextLine());
    };
    expect([await isClearedAs(ATTACKER), await isClearedAs(0)]).toEqual(['False', 'True']);
    const hidden = program.replace('while', 'ctypes.CDLL(None).prctl(4, 0)\nwhile'); // not dumpable
    ref = await replaceVictim([...setprivFor(ATTACKER), '/usr/bin/python3', '-c', hidden]);
    expect(await isClearedAs(ATTACKER)).toBe('True');
  });
});

describe('the listing that justifies a root-opened file', () => {
  const files = new UserFiles(native);
  const scratch = scratchDirectory();
  const user = { uid: ATTACKER, gid: ATTACKER, groups: [] } as never;
  afterAll(() => {
    files.close();
    scratch.remove();
  });
  const listed = (ref: ProcessRef): NodeProcess[] =>
    [{ ...ref, stat: { startTicks: ref.startTicks } }] as never;
  const listMaps = async (ref: ProcessRef): Promise<readonly ProcMap[]> =>
    (await readMaps(files, listed(ref), { kind: 'user', credentials: user })).maps;
  const listFds = async (ref: ProcessRef): Promise<ProcessFd[]> => {
    const found = await files.descriptors([ref]);
    return 'open' in found ? found.open.flat().map((fd) => ({ pid, fd })) : [];
  };
  const accessTo = async (path: string, ref: ProcessRef, wanted: readonly TreeFile[]): Promise<unknown> => {
    const lookup = verifiedLookup(files, { processes: listed(ref), user });
    const file = wanted.filter((candidate) => candidate.path === path);
    return (await identifyFiles(files, lookup, 'self', file))[0]?.access;
  };
  const asAttacker = (program: string, ...args: string[]): Promise<ProcessRef> =>
    replaceVictim([...setprivFor(ATTACKER), '/usr/bin/python3', '-c', program, ...args]);
  const resume = (): Promise<unknown> => {
    victim.stdin?.write('\n');
    return nextLine();
  };

  test('has nothing of a later holder of the PID, or of a process that has executed a setuid program', async () => {
    const python = join(scratch.path, 'python');
    chmodSync(scratch.path, 0o755);
    copyFileSync('/usr/bin/python3', python);
    chmodSync(python, 0o4755);
    const dropper = `import os; file = open('/etc/shadow'); os.setresuid(*[os.getuid()] * 3); print(flush=True); input()`;
    const ref = await asAttacker(
      `import os, sys; file = open('/etc/passwd'); print(flush=True); input(); os.execv(sys.argv[1], sys.argv[1:])`,
      ...[python, '-c', dropper],
    );
    const wanted = listTreeFiles(await listFds(ref), await listMaps(ref), [
      { path: '/', procPath: `/proc/${pid}/cwd` },
    ]);
    expect([await accessTo('/etc/passwd', ref, wanted), await accessTo('/', ref, wanted)]).toEqual([1, 0]);
    const expectNothing = async (expected: ProcessRef): Promise<void> => {
      expect(await files.descriptors([expected])).toMatchObject({ open: [[]], rejected: [pid] });
      expect(await listMaps(expected)).toEqual([]);
      expect(await accessTo('/', expected, wanted)).toBeUndefined();
    };
    await expectNothing({ ...ref, startTicks: startTicks - 1 });
    await resume();
    await expectNothing(ref);
  });

  // The numbers are changed in the listing, because no file system guarantees the reuse of an inode number.
  test("credits no later file that has the inode number of the user's deleted file", async () => {
    const ref = await asAttacker(`import os, tempfile
own = tempfile.NamedTemporaryFile(dir='/tmp'); os.dup2(own.fileno(), 9); print(flush=True); input()
own.close(); os.dup2(os.open('/etc/passwd', os.O_RDONLY), 9); print(flush=True); input()`);
    const [own] = (await listFds(ref)).filter(({ fd }) => fd.fd === 9) as [ProcessFd];
    const ownAccess = await accessTo(own.fd.link, ref, listTreeFiles([own], [], []));
    await resume();
    const { dev, ino: inode } = statSync('/etc/passwd');
    const reused = { pid, fd: { ...own.fd, link: '/etc/passwd', dev, inode } };
    expect([ownAccess, await accessTo('/etc/passwd', ref, listTreeFiles([reused], [], []))]).toEqual([3, 0]);
  });

  test('credits no file with the read access of a mapping that was at the same address', async () => {
    const ref = await asAttacker(`import ctypes, os
for name in '/etc/passwd', '/etc/group':
  ctypes.CDLL(None).mmap(ctypes.c_void_p(1 << 45), 4096, 1, 0x12, os.open(name, os.O_RDONLY), 0)
  print(flush=True); input()`);
    const wanted = listTreeFiles([], await listMaps(ref), []);
    expect(await accessTo('/etc/passwd', ref, wanted)).toBe(1);
    await resume();
    // In a file system of the user's own, the first file can have the path or the inode number of the second.
    const [first] = wanted.filter(({ path }) => path === '/etc/passwd') as [TreeFile];
    const inode = statSync('/etc/group').ino;
    for (const mapping of [first.mapping, { dev: '00:00', inode }])
      expect(await accessTo('/etc/group', ref, [{ ...first, path: '/etc/group', mapping }])).toBe(0);
  });

  test("credits no access mode that the helper has read with the user's credentials", async () => {
    // The helper switches to the user if root may not stat the process's root directory, as on the user's FUSE
    // file system. setns(2) enters the new root without a request to the server, which does not exist.
    const program = `import ctypes, os; libc = ctypes.CDLL(None); file = open('/etc/passwd')
server = os.open('/dev/fuse', os.O_RDWR); namespace = os.open('/proc/self/ns/mnt', os.O_RDONLY)
options = f'fd={server},rootmode=40000,user_id=${ATTACKER},group_id=${ATTACKER}'
assert libc.mount(b'test', b'/', b'fuse', 0, options.encode()) == 0
os.close(server); assert libc.setns(namespace, 0) == 0
os.setgid(${ATTACKER}); os.setuid(${ATTACKER}); libc.prctl(4, 1); print(flush=True); input()`;
    const ref = await replaceVictim(['unshare', '--mount', '/usr/bin/python3', '-c', program]);
    expect(await accessTo('/etc/passwd', ref, listTreeFiles(await listFds(ref), [], []))).toBe(0);
  });
});

test("a job that awaits its restart adopts only a process of the job's own user", async () => {
  const scratch = scratchDirectory();
  const python = join(scratch.path, 'python');
  chmodSync(scratch.path, 0o755);
  copyFileSync('/usr/bin/python3', python);
  chmodSync(python, 0o4755);
  let jobCount = 0;
  const isAdopted = async (uid: number): Promise<boolean> => {
    const agent = {
      config: { paths: { lib: scratch.path, run: scratch.path }, survive: { interval: '1h' } },
      departureImages: {},
      fileServers: {},
      remoteTrees: { findByProcess: () => undefined },
      peers: { name: () => 'n1', self: { id: 1 } },
    };
    const jobs = new Jobs(agent as never, { restarts: {} } as never);
    const record = { id: `job-${++jobCount}`, pid, uid, bootId: 'earlier' } as never;
    makeJobsRunDirectory(scratch.path);
    symlinkSync(String(startTicks), restoreMarkPath(scratch.path, record));
    const job = Object.assign(jobs['add'](record), { state: 'pending' });
    await jobs['detectRestart'](job);
    return job.state === 'running';
  };
  try {
    expect([await isAdopted(0), await isAdopted(ATTACKER)]).toEqual([true, false]);
    await replaceVictim([...setprivFor(ATTACKER), 'sh', '-c', 'echo; read line']);
    expect([await isAdopted(0), await isAdopted(ATTACKER)]).toEqual([false, true]);
    const likeSudo = 'import os; os.setuid(0); print(flush=True); input()';
    await replaceVictim([...setprivFor(ATTACKER), python, '-c', likeSudo]);
    expect(await isAdopted(0)).toBe(false);
  } finally {
    scratch.remove();
  }
});

test("gives no file server the number of a dead server that a tree's record still names", () => {
  const scratch = scratchDirectory();
  const firstNumber = (record: object): number =>
    new FileServers({ config: { paths: { state: scratch.path } } } as never, () => [record as never])[
      'allocateNumber'
    ]();
  expect(firstNumber({ fileServer: 7 })).toBe(8);
  expect(firstNumber({ fileServer: 2, checkpoint: { savepoints: [{ server: 5 }] } })).toBe(6);
  scratch.remove();
});

test.each<[string, (descriptor: ExpectedDescriptor) => Buffer]>([
  ['disconnect', (descriptor) => commandInput('disconnect', { descriptors: [descriptor] })],
  ['options', (descriptor) => commandInput('options', { sockets: [{ descriptor }] })],
  [
    'connect',
    (descriptor) =>
      commandInput('connect', {
        sandboxHolder: rootProcess(process.pid),
        sockets: [{ descriptor, kind: 'LOST_CONNECTION', local: '', remote: '' }],
      }),
  ],
])('krg-user-files %s rejects another start time or other credentials', (command, inputFor) => {
  const run = (start: number, uid: number): number | null =>
    spawnSync(USER_FILES, [command], {
      input: inputFor({ process: { outerPid: pid, startTicks: start, uid }, fd: 9 }),
    }).status;
  expect([run(startTicks - 1, 0), run(startTicks, ATTACKER), run(startTicks, 0)]).toEqual([1, 1, 0]);
});

test('krg-user-files share rejects another start time or other credentials', () => {
  const isRejected = (start: number, uid: number): boolean => {
    const descriptor = { process: { outerPid: pid, startTicks: start, uid }, fd: 9 };
    const input = commandInput('share', { pid, files: [{ channel: 0, descriptor }] });
    return spawnSync(USER_FILES, ['share'], { input }).stderr.includes('cannot copy a shared file');
  };
  const results = [
    isRejected(startTicks - 1, 0),
    isRejected(startTicks, ATTACKER),
    isRejected(startTicks, 0),
  ];
  expect(results).toEqual([true, true, false]);
});

test('krg-nsenter rejects another start time or other credentials', () => {
  const run = (start: number, uid: number): number | null =>
    spawnSync(join(native, 'krg-nsenter'), [`${pid}@${start}/${uid}`, 'true']).status;
  expect([run(startTicks - 1, 0), run(startTicks, ATTACKER), run(startTicks, 0)]).toEqual([1, 1, 0]);
});

test('krg-resume-wait rejects another start time or other credentials', async () => {
  const repair = (start: number, uid: number): Promise<boolean> =>
    repairCalls(native, { process: { outerPid: pid, startTicks: start, uid } }, 10_000);
  await expect(repair(startTicks - 1, 0)).rejects.toMatchObject({ code: 1 });
  await expect(repair(startTicks, ATTACKER)).rejects.toMatchObject({ code: 1 });
  await expect(repair(startTicks, 0)).resolves.toBe(false);
});

test("a restart takes its cgroup from the caller before any wait, and never from a later holder of the caller's PID", async () => {
  await replaceVictim([...setprivFor(ATTACKER), 'sh', '-c', 'echo; exec sleep 600']);
  const cgroups = new Cgroups();
  const restarts = new Restarts({ cgroups } as never, {} as never);
  const manifest = { user: { uid: ATTACKER, gid: ATTACKER, groups: [], bounding: 0 } };
  const prepare = jest.fn(() => Promise.resolve({ ok: false, error: { code: 'prepared' } }));
  Object.assign(restarts, { find: () => Promise.resolve({ ok: true, value: { manifest } }), prepare });
  const serve = async (start: number): Promise<string | undefined> => {
    const caller = { outerPid: pid, stat: { startTicks: start } } as NodeProcess;
    const request = { pid: 1, version: 1 };
    return (await restarts.serve({} as never, caller, { uid: ATTACKER, gid: ATTACKER, pid }, request))?.code;
  };
  expect([await serve(startTicks - 1), await serve(startTicks)]).toEqual(['caller-not-on-node', 'prepared']);
  expect(prepare.mock.calls).toEqual([[{ manifest }, cgroups.recordParentOf(pid)]]);
});

describe('a process named krg-init in a PID namespace of its own', () => {
  const scratch = scratchDirectory('/tmp');
  const program = join(scratch.path, 'krg-init');
  beforeAll(() => {
    chmodSync(scratch.path, 0o755);
    copyFileSync('/bin/sh', program);
  });
  afterAll(() => scratch.remove());

  // The process exits when its input is closed.
  async function startInit(uid: number): Promise<{ initPid: number; stop: () => Promise<unknown> }> {
    const namespaces = [...(uid === 0 ? [] : ['--user']), '--pid', '--mount', '--fork'];
    const unshare = spawn('unshare', [...namespaces, program, '-c', 'echo; read -r line'], { uid, cwd: '/' });
    await once(unshare.stdout, 'data');
    const stop = (): Promise<unknown> => {
      unshare.stdin.end();
      return once(unshare, 'exit');
    };
    const child = readFileSync(`/proc/${unshare.pid}/task/${unshare.pid}/children`, 'latin1');
    return { initPid: Number(child), stop };
  }

  test("is not taken for the guest namespace if the process is a user's", async () => {
    const { initPid, stop } = await startInit(ATTACKER);
    const namespace = inspectNamespace(initPid, native);
    await stop();
    expect(initPid).toBeGreaterThan(0);
    expect(namespace).toBeUndefined();
  });

  test('stops standing for the guest namespace when the process dies', async () => {
    const { initPid, stop } = await startInit(0);
    const namespace = inspectNamespace(initPid, native);
    const whileAlive = namespace?.initPid;
    await stop();
    expect([whileAlive, namespace?.initPid]).toEqual([initPid, 0]);
  });
});

test("renames no socket file of root's through a process that has become root", async () => {
  const scratch = scratchDirectory();
  const path = join(scratch.path, 'socket');
  const files = new UserFiles(native);
  const park = (start: number, uid: number): Promise<void> =>
    files.changeSockets('park', { process: { outerPid: pid, startTicks: start, uid }, gid: uid }, [path]);
  try {
    execFileSync('python3', ['-c', `import socket; socket.socket(socket.AF_UNIX).bind('${path}')`]);
    await expect(park(startTicks, ATTACKER)).rejects.toThrow('ESRCH');
    await expect(park(startTicks - 1, 0)).rejects.toThrow('ESRCH');
    expect(existsSync(path)).toBe(true);
    await park(startTicks, 0);
    expect(existsSync(path)).toBe(false);
  } finally {
    files.close();
    scratch.remove();
  }
});

test('leaves a later holder of the PID in its own cgroup, even if the PID changes hands during the move', () => {
  const cgroups = new Cgroups();
  const origin = cgroups.pathOf(pid) ?? '';
  const freezer = join(origin, `krg-test-${pid}`);
  mkdirSync(freezer);
  try {
    for (const starts of [[startTicks - 1], [startTicks, startTicks - 1]]) {
      const expected = {
        outerPid: pid,
        get startTicks() {
          return starts.shift() ?? 0;
        },
      };
      expect(Cgroups.tryAdd(freezer, expected)).toBe(false);
      expect(cgroups.pathOf(pid)).toBe(origin);
    }
    expect(Cgroups.tryAdd(freezer, { outerPid: pid, startTicks })).toBe(true);
    expect(Cgroups.membersOf(freezer)).toEqual([{ outerPid: pid, startTicks }]);
  } finally {
    Cgroups.add(origin, pid);
    Cgroups.remove(freezer);
  }
});

test("records no hard limits of a process that is not the user's", () => {
  const processes = [{ outerPid: pid, stat: { startTicks } }];
  const credentials = { uid: ATTACKER, gid: ATTACKER, groups: [], bounding: 0 };
  expect(new Set(readHardLimits(processes, { kind: 'user', credentials }))).toEqual(new Set([0]));
  expect(new Set(readHardLimits(processes, { kind: 'root' })).size).toBeGreaterThan(1);
});

describe('a process that executes a setuid program', () => {
  // Fills 64 MiB at a fixed address with the first argument, and executes the remaining arguments on request.
  const FILL = `import ctypes, os, sys; os.setresuid(*[os.getuid()] * 3); at = ctypes.c_void_p(1 << 45)
ctypes.CDLL(None).mmap(at, 64 << 20, 3, 0x32, -1, 0); ctypes.memmove(at, sys.argv[1].encode() * (8 << 20), 64 << 20)
print(flush=True); input(); os.execv(sys.argv[2], sys.argv[2:])`;
  const scratch = scratchDirectory();
  const output = { directory: scratch.path, skipFile: join(scratch.path, 'skip') };
  let ref: ProcessRef & { pid: number };
  const startPrecopy = (): Promise<PrecopyHelper> =>
    PrecopyHelper.start(
      { nativeDirectory: native },
      [{ ...ref, thread: { tid: ref.pid, asleepMs: 0 } }],
      output,
    );
  const execute = (): Promise<unknown> => {
    victim.stdin?.write('\n');
    return nextLine();
  };

  beforeEach(async () => {
    const python = join(scratch.path, `python-${pid}`);
    chmodSync(scratch.path, 0o755);
    copyFileSync('/usr/bin/python3', python);
    chmodSync(python, 0o4755);
    victim.kill('SIGKILL');
    const args = ['-c', FILL, 'harmless', python, '-c', FILL, 'A SECRET'];
    victim = spawn('/usr/bin/python3', args, { uid: ATTACKER, gid: ATTACKER, cwd: '/', env: {} });
    await nextLine();
    pid = victim.pid ?? 0;
    ref = { pid, outerPid: pid, startTicks: readStat(pid)?.startTicks ?? 0, uid: ATTACKER };
  });
  afterAll(() => scratch.remove());

  test("during a pre-copy round adds none of that program's memory to the round", async () => {
    const precopy = await startPrecopy();
    const helperPid = Number(execFileSync('pgrep', ['-f', `krg-precopy ${scratch.path} `]));
    const pages = join(scratch.path, '1', `pages-${pid}.img`);
    const round = precopy.copyRound();
    while (!existsSync(pages) || statSync(pages).size === 0) await nextTurn();
    process.kill(helperPid, 'SIGSTOP');
    await execute();
    process.kill(helperPid, 'SIGCONT');
    await round.finally(() => precopy.stop());
    const copied = readFileSync(pages);
    expect([copied.includes('harmless'), copied.includes('A SECRET')]).toEqual([true, false]);
  });

  test('gives root neither its memory nor its descriptors, even after dropping the privileges', async () => {
    await execute();
    await expect(startPrecopy()).rejects.toThrow('has changed its credentials');
    const input = commandInput('share', {
      pid,
      files: [{ channel: 0, descriptor: { process: ref, fd: 1 } }],
    });
    const share = spawnSync(USER_FILES, ['share'], { input });
    expect(share.stderr.toString()).toContain('has changed its credentials');
    expect(isUnchanged(ref)).toBe(false);
  });
});

test.each([
  ["a later holder of a deputy's PID", 1, { kind: 'root' }],
  ['a deputy that has become root', 0, { kind: 'user', credentials: { uid: ATTACKER } }],
])("neither kills %s nor launches it into the deputy's record", async (_title, ticksEarlier, owner) => {
  const scratch = scratchDirectory();
  const peers = { name: () => 'n2', call: () => new Promise(() => undefined) };
  const remoteTrees = new RemoteTrees(
    scratch.path,
    {} as never,
    () => false,
    {} as never,
    peers as never,
    { remote_timeout_s: 60 },
    { add: () => undefined } as never,
    {} as never,
    () => false,
  );
  try {
    const record = {
      pid,
      pids: [pid],
      channels: [],
      owner,
      startTicks: { [pid]: startTicks - ticksEarlier },
    };
    const tree = remoteTrees.commit(record as never);
    const program = { facts: { process: { pid } }, program: {} };
    const launch = new RemoteExec({ remoteTrees } as never).launch(
      program as never,
      {} as never,
      {} as never,
    );
    expect(await launch).toMatchObject({ code: 'launch-pid-in-use' });
    tree.emit('gone', 'the test says so');
    victim.kill('SIGTERM');
    expect(await once(victim, 'exit')).toEqual([null, 'SIGTERM']);
  } finally {
    scratch.remove();
  }
});

test('applies the --lock of a migrated krgrun to no other program', async () => {
  const scratch = scratchDirectory();
  const changeCapabilities = jest.fn(() => Promise.resolve({}));
  const migrations = new PreExecMigrations(
    { config: { paths: { state: scratch.path } } } as never,
    { migrateAs: () => Promise.resolve(undefined) },
    { changeCapabilities },
    () => false,
  );
  const client = { onceClosed: (callback: () => void) => callback(), end: () => undefined };
  const request = { pid, locked: true, caller: { uid: ATTACKER, gid: ATTACKER } };
  migrations.start(client as never, request as never, { outerPid: pid, stat: { startTicks } } as never, 'n2');
  await nextTurn();
  scratch.remove();
  expect(changeCapabilities).not.toHaveBeenCalled();
});

test("serves no environment of root's to the user who owns the process after the read", async () => {
  const read = async (name: string): Promise<Buffer[]> => {
    const text = readFileSync(`/proc/${pid}/${name}`);
    if (name === 'environ') {
      victim.stdin?.write('\n');
      await nextLine();
    }
    return [name === 'environ' ? Buffer.from('SECRET=1') : text];
  };
  const listed = { pid, outerPid: pid, kind: 'local', schedstat: '', stat: readStat(pid) };
  const source = new ViewSource(
    {
      table: { refreshChanged: () => undefined, byOuterPid: () => undefined },
      files: { procMemory: { read } },
      tasks: { cpuMsOf: () => undefined },
      peers: { self: { id: 1 } },
    } as never,
    {
      visibleProcesses: () => [listed],
      clusterPid: () => pid,
      parentPid: () => 1,
      waitReasonOf: () => undefined,
    } as never,
  );
  const { rows } = await source.snapshot(['environ']);
  expect(rows).toHaveLength(1);
  expect(Buffer.concat(rows).includes('SECRET=1')).toBe(false);
});

test("refuses a user's setuid program in the check that precedes each pre-dump round", async () => {
  const script = 'import os; os.setuid(0); print(flush=True); input()';
  const program = spawn('setpriv', [`--ruid=${ATTACKER}`, '/usr/bin/python3', '-c', script]);
  await once(program.stdout, 'data');
  const files = new UserFiles(native);
  const { reason } = await readTreeCredentials(files, [
    { pid: program.pid, outerPid: program.pid } as NodeProcess,
  ]);
  files.close();
  program.kill();
  expect(reason?.code).toBe('elevated-program');
});
