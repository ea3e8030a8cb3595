// Tests the detection of private listeners: Unix sockets on which a process tree listens only for its own
// processes. The test process acts as the tree and listens on a real socket.
import { createServer, type Server } from 'node:net';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readFdLinks, readStat } from '../../agent/platform/linux/proc/proc';
import { anyUserRef } from '../../agent/platform/linux/proc/process-ref';
import type { NodeProcess } from '../../agent/platform/linux/process-table';
import type { ProcessFd } from '../../agent/platform/native/channel';
import { UserFiles } from '../../agent/platform/native/user-files';
import { findListeners, findPrivateListeners } from '../../agent/migration/preflight/private-listeners';
import { eventually } from '../helpers/eventually';

const directory = mkdtempSync(join(tmpdir(), 'own-sockets-'));
const path = join(directory, 's');
const root = { outerPid: process.pid, stat: readStat(process.pid) } as NodeProcess;
const files = new UserFiles(join(__dirname, '../../native/build'));
let server: Server;

beforeAll(() => new Promise<void>((resolve) => (server = createServer().listen(path, resolve))));
afterAll(() => {
  server.close();
  files.close();
  rmSync(directory, { recursive: true });
});

const openFds = (): ProcessFd[] =>
  readFdLinks(process.pid).map(({ link }) => {
    const inode = Number(/^socket:\[(\d+)\]$/.exec(link)?.[1] ?? 0);
    return { pid: process.pid, fd: { link, inode } } as ProcessFd;
  });

/** Filters out the sockets of earlier tests that ran in the same process. */
const pathsInTestDir = (paths: ReadonlyMap<number, string>): string[] =>
  [...paths.values()].filter((socketPath) => socketPath.startsWith(directory));

test('treats a listener as private only in a private directory that is newer than the tree', async () => {
  // The kernel's listing can skip a socket while other sockets close. The preflight repeats the scan too.
  const sockets = await eventually(
    () => files.unixSockets(anyUserRef(root)),
    (listed) => [...listed.values()].some((socket) => socket.path === path),
  );
  expect(pathsInTestDir(findListeners(openFds(), sockets))).toEqual([path]);
  const found = async (sinceMs: number, startTimeMs?: number): Promise<string[]> => {
    const since = { privateSince: (): Promise<number[]> => Promise.resolve([sinceMs]) };
    return pathsInTestDir(
      await findPrivateListeners(since, root, 'root', findListeners(openFds(), sockets), startTimeMs),
    );
  };
  expect(await found(Date.now())).toEqual([path]);
  expect(await found(Date.now() - 1000 * process.uptime() - 60_000)).toEqual([]);
  expect(await found(0)).toEqual([]); // 0 means that other users can access the directory
  expect(await found(1020, 1000)).toEqual([path]); // Python starts this fast
  expect(await found(1010, 1000)).toEqual([]); // within the clock tick of the start
});
