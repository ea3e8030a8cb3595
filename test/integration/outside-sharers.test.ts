// Tests the preflight's scans for processes outside a tree that share memory, deleted files or descriptors with
// the tree. An incomplete scan must not pass for one that has found nothing. Needs no lab.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readlinkSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DescriptorIndex } from '../../agent/migration/preflight/descriptor-index';
import { sharedResourceReason } from '../../agent/migration/preflight/shared-resources';
import { readMaps } from '../../agent/migration/preflight/tree-facts';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { anyUserRef } from '../../agent/platform/linux/proc/process-ref';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { ProcMemoryReader } from '../../agent/platform/native/proc-memory-reader';
import { HelperTimeout, UserFiles } from '../../agent/platform/native/user-files';
import { RefusalError } from '../../proto/errors';
import { scratchDirectory } from '../helpers/scratch';

jest.setTimeout(60_000);

const files = new UserFiles(join(__dirname, '../../native/build'));
const scratch = scratchDirectory();
const children: ChildProcess[] = [];

afterEach(() => children.splice(0).forEach((child) => child.stdin?.end()));
afterAll(() => (files.close(), scratch.remove()));

interface Pair {
  readonly parent: NodeProcess;
  readonly worker: NodeProcess;
}

/** Runs the Python code `common`, forks, and then runs `inParent` and `inWorker`. Both processes then sleep. */
async function startPair(common: string, inParent = 'pass', inWorker = 'pass'): Promise<Pair> {
  const program = `import ctypes, os, resource, socket, sys
def share(fd, protection): ctypes.CDLL(None).mmap(None, 4096, protection, 1 if fd >= 0 else 0x21, fd, 0)
${common}
ready, done = os.pipe(); pid = os.fork()
if pid == 0: ${inWorker}; os.write(done, b'x'); sys.stdin.read(); os._exit(0)
os.close(done); assert os.read(ready, 1)
${inParent}
os.write(1, b'%d' % pid); sys.stdin.read(); os.wait()`;
  const child = spawn('python3', ['-c', program], { cwd: scratch.path });
  children.push(child);
  const workerPid = Number(String(await once(child.stdout, 'data')));
  return { parent: entryOf(child.pid ?? 0), worker: entryOf(workerPid) };
}

// The scans take the user from the entry, so the tests need no accounts.
function entryOf(pid: number): NodeProcess {
  return { pid, outerPid: pid, uid: 2001, kind: 'local', stat: readStat(pid) } as NodeProcess;
}

function indexOf(processes: readonly NodeProcess[], helpers = files): DescriptorIndex {
  return new DescriptorIndex({ files: helpers, table: { all: () => processes } } as never);
}

/** Returns helpers whose reads of /proc time out if they include `blocked`. */
function blockedOn(blocked: NodeProcess): UserFiles {
  const procMemory = new ProcMemoryReader((file, pids, ...rest) =>
    pids.includes(blocked.outerPid)
      ? Promise.reject(new HelperTimeout([]))
      : files['readProcFiles'](file, pids, ...rest),
  );
  return Object.assign(Object.create(files) as object, { procMemory }) as UserFiles;
}

function codeOf(error: unknown): string | undefined {
  if (error instanceof RefusalError) return error.refusal.code;
  throw error;
}

/** Returns the code with which the preflight refuses a tree that consists of `root`. */
async function check(root: NodeProcess, others: NodeProcess[], helpers = files): Promise<string | undefined> {
  const found = await files.descriptors([anyUserRef(root)]);
  if ('reason' in found) throw new Error(found.reason.message);
  const descriptors = found.open.flat().map((fd) => ({ pid: root.pid, fd }));
  const { maps } = await readMaps(files, [root], { kind: 'root' }, Infinity);
  const { sharedResources } = indexOf([root, ...others], helpers);
  return sharedResourceReason({ processes: [root], descriptors, maps }, sharedResources).then(
    (reason) => reason?.code,
    codeOf,
  );
}

describe('shared memory', () => {
  test("a timeout refuses only the same user's trees, and is not cached", async () => {
    const { parent, worker } = await startPair('share(-1, 3)');
    expect(await check(worker, [parent], blockedOn(parent))).toBe('other-process-unreadable');
    expect(await check({ ...worker, uid: 2002 }, [parent], blockedOn(parent))).toBeUndefined();
    expect(await check(worker, [parent])).toBe('shared-memory');
  });

  test('a zombie and a process that has exited share nothing', async () => {
    const { parent, worker } = await startPair(
      'share(-1, 3)',
      'os.kill(pid, 9); os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)',
    );
    const exited = { ...worker, outerPid: 1 << 22 }; // above every PID
    expect([worker.stat.state, await check(parent, [worker, exited])]).toEqual(['Z', undefined]);
  });

  test("a truncated list of mappings refuses only the same user's other trees", async () => {
    const { parent, worker } = await startPair(
      'share(-1, 3)',
      `for _ in range(15): os.makedirs('d' * 250, exist_ok=True); os.chdir('d' * 250)
fd = os.open('file', os.O_CREAT)
for _ in range(600): share(fd, 1)`,
    );
    const { worker: unrelated } = await startPair('', 'pass', 'share(-1, 3)');
    expect(await check(worker, [parent])).toBe('too-much-to-inspect');
    expect(await check(worker, [parent])).toBe('too-much-to-inspect'); // from the cache
    expect(await check({ ...unrelated, uid: 2002 }, [parent])).toBeUndefined();
    expect(await check(parent, [unrelated])).toBeUndefined();
  });
});

describe('deleted files', () => {
  const MEMFD = "fd = os.memfd_create('common'); os.ftruncate(fd, 4096)";
  const DELETED = `fd = os.open('file', os.O_RDWR | os.O_CREAT); os.ftruncate(fd, 4096)
reader = os.open('file', os.O_RDONLY); os.unlink('file')`;
  const READ = 'os.close(fd)';
  const MAP = 'share(fd, 3); os.closerange(fd, ready)';
  const MAP_READ_ONLY = 'share(fd, 1); os.closerange(fd, ready)';

  test.each([
    ['the first of two descriptors writes', DELETED, READ, 'pass', 'shared-unlinked-file'],
    ['the tree maps a memfd that the parent has open', MEMFD, 'pass', MAP, 'shared-memory'],
    ['the parent maps a memfd that the tree has open', MEMFD, MAP, 'pass', 'shared-unlinked-file'],
    ["only the tree's mapping writes", DELETED, READ, `share(fd, 3); ${READ}`, 'shared-unlinked-file'],
    ["only the parent's mapping writes", DELETED, MAP, READ, 'shared-unlinked-file'],
    ["only the parent's descriptor writes", DELETED, 'pass', MAP_READ_ONLY, 'shared-memory'],
    ['the tree maps a file, and both sides only read', DELETED, READ, MAP_READ_ONLY, undefined],
    ['the parent maps a file, and both sides only read', DELETED, MAP_READ_ONLY, READ, undefined],
  ])('%s', async (_, common, inParent, inWorker, code) => {
    const { parent, worker } = await startPair(common, inParent, inWorker);
    expect(await check(worker, [parent])).toBe(code);
  });

  test.each(['krg', 'deputy'] as const)('a process of the kind %s shares no mapping', async (kind) => {
    const { parent, worker } = await startPair(MEMFD, MAP);
    expect(await check(worker, [{ ...parent, kind }])).toBeUndefined();
    expect(await check(parent, [{ ...worker, kind }])).toBeUndefined();
  });

  test('finds a sleeping process that mapped the file before the deletion', async () => {
    const { parent, worker } = await startPair(DELETED.replace("; os.unlink('file')", ''), MAP);
    await indexOf([parent]).sharedResources.sharedMaps(new Set()); // caches the old path
    rmSync(join(scratch.path, 'file'));
    expect(await check(worker, [parent])).toBe('shared-unlinked-file');
  });
});

describe('a process with more than 4096 descriptors', () => {
  const fillUpTo = (count: number): string => `resource.setrlimit(resource.RLIMIT_NOFILE, (5000, 5000))
for _ in range(${count}): os.dup(filler)`;
  const FILLED = `filler = os.open('/dev/null', 0)\n${fillUpTo(4100)}`;
  const linkOf = ({ outerPid }: NodeProcess, fd: number): string =>
    readlinkSync(`/proc/${outerPid}/fd/${fd}`);

  // The parent keeps `fd` only as descriptor 4500, and the worker has the descriptor as number 100.
  const startSharing = (open: string, fill = FILLED): Promise<Pair> =>
    startPair(`fd = ${open}`, `${fill}\nos.dup2(fd, 4500); os.close(fd)`, 'os.dup2(fd, 100)');

  const isHeldOutside = (root: NodeProcess, other: NodeProcess, helpers = files): Promise<unknown> =>
    indexOf([root, other], helpers)
      .linksHeldOutside([linkOf(root, 100)], new Set([root.outerPid]))
      .then(({ size }) => size > 0, codeOf);

  test.each(["'log'", String.raw`'two\nlines'`])('shares the offset of the file %s', async (name) => {
    const { parent, worker } = await startSharing(`os.open(${name}, os.O_WRONLY | os.O_CREAT)`);
    const tree = new Set([worker.outerPid]);
    const lookUp = await indexOf([parent, worker]).sharedOpenFiles([linkOf(worker, 100)], tree);
    expect(lookUp({ outerPid: worker.outerPid, fd: 100 })).toBeDefined();
  });

  test("shares a socket, and a timeout refuses only the same user's trees", async () => {
    const { parent, worker } = await startSharing('socket.socket().detach()');
    expect(await isHeldOutside(worker, parent, blockedOn(parent))).toBe('other-process-unreadable');
    expect(await isHeldOutside({ ...worker, uid: 2002 }, parent, blockedOn(parent))).toBe(false);
    expect(await isHeldOutside(worker, parent)).toBe(true);
    expect(await isHeldOutside(worker, parent, blockedOn(parent))).toBe(true); // from the cache
  });

  test("refuses only the same user's trees if the list is too long", async () => {
    const fill = `filler = os.open('f' * 250, os.O_CREAT)\n${fillUpTo(4400)}`;
    const { parent, worker } = await startSharing('socket.socket().detach()', fill);
    expect(await isHeldOutside(worker, parent)).toBe('too-much-to-inspect');
    expect(await isHeldOutside({ ...worker, uid: 2002 }, parent)).toBe(false);
  });
});
