// Lists the files a unit needs where it goes: mapped, open, or a working directory. Files without a name
// travel in the images. Pure.
import { constants } from 'node:fs';
import { deletedFileReason } from '../criu/criu';
import type { HeldFd } from '../native/channel';
import type { ProcFd, ProcMap } from '../linux/proc/proc';
import { directionOf, isRegular } from './plan-descriptors';
import type { Refusal } from '../../proto/errors';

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

export interface UnitFile {
  readonly path: string;
  readonly use: FileUse;
  /** A name in /proc that leads to the very file. */
  readonly at: string;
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
const NAMELESS = / \(deleted\)$|^\/(SYSV|memfd:)/;
// CRIU knows what to do with these, or they were refused as devices
const OF_THE_KERNEL = /^\/(proc|sys|dev\/(?!shm\/))/;

/** Every file once, with the use that asks most of it. */
export function unitFiles(
  held: readonly HeldFd[],
  maps: readonly ProcMap[],
  workingDirectories: readonly Omit<UnitFile, 'use'>[],
): UnitFile[] {
  const uses: UnitFile[] = [
    ...maps
      .filter((map) => map.path.startsWith('/'))
      .map((map): UnitFile => ({ path: map.path, use: useOfMap(map), at: map.at, inode: map.inode })),
    ...held.flatMap(({ fd }) => openFile(fd)),
    ...workingDirectories.map(({ path, at }): UnitFile => ({ path, use: 'cwd', at })),
  ];
  const files = new Map<string, UnitFile>();
  const rank = ({ use }: UnitFile): number => STRICTEST_FIRST.indexOf(use);
  for (const file of uses) {
    const known = files.get(file.path);
    if (known === undefined || rank(file) < rank(known)) files.set(file.path, file);
  }
  return [...files.values()].filter(({ path }) => !NAMELESS.test(path) && !OF_THE_KERNEL.test(path));
}

function openFile(fd: ProcFd): UnitFile[] {
  const { link: path, at, inode } = fd;
  if (!path.startsWith('/')) return [];
  if ((fd.mode & constants.S_IFMT) === constants.S_IFDIR) return [{ path, use: 'directory', at, inode }];
  return isRegular(fd) ? [{ path, use: useOf(fd), at, inode }] : [];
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
export function namelessReason(held: readonly HeldFd[]): Refusal | undefined {
  for (const { pid, fd } of held) {
    if (!isRegular(fd) || !/^\/.* \(deleted\)$/.test(fd.link) || /^\/(memfd:|dev\/zero )/.test(fd.link))
      continue;
    const reason = deletedFileReason(fd.link.replace(/ \(deleted\)$/, ''), fd.allocatedBytes, fd.names, {
      pid,
      fd: fd.fd,
    });
    if (reason !== undefined) return reason;
  }
  return undefined;
}
