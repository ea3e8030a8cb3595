// Supports running CRIU with the credentials of the process's user instead of root's, so that the kernel
// checks that user's permissions. Edits the images to remove settings that only root can apply, builds the
// messages with which root applies those settings, and gives the unprivileged CRIU access to the images. See
// docs/design/unprivileged-criu.md.
import { chmodSync, chownSync, copyFileSync, existsSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { makeTraversable } from '../daemon/private-directory';
import type { Owner, UserCredentials__Output } from '../../../proto';
import { decodeSets } from '../../../proto/capability-cgroup';
import type { ClocksUs } from '../linux/proc/clocks';
import { readAllCapabilities } from '../linux/proc/machine';
import {
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  fieldsOf,
  messagesAt,
  numberIn,
  readImage,
  withFields,
  type Field,
} from './image-format';
import { RESTORE_LOG } from './criu';
import { type CriuPlan } from '../wire/control';
import { clearTerminalOwners } from './images';

// Root's CRIU caches its kernel probe results in this file. Probing takes about 25 ms.
const KERNEL_CACHE_FILE = 'criu.kdat';

// Each thread has one core image. The field numbers below are from core_entry in CRIU's images/core.proto and
// creds_entry in images/creds.proto.
const CORE = /^core-(\d+)\.img$/;
const THREAD = { in: 5, creds: 10, seccompMode: 11, seccompFilter: 12 } as const;
const CREDS = { bounding: 12, securebits: 13, group: 14 } as const;
const SECCOMP = { filters: 1, prev: 2 } as const; // images/seccomp.proto
const ALL_BITS = 0xffffffff; // for each 32-bit half of a capability set

/** Stops an unprivileged CRIU from reading configuration files, which the user could control. */
export const NO_CONFIG_ARGUMENT = '--no-default-config';

/** Formats an owner for the `--user` option of krg-criu-worker. */
export function formatOwner(owner: Owner): string {
  if (owner.kind === 'root') return 'root';
  const { uid, gid, groups, bounding, noNewPrivs = false } = owner.credentials;
  return `${uid}:${gid}:${bounding.toString(16)}${noNewPrivs ? 'n' : ''}:${groups.join(',')}`;
}

/** The state that root gives an unprivileged CRIU, for the restored processes to inherit or not to exceed. */
export interface InheritedState {
  /** The offsets of the tree's clocks from the kernel's clocks. */
  readonly clockOffsets: ClocksUs;
  readonly hardLimits: readonly number[];
  /** The root process's encoded set of krg capabilities, which notes krgrun's seccomp filter. */
  readonly capabilities: string;
}

/** Returns the settings that tell krg-shim or krg-restart with which credentials to start CRIU. */
export function ownerSettings(
  owner: Owner,
  { clockOffsets, hardLimits, capabilities }: InheritedState,
): Pick<CriuPlan, 'isRoot' | 'user'> {
  if (owner.kind === 'root') return { isRoot: true };
  const { uid, gid, groups, bounding, noNewPrivs, loginUid } = owner.credentials;
  return {
    isRoot: false,
    user: {
      ids: { uid, gid, groups },
      ...{ bounding, noNewPrivs, loginUid, hardLimits },
      monotonicOffsetUs: clockOffsets.monotonicUs,
      boottimeOffsetUs: clockOffsets.boottimeUs,
      hasFilter: decodeSets(capabilities)?.filtered === true,
    },
  };
}

/**
 * Edits the images for a restore by the given user, and lets the user's group read the images.
 *
 * The image directory is below a directory that the user cannot enter, and CRIU changes into the image
 * directory before dropping privileges. The user can still reach the directory through the CRIU process,
 * however. Every file and directory therefore remains root's, and none is writable. The user can
 * neither swap a path that root later removes, nor change a checkpoint through its hard-linked memory images.
 * No directory is readable, because a listing into a stalled page would block the agent's removal of the images.
 */
export function prepareImagesForUser(
  directory: string,
  { gid, groups, bounding }: UserCredentials__Output,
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
  rmSync(join(directory, RESTORE_LOG), { force: true });
  letGroupRead(directory, gid);
  // CRIU's standard error is a pipe to the helper that runs CRIU, so the user cannot fill this file system.
  symlinkSync('/proc/self/fd/2', join(directory, RESTORE_LOG));
}

/** Whether a thread's core entry has securebits. A user's CRIU would fail to set them, after the commit. */
export function hasSecurebits(core: Buffer): boolean {
  return messagesAt(core, [THREAD.in, THREAD.creds]).some(
    (creds) => (numberIn(creds, CREDS.securebits) ?? 0) !== 0,
  );
}

// Follows no symbolic links.
function letGroupRead(directory: string, gid: number): void {
  makeTraversable(directory);
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory()) letGroupRead(path, gid);
    if (!entry.isFile()) continue;
    chownSync(path, 0, gid);
    chmodSync(path, 0o640);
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
 * Removes each thread's oldest seccomp filter from a dump of root's CRIU. That filter is the shim's, and would have
 * no listener after a restore. A thread's entry names its oldest filter, whose field `prev` names the next one.
 */
export function removeOldestFilter(directory: string): void {
  const filters = entriesOf(readImage(join(directory, 'seccomp.img'))).flatMap(({ message }) =>
    messagesAt(message, [SECCOMP.filters]),
  );
  const skipFilter = (thread: Buffer): Buffer => {
    const oldest = filters[numberIn(thread, THREAD.seccompFilter) ?? -1];
    const next = oldest && numberIn(oldest, SECCOMP.prev);
    const changes = new Map<number, number | undefined>([[THREAD.seccompFilter, next]]);
    return withFields(thread, next === undefined ? changes.set(THREAD.seccompMode, undefined) : changes);
  };
  for (const name of readdirSync(directory).filter((name) => CORE.test(name)))
    changeImage(directory, name, (image) =>
      changeEntries(image, (core) => changeField(core, THREAD.in, skipFilter)),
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
