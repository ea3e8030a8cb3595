// The owner of a process tree: whose credentials CRIU and the restored processes get. Root is always stated
// explicitly, so that a message with a lost or removed field is invalid instead of privileged.
import { refusal, RefusalError } from './errors';
import type { UserCredentials__Output } from './generated/krg/UserCredentials';

export type Owner =
  { readonly kind: 'root' } | { readonly kind: 'user'; readonly credentials: UserCredentials__Output };

/** The form of an owner in a `TreeDescription` and in a checkpoint's manifest. Exactly one field is set. */
export interface OwnerFields {
  readonly user: UserCredentials__Output | null;
  readonly isRoot: boolean;
}

/**
 * Reads the owner from a message or a file.
 *
 * @throws {RefusalError} unless the fields name either root or an ordinary user
 */
export function ownerOf({ user = null, isRoot }: Partial<OwnerFields>): Owner {
  if (isRoot === true && user === null) return { kind: 'root' };
  if (isRoot !== true && user !== null && user.uid > 0) return { kind: 'user', credentials: user };
  throw new RefusalError(refusal('owner-not-stated'));
}

/** Like `ownerOf`, in the form that the agent's functions take. */
export function userOf(fields: Partial<OwnerFields>): UserCredentials__Output | 'root' {
  const owner = ownerOf(fields);
  return owner.kind === 'root' ? 'root' : owner.credentials;
}

/** The inverse of `userOf`. */
export function toOwnerFields(user: UserCredentials__Output | 'root'): OwnerFields {
  return user === 'root' ? { user: null, isRoot: true } : { user, isRoot: false };
}

/** Returns the owner's UID, which is 0 for root. */
export function ownerUid(owner: Owner): number {
  return owner.kind === 'root' ? 0 : owner.credentials.uid;
}

/** Whether a tree that was authorized as `expected`'s still has the same user, and no further groups. */
export function isSameOwner(owner: Owner, expected: Owner): boolean {
  return owner.kind === expected.kind && isWithinCredentials(owner, expected);
}

/** Whether `owner` has no user ID and no group that `recorded` lacks. Root has every privilege. */
export function isWithinCredentials(owner: Owner, recorded: Owner): boolean {
  if (recorded.kind === 'root' || owner.kind === 'root') return recorded.kind === 'root';
  const [{ uid, gid, groups }, limit] = [owner.credentials, recorded.credentials];
  const allowedGroups = new Set([limit.gid, ...limit.groups]);
  return uid === limit.uid && [gid, ...groups].every((group) => allowedGroups.has(group));
}
