// Fuzzes the agent's code that reads a directory of CRIU's images, where one image refers to another.
// criu-images.ts fuzzes the single images. A malformed or missing image may cause only a decoding error, and
// a deleted file that is restored for a user must belong to that user.
//
// Covers: agent/platform/criu/image-ghosts.ts agent/platform/criu/image-locks.ts
// Covers: agent/platform/criu/image-root-opened.ts agent/platform/criu/images.ts
// Covers: agent/platform/criu/image-inotify.ts agent/platform/criu/image-programs.ts
// Covers: agent/platform/criu/image-prctl.ts agent/platform/criu/image-process-flags.ts
// Explores: agent/platform/criu/image-format.ts agent/platform/criu/image-pipes.ts
// Explores: agent/checkpoint/restart-images.ts
import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { renumberExternalLeaders } from '../../../agent/checkpoint/restart-images';
import { changeImage, numberIn } from '../../../agent/platform/criu/image-format';
import { ghostsIn, renameGhosts, unreadableGhostReason } from '../../../agent/platform/criu/image-ghosts';
import { encodeWatchFlags } from '../../../agent/platform/criu/image-inotify';
import { changeFileLocks, inheritLockedFiles } from '../../../agent/platform/criu/image-locks';
import { renamePipes } from '../../../agent/platform/criu/image-pipes';
import { takeAnswers, writePrctlCalls } from '../../../agent/platform/criu/image-prctl';
import { setProcessFlags } from '../../../agent/platform/criu/image-process-flags';
import { markPrograms } from '../../../agent/platform/criu/image-programs';
import {
  accessOf,
  prepareInheritedFiles,
  describeRootOpened,
} from '../../../agent/platform/criu/image-root-opened';
import {
  appendedFiles,
  clearFileSizes,
  clearForeignSessions,
  clearTerminalOwners,
  forceAppendMode,
  nameExternalFiles,
  readWriteFiles,
  terminalSizes,
  writtenFiles,
} from '../../../agent/platform/criu/images';
import { buildImage, LOG, MALFORMED } from '../criu-image';
import { FuzzInput, type FuzzTarget } from '../input';

const NAMES = [
  ...['files', 'remap-fpath', 'ghost-file-1', 'ids-1', 'fdinfo-1'],
  ...['pstree', 'tty-info', 'filelocks', 'fifo-data', 'mm-1', 'fs-1', 'krg-answers'],
];
const WORDS = ['/log', '/tmp/', '/dev/shm/', 'file[1]'];
const USER = { uid: 1, gid: 1, groups: [2] };
const LOCK = { pid: 1, fd: 1, kind: 'FLOCK', write: true, start: 0, length: 0, ownerId: 1 };
const GHOST_UID = 1; // ghost_file_entry of CRIU's images/ghost-file.proto

async function adoptGhosts(directory: string): Promise<void> {
  const remaps = join(directory, 'remap-fpath.img');
  if ((await renameGhosts(directory, USER, 'served')) !== undefined || !existsSync(remaps)) return;
  if (ghostsIn(readFileSync(remaps)).size === 0) return;
  const ghost = readFileSync(join(directory, 'ghost-file-1.img'));
  const entry = ghost.subarray(12, 12 + ghost.readUInt32LE(8));
  assert.equal(numberIn(entry, GHOST_UID) ?? USER.uid, USER.uid);
}

function inheritLog(directory: string): void {
  const inherited = prepareInheritedFiles(directory, [LOG]);
  for (const { path, flags } of inherited) assert(path === LOG.path && (accessOf(flags) & ~LOG.access) === 0);
  describeRootOpened(inherited);
}

function listWrittenFiles(directory: string): void {
  for (const { path } of [...writtenFiles(directory), ...readWriteFiles(directory)])
    assert(path.startsWith('/'));
}

const OPERATIONS: readonly ((directory: string) => unknown)[] = [
  ...[listWrittenFiles, appendedFiles, terminalSizes, clearTerminalOwners, inheritLog],
  (directory) => unreadableGhostReason(directory, USER),
  adoptGhosts,
  (directory) => inheritLockedFiles(directory, [LOCK], 'server'),
  (directory) => changeFileLocks(directory, (pid) => pid === 1, [LOCK]),
  (directory) => renamePipes(directory, [{ kind: 'pipe', key: 'file[1]', restoreKey: 'pipe:[2]' }] as never),
  (directory) => nameExternalFiles(directory, new Map([['file[1]', '/named']])),
  (directory) => clearFileSizes(directory, false),
  (directory) => clearForeignSessions(directory, [1]),
  (directory) => changeImage(directory, 'pstree.img', renumberExternalLeaders),
  ...[markPrograms, encodeWatchFlags],
  (directory) => forceAppendMode(directory, new Set([LOG.path])),
  (directory) => setProcessFlags(directory, 1, 1 << 28),
  (directory) => writePrctlCalls(directory, [], takeAnswers(directory, { has: () => true })),
];

async function run(operate: (directory: string) => unknown, directory: string): Promise<void> {
  try {
    await operate(directory);
  } catch (error) {
    if (!MALFORMED.test(String(error)) && (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
}

export const fuzz: FuzzTarget = async (data, mark) => {
  const input = new FuzzInput(data, WORDS);
  const directory = mkdtempSync(join(tmpdir(), 'krg-fuzz-'));
  try {
    const images = input.list(
      () => [input.pick(NAMES), Buffer.concat([buildImage(input, mark), input.bytes()])] as const,
    );
    for (const [name, image] of new Map(images)) writeFileSync(join(directory, `${name}.img`), image);
    for (const operate of OPERATIONS) await run(operate, directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
};
