// A CRIU that restores with the rights of the program's user: what it is told, and its images.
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

const KERNEL_CACHE_FILE = 'criu.kdat'; // what root's CRIU has found out about the kernel, which takes some 25 ms

// One image for each thread: core_entry of CRIU's images/core.proto, creds_entry of images/creds.proto.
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
const ALL_BITS = 0xffffffff; // of each half
const REAL_TIME = new Set([1, 2]); // SCHED_FIFO, SCHED_RR
const POLICY_FLAGS = 0x40000000; // SCHED_RESET_ON_FORK

/** An argument for such a CRIU: a file with settings could be the user's own. */
export const NO_CONFIG_ARGUMENT = '--no-default-config';

/** As native programs read it (native/lib/user-credentials.h). */
export function formatCredentials({ uid, gid, groups, bounding }: UserCredentials__Output): string {
  return `${uid}:${gid}:${bounding.toString(16)}:${groups.join(',')}`;
}

/**
 * Whose rights it takes, how far the program's clocks are from the kernel's, and whether its record says that it has
 * krgrun's filter: lines of PLAN.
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
 * Makes images their user's. They lie below a directory that is closed to him, and CRIU stands in theirs before it
 * becomes him; but he can come to what CRIU has. So directories stay root's: what is read and removed by name there
 * he cannot exchange.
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
  writeFileSync(join(directory, RESTORE_LOG), ''); // CRIU can make none
  for (const name of ['.', ...readdirSync(directory, { recursive: true, encoding: 'utf8' })]) {
    const path = join(directory, name);
    if (lstatSync(path).isDirectory()) chmodSync(path, 0o755);
    else lchownSync(path, uid, gid);
  }
}

/** The image of a thread without its seccomp filter, which is krgrun's: root has given that to CRIU. */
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

/** The image of a thread that has its whole bounding set: CRIU cannot take away from it, and root has before. */
export function withFullBoundingSet(image: Buffer): Buffer {
  return changeEntries(image, (core) =>
    changeField(core, THREAD.in, (thread) =>
      changeField(thread, THREAD.creds, (creds) => withFields(creds, new Map([[CREDS.bounding, ALL_BITS]]))),
    ),
  );
}

/** The image of a thread without the groups that its user has left since: a user's CRIU can change none. */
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
 * Priorities in these images that a user's CRIU cannot give: lines of START, "rank=TID:NICE:POLICY:PRIORITY:OOM"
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

/** The same for one image, without the thread; undefined when a user can give it. */
export function privilegedSchedulingIn(image: Buffer): string | undefined {
  const core = entriesOf(image)[0]?.message ?? Buffer.alloc(0);
  const thread = bytesIn(core, THREAD.in) ?? Buffer.alloc(0);
  const [nice = 0, policy = 0, priority = 0] = [THREAD.nice, THREAD.policy, THREAD.priority].map((field) =>
    numberIn(thread, field),
  );
  const signedNice = nice % 2 === 0 ? nice / 2 : -(nice + 1) / 2; // sint32
  const oomScore = oomScoreIn(core);
  const needsNoPrivilege = signedNice >= 0 && !REAL_TIME.has(policy & ~POLICY_FLAGS) && oomScore >= 0;
  return needsNoPrivilege ? undefined : [signedNice, policy, priority, oomScore].join(':');
}

function oomScoreIn(core: Buffer): number {
  const fields = fieldsOf(bytesIn(core, PROCESS.in) ?? Buffer.alloc(0));
  const value = fields.find(({ number }) => number === PROCESS.oomScore)?.value;
  return typeof value === 'bigint' ? Number(BigInt.asIntN(32, value)) : 0;
}

/** Makes the directory where CRIU writes its images in a room; the one above it is closed to their user (null: root). */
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

// From the top on: its user, who may stand in there, can exchange no name any more that root finds.
function reclaimDirectory(directory: string): void {
  lchownSync(directory, 0, 0);
  chmodSync(directory, 0o700);
  for (const entry of readdirSync(directory, { withFileTypes: true }))
    if (entry.isDirectory()) reclaimDirectory(join(directory, entry.name));
}

/** The same directory when nobody needs it any more, with all that CRIU has left there; if it is there. */
export function removeDumpDirectory(dumpDirectory: string): void {
  if (!existsSync(dumpDirectory)) return;
  reclaimDirectory(dumpDirectory);
  rmSync(dumpDirectory, { recursive: true });
}

/**
 * Puts what CRIU has written there among root's own images, and removes the rest: files alone, for a name could lead
 * elsewhere.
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

// A checkpoint may be kept on another disk.
async function moveFile(from: string, to: string): Promise<void> {
  try {
    renameSync(from, to);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EXDEV') throw error;
    await copyFile(from, to);
  }
}
