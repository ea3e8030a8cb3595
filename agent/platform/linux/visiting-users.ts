// Decides whether a user of another node is the user whom the same UID denotes on this node. A UID without a
// local account belongs to the first *visitor* who brings a process here, because the kernel lets processes
// with equal UIDs trace each other. Each visitor's name is a file in the state directory, so the names outlive
// the agent but not a reboot.
import { mkdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Refusal } from '../../../proto/errors';
import type { Config } from '../config/config';
import { replaceFile } from '../daemon/replace-file';
import { lookUpAccountNames } from './account-names';
import { attempt } from './proc/proc';
import type { ProcessTable } from './process-table';
import { UNKNOWN_USER_NAME, userMismatchReason, userNames } from './user-names';

// A visitor keeps the UID for this long after an arrival has started, even without a process here. Exceeds the
// timeout of a migration.
const ARRIVAL_GRACE_MS = 900_000;

type Paths = Pick<Config, 'paths'>;

function visitorFile({ paths }: Paths, uid: number): string {
  return join(paths.state, 'visitors', String(uid));
}

function readVisitor(config: Paths, uid: number): string | undefined {
  return attempt(() => readFileSync(visitorFile(config, uid), 'utf8'));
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

/**
 * Returns a refusal if `uid` belongs to another account or visitor here. Rejects if the account lookup fails.
 *
 * @param name the name that the user's own node reports; empty if that node reports none
 */
export async function whyOtherUser(config: Paths, uid: number, name: string): Promise<Refusal | undefined> {
  if (uid === 0 || name === '') return undefined;
  const visitor = userNames().has(uid) ? undefined : readVisitor(config, uid);
  return compareWith(uid, name, visitor) ?? whyOtherAccount(uid, name);
}

/** Like `whyOtherUser`, for an arriving process. On success, a UID without an account becomes the user's. */
export async function claimUid(
  { config, table }: { readonly config: Paths; readonly table: Pick<ProcessTable, 'all' | 'refreshChanged'> },
  uid: number,
  name: string,
): Promise<Refusal | undefined> {
  if (uid === 0 || name === '') return undefined;
  const accountReason = await whyOtherAccount(uid, name);
  if (accountReason !== undefined || userNames().has(uid)) return accountReason;
  const file = visitorFile(config, uid);
  const visitorReason = compareWith(uid, name, readVisitor(config, uid));
  if (visitorReason !== undefined) {
    table.refreshChanged();
    const isRecent = Date.now() - statSync(file).mtimeMs < ARRIVAL_GRACE_MS;
    if (isRecent || table.all().some((process) => process.uid === uid)) return visitorReason;
  }
  mkdirSync(join(file, '..'), { recursive: true, mode: 0o700 });
  replaceFile(file, name);
  return undefined;
}
