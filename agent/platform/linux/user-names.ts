// Maps between user IDs and user names on this machine. A migrated process keeps its UID, but the same UID
// can belong to different people on different nodes: the first user of every new machine gets 1000. The agent
// therefore compares user names between nodes.
import { readFileSync, statSync } from 'node:fs';
import { parsePasswd } from '../../../cli/format/name-resolver';
import { lookUpAccountNames } from './account-names';
import { execFile } from './child-process';
import { refusal, type Refusal } from '../../../proto/errors';

const PASSWD = '/etc/passwd';
/** The name that is reported for a UID without an account. */
export const UNKNOWN_USER_NAME = '-';
const FIRST_LOGIN_UID = 1000;
const NOBODY = 65_534;
const MAX_REPORTED_USERS = 100;
const GETENT_TIMEOUT_MS = 2000;
const GETENT_NOT_FOUND = 2; // exit status of getent(1)

const cache = new Map<string, { readonly changedMs: number; readonly names: ReadonlyMap<number, string> }>();

/** Returns the names in /etc/passwd by UID. The result is cached until the file changes. */
export function userNames(): ReadonlyMap<number, string> {
  return namesIn(PASSWD);
}

/** Returns the names in /etc/group by GID. The result is cached until the file changes. */
export function groupNames(): ReadonlyMap<number, string> {
  return namesIn('/etc/group');
}

// Both files have the name and the ID in the same fields.
function namesIn(file: string): ReadonlyMap<number, string> {
  const changedMs = statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const cached = cache.get(file);
  if (cached?.changedMs === changedMs) return cached.names;
  const names = changedMs === 0 ? new Map<number, string>() : parsePasswd(readFileSync(file, 'utf8'));
  cache.set(file, { changedMs, names });
  return names;
}

/** Returns the local names of a user's groups, for other nodes to compare with their own groups. */
export function reportedGroupNames(
  user: { readonly gid?: number; readonly groups?: readonly number[] } | null | undefined,
): Record<number, string> {
  const gids = new Set([user?.gid, ...(user?.groups ?? [])]);
  return Object.fromEntries([...groupNames()].filter(([gid]) => gids.has(gid)));
}

/**
 * Returns the home directory of a user on this machine, or undefined if the user is unknown. Rejects if the
 * lookup fails.
 */
export async function homeDirectory(uid: number): Promise<string | undefined> {
  const findHome = (text: string): string | undefined => {
    const fields = text.split('\n').map((line) => line.split(':'));
    return fields.find(([, , number]) => number === String(uid))?.[5];
  };
  const localHome = findHome(readFileSync(PASSWD, 'utf8'));
  if (localHome !== undefined) return localHome;
  // A directory service such as LDAP may know the user. If getent is missing, assume that there is no such
  // service.
  const lookup = execFile('getent', ['passwd', String(uid)], { timeout: GETENT_TIMEOUT_MS });
  return findHome(
    await lookup.then(
      ({ stdout }) => stdout,
      (error: { readonly code?: unknown }) => {
        if (error.code === GETENT_NOT_FOUND || error.code === 'ENOENT') return '';
        throw new Error(`cannot look up the home directory of user ${uid}: getent failed`);
      },
    ),
  );
}

/**
 * Resolves a user or group name to its ID. A numeric name is returned as a number.
 *
 * @returns undefined if there is no such account
 * @throws if getent fails or times out
 */
export async function lookUpAccountId(kind: 'user' | 'group', name: string): Promise<number | undefined> {
  if (/^\d+$/.test(name)) return Number(name);
  const database = kind === 'user' ? 'passwd' : 'group';
  const lookup = execFile('getent', [database, '--', name], { timeout: GETENT_TIMEOUT_MS });
  const line = await lookup.then(
    ({ stdout }) => stdout,
    (error: { readonly code?: unknown }) => {
      if (error.code === GETENT_NOT_FOUND) return '';
      throw new Error(`cannot look up the ${kind} ${name}: getent failed`);
    },
  );
  return line === '' ? undefined : Number(line.split(':')[2]);
}

/** Returns the first 100 local login accounts. Distributions assign those accounts UIDs from 1000 upward. */
export function loginUsers(): { uid: number; name: string }[] {
  return [...userNames()]
    .map(([uid, name]) => ({ uid, name }))
    .filter(({ uid }) => uid >= FIRST_LOGIN_UID && uid < NOBODY)
    .sort((one, other) => one.uid - other.uid)
    .slice(0, MAX_REPORTED_USERS);
}

/**
 * Returns the name of the UID's account in any source of the name service switch, or undefined if the UID has
 * no account. Rejects if the lookup fails. An account in /etc/passwd never waits for a directory service.
 */
export async function accountNameOf(uid: number): Promise<string | undefined> {
  return userNames().get(uid) ?? (await lookUpAccountNames(uid)).name;
}

/** Returns the name for a checkpoint's manifest: the account's name, or "-". Rejects if the lookup fails. */
export async function reportedUserName(uid: number): Promise<string> {
  return (await accountNameOf(uid)) ?? UNKNOWN_USER_NAME;
}

/** Applies `userMismatchReason` to this node's account with the UID. Rejects if the lookup fails. */
export async function whyOtherAccount(uid: number, nameAtHome: string): Promise<Refusal | undefined> {
  return nameAtHome === '' ? undefined : userMismatchReason(uid, nameAtHome, await accountNameOf(uid));
}

/**
 * Returns a refusal if `uid` belongs to a different user here than on the process's home node, where the
 * process started. Returns undefined if the names match, if the UID has no local name, or if `nameAtHome`
 * is empty because the home node sent no name.
 */
export function userMismatchReason(
  uid: number,
  nameAtHome: string,
  localName: string | undefined,
): Refusal | undefined {
  if (nameAtHome === '' || localName === undefined || localName === nameAtHome) return undefined;
  return refusal('uid-mismatch', {
    uid,
    name: localName,
    homeName: nameAtHome === UNKNOWN_USER_NAME ? 'unassigned' : nameAtHome,
  });
}
