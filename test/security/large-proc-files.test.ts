// Tests that the agent's main thread does not read the /proc files that a user can make arbitrarily large. The
// kernel's count of the bytes that the thread has read is the measure. Also tests that many processes together
// cannot fill the agent's memory with such files. Needs no lab.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync, realpathSync, renameSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { serialize } from 'node:v8';
import { ProcessListing } from '../../agent/api/processes/listing';
import { ViewSource } from '../../agent/api/procfs/node-view';
import { isMemoryScarce } from '../../agent/platform/daemon/heap-usage';
import { cacheLinks, DescriptorIndex } from '../../agent/migration/preflight/descriptor-index';
import { kernelFilesReason } from '../../agent/migration/preflight/kernel-files';
import { sharedResourceReason } from '../../agent/migration/preflight/shared-resources';
import { readMaps } from '../../agent/migration/preflight/tree-facts';
import { killUnreachablePages } from '../../agent/migration/recovery/leftovers';
import { SchedulerRequests } from '../../agent/scheduling/balancing/scheduler-requests';
import { gatherLaunchFacts } from '../../agent/scheduling/remote-exec/describe-program';
import { LaunchQuota } from '../../agent/scheduling/remote-exec/launch-quota';
import { RunServer } from '../../agent/scheduling/remote-exec/run-server';
import { TooLargeForMainThread } from '../../agent/platform/daemon/worker-jobs';
import { readMounts, readStat, readStatus } from '../../agent/platform/linux/proc/proc';
import { ProcessTable, type NodeProcess } from '../../agent/platform/linux/process-table';
import { identifyProcesses } from '../../agent/platform/linux/proc/process-ref';
import { readLazyProcesses } from '../../agent/platform/criu/lazy-pages';
import { readOtherSockets } from '../../agent/platform/linux/sockets';
import type { ProcessFd } from '../../agent/platform/native/channel';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { ProcMemoryReader } from '../../agent/platform/native/proc-memory-reader';
import { HelperTimeout, UserFiles } from '../../agent/platform/native/user-files';
import type { RefusalError } from '../../proto/errors';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(60_000);
jest.mock<object>('../../agent/platform/daemon/heap-usage', () => ({
  ...jest.requireActual<object>('../../agent/platform/daemon/heap-usage'),
  isMemoryScarce: jest.fn(() => false),
}));

const MAX_READ_BYTES = 256 << 10;
const files = new UserFiles(join(__dirname, '../../native/build'));
const scratch = scratchDirectory();
const children: ChildProcess[] = [];

afterEach(() => children.splice(0).forEach((child) => child.kill('SIGKILL')));
afterAll(() => (files.close(), scratch.remove()));

/** Runs Python code in the scratch directory, and resolves with the PID of the process, which then sleeps. */
async function start(code: string): Promise<number> {
  const program = `import ctypes, os, select, sys\nlibc = ctypes.CDLL(None)\n${code}
print(flush=True); sys.stdin.read()`;
  const child = spawn('python3', ['-c', program], { cwd: scratch.path, stdio: ['pipe', 'pipe', 'inherit'] });
  children.push(child);
  await once(child.stdout, 'data');
  return child.pid ?? 0;
}

async function descriptorsOf(pid: number): Promise<ProcessFd[]> {
  const found = await files.descriptors(identifyProcesses([pid]).map((ref) => ({ ...ref, uid: 0 })));
  if ('reason' in found) throw new Error(found.reason.message);
  return found.open.flat().map((fd) => ({ pid, fd }));
}

/** Returns the result of a call, and fails if the call has read much before it returned. */
function withoutLongReads<T>(call: () => T, maxBytes = MAX_READ_BYTES): T {
  const readBytes = (): number => Number(/\d+/.exec(readFileSync('/proc/thread-self/io', 'latin1'))?.[0]);
  const before = readBytes();
  const result = call();
  expect(readBytes() - before).toBeLessThan(maxBytes);
  return result;
}

const THREADS = `import threading
threading.stack_size(1 << 18)
for _ in range(3000): threading.Thread(target=threading.Event().wait, daemon=True).start()`;
const WATCHES = `watcher = libc.inotify_init()
for name in map(str, range(500)): open(name, 'w').close(); libc.inotify_add_watch(watcher, name.encode(), 2)
for _ in range(50): os.dup(watcher)`;
const TARGETS = `poll = select.epoll(); targets = [libc.eventfd(0, 0) for _ in range(900)]
for target in targets: poll.register(target)
for _ in range(50): os.dup(poll.fileno())`;
// The socket stays registered, because the message in flight keeps the socket open.
const LOST_TARGET = `import socket
ends = socket.socketpair(); lost = socket.socket(socket.AF_UNIX); poll.register(lost)
socket.send_fds(ends[0], [b'x'], [lost.fileno()])`;

test.each([
  ['inotify watches', WATCHES, undefined],
  [
    'inotify watches, one in /proc',
    `${WATCHES}\nlibc.inotify_add_watch(watcher, b'/proc', 2)`,
    'inotify-watch-unsupported',
  ],
  ['epoll targets', TARGETS, undefined],
  ['epoll targets, one renumbered', `${TARGETS}\n${LOST_TARGET}; copy = lost.dup(); lost.close()`, undefined],
  ['epoll targets, one not open', `${TARGETS}\n${LOST_TARGET}; lost.close()`, 'inherited-epoll'],
])('the preflight judges duplicated descriptors with many %s', async (_, code, expected) => {
  const pid = await start(code);
  const descriptors = await descriptorsOf(pid);
  const processes = [{ pid, outerPid: pid }] as never;
  expect(withoutLongReads(() => kernelFilesReason(processes, descriptors, readMounts()))?.code).toBe(
    expected,
  );
});

test("the agent's main thread reads only some of the status files of thousands of threads", async () => {
  const pid = await start(THREADS);
  const readSeccomp = (): unknown => readStatus(pid)?.seccomp;
  withoutLongReads(() => expect(readSeccomp).toThrow(TooLargeForMainThread), 2 << 20);
});

test('the agent reads only the start of a huge table of sockets', async () => {
  const pid = await start(`import resource, socket
libc.unshare(0x40000000); resource.setrlimit(resource.RLIMIT_NOFILE, (10000, 10000))
sockets = [socket.socket(socket.AF_INET, socket.SOCK_RAW, 253) for _ in range(9900)]`);
  expect(() => readOtherSockets(pid)).toThrow('/net/raw has more than 0.25 MiB');
});

const MANY_MAPPINGS = `import mmap
maps = [mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 1 + 2 * (number % 2)) for number in range(30000)]`;

test("the agent's main thread reads no list of mappings, and a huge list is skipped", async () => {
  const pid = await start(MANY_MAPPINGS);
  const read = (): unknown =>
    readLazyProcesses(files.procMemory, [{ pid, outerPid: pid, uid: 0 }], () => true);
  expect(await withoutLongReads(read)).toEqual([]);
});

test.each([
  ['maps', false],
  ['smaps that are too large', true],
])('the agent reads the %s of only the first of many forks', async (_, withFlags) => {
  const pid = await start(MANY_MAPPINGS);
  const forks = Array.from({ length: 40 }, () => ({ pid, outerPid: pid, uid: 0 }));
  const read = jest.fn(files.procMemory.read.bind(files.procMemory));
  await readLazyProcesses({ read }, forks, () => withFlags);
  expect(read.mock.calls.length).toBeLessThan(20);
});

test("a starting agent reads the helpers' command lines only through krg-user-files", async () => {
  const pid = await start('');
  const exited = once(children[0]!, 'exit');
  const table = { all: () => [{ outerPid: pid, uid: 0, kind: 'krg', stat: readStat(pid) }] };
  const procMemory = { arguments: () => Promise.resolve([['krg-pages', 'serve', 'id']]) };
  await killUnreachablePages({ table, files: { procMemory } } as never, 'id');
  expect(await exited).toEqual([null, 'SIGKILL']);
});

// The agent lists 4096 descriptors itself, and the helper's full listing ends at 8192.
test('finds a shared deleted file behind thousands of other descriptors, and inspects only that file', async () => {
  const holder = await start(`import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (10_000, 10_000))
for _ in range(9000): os.dup(0)
deleted = os.open('deleted', os.O_RDWR | os.O_CREAT)`);
  const sharer = await start(`os.open('deleted', os.O_RDWR); os.unlink('deleted')`);
  const [tree, outsider] = [sharer, holder].map(
    (pid) => ({ pid, outerPid: pid, uid: 0, stat: readStat(pid) }) as NodeProcess,
  ) as [NodeProcess, NodeProcess];
  const { sharedResources } = new DescriptorIndex({ files, table: { all: () => [tree, outsider] } } as never);
  const resources = { processes: [tree], descriptors: await descriptorsOf(sharer), maps: [] };
  expect(await sharedResourceReason(resources, sharedResources)).toMatchObject({
    code: 'shared-unlinked-file',
  });
  const inspected = [];
  for await (const [, { fd, link }] of sharedResources.unlinkedFilesOutside(new Set([sharer]), []))
    if (fd > 2) inspected.push(link); // the inherited stderr may be a deleted file too
  expect(inspected).toEqual([expect.stringMatching(/\/deleted \(deleted\)$/)]);
});

describe('an outside process that shares a deleted file', () => {
  const CREATE = `shared = os.open('shared', os.O_RDWR | os.O_CREAT); os.ftruncate(shared, 4096)`;
  const SHARE = `os.open('shared', os.O_RDWR); os.unlink('shared')`;
  const entryOf = (pid: number, fields: Partial<NodeProcess> = {}): NodeProcess =>
    ({ pid, outerPid: pid, uid: 0, kind: 'local', stat: readStat(pid), ...fields }) as NodeProcess;
  const indexOf = (processes: NodeProcess[], userFiles: object = files): DescriptorIndex =>
    new DescriptorIndex({ files: userFiles, table: { all: () => processes } } as never);

  async function check(tree: NodeProcess, outsider: NodeProcess, userFiles?: object): Promise<unknown> {
    // The inherited stderr may be a deleted file too.
    const descriptors = (await descriptorsOf(tree.pid)).filter(({ fd }) => fd.fd > 2);
    const { sharedResources } = indexOf([tree, outsider], userFiles);
    return sharedResourceReason({ processes: [tree], descriptors, maps: [] }, sharedResources).then(
      (reason) => reason?.code,
      (error: RefusalError) => error.refusal.code,
    );
  }

  test("and cannot be inspected blocks only its own user's local trees with deleted files", async () => {
    const [holder, sharer, unrelated] = [await start(CREATE), await start(SHARE), await start('')];
    const descriptors = (): unknown => Promise.resolve({ reason: { code: 'file-system-timeout' } });
    const silent = { descriptors, procMemory: files.procMemory };
    expect(await check(entryOf(sharer), entryOf(holder), silent)).toBe('other-process-unreadable');
    expect(await check(entryOf(sharer), entryOf(holder, { uid: 2001 }), silent)).toBeUndefined();
    expect(await check(entryOf(sharer, { kind: 'guest' }), entryOf(holder), silent)).toBeUndefined();
    expect(await check(entryOf(unrelated), entryOf(holder), silent)).toBeUndefined();
  });

  test.each([
    ['another name does not block', `${CREATE}; os.close(shared); os.memfd_create('other')`, undefined],
    ['the same name blocks', CREATE, 'other-process-unreadable'],
  ])('on a silent mount under %s the tree', async (_, code, expected) => {
    const [holder, sharer] = [await start(code), await start(SHARE)];
    const checkingMount = (await descriptorsOf(holder)).find(({ fd }) => fd.fd === 3)?.fd.mountId;
    const ownFiles = new UserFiles(join(__dirname, '../../native/build'));
    const timeout = new HelperTimeout([
      encodeControl('DescriptorsResult' as never, { checkingMount } as never),
    ]);
    jest.spyOn(ownFiles, 'exchange').mockRejectedValueOnce(timeout);
    const checked = check(entryOf(sharer), entryOf(holder), ownFiles);
    expect(await checked.finally(() => ownFiles.close())).toBe(expected);
  });

  test('behind too many other deleted files blocks the tree', async () => {
    const holder = await start(`import resource
resource.setrlimit(resource.RLIMIT_NOFILE, (10_000, 10_000)); other = os.memfd_create('other')
for _ in range(8200): os.dup(other)
${CREATE}`);
    // A busy machine can run into the timeout before the bound, and the backoff must not affect other tests.
    const ownFiles = new UserFiles(join(__dirname, '../../native/build'));
    const checked = check(entryOf(await start(SHARE)), entryOf(holder), ownFiles);
    expect(await checked.finally(() => ownFiles.close())).toMatch(
      /^(too-much-to-inspect|other-process-unreadable)$/,
    );
  });

  async function startWithoutMainThread(code: string): Promise<NodeProcess> {
    const pid = await start(`${code}
thread = ctypes.c_ulong(); libc.pthread_create(ctypes.byref(thread), None, libc.pause, None)
print(flush=True); libc.syscall(60, 0) # SYS_exit`);
    while (readStat(pid)?.state !== 'Z') await delay(10);
    return entryOf(pid);
  }

  test.each([
    ['a descriptor', ''],
    ['a mapping', 'libc.mmap(0, 4096, 3, 1, shared, 0); os.close(shared)'],
  ])('through %s is found although its main thread has exited', async (_, code) => {
    const outsider = await startWithoutMainThread(`${CREATE}\n${code}`);
    expect(await check(entryOf(await start(SHARE)), outsider)).toBe('shared-unlinked-file');
  });

  test('is listed among the holders of named files and pipes although its main thread has exited', async () => {
    const index = indexOf([await startWithoutMainThread(CREATE)]);
    const path = realpathSync(join(scratch.path, 'shared'));
    expect(await index.linksHeldOutside([path], new Set())).toEqual(new Set([path]));
  });

  test('without a main thread costs nothing until a scan, which caches the result', async () => {
    const outsider = await startWithoutMainThread(CREATE);
    const getStat = jest.fn(() => outsider.stat);
    const entry = Object.defineProperty({ ...outsider }, 'stat', { get: getStat });
    const read = jest.fn(files.procMemory.read.bind(files.procMemory));
    const indexes = [1, 2].map(() => indexOf([entry], { procMemory: { read } }));
    expect(getStat).not.toHaveBeenCalled();
    const link = 'pipe:[0]'; // exists only in the cache
    cacheLinks(entry, [{ fd: 99, link }]);
    for (const index of indexes) {
      expect(await index.linksHeldOutside([link], new Set())).toEqual(new Set([link]));
      await index.sharedResources.sharedMaps(new Set());
    }
    expect(read).toHaveBeenCalledTimes(1);
  });
});

describe('many processes with long paths', () => {
  const LONG_PATH = `for _ in range(15): os.makedirs('d' * 250, exist_ok=True); os.chdir('d' * 250)
file = os.open('file', os.O_RDONLY | os.O_CREAT)`;
  const DESCRIPTORS = `${LONG_PATH}\nfor _ in range(900): os.dup(file)`;
  const MAPPINGS = `${LONG_PATH}\nfor _ in range(250): libc.mmap(0, 4096, 1, 1, file, 0)`;

  // Each entry stands for a fork of the process.
  const entriesOf = (pid: number, uid: number, count = 1): NodeProcess[] =>
    Array.from({ length: count }, () => ({ pid, outerPid: pid, uid, stat: readStat(pid) }) as NodeProcess);

  const holdsPipe = (index: DescriptorIndex, { outerPid }: NodeProcess): Promise<unknown> =>
    index.linksHeldOutside(['pipe:[1]'], new Set([outerPid]));
  const sharesMemory = (index: DescriptorIndex, process: NodeProcess): Promise<unknown> => {
    const maps = [{ perms: 'rw-s', dev: '00:00', inode: 1, path: '/file', procPath: '' }];
    return sharedResourceReason({ processes: [process], descriptors: [], maps }, index.sharedResources);
  };

  test.each([
    ['descriptors', DESCRIPTORS, holdsPipe],
    ['shared mappings', MAPPINGS, sharesMemory],
  ])("the scan of all %s is limited per user, and refuses only that user's trees", async (_, code, check) => {
    const hogs = entriesOf(await start(code), 2001, 20);
    const processes = [...hogs, ...entriesOf(await start(''), 2002)];
    const checkIn = (all: readonly NodeProcess[], at: number): Promise<unknown> =>
      check(new DescriptorIndex({ files, table: { all: () => all } } as never), all.at(at) as NodeProcess);
    await expect(checkIn(processes, 0)).rejects.toThrow('too many files, mappings or sockets');
    await checkIn(processes, -1);
    await checkIn(hogs.slice(-2), 0); // the other forks have exited
  });

  test('a scan keeps none of the paths that a rename has lengthened since they were cached', async () => {
    const pid = await start(`os.mkdir('short')
for name in range(900): os.open(f'short/{name}', os.O_RDONLY | os.O_CREAT)`);
    const holders = entriesOf(pid, 2003);
    const scan = async (path: string): Promise<DescriptorIndex> => {
      const index = new DescriptorIndex({ files, table: { all: () => holders } } as never);
      expect(await index.linksHeldOutside([path, `${path}x`], new Set())).toEqual(new Set([path]));
      return index;
    };
    const top = realpathSync(scratch.path);
    await scan(`${top}/short/1`);
    const deep = `${top}${`/${'e'.repeat(250)}`.repeat(15)}`;
    mkdirSync(deep, { recursive: true });
    renameSync(`${top}/short`, `${deep}/long`);
    const kept = await (await scan(`${deep}/long/1`))['scan'];
    expect(serialize(kept?.holders).length).toBeLessThan(900 * 200);
  });

  test.each([
    ['descriptors', DESCRIPTORS, holdsPipe],
    ['shared mappings', MAPPINGS, sharesMemory],
  ])('the scan of all %s ends if parallel scans have filled the heap', async (_, code, check) => {
    const [holder] = entriesOf(await start(code), 2004) as [NodeProcess];
    jest.mocked(isMemoryScarce).mockReturnValueOnce(true);
    const index = new DescriptorIndex({ files, table: { all: () => [holder] } } as never);
    await expect(check(index, holder)).rejects.toThrow("the agent's free memory");
  });

  test("a remote exec charges its descriptors to the user's quota", async () => {
    const [entry] = entriesOf(await start(DESCRIPTORS), 0);
    const launcher = { ...entry, kind: 'local', pid: 65_536 + 1000 } as NodeProcess;
    const cgroups = { recordAt: () => '', pathOf: () => undefined };
    const agent = { files, cgroups, table: ProcessTable.snapshotOf([launcher]) };
    const result = await new LaunchQuota().during(0, (reserve) => {
      reserve(28 << 20); // leaves 4 MiB
      return gatherLaunchFacts(
        agent as never,
        launcher,
        { connection: -1, caller: { uid: 0 } } as never,
        reserve,
      );
    });
    expect(result).toMatchObject({ error: { code: 'launch-quota-exceeded' } });
  });

  test("a user's remote execs scan one at a time, and not after their connections have closed", async () => {
    const [entry] = entriesOf(await start(''), 0);
    const launcher = { ...entry, kind: 'local', pid: 65_536 + 1000 } as NodeProcess;
    const [listing, firstCall] = [Promise.withResolvers<never>(), Promise.withResolvers<void>()];
    const list = jest
      .spyOn(files, 'descriptors')
      .mockImplementation(() => (firstCall.resolve(), listing.promise));
    const cgroups = { recordAt: () => '', pathOf: () => undefined };
    const agent = { files, cgroups, table: ProcessTable.snapshotOf([launcher]) };
    const server = Reflect.construct(RunServer, [agent]) as RunServer;
    const client = { isConnected: true };
    const request = { connection: -1, caller: { uid: 0, limitsUid: 0 } } as never;
    const preflights = [1, 2, 3].map(() => server['runPreflight'](client, request, launcher, () => true));
    await firstCall.promise;
    client.isConnected = false;
    listing.reject(new Error('the listing has ended'));
    await Promise.allSettled(preflights);
    const callCount = list.mock.calls.length;
    list.mockRestore();
    expect(callCount).toBe(1);
  });

  test("the mappings of a tree's processes are limited in total", async () => {
    const pid = await start(MAPPINGS);
    const read = (count: number) => readMaps(files, entriesOf(pid, 2003, count), { kind: 'root' }, Infinity);
    expect((await read(2)).isComplete).toBe(true);
    const { isComplete, maps } = await read(40);
    expect([isComplete, maps.length]).toEqual([false, 0]);
  });

  test('the mappings of one process count as incomplete if they exceed the size limit', async () => {
    const pid = await start(MAPPINGS.replace('range(250)', 'range(6000)'));
    expect((await readMaps(files, entriesOf(pid, 2003), { kind: 'root' }, Infinity)).isComplete).toBe(false);
  });

  test("`krgadm why` does not parse a guest's many mappings", async () => {
    const tree = entriesOf(await start(MAPPINGS), 2004, 2);
    const requests = Object.assign(Object.create(SchedulerRequests.prototype) as object, {
      agent: {
        files,
        guests: { get: () => ({ record: { home: 1 } }) },
        peers: { name: String },
        table: { treeOf: () => tree },
      },
      balancer: { featuresOf: () => ['fpu'] }, // parsed mappings would cause a warning about the CPU
    }) as unknown as SchedulerRequests;
    expect(await requests['describeCpuMismatch'](tree[0] as NodeProcess)).toEqual([]);
  });

  test.each([
    ['copies the smaps of only the first forks', 9000, 0, ['skip.1']],
    ['refuses a huge smaps file', 18_000, 1, []],
  ])('krg-precopy %s', async (_label, count, code, copies) => {
    const outerPid = await start(`${LONG_PATH}\nfor _ in range(${count}): libc.mmap(0, 4096, 1, 1, file, 0)`);
    const untracked = {
      outerPid,
      tid: 0,
      asleepMs: 0,
      startTicks: readStat(outerPid)?.startTicks ?? 0,
      uid: 0,
    };
    const directory = scratchDirectory();
    try {
      const program = join(__dirname, '../../native/build/krg-precopy');
      const precopy = spawn(program, [directory.path, join(directory.path, 'skip')]);
      for (const pid of [1, 2, 3])
        precopy.stdin.write(
          encodeFrame(FRAME.precopyProcess, encodeControl('PrecopyProcess', { pid, ...untracked })),
        );
      precopy.stdin.end(encodeFrame(FRAME.precopySmaps));
      expect(await once(precopy, 'exit')).toEqual([code, null]);
      expect(readdirSync(directory.path)).toEqual(copies);
    } finally {
      directory.remove();
    }
  });

  test('concurrent listings do not each keep a scan', async () => {
    const indexes: unknown[] = [];
    const quickCheck = async (_root: unknown, index: unknown): Promise<never> => {
      indexes.push(index);
      await new Promise(setImmediate);
      throw new Error('no room');
    };
    const processes = entriesOf(process.pid, 0, 3);
    const agent = { files, table: { refresh: () => undefined, all: () => [] }, tasks: { rowOf: () => ({}) } };
    const capabilities = { migrationRule: () => ({ mayMigrate: true }) };
    const listing = new ProcessListing(
      agent as never,
      { quickCheck } as never,
      capabilities as never,
      () => 0,
      {} as never,
    );
    Object.assign(listing, {
      visibleProcesses: () => processes,
      deputiesOfUnreachableGuests: () => [],
      clusterPid: () => 1,
      toRow: () => ({ cantmove: '' }),
    });
    const request = { pids: [], node: 0, withReasons: true, withRelatives: false };
    const [rows] = await Promise.all([listing.list(request), listing.list(request)]);
    expect(indexes.map((index) => indexes.indexOf(index))).toEqual([0, 0, 0, 3, 3, 3]);
    expect(rows[0]?.cantmove).toContain('no room');
  });
});

describe('a single file of the cluster-wide /proc', () => {
  function readViewFile(
    pid: number,
    name: string,
    helpers: object = files,
  ): ReturnType<ViewSource['readFile']> {
    const process = { pid, outerPid: pid };
    const source = Object.assign(Object.create(ViewSource.prototype) as object, {
      agent: { files: helpers },
      findProcess: () => process,
    });
    return (source as unknown as ViewSource).readFile({ pid, tid: 0, name });
  }

  test("finds a guest's thread among thousands without reading them all in one step", async () => {
    const pid = await start(THREADS);
    const source = Object.assign(Object.create(ViewSource.prototype) as object, {
      listing: { clusterPid: (thread: { pid: number }) => thread.pid },
      findProcess: () => ({ pid, outerPid: pid, uid: 0, kind: 'guest' }),
    }) as unknown as ViewSource;
    const readFileOf = (tid: number): ReturnType<ViewSource['readFile']> =>
      source.readFile({ pid, tid, name: 'schedstat' });
    const { error } = await withoutLongReads(() => readFileOf(1));
    expect([constants.errno.ENOENT, constants.errno.ETIMEDOUT]).toContain(error);
    const tid = Number(readdirSync(`/proc/${pid}/task`).find((name) => name !== String(pid)));
    expect((await readFileOf(tid)).error).toBe(0);
  });

  test('is refused if the paths of the descriptors are too long in total', async () => {
    const pid = await start(`for _ in range(14): os.mkdir('d' * 255); os.chdir('d' * 255)
kept = [os.open('.', os.O_RDONLY) for _ in range(900)]`);
    expect((await readViewFile(pid, 'fd')).error).toBe(constants.errno.EFBIG);
  });

  test('does not look like the file of an exited process after a timeout', async () => {
    const procMemory = new ProcMemoryReader(() => Promise.reject(new HelperTimeout([])));
    expect((await readViewFile(process.pid, 'fd', { procMemory })).error).toBe(constants.errno.ETIMEDOUT);
  });

  // A listing can block in the last close of a user's file, and must not keep a thread of the pool.
  test('lists descriptors without the thread pool', async () => {
    const pid = await start("os.mkfifo('fifo'); os.dup2(os.open(b'odd\\xff', os.O_CREAT), 70)");
    const fifo = join(scratch.path, 'fifo');
    const blockedOpens = Array.from({ length: 128 }, () => open(fifo, 'r'));
    try {
      const { text } = await Promise.race([
        readViewFile(pid, 'fd'),
        delay(30_000, { text: '' }, { ref: false }),
      ]);
      expect(text?.toString('latin1')).toContain(`\n70\t${scratch.path}/odd\xff\n`);
    } finally {
      const writer = openSync(fifo, 'r+');
      for (const file of await Promise.all(blockedOpens)) await file.close();
      closeSync(writer);
    }
  });

  const DUMPABLE = 'libc.prctl(4, 1, 0, 0, 0)';
  test.each([
    ['an ordinary process', `os.setgid(1234); os.setuid(1234); ${DUMPABLE}`, 1234],
    ['a process that can become root again', `os.setegid(1234); os.seteuid(1234); ${DUMPABLE}`, 0],
    [
      'a process with capabilities',
      `libc.prctl(8, 1, 0, 0, 0); os.setgid(1234); os.setuid(1234); ${DUMPABLE}`,
      0,
    ],
  ])('of %s has the owner that the kernel would let read the file', async (_case, code, uid) => {
    expect(await readViewFile(await start(code), 'cwd')).toMatchObject({ error: 0, uid });
  });
});

test('the lookup of a shared open file does not scan the other holders again', async () => {
  const code = "kept = [os.open('common', os.O_CREAT) for _ in range(500)]";
  const processes = [await start(code), await start(code)].map((pid) => ({
    pid,
    outerPid: pid,
    uid: 0,
    stat: readStat(pid),
  }));
  const outerPid = processes[0]?.outerPid ?? 0;
  const treePids = new Set([outerPid]);
  const index = new DescriptorIndex({ files, table: { all: () => processes } } as never);
  const lookUp = await index.sharedOpenFiles([join(scratch.path, 'common')], treePids);
  const isInTree = jest.spyOn(treePids, 'has');
  expect(lookUp({ outerPid, fd: 10 })).toBeUndefined();
  expect(isInTree).not.toHaveBeenCalled();
});
