// Decides whether a user of another node is the user whom the same UID denotes on this node. A UID without a
// local account belongs to the first *visitor* who brings a process here, because the kernel lets processes
// with equal UIDs trace each other. The UID never passes to another visitor, because checkpoints, jobs, the job
// history and files belong to a UID and outlive its processes. Each visitor's name is therefore a file on the
// same disk as that data, and only the administrator removes the file.
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Refusal } from '../../../proto/errors';
import { replaceFile, syncDirectory } from '../daemon/replace-file';
import { lookUpAccountNames } from './account-names';
import { UNKNOWN_USER_NAME, userMismatchReason, userNames } from './user-names';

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
 * Returns the name that other nodes compare for this node's processes with this UID. A visitor's processes must
 * all have the visitor's name, because the name "-" stands for the user of a directory service.
 */
export function userNameOf(config: Paths, uid: number): string {
  return userNames().get(uid) ?? readVisitor(config, uid) ?? UNKNOWN_USER_NAME;
}

function compareWith(uid: number, name: string, localName: string | undefined): Refusal | undefined {
  return userMismatchReason(uid, name, new Map(localName === undefined ? [] : [[uid, localName]]));
}

// A directory service gives the same answers on all its machines, so it matters only if the other node has
// the user in /etc/passwd.
async function whyOtherAccount(uid: number, name: string): Promise<Refusal | undefined> {
  return userNames().has(uid) || name === UNKNOWN_USER_NAME
    ? userMismatchReason(uid, name)
    : compareWith(uid, name, (await lookUpAccountNames(uid)).name);
}

// A user of this node's directory service has two names: "-", and the account's name on nodes that have the
// account in /etc/passwd.
async function whyOtherVisitor(config: Paths, uid: number, name: string): Promise<Refusal | undefined> {
  const visitor = userNames().has(uid) ? undefined : readVisitor(config, uid);
  const reason = compareWith(uid, name, visitor);
  const names = [name, visitor];
  if (reason === undefined || !names.includes(UNKNOWN_USER_NAME)) return reason;
  return names.includes((await lookUpAccountNames(uid)).name) ? undefined : reason;
}

/**
 * Returns a refusal if `uid` belongs to another account or visitor here. Rejects if the account lookup fails.
 *
 * @param name the name that the user's own node reports; empty if that node reports none
 */
export async function whyOtherUser(config: Paths, uid: number, name: string): Promise<Refusal | undefined> {
  if (uid === 0 || name === '') return undefined;
  return (await whyOtherVisitor(config, uid, name)) ?? whyOtherAccount(uid, name);
}

/**
 * Like `whyOtherUser`, for an arriving process. On success, a UID without an account becomes the user's. Also
 * rejects on a disk error.
 */
export async function claimUid(config: Paths, uid: number, name: string): Promise<Refusal | undefined> {
  if (uid === 0 || name === '') return undefined;
  const accountReason = await whyOtherAccount(uid, name);
  if (accountReason !== undefined || userNames().has(uid)) return accountReason;
  // No await between the check and the write, so that only one of two concurrent visitors gets the UID.
  if (readVisitor(config, uid) === undefined) writeVisitor(config, uid, name);
  const visitorReason = await whyOtherVisitor(config, uid, name);
  // Every node accepts the account's name, but only nodes with the directory service accept "-".
  if (visitorReason === undefined && name !== UNKNOWN_USER_NAME && readVisitor(config, uid) !== name)
    writeVisitor(config, uid, name);
  return visitorReason;
}
