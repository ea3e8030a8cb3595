// The place on disk of the images of suspended process trees. The source dumps a tree there, because /run is in
// memory, and the home node keeps the images there until the tree resumes. See docs/design/suspension.md.
import { readdirSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import type { TreeRef__Output } from '../../../proto';
import {
  hasFreeSpaceMargin,
  makePrivateDirectory,
  removePrivateDirectory,
} from '../../platform/daemon/private-directory';
import { attempt } from '../../platform/linux/proc/proc';

interface Paths {
  readonly lib: string;
}

const MEMORY_FILE_SYSTEMS: ReadonlySet<number> = new Set([0x01_02_19_94, 0x85_84_58_f6]); // tmpfs and ramfs

/** Returns the directory for the images of one attempt to suspend a tree. */
export function suspensionDirectory(
  { lib }: Paths,
  { pid, migrationId }: Pick<TreeRef__Output, 'pid' | 'migrationId'>,
): string {
  return join(lib, 'suspended', `${pid}.${migrationId}`);
}

/** Returns the name of a process's memory file. krg-pages sends a file with such a name while the file grows. */
export function memoryFileName(pid: number): string {
  return `pages-saved-${pid}.img`;
}

/** Returns why this node cannot store `bytes` of images, or undefined if the node can. */
export function whyNoDiskSpace({ lib }: Paths, bytes: number): string | undefined {
  const base = join(lib, 'suspended');
  makePrivateDirectory(base);
  if (MEMORY_FILE_SYSTEMS.has(statfsSync(base).type)) return `${base} is not on a disk`;
  return hasFreeSpaceMargin(base, bytes) ? undefined : `the disk of ${base} is full`;
}

/** Removes the directories for which `isInUse` returns false, given the tree's PID and the directory. */
export function removeUnusedSuspensions(
  { lib }: Paths,
  isInUse: (pid: number, directory: string) => boolean,
): void {
  const base = join(lib, 'suspended');
  for (const name of attempt(() => readdirSync(base)) ?? [])
    if (!isInUse(Number.parseInt(name), join(base, name))) removePrivateDirectory(join(base, name));
}
