// Decides whether a user of another node is the user whom the same UID denotes on this node. A UID without a
// local account belongs to the first *visitor* who brings a process here, because the kernel lets processes
// with equal UIDs trace each other. The UID never passes to another visitor, because checkpoints, jobs, the job
// history and files belong to a UID and outlive its processes. Each visitor's name is therefore a file on the
// same disk as that data, and only the administrator removes the file.
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Refusal } from '../../../proto/errors';
import { replaceFile, syncDirectory } from '../daemon/replace-file';
import { accountNameOf, UNKNOWN_USER_NAME, userMismatchReason, userNames } from './user-names';

interface Paths {
  readonly paths: { readonly lib: string };
}

function visitorFile({ paths }: Paths, uid: number): string {
  return join(paths.lib, 'visitors', String(uid));
}

// Throws if the file is unreadable, because the UID must not look free then.
function readVisitor(config: Paths, uid: number): string | undefined {
  const file = visitorFile(config, uid);
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined;
}

function writeVisitor(config: Paths, uid: number, name: string): void {
  const file = visitorFile(config, uid);
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  replaceFile(file, name, { sync: true });
  for (const directory of [dirname(file), config.paths.lib]) syncDirectory(directory);
}

/**
 * Returns the name that other nodes compare for this node's processes with this UID: the account's name, else
 * the visitor's name, else "-". Rejects if the account lookup fails.
 */
export async function userNameOf(config: Paths, uid: number): Promise<string> {
  return (await accountNameOf(uid)) ?? readVisitor(config, uid) ?? UNKNOWN_USER_NAME;
}

// An account in /etc/passwd replaces any visitor. Any account replaces a visitor without a name, because a
// directory service that is down can report that its users have no accounts.
function whyTaken(
  config: Paths,
  uid: number,
  name: string,
  account: string | undefined,
): Refusal | undefined {
  const visitor = userNames().has(uid) ? undefined : readVisitor(config, uid);
  const holder = visitor === UNKNOWN_USER_NAME ? (account ?? visitor) : visitor;
  return userMismatchReason(uid, name, account) ?? userMismatchReason(uid, name, holder);
}

/**
 * Returns a refusal if `uid` belongs to another account or visitor here. Rejects if the account lookup fails.
 *
 * @param name the name that the user's own node reports; empty if that node reports none
 */
export async function whyOtherUser(config: Paths, uid: number, name: string): Promise<Refusal | undefined> {
  if (uid === 0 || name === '') return undefined;
  return whyTaken(config, uid, name, await accountNameOf(uid));
}

/**
 * Like `whyOtherUser`, for an arriving process. On success, a UID without an account becomes the user's. Also
 * rejects on a disk error.
 */
export async function claimUid(config: Paths, uid: number, name: string): Promise<Refusal | undefined> {
  if (uid === 0 || name === '') return undefined;
  const account = await accountNameOf(uid);
  // No await between the check and the write, so that only one of two concurrent visitors gets the UID.
  if (account === undefined && readVisitor(config, uid) === undefined) writeVisitor(config, uid, name);
  return whyTaken(config, uid, name, account);
}
