// Tests the command line of krg-restart: the largest plans must fit into the kernel's limits on arguments, and
// krg-restart must reject an invalid plan before it starts CRIU.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import type { CriuUser } from '../../agent/platform/wire/control';
import { restartArguments, type RestartCommand } from '../../agent/platform/native/restart-arguments';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

const NO_ID = 2 ** 32 - 1;
const CRIU = { isRoot: true, images: '/nonexistent/images', preload: join(NATIVE_DIRECTORY, 'krg-ctty.so') };
const USER = {
  ids: { uid: 1000, gid: 1000 },
  bounding: 0,
  monotonicOffsetUs: 0,
  boottimeOffsetUs: 0,
  hardLimits: Array<number>(16).fill(-1),
};
const TRUNCATION = { path: '/'.padEnd(4095, 'x'), inode: 1, sizeBytes: 1, sinceMs: 1 };

function restart(changes: Partial<RestartCommand>): { status: number | null; stderr: string } {
  const plan = {
    pid: 4_194_300,
    criu: CRIU,
    criuRequest: Buffer.of(8, 2),
    command: ['/bin/true'],
    ...changes,
  };
  const { status, stderr } = spawnSync(join(NATIVE_DIRECTORY, 'krg-restart'), restartArguments(plan));
  return { status, stderr: String(stderr) };
}

function asUser(changes: Partial<CriuUser>, isRoot = false): Partial<RestartCommand> {
  return { criu: { ...CRIU, isRoot, user: { ...USER, ...changes } } };
}

test('accepts the most threads, connections and files, with the longest paths', () => {
  const { status, stderr } = restart({
    scheduling: Array(4096).fill({ tid: 4_194_300, nice: -20, policy: 1, priority: 99, oomScore: -1000 }),
    lostSockets: Array(4096).fill({ pid: 4_194_300, fd: 1000 }),
    copies: '/nonexistent',
    rollbacks: Array(64).fill(TRUNCATION),
    truncations: Array(256).fill(TRUNCATION),
  });
  expect([status, stderr]).toEqual([1, expect.stringContaining('cannot restart process 4194300')]);
});

test.each<[string, Partial<RestartCommand>, string]>([
  ['PID 0', { pid: 0 }, 'invalid arguments'],
  ['a standard stream for the report', { reportFd: 2 }, 'invalid arguments'],
  ['a standard stream for the caller', { caller: { fd: 0, cgroup: '' } }, 'invalid arguments'],
  ['too many files', { truncations: Array(257).fill(TRUNCATION) }, 'too many files to truncate'],
  ['both root and a user', asUser({}, true), 'invalid user credentials'],
  ['a user with UID 0', asUser({ ids: { uid: 0, gid: 1000 } }), 'invalid user credentials'],
  ['UID -1', asUser({ ids: { uid: NO_ID, gid: 1000 } }), 'invalid user credentials'],
  ['GID -1', asUser({ ids: { uid: 1000, gid: NO_ID } }), 'invalid user credentials'],
  [
    'too many groups',
    asUser({ ids: { ...USER.ids, groups: Array(1025).fill(1) } }),
    'invalid user credentials',
  ],
  ['missing limits', asUser({ hardLimits: [-1] }), 'invalid resource limits'],
])('rejects a plan with %s', (_title, changes, message) => {
  expect(restart(changes)).toEqual({ status: 2, stderr: expect.stringContaining(message) as string });
});

test('does not reopen a file whose identity is unknown', () => {
  const rootOpened = [{ fd: 300, flags: 0, offset: 0, dev: 0, uniqueId: '', path: '/etc/passwd' }];
  expect(restart({ rootOpened }).stderr).toContain(
    'cannot open /etc/passwd: the identity of the file is unknown',
  );
});
