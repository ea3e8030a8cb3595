// Looks up the user name and group names of a UID through the name service switch, so that accounts in LDAP
// count too. A child process does the lookup, because a directory service can be slow. Results are cached
// briefly.
import { refusal, type Refusal } from '../../../proto/errors';
import type { Config } from '../config/config';
import { isInAccountList, EVERYBODY, type AccountNames } from '../config/account-list';
import { execFile, ProgramFailure } from './child-process';

const CACHE_TTL_MS = 10_000;
const LOOKUP_TIMEOUT_MS = 5_000;

const lookups = new Map<number, { readonly untilMs: number; readonly names: Promise<AccountNames> }>();
const lastKnown = new Map<number, AccountNames>();

/** Returns the names of an account. Rejects if the lookup fails or times out. */
export function lookUpAccountNames(uid: number): Promise<AccountNames> {
  const cached = lookups.get(uid);
  if (cached !== undefined && performance.now() < cached.untilMs) return cached.names;
  const names = queryNames(uid);
  lookups.set(uid, { untilMs: performance.now() + CACHE_TTL_MS, names });
  names.then(
    (found) => lastKnown.set(uid, found),
    () => lastKnown.delete(uid),
  );
  return names;
}

/** Returns whether a list from krg.toml includes the user. False if the lookup fails. */
export async function isUserListed(list: readonly string[], uid: number): Promise<boolean> {
  if (list.length === 0 || list.includes(EVERYBODY)) return list.length > 0;
  const names = await lookUpAccountNames(uid).catch(() => unnamed(uid));
  return isInAccountList(list, names);
}

/** Returns a refusal unless the user may use krg on this node, according to `access.users`. Root always may. */
export async function whyNotListed(
  { access, node }: Pick<Config, 'access' | 'node'>,
  uid: number,
): Promise<Refusal | undefined> {
  return uid === 0 || (await isUserListed(access.users, uid))
    ? undefined
    : refusal('user-not-listed', { user: lastKnown.get(uid)?.name ?? String(uid), node: node.name });
}

/**
 * Like `isUserListed`, for callers that cannot wait. Uses the result of the previous lookup, and refreshes
 * that result in the background. Before the first lookup has finished, only a numeric entry or "*" matches.
 */
export function isUserListedNow(list: readonly string[], uid: number): boolean {
  if (list.length === 0 || list.includes(EVERYBODY)) return list.length > 0;
  void lookUpAccountNames(uid).catch(() => undefined);
  return isInAccountList(list, lastKnown.get(uid) ?? unnamed(uid));
}

function unnamed(uid: number): AccountNames {
  return { uid, name: undefined, groups: [] };
}

// id(1) prints "uid=1042(alice) gid=100(users) groups=100(users),50(staff)", and fails for an unknown UID.
async function queryNames(uid: number): Promise<AccountNames> {
  try {
    const { stdout } = await execFile('id', [`+${uid}`], { timeout: LOOKUP_TIMEOUT_MS });
    const [name, ...groups] = [...stdout.matchAll(/[=,]\d+\((.*?)\)(?=[, \n])/g)].map(
      ([, found = '']) => found,
    );
    return { uid, name, groups };
  } catch (error) {
    if (error instanceof ProgramFailure && !error.killed) return unnamed(uid);
    throw new Error(`cannot look up the account of UID ${uid}: id failed or timed out`, { cause: error });
  }
}
