// Looks up the user name and group names of a UID through the name service switch, so that accounts in LDAP
// count too. The helper krg-account does the lookup, because a directory service can be slow, and because a
// minimal node has no id(1) or getent(1). Results are cached briefly.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import { admissionCommand, USER_GROUP } from '../../../proto/user-group';
import type { Config } from '../config/config';
import { isInAccountList, EVERYBODY, type AccountNames } from '../config/account-list';
import { callHelper, encodeRequest } from './helper-calls';
import { ProgramFailure } from './child-process';

const CACHE_TTL_MS = 10_000;
const FAILURE_TTL_MS = 1_000;
// Ends a lookup in a directory service that hangs. A busy machine can take seconds just to start the helper.
const LOOKUP_TIMEOUT_MS = 20_000;
const PACKAGE_DIRECTORY = join(__dirname, '../../..').replace(/\/dist$/, '');
const HELPER = join(PACKAGE_DIRECTORY, 'native/build/krg-account');

interface AccessLists {
  readonly users: readonly string[];
  readonly guests?: readonly string[] | undefined;
}

const lookups = new Map<number, { readonly untilMs: number; readonly names: Promise<AccountNames> }>();
const lastKnown = new Map<number, AccountNames>();

/** Returns the names of an account. Rejects if the lookup fails or times out. */
export function lookUpAccountNames(uid: number): Promise<AccountNames> {
  const cached = lookups.get(uid);
  if (cached !== undefined && performance.now() < cached.untilMs) return cached.names;
  const names = queryNames(uid);
  const expiresMs = performance.now() + CACHE_TTL_MS;
  lookups.set(uid, { untilMs: Infinity, names });
  names.then(
    (found) => {
      lookups.set(uid, { untilMs: expiresMs, names });
      lastKnown.set(uid, found);
    },
    () => {
      lookups.set(uid, { untilMs: performance.now() + FAILURE_TTL_MS, names });
      lastKnown.delete(uid);
    },
  );
  return names;
}

/** Returns whether a list from krg.toml includes the user. False if the lookup fails. */
export async function isUserListed(list: readonly string[], uid: number): Promise<boolean> {
  if (list.length === 0 || list.includes(EVERYBODY)) return list.length > 0;
  const names = await lookUpAccountNames(uid).catch(() => unnamed(uid));
  return isInAccountList(list, names);
}

/**
 * Returns a refusal unless the user may use krg on this node. Root always may. The refusal says how the
 * administrator admits the user.
 *
 * @param key `guests` for a user whom another node has admitted, and who runs or controls processes here
 */
export async function whyNotListed(
  { access, node }: Pick<Config, 'node'> & { readonly access: AccessLists },
  uid: number,
  key: 'users' | 'guests' = 'users',
): Promise<Refusal | undefined> {
  const list = access[key] ?? access.users;
  if (uid === 0 || isInAccountList(list, unnamed(uid))) return undefined;
  let names: AccountNames;
  try {
    names = await lookUpAccountNames(uid);
  } catch (error) {
    return refusal('account-unknown', { uid, node: node.name, error: (error as Error).message });
  }
  if (isInAccountList(list, names)) return undefined;
  const user = names.name ?? String(uid);
  const step =
    names.name !== undefined && list.includes(`@${USER_GROUP}`)
      ? `run \`${admissionCommand(user, hasUserGroup())}\``
      : `add "${user}" to access.${access[key] === undefined ? 'users' : key} in /etc/krg/krg.toml, and to run \`sudo systemctl reload krgd\``;
  return refusal('user-not-listed', { user, node: node.name, step });
}

function hasUserGroup(): boolean {
  return existsSync('/etc/group') && `\n${readFileSync('/etc/group', 'utf8')}`.includes(`\n${USER_GROUP}:`);
}

function unnamed(uid: number): AccountNames {
  return { uid, name: undefined, groups: [] };
}

async function queryNames(uid: number): Promise<AccountNames> {
  try {
    const options = { timeout: LOOKUP_TIMEOUT_MS, killSignal: 'SIGKILL' } as const;
    const request = encodeRequest('AccountQuery', { uid, isNamesOnly: true });
    const { name, groups } = await callHelper([HELPER], request, 'AccountReply', options);
    return { uid, name, groups: groups.map((group) => group.name) };
  } catch (error) {
    const reason = error instanceof ProgramFailure ? error.stderr.trim() || 'timed out' : String(error);
    throw new Error(`cannot look up the account of UID ${uid}: ${reason}`, { cause: error });
  }
}
