// Lists of users and groups in krg.toml, such as `["alice", "@staff", "1042"]`. An entry is a user name, a
// numeric UID, a group name after "@" as in limits.conf(5), or "*" for everybody. Does no I/O;
// agent/platform/linux/account-names.ts looks up the names of an account.
import * as v from 'valibot';

/** The entry that matches every user. */
export const EVERYBODY = '*';

/** The names by which a list can refer to a user. */
export interface AccountNames {
  readonly uid: number;
  /** Undefined for a UID without an account. */
  readonly name: string | undefined;
  /** The names of the account's primary and supplementary groups, according to the user database. */
  readonly groups: readonly string[];
}

const EXPECTED_ENTRY = 'a user name, a UID, "@" and a group name, or "*"';

/** The schema of such a list, for config.ts. */
export const accountListSchema: v.GenericSchema<string[]> = v.array(
  v.pipe(v.string(EXPECTED_ENTRY), v.regex(/^(\*|@?[^\s\0:@*][^\0\n:*]*)$/, EXPECTED_ENTRY)),
  'a list of users and groups, such as ["alice", "@staff"]',
);

/** Returns whether any entry of `list` matches the account. An empty list matches nobody. */
export function isInAccountList(list: readonly string[], { uid, name, groups }: AccountNames): boolean {
  return list.some((entry) => {
    if (entry === EVERYBODY) return true;
    if (entry.startsWith('@')) return groups.includes(entry.slice(1));
    return /^\d+$/.test(entry) ? Number(entry) === uid : entry === name;
  });
}
