// Supports running CRIU with the credentials of the process's user instead of root's, so that the kernel
// checks that user's permissions. Edits the images to remove settings that only root can apply, builds the
// arguments with which root applies those settings, and manages the directories that the unprivileged CRIU
// uses. See docs/design/criu-workarounds.md.
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { UserCredentials__Output } from '../../../proto';
import { decodeSets } from '../../../proto/capability-cgroup';
import type { ClocksUs } from '../linux/proc/clocks';
import { readAllCapabilities } from '../linux/proc/machine';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  fieldsOf,
  numberIn,
  withFields,
  type Field,
  readImage,
} from './image-format';
import { RESTORE_LOG } from './criu';
import { clearTerminalOwners } from './images';

// Root's CRIU caches its kernel probe results in this file. Probing takes about 25 ms.
const KERNEL_CACHE_FILE = 'criu.kdat';

// Each thread has one core image. The field numbers below are from core_entry in CRIU's images/core.proto and
// creds_entry in images/creds.proto.
const CORE = /^core-(\d+)\.img$/;
const PROCESS = { in: 3, oomScore: 14 } as const;
const THREAD = {
  in: 5,
  nice: 3,
  policy: 4,
  priority: 5,
  creds: 10,
  seccompMode: 11,
  seccompFilter: 12,
} as const;
const CREDS = { bounding: 12, group: 14 } as const;
const ALL_BITS = 0xffffffff; // for each 32-bit half of a capability set
const REAL_TIME = new Set([1, 2]); // SCHED_FIFO, SCHED_RR
const POLICY_FLAGS = 0x40000000; // SCHED_RESET_ON_FORK

/** Stops an unprivileged CRIU from reading configuration files, which the user could control. */
export const NO_CONFIG_ARGUMENT = '--no-default-config';

/** Formats credentials for the native helpers (native/lib/user-credentials.h). */
export function formatCredentials({ uid, gid, groups, bounding }: UserCredentials__Output): string {
  return `${uid}:${gid}:${bounding.toString(16)}:${groups.join(',')}`;
}

/**
 * Returns entries of the PLAN frame for the shim, the helper that starts CRIU on the target node. The entries
 * give the user's credentials, the offsets of the process's clocks from the kernel's clocks, and whether the
 * process has krgrun's seccomp filter. `record` is the process's encoded set of krg capabilities, which notes
 * the filter.
 */
export function userPlanLines(
  user: UserCredentials__Output,
  clockOffsets: ClocksUs,
  record: string,
): string[] {
  return [
    `user=${formatCredentials(user)}`,
    `clocks=${clockOffsets.monotonicUs}:${clockOffsets.boottimeUs}`,
    ...(decodeSets(record)?.filtered === true ? ['filter=1'] : []),
  ];
}

/**
 * Edits the images for a restore by the given user, and makes the user the owner of the image files.
 *
 * The image directory is below a directory that the user cannot enter, and CRIU changes into the image
 * directory before dropping privileges. The user can still reach the directory through the CRIU process,
 * however. All directories therefore remain root's, so that the user cannot swap a path that root later reads
 * or removes.
 */
export function prepareImagesForUser(
  directory: string,
  { uid, gid, groups, bounding }: UserCredentials__Output,
): void {
  clearTerminalOwners(directory);
  const all = readAllCapabilities();
  const hasAll = (BigInt(bounding) & all) === all;
  for (const name of readdirSync(directory).filter((name) => CORE.test(name)))
    changeImage(directory, name, (image) =>
      withoutSeccompFilter(withGroups(hasAll ? image : withFullBoundingSet(image), groups)),
    );
  const kernelCache = join('/run', KERNEL_CACHE_FILE);
  if (existsSync(kernelCache)) copyFileSync(kernelCache, join(directory, KERNEL_CACHE_FILE));
  writeFileSync(join(directory, RESTORE_LOG), ''); // the unprivileged CRIU cannot create files here
  for (const name of ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })]) {
    const path = join(directory, name);
    if (lstatSync(path).isDirectory()) chmodSync(path, 0o755);
    else lchownSync(path, uid, gid);
  }
}

/**
 * Returns a thread's core image without its seccomp filter. The filter is krgrun's. Root installs that filter
 * on CRIU, and the restored processes inherit the filter.
 */
export function withoutSeccompFilter(image: Buffer): Buffer {
  return changeEntries(image, (core) =>
    changeField(core, THREAD.in, (thread) =>
      fieldsOf(thread).some(({ number }) => number === THREAD.seccompMode)
        ? withFields(
            thread,
            new Map([THREAD.seccompMode, THREAD.seccompFilter].map((field) => [field, undefined])),
          )
        : thread,
    ),
  );
}

/**
 * Returns a thread's core image with a full capability bounding set. An unprivileged CRIU cannot drop
 * capabilities from the set, so root reduces the set before starting CRIU.
 */
export function withFullBoundingSet(image: Buffer): Buffer {
  return changeEntries(image, (core) =>
    changeField(core, THREAD.in, (thread) =>
      changeField(thread, THREAD.creds, (creds) => withFields(creds, new Map([[CREDS.bounding, ALL_BITS]]))),
    ),
  );
}

/**
 * Returns a thread's core image without the supplementary groups that the user has left since the dump. An
 * unprivileged CRIU cannot change groups.
 */
export function withGroups(image: Buffer, groups: readonly number[]): Buffer {
  const isStaleGroup = ({ number, value }: Field): boolean =>
    number === CREDS.group && !groups.includes(Number(value));
  return changeEntries(image, (core) =>
    changeField(core, THREAD.in, (thread) =>
      changeField(thread, THREAD.creds, (creds) => {
        const fields = fieldsOf(creds);
        return fields.some(isStaleGroup)
          ? Buffer.concat(fields.filter((field) => !isStaleGroup(field)).map(({ raw }) => raw))
          : creds;
      }),
    ),
  );
}

/**
 * Returns one entry "sched=TID:NICE:POLICY:PRIORITY:OOM" for each thread whose scheduling attributes an
 * unprivileged CRIU cannot set. The entries go into the shim's START frame, and root applies the attributes
 * (native/lib/user-credentials.h).
 */
export function schedulingAttributeLines(directory: string): string[] {
  return readdirSync(directory).flatMap((name) => {
    const tid = CORE.exec(name)?.[1];
    const attributes =
      tid === undefined ? undefined : privilegedSchedulingIn(readImage(join(directory, name)));
    return attributes === undefined ? [] : [`sched=${tid}:${attributes}`];
  });
}

/**
 * Returns "NICE:POLICY:PRIORITY:OOM" for a thread's core image, or undefined if those values need no
 * privilege.
 */
export function privilegedSchedulingIn(image: Buffer): string | undefined {
  const core = entriesOf(image)[0]?.message ?? Buffer.alloc(0);
  const thread = bytesIn(core, THREAD.in) ?? Buffer.alloc(0);
  const [nice = 0, policy = 0, priority = 0] = [THREAD.nice, THREAD.policy, THREAD.priority].map((field) =>
    numberIn(thread, field),
  );
  const signedNice = nice % 2 === 0 ? nice / 2 : -(nice + 1) / 2; // sint32, zigzag encoded
  const oomScore = oomScoreIn(core);
  const needsNoPrivilege = signedNice >= 0 && !REAL_TIME.has(policy & ~POLICY_FLAGS) && oomScore >= 0;
  return needsNoPrivilege ? undefined : [signedNice, policy, priority, oomScore].join(':');
}

function oomScoreIn(core: Buffer): number {
  const fields = fieldsOf(bytesIn(core, PROCESS.in) ?? Buffer.alloc(0));
  const value = fields.find(({ number }) => number === PROCESS.oomScore)?.value;
  return typeof value === 'bigint' ? Number(BigInt.asIntN(32, value)) : 0;
}

/**
 * Creates the directory into which CRIU dumps when it runs as `user` (null for root) or inside a sandbox (the
 * namespaces of a migrated process). The user owns the directory but cannot enter its parent.
 */
export function createDumpDirectory(dumpDirectory: string, user: UserCredentials__Output | null): void {
  const { uid, gid } = user ?? { uid: 0, gid: 0 };
  removeDumpDirectory(dumpDirectory);
  mkdirSync(dumpDirectory, { recursive: true, mode: 0o700 });
  const kernelCache = join('/run', KERNEL_CACHE_FILE);
  if (existsSync(kernelCache)) {
    copyFileSync(kernelCache, join(dumpDirectory, KERNEL_CACHE_FILE));
    lchownSync(join(dumpDirectory, KERNEL_CACHE_FILE), uid, gid);
  }
  lchownSync(dumpDirectory, uid, gid);
}

// Makes root the owner of a directory and its subdirectories, from the top down. The user may still have a
// process inside the directory, but can no longer swap an entry that root is about to visit.
function reclaimDirectory(directory: string): void {
  lchownSync(directory, 0, 0);
  chmodSync(directory, 0o700);
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isDirectory()) reclaimDirectory(join(directory, entry.name));
}

/**
 * Removes a directory that `createDumpDirectory` created, with all its contents. Does nothing if the
 * directory does not exist.
 */
export function removeDumpDirectory(dumpDirectory: string): void {
  if (!existsSync(dumpDirectory)) return;
  reclaimDirectory(dumpDirectory);
  rmSync(dumpDirectory, { recursive: true });
}

/**
 * Moves the images from the user's dump directory into root's image directory, and removes the dump
 * directory. Only regular files are moved, because a symbolic link could point anywhere.
 */
export async function collectImages(dumpDirectory: string, directory: string): Promise<void> {
  reclaimDirectory(dumpDirectory);
  for (const name of readdirSync(dumpDirectory)) {
    const path = join(dumpDirectory, name);
    if (name === KERNEL_CACHE_FILE || !lstatSync(path).isFile()) continue;
    await moveFile(path, join(directory, name));
    lchownSync(join(directory, name), 0, 0);
  }
  rmSync(dumpDirectory, { recursive: true });
}

// Falls back to copying, because a checkpoint can be stored on another file system.
async function moveFile(from: string, to: string): Promise<void> {
  try {
    renameSync(from, to);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EXDEV') throw error;
    await copyFile(from, to);
  }
}
