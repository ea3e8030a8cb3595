// Access control for the cluster-wide /proc: a user may read only what the kernel on the process's node would
// let that user read. A "row" is the encoded data of one process (row-format.ts). A "kind" is an optional
// item that a reader requests for every row, usually a file name such as `environ`. Pure functions.
import { PRIVATE_FILES } from '../../platform/linux/proc/view-files';
import type { Caller } from '../../platform/native/peer-credentials';
import { partNumberOf, withoutParts } from './row-format';

type Reader = Pick<Caller, 'uid' | 'gid'>;

/**
 * The kind that also requests the private files of processes that do not belong to a single user, such as
 * setuid programs. Only root may request this kind.
 */
export const RESTRICTED_KIND = 'restricted';

const PRIVATE_PARTS: ReadonlySet<number> = new Set(PRIVATE_FILES.map((name) => partNumberOf(name) ?? 0));
const UID_OFFSET = 12; // within a row; see row-format.ts
const GID_OFFSET = 16;

/**
 * Removes malformed names, and the kinds that this reader may not request. Caches are keyed by the
 * comma-separated kinds, so a name with a comma would select the cache of another request.
 */
export function permittedKinds({ uid }: Reader, kinds: readonly string[]): string[] {
  return kinds.filter((kind) => /^[^,]+$/.test(kind) && (kind !== RESTRICTED_KIND || uid === 0));
}

/** Returns true if any of the kinds is a file that only the process's owner and root may read. */
export function includesPrivateFiles(kinds: readonly string[]): boolean {
  return kinds.some((kind) => PRIVATE_FILES.includes(kind));
}

/** Returns true if a kind or file name stands for data that only a process's owner and root may read. */
export function isPrivateKind(name: string): boolean {
  return name === 'fd' || name === RESTRICTED_KIND || PRIVATE_FILES.includes(name);
}

/** Returns whether the row's process has the reader's UID. */
export function isRowOf({ uid }: Reader, row: Buffer): boolean {
  return row.readUInt32LE(UID_OFFSET) === uid;
}

/** Removes the private files from a row, unless the reader is root or owns the process. */
export function redactRow({ uid, gid }: Reader, row: Buffer): Buffer {
  const isOwnerOrRoot =
    uid === 0 || (row.readUInt32LE(UID_OFFSET) === uid && row.readUInt32LE(GID_OFFSET) === gid);
  return isOwnerOrRoot ? row : withoutParts(row, PRIVATE_PARTS);
}

/** Returns true if the reader may read the file `name` of a process that belongs to `owner`. */
export function mayReadFile(
  reader: Reader,
  name: string,
  owner: { readonly uid: number; readonly gid: number },
): boolean {
  const isPublic = name !== 'fd' && !PRIVATE_FILES.includes(name);
  return isPublic || reader.uid === 0 || (owner.uid === reader.uid && owner.gid === reader.gid);
}

/**
 * Returns true if a process belongs to one user alone: its real, effective and saved UIDs are equal, so are
 * its GIDs, and the kernel shows that user as the owner of the process's /proc files. Only root's processes
 * may have capabilities, as in the kernel's check for ptrace(2).
 *
 * @param status the text of /proc/PID/status; see proc(5)
 * @param fileOwner the UID that owns the process's private /proc files
 */
export function hasSingleOwner(status: string, fileOwner: number | undefined): boolean {
  const ids = (key: string): Set<string> =>
    new Set(new RegExp(`^${key}:\\t(\\d+)\\t(\\d+)\\t(\\d+)`, 'm').exec(status)?.slice(1) ?? ['', '-']);
  const [uid] = ids('Uid');
  if (fileOwner !== 0 && /^CapPrm:\t0*[^0\n]/m.test(status)) return false;
  return ids('Uid').size === 1 && ids('Gid').size === 1 && Number(uid) === fileOwner;
}
