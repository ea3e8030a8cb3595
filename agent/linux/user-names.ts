// Who a number is on this machine. The first user of every new one has the number 1000, whoever that is.
import { readFileSync, statSync } from 'node:fs';
import { parsePasswd } from '../../text/name-book';
import { execFile } from './child-process';
import { refusal, type Refusal } from '../../proto/errors';

const PASSWD = '/etc/passwd'; // what a directory service adds is the same on all its machines
/** What a number is called that nobody has. */
const NOBODY_HAS_IT = '-';
const FIRST_LOGIN = 1000;
const NOBODY = 65_534;
const MOST_TOLD = 100;
const ASK_LIMIT_MS = 2000;
const UNKNOWN_TO_GETENT = 2; // getent(1)

let read: { readonly changedMs: number; readonly names: ReadonlyMap<number, string> } | undefined;

/** The names of this machine's own users, by their numbers. */
export function userNames(): ReadonlyMap<number, string> {
  const changedMs = statSync(PASSWD, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (read?.changedMs !== changedMs)
    read = { changedMs, names: changedMs === 0 ? new Map() : parsePasswd(readFileSync(PASSWD, 'utf8')) };
  return read.names;
}

/** The home directory that this machine has for a user; undefined: none, or it does not know him. */
export async function homeDirectory(uid: number): Promise<string | undefined> {
  const lines = (text: string): string | undefined => {
    const fields = text.split('\n').map((line) => line.split(':'));
    return fields.find(([, , number]) => number === String(uid))?.[5];
  };
  const own = lines(readFileSync(PASSWD, 'utf8'));
  if (own !== undefined) return own;
  // A directory service may know him. Without getent there is none.
  const asked = execFile('getent', ['passwd', String(uid)], { timeout: ASK_LIMIT_MS });
  return lines(
    await asked.then(
      ({ stdout }) => stdout,
      (error: { readonly code?: unknown }) => {
        if (error.code === UNKNOWN_TO_GETENT || error.code === 'ENOENT') return '';
        throw new Error(`nobody says where the home directory of user ${uid} is`);
      },
    ),
  );
}

/**
 * The number of a user or group by its name, or by itself; undefined: nobody here has that name. Rejects when
 * nobody can say.
 */
export async function accountNumber(kind: 'user' | 'group', name: string): Promise<number | undefined> {
  if (/^\d+$/.test(name)) return Number(name);
  const database = kind === 'user' ? 'passwd' : 'group';
  const asked = execFile('getent', [database, '--', name], { timeout: ASK_LIMIT_MS });
  const line = await asked.then(
    ({ stdout }) => stdout,
    (error: { readonly code?: unknown }) => {
      if (error.code === UNKNOWN_TO_GETENT) return '';
      throw new Error(`nobody says who the ${kind} ${name} is`);
    },
  );
  return line === '' ? undefined : Number(line.split(':')[2]);
}

/** Those that people log in as, at most 100: what distributions give away from 1000 on. */
export function loginUsers(): { uid: number; name: string }[] {
  return [...userNames()]
    .map(([uid, name]) => ({ uid, name }))
    .filter(({ uid }) => uid >= FIRST_LOGIN && uid < NOBODY)
    .sort((one, other) => one.uid - other.uid)
    .slice(0, MOST_TOLD);
}

/** Who a number is here, for other machines to compare. */
export function toldName(uid: number): string {
  return userNames().get(uid) ?? NOBODY_HAS_IT;
}

/**
 * Why what belongs to this number elsewhere must not run here: it is somebody else's; undefined: it is the same
 * user's, or nobody's. `told`: who it is at its home; empty: that was not said.
 */
export function otherUserReason(
  uid: number,
  told: string,
  names: ReadonlyMap<number, string> = userNames(),
): Refusal | undefined {
  const own = names.get(uid);
  if (told === '' || own === undefined || own === told) return undefined;
  return refusal('uid-mismatch', { uid, name: own, homeName: told === NOBODY_HAS_IT ? 'unassigned' : told });
}
