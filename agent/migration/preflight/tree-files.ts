// Lists the files a unit needs where it goes: mapped, open, or a working directory. Files without a name
// travel in the images. Pure.
import { constants } from 'node:fs';
import { deletedFileReason } from '../../platform/criu/criu';
import type { ProcessFd } from '../../platform/native/channel';
import type { ProcFd, ProcMap } from '../../platform/linux/proc/proc';
import { directionOf, isRegular } from './plan-descriptors';
import type { Refusal } from '../../../proto/errors';

/** What a unit does with a file decides how alike the one on the target must be. */
export type FileUse =
  | 'mapped'
  | 'executed' // of a program that begins there
  | 'shared' // mapped, and written that way
  | 'read'
  | 'written'
  | 'appended'
  | 'directory'
  | 'cwd';

export interface TreeFile {
  readonly path: string;
  readonly use: FileUse;
  /** A name in /proc that leads to the very file. */
  readonly procPath: string;
  readonly inode?: number;
}

const STRICTEST_FIRST: readonly FileUse[] = [
  'mapped',
  'shared',
  'written',
  'appended',
  'read',
  'directory',
  'cwd',
];
const UNLINKED_PATTERN = / \(deleted\)$|^\/(SYSV|memfd:)/;
// CRIU knows what to do with these, or they were refused as devices
const KERNEL_PATH_PATTERN = /^\/(proc|sys|dev\/(?!shm\/))/;

/** Every file once, with the use that asks most of it. */
export function listTreeFiles(
  descriptors: readonly ProcessFd[],
  maps: readonly ProcMap[],
  workingDirectories: readonly Omit<TreeFile, 'use'>[],
): TreeFile[] {
  const uses: TreeFile[] = [
    ...maps
      .filter((map) => map.path.startsWith('/'))
      .map((map): TreeFile => ({
        path: map.path,
        use: useOfMap(map),
        procPath: map.procPath,
        inode: map.inode,
      })),
    ...descriptors.flatMap(({ fd }) => treeFileOfFd(fd)),
    ...workingDirectories.map(({ path, procPath }): TreeFile => ({ path, use: 'cwd', procPath })),
  ];
  const files = new Map<string, TreeFile>();
  const rank = ({ use }: TreeFile): number => STRICTEST_FIRST.indexOf(use);
  for (const file of uses) {
    const existing = files.get(file.path);
    if (existing === undefined || rank(file) < rank(existing)) files.set(file.path, file);
  }
  return [...files.values()].filter(
    ({ path }) => !UNLINKED_PATTERN.test(path) && !KERNEL_PATH_PATTERN.test(path),
  );
}

function treeFileOfFd(fd: ProcFd): TreeFile[] {
  const { link: path, procPath, inode } = fd;
  if (!path.startsWith('/')) return [];
  if ((fd.mode & constants.S_IFMT) === constants.S_IFDIR)
    return [{ path, use: 'directory', procPath, inode }];
  return isRegular(fd) ? [{ path, use: useOf(fd), procPath, inode }] : [];
}

// What is written through a shared mapping changes while it is compared.
function useOfMap({ perms }: ProcMap): FileUse {
  return perms[1] === 'w' && perms[3] === 's' ? 'shared' : 'mapped';
}

function useOf(fd: ProcFd): FileUse {
  const direction = directionOf(fd);
  if (direction === 'in') return 'read';
  return direction === 'out' && (fd.flags & constants.O_APPEND) !== 0 ? 'appended' : 'written';
}

/**
 * Why a file that lost its name keeps the unit where it is: too large for the images, or it has another name
 * that CRIU cannot find.
 */
export function unlinkedFileReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  for (const { pid, fd } of descriptors) {
    if (!isRegular(fd) || !/^\/.* \(deleted\)$/.test(fd.link) || /^\/(memfd:|dev\/zero )/.test(fd.link))
      continue;
    const reason = deletedFileReason(fd.link.replace(/ \(deleted\)$/, ''), fd.allocatedBytes, fd.linkCount, {
      pid,
      fd: fd.fd,
    });
    if (reason !== undefined) return reason;
  }
  return undefined;
}
