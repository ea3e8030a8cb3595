// Tests the lifetime of file locks in krg-homefs: a close releases the locks of that open file and no others,
// however late the close reaches the home node.
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { decodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { eventually, scratchDirectory } from '../helpers/migration';
import { FUSE, RawFuse } from '../helpers/raw-fuse';
import { collectOutput, PYTHON, Sandbox, startHome, type SandboxEndpoint } from '../helpers/sandbox';

const UID = 1234; // unused on the test machine
const scratch = scratchDirectory();
chmodSync(scratch.path, 0o755);
afterAll(() => scratch.remove());

function createFile(name: string): string {
  const path = join(scratch.path, name);
  writeFileSync(path, '');
  chmodSync(path, 0o666);
  return path;
}

/** Returns the first byte of each lock that the server holds on the file. */
async function lockedOffsets(home: SandboxEndpoint, path: string): Promise<number[]> {
  const { locks } = decodeControl('HeldLocks', await home.request(FRAME.locks));
  return locks.filter((lock) => lock.path === path).map((lock) => lock.start);
}

describe('the file server', () => {
  const FUSE_LK_FLOCK = 1;
  const FUSE_RELEASE_FLOCK_UNLOCK = 2;
  const F_WRLCK = 1;
  const O_RDWR = 2;
  const OWNER = 77;
  let home: SandboxEndpoint;
  let fuse: RawFuse;
  beforeAll(async () => {
    const started = await startHome({ uid: UID });
    home = started.home;
    fuse = await RawFuse.connect(started.port, started.token);
  });
  afterAll(async () => {
    fuse.socket.destroy();
    await home.end();
  });

  const words = (...values: (number | bigint)[]): Buffer =>
    Buffer.from(BigUint64Array.from(values, BigInt).buffer);
  const open = async (node: number): Promise<bigint> =>
    (await fuse.request(FUSE.open, node, words(O_RDWR))).body.readBigUInt64LE(0);
  const lockIn = (handle: bigint, owner: number, offset: number, flags = 0): Buffer =>
    words(handle, owner, offset, offset, F_WRLCK, flags);

  // The kernel derives the owner from the address of the open file, and reuses that address immediately.
  test.each([
    ['flock', FUSE_LK_FLOCK, FUSE_RELEASE_FLOCK_UNLOCK],
    ['open file description', 0, 0],
  ])('keeps a new %s lock when the previous open is released late', async (name, lockFlags, releaseFlags) => {
    const path = createFile(name);
    const node = await fuse.lookupPath(path);
    const [previous, next] = [await open(node), await open(node)];
    const release = (handle: bigint): Promise<unknown> =>
      fuse.request(FUSE.release, node, words(handle, releaseFlags * 2 ** 32 + O_RDWR, OWNER));
    for (const handle of [previous, next])
      expect((await fuse.request(FUSE.setlk, node, lockIn(handle, OWNER, 0, lockFlags))).error).toBe(0);
    await release(previous);
    expect(await lockedOffsets(home, path)).toEqual([0]);
    await release(next);
    expect(await lockedOffsets(home, path)).toEqual([]);
  });

  // After a reconnection, the remote end resends both requests without waiting for a reply.
  test('does not let a close release the POSIX lock that was requested after the close', async () => {
    const OWNERS = 300;
    const path = createFile('posix');
    const node = await fuse.lookupPath(path);
    const handle = await open(node);
    for (let owner = 1; owner <= OWNERS; owner++) {
      fuse.send(FUSE.flush, node, words(handle, 0, owner));
      fuse.send(FUSE.setlk, node, lockIn(handle, owner, owner));
    }
    for (let i = 0; i < 2 * OWNERS; i++) expect(await fuse.receiveError()).toBe(0);
    for (let owner = 1; owner <= OWNERS; owner++)
      expect((await fuse.request(FUSE.setlk, node, lockIn(handle, 0, owner))).error).toBe(
        -constants.errno.EAGAIN,
      );
  });
});

// Descriptor 3 is the directory, opened outside the sandbox. Every other round takes the lock through a file
// that was opened before the previous holder closed, and that therefore has another owner ID.
const RELOCK_SCRIPT = `
import fcntl, os, sys
outside = os.open(os.path.basename(sys.argv[1]), os.O_RDONLY, dir_fd=3)
def try_lock(fd):
    try: fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB); return True
    except BlockingIOError: return False
refused = lost = 0
fd = os.open(sys.argv[1], os.O_RDONLY)
for round in range(200):
    early = os.open(sys.argv[1], os.O_RDONLY) if round % 2 else None
    os.close(fd)
    fd = early or os.open(sys.argv[1], os.O_RDONLY)
    if not try_lock(fd): refused += 1
    elif try_lock(outside): lost += 1; fcntl.flock(outside, fcntl.LOCK_UN)
print(refused, 'refused,', lost, 'lost')`;

// Locks byte N through the Nth of three read-only descriptors, and closes one descriptor per input line.
const READERS_SCRIPT = `
import fcntl, os, struct, sys
fds = [os.open(sys.argv[1], os.O_RDONLY) for _ in range(3)]
for offset, fd in enumerate(fds):
    fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack('hhqqi4x', fcntl.F_RDLCK, 0, offset, 1, 0))
print('locked', flush=True)
for line in sys.stdin: os.close(fds.pop(0))`;

const INTERRUPTED_SCRIPT = `
import fcntl, os, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: sys.exit('interrupted'))
fcntl.flock(os.open(os.path.basename(sys.argv[1]), os.O_RDONLY, dir_fd=3), fcntl.LOCK_EX)
fd = os.open(sys.argv[1], os.O_RDONLY)
print('waiting', flush=True)
fcntl.flock(fd, fcntl.LOCK_EX)`;

describe('a sandbox', () => {
  let sandbox: Sandbox;
  beforeAll(async () => (sandbox = await Sandbox.open({ uid: UID })));
  afterAll(() => sandbox.close());
  const start = (script: string, path: string): ReturnType<Sandbox['start']> =>
    sandbox.start([PYTHON, '-c', script, path], { directory: scratch.path });

  test('grants and keeps a flock lock that follows the close of the previous holder', async () => {
    expect(await collectOutput(start(RELOCK_SCRIPT, createFile('relocked')))).toBe('0 refused, 0 lost\n');
  });

  test("releases a reader's open file description lock on close, and no other reader's lock", async () => {
    const path = createFile('read');
    const program = start(READERS_SCRIPT, path);
    const awaitOffsets = async (...expected: number[]): Promise<void> => {
      const offsets = await eventually(
        () => lockedOffsets(sandbox.home, path),
        (found) => found.length <= expected.length,
      );
      expect(offsets.sort()).toEqual(expected);
    };
    await once(program.stdout ?? program, 'data');
    program.stdin?.write('\n');
    await awaitOffsets(1, 2);
    sandbox.remote.killWorker();
    program.stdin?.write('\n');
    await awaitOffsets(2);
    program.stdin?.end();
    await awaitOffsets();
  });

  test('interrupts a waiting lock with a signal that arrives while the home node is unreachable', async () => {
    const SYS_FLOCK = 73;
    const program = start(INTERRUPTED_SCRIPT, createFile('interrupted'));
    const output = collectOutput(program);
    await once(program.stdout ?? program, 'data');
    await eventually(
      () => readFile(`/proc/${program.pid}/syscall`, 'utf8'),
      (call) => call.startsWith(`${SYS_FLOCK} `),
    );
    sandbox.proxy.disconnect(false);
    program.kill('SIGUSR1');
    await delay(300); // lets the remote end read the interrupt during the outage
    sandbox.proxy.restore();
    expect(await output).toBe('waiting\ninterrupted\n');
  });
});
