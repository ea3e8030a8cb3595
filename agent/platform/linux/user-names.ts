// Who a number is on this machine. The first user of every new one has the number 1000, whoever that is.
import { readFileSync, statSync } from 'node:fs';
import { parsePasswd } from '../../../cli/format/name-resolver';
import { execFile } from './child-process';
import { refusal, type Refusal } from '../../../proto/errors';

const PASSWD = '/etc/passwd'; // what a directory service adds is the same on all its machines
/** What a number is called that nobody has. */
export const UNKNOWN_USER_NAME = '-';
const FIRST_LOGIN_UID = 1000;
const NOBODY = 65_534;
const MAX_REPORTED_USERS = 100;
const GETENT_TIMEOUT_MS = 2000;
const GETENT_NOT_FOUND = 2; // getent(1)

let cache: { readonly changedMs: number; readonly names: ReadonlyMap<number, string> } | undefined;

/** The names of this machine's own users, by their numbers. */
export function userNames(): ReadonlyMap<number, string> {
  const changedMs = statSync(PASSWD, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (cache?.changedMs !== changedMs)
    cache = { changedMs, names: changedMs === 0 ? new Map() : parsePasswd(readFileSync(PASSWD, 'utf8')) };
  return cache.names;
}

/** The home directory that this machine has for a user; undefined: none, or it does not know him. */
export async function homeDirectory(uid: number): Promise<string | undefined> {
  const findHome = (text: string): string | undefined => {
    const fields = text.split('\n').map((line) => line.split(':'));
    return fields.find(([, , number]) => number === String(uid))?.[5];
  };
  const localHome = findHome(readFileSync(PASSWD, 'utf8'));
  if (localHome !== undefined) return localHome;
  // A directory service may know him. Without getent there is none.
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
 * The number of a user or group by its name, or by itself; undefined: nobody here has that name. Rejects when
 * nobody can say.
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

/** Those that people log in as, at most 100: what distributions give away from 1000 on. */
export function loginUsers(): { uid: number; name: string }[] {
  return [...userNames()]
    .map(([uid, name]) => ({ uid, name }))
    .filter(({ uid }) => uid >= FIRST_LOGIN_UID && uid < NOBODY)
    .sort((one, other) => one.uid - other.uid)
    .slice(0, MAX_REPORTED_USERS);
}

/** Who a number is here, for other machines to compare. */
export function reportedUserName(uid: number): string {
  return userNames().get(uid) ?? UNKNOWN_USER_NAME;
}

/**
 * Why what belongs to this number elsewhere must not run here: it is somebody else's; undefined: it is the same
 * user's, or nobody's. `told`: who it is at its home; empty: that was not said.
 */
export function userMismatchReason(
  uid: number,
  nameAtHome: string,
  names: ReadonlyMap<number, string> = userNames(),
): Refusal | undefined {
  const localName = names.get(uid);
  if (nameAtHome === '' || localName === undefined || localName === nameAtHome) return undefined;
  return refusal('uid-mismatch', {
    uid,
    name: localName,
    homeName: nameAtHome === UNKNOWN_USER_NAME ? 'unassigned' : nameAtHome,
  });
}
