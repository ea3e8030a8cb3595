// What of the cluster's /proc is told to whom: what the kernel of its node would let him read there. Pure.
import { PRIVATE_FILES } from '../../platform/linux/proc/view-files';
import type { Caller } from '../../platform/native/peer-credentials';
import { partNumberOf, withoutParts } from './row-format';

type Reader = Pick<Caller, 'uid' | 'gid'>;

/** The kind that asks for those of processes that are no user's alone, as setuid programs are. Root's. */
export const RESTRICTED_KIND = 'restricted';

const PRIVATE_PARTS: ReadonlySet<number> = new Set(PRIVATE_FILES.map((name) => partNumberOf(name) ?? 0));
const UID_OFFSET = 12; // of a row; row-format.ts
const GID_OFFSET = 16;

/** The kinds that this reader may ask for. */
export function permittedKinds({ uid }: Reader, kinds: readonly string[]): string[] {
  return kinds.filter((kind) => kind !== '' && (kind !== RESTRICTED_KIND || uid === 0));
}

/** Whether rows of these kinds hold what not everybody may read. */
export function includesPrivateFiles(kinds: readonly string[]): boolean {
  return kinds.some((kind) => PRIVATE_FILES.includes(kind));
}

/** A row as this reader may have it. */
export function redactRow({ uid, gid }: Reader, row: Buffer): Buffer {
  const isOwnerOrRoot =
    uid === 0 || (row.readUInt32LE(UID_OFFSET) === uid && row.readUInt32LE(GID_OFFSET) === gid);
  return isOwnerOrRoot ? row : withoutParts(row, PRIVATE_PARTS);
}

/** Whether this reader may have a file of that owner. */
export function mayReadFile(
  reader: Reader,
  name: string,
  owner: { readonly uid: number; readonly gid: number },
): boolean {
  const isPublic = name !== 'fd' && !PRIVATE_FILES.includes(name);
  return isPublic || reader.uid === 0 || (owner.uid === reader.uid && owner.gid === reader.gid);
}

/**
 * Whether a process is one user's alone: all its users and groups are the same (proc(5), status), and the
 * kernel gives its files to nobody else.
 */
export function hasSingleOwner(status: string, fileOwner: number | undefined): boolean {
  const ids = (key: string): Set<string> =>
    new Set(new RegExp(`^${key}:\\t(\\d+)\\t(\\d+)\\t(\\d+)`, 'm').exec(status)?.slice(1) ?? ['', '-']);
  const [uid] = ids('Uid');
  return ids('Uid').size === 1 && ids('Gid').size === 1 && Number(uid) === fileOwner;
}
