// Removed files travel in the images and are made anew as their user's, who must have been able to read them.
import type { FileUser } from '../linux/proc/user-rights';
import { mayHave, unreadableReason } from '../criu/image-ghosts';
import type { ProcMap } from '../linux/proc/proc';
import type { HeldFd } from '../native/channel';
import type { UserFiles } from '../native/user-files';
import type { Refusal } from '../../proto/errors';

const REMOVED = /^\/(?!memfd:|dev\/zero |SYSV).* \(deleted\)$/;

/**
 * Why a unit of this user (null: root) stays with what it has open and mapped; undefined when it need not. Rejects
 * when a file system does not answer.
 */
export async function removedReason(
  files: Pick<UserFiles, 'follow'>,
  user: FileUser | null,
  held: readonly HeldFd[],
  maps: readonly ProcMap[],
): Promise<Refusal | undefined> {
  if (user === null) return undefined;
  const all = [...held.map(({ fd: { link, at } }) => ({ path: link, at })), ...maps];
  const removed = [
    ...new Map(all.filter(({ path }) => REMOVED.test(path)).map(({ path, at }) => [at, path])),
  ];
  const found = await files.follow(removed.map(([at]) => at));
  const index = found.findIndex((there) => there !== undefined && !mayHave(user, there));
  return index < 0 ? undefined : unreadableReason((removed[index]?.[1] ?? '').replace(/ \(deleted\)$/, ''));
}
