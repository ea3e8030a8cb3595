// Authorizes a user's request to act on processes of this node. A user may act on a process if the kernel
// would let that user signal the process. The helper krg-procctl tests this by sending signal 0 with the
// user's credentials.
import { constants } from 'node:os';
import type { Actor__Output, Refusal } from '../../../proto';
import { failure, refusal, RefusalError } from '../../../proto/errors';
import { sendSignals } from './procctl';

const CHECK_TIMEOUT_MS = 5_000;
const { EPERM } = constants.errno;

/** A process, by its cluster-wide PID and its PID in the agent's namespace. */
export interface SignalTarget {
  readonly pid: number;
  readonly outerPid: number;
}

/** The actor for operations that krg starts itself, such as load balancing. */
export const SYSTEM_ACTOR: Actor__Output = { uid: 0, gid: 0, pid: 0 };

/**
 * Checks that `actor` may signal all the given processes. Processes that have exited are ignored.
 *
 * @returns undefined if permitted, or a refusal if permission is denied, the actor is missing or the check
 *   fails
 */
export async function checkSignalPermission(
  { nativeDirectory }: { readonly nativeDirectory: string },
  actor: Actor__Output | null,
  processes: readonly SignalTarget[],
): Promise<Refusal | undefined> {
  if (actor === null) return refusal('request-without-user');
  if (actor.uid === 0 || processes.length === 0) return undefined;
  const { uid, gid } = actor;
  const ids = processes.map(({ outerPid }) => outerPid);
  try {
    const request = { uid, gid, kind: 'TARGET_PROCESS', ids, signal: 0, sender: 0 } as const;
    const results = await sendSignals(nativeDirectory, request, CHECK_TIMEOUT_MS);
    const forbidden = processes.find((_, index) => results[index]?.error === EPERM);
    return forbidden === undefined ? undefined : refusal('process-not-permitted', { pid: forbidden.pid });
  } catch (error) {
    return failure(`cannot check the permissions of user ${actor.uid}`, error);
  }
}

/**
 * Checks that the actor is root or the tree's user. A request may wait after `checkSignalPermission`, while
 * the PID passes to another process or the process gains privileges. This check therefore applies to the tree
 * that is finally acted on.
 *
 * @param user the credentials of the tree
 * @throws {RefusalError} if the actor is another user
 */
export function assertTreeOwner(
  actor: Actor__Output | null,
  pid: number,
  user: { readonly uid: number } | 'root',
): void {
  if (actor === null || (actor.uid !== 0 && (user === 'root' || actor.uid !== user.uid)))
    throw new RefusalError(refusal('process-not-permitted', { pid }));
}
