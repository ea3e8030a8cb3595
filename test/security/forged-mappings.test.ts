// Tests that the preflight does not trust the path of a file that was mapped from another mount namespace. Any user
// can give a file any path in a namespace of their own, and pass the file to another user's program. The target
// would then open the real file at that path. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { identifyFiles } from '../../agent/migration/preflight/file-identity';
import { readMaps } from '../../agent/migration/preflight/tree-facts';
import { listTreeFiles } from '../../agent/migration/preflight/tree-files';
import { readStat, type ProcMap } from '../../agent/platform/linux/proc/proc';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import { UserFiles } from '../../agent/platform/native/user-files';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
const key = join(scratch.path, 'key');
const files = new UserFiles(NATIVE_DIRECTORY);

beforeEach(() => {
  writeFileSync(key, 'secret\n');
  chmodSync(key, 0o600);
});
afterAll(() => {
  files.close();
  scratch.remove();
});

/** Runs `setUp` in a new mount namespace, maps `key` there, and passes the process's mappings to `inspect`. */
async function withMappingsAfter<T>(
  setUp: string,
  inspect: (maps: readonly ProcMap[]) => T,
): Promise<Awaited<T>> {
  const program = `import mmap; file = open('${key}'); data = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ); print(flush=True); input()`;
  const child = spawn('unshare', ['-m', 'sh', '-ec', `${setUp}; exec /usr/bin/python3 -c "$0"`, program]);
  try {
    await once(child.stdout, 'data');
    const pid = child.pid ?? 0;
    const process = { pid, outerPid: pid, uid: 0, stat: readStat(pid) } as NodeProcess;
    return await inspect((await readMaps(files, [process], { kind: 'root' })).maps);
  } finally {
    child.kill('SIGKILL');
  }
}

/** Returns the paths that a target would open for the process's mappings, for a tree in the test's namespace. */
function identifyMappingsAfter(setUp: string): Promise<unknown> {
  return withMappingsAfter(setUp, async (maps) => {
    const listed = listTreeFiles([], maps, []);
    const found = await identifyFiles(
      files,
      (names, withHeader) => files.follow(names, withHeader),
      'self',
      listed,
    );
    return found.map(({ path }) => path);
  });
}

test('accepts a mapping whose path leads to the same file in this namespace', async () => {
  expect(await identifyMappingsAfter('true')).toContain(key);
});

test('refuses a mapping whose path leads to another file in this namespace', async () => {
  const forge = `mount -t tmpfs none ${scratch.path}; echo forged >${key}`;
  await expect(identifyMappingsAfter(forge)).rejects.toThrow(`${key} is mapped from another mount namespace`);
});

// An overlay repeats every attribute but the device, as an attacker's FUSE server would.
const IMITATE = `mount -t overlay -o lowerdir=${scratch.path}:/usr/lib none ${scratch.path}`;

test("refuses a mapping that has only the attributes of a private file, and not the file's device", async () => {
  await expect(identifyMappingsAfter(IMITATE)).rejects.toThrow(
    `${key} is mapped from another mount namespace`,
  );
});
