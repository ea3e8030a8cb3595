// Reads the local users and groups that `krgadm doctor` compares between nodes.
import { readFileSync } from 'node:fs';
import { parsePasswd } from '../../../cli/format/name-resolver';
import { attempt } from '../../platform/linux/proc/proc';
import type { Account, Accounts } from './facts';

// System accounts are left out, because their IDs differ between any two installations.
const [FIRST_LOGIN_ID, NOBODY] = [1000, 65_534];
const MAX_ACCOUNTS = 2000;
const SAFE_NAME = /^\w[\w.@-]{0,63}$/;

/**
 * Keeps a bounded number of people's accounts. Also applied to the lists of other nodes: the names appear in
 * commands that an administrator may paste into a shell.
 */
export function comparableAccounts(accounts: readonly Account[]): Account[] {
  return accounts
    .filter(({ uid, name }) => uid >= FIRST_LOGIN_ID && uid !== NOBODY && SAFE_NAME.test(name))
    .slice(0, MAX_ACCOUNTS);
}

/** Returns the accounts in /etc/passwd and /etc/group. Both files have the name and ID in the same fields. */
export function readAccounts(): Accounts {
  const read = (file: string): Account[] => {
    const names = parsePasswd(attempt(() => readFileSync(file, 'utf8')) ?? '');
    return comparableAccounts([...names].map(([uid, name]) => ({ uid, name })));
  };
  return { users: read('/etc/passwd'), groups: read('/etc/group') };
}
