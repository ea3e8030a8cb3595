// Tests that a user who fills the kernel's table of file locks neither occupies the agent's main thread nor
// keeps a tree without locks from migrating. Needs no lab.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createBlockingLockFinder } from '../../agent/migration/source/file-locks';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { UserFiles } from '../../agent/platform/native/user-files';
import { scratchDirectory } from '../helpers/scratch';

const files = new UserFiles(join(__dirname, '../../native/build'));
const scratch = scratchDirectory();
const children: ChildProcess[] = [];

afterAll(() => {
  for (const child of children) child.kill('SIGKILL');
  files.close();
  scratch.remove();
});

// Large offsets make the lines of the table long, so that fewer locks are needed.
const HOLDER = `import fcntl, os, sys
for name in range(int(sys.argv[1])):
    file = os.open(f'{os.getpid()}-{name}', os.O_RDWR | os.O_CREAT)
    for byte in range(100): fcntl.lockf(file, fcntl.LOCK_EX, 1, 2 ** 61 + 2 * byte)
print(flush=True); sys.stdin.read()`;

/** Starts a process with 100 locks on each of `count` files, and resolves with its PID. */
async function startHolder(count: number): Promise<number> {
  const child = spawn('python3', ['-c', HOLDER, String(count)], { cwd: scratch.path });
  children.push(child);
  await once(child.stdout, 'data');
  return child.pid ?? 0;
}

async function findLock(pid: number): Promise<unknown> {
  const root = { pid, outerPid: pid, kind: 'local', stat: readStat(pid) };
  const agent = { files, table: { treeOf: () => [root] }, cgroups: { nameOf: () => '' } };
  return (await createBlockingLockFinder(agent as never, root as never, null))();
}

const bytesReadByThisThread = (): number =>
  Number(/\d+/.exec(readFileSync('/proc/thread-self/io', 'latin1'))?.[0]);

test('an overlong table is not read on the main thread, and stops only the trees that hold locks', async () => {
  const [bystander, holder] = await Promise.all([startHolder(0), startHolder(1)]);
  expect(await findLock(holder)).toMatchObject({ pid: holder });
  await startHolder(550);
  const before = bytesReadByThisThread();
  const [free, locked] = await Promise.allSettled([findLock(bystander), findLock(holder)]);
  expect(bytesReadByThisThread() - before).toBeLessThan(1 << 20);
  expect(free).toEqual({ status: 'fulfilled', value: undefined });
  expect(locked).toMatchObject({
    reason: { message: expect.stringContaining('too many file locks') as string },
  });
}, 300_000);
