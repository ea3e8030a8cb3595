// Decides whether this node may run a process for a user from another node, or restart one from a checkpoint:
// `access.guests` or `access.users` must list the user, PAM must accept the account, and the process's group IDs must not denote
// other groups here. No ID may be a subordinate ID here. The helper krg-account queries PAM and the name
// service switch.
//
// A UID without an account on this node passes, unless that list excludes it. Nodes that only compute,
// such as netboot machines, have no accounts, and such a UID owns nothing on the node.
import { join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import type { Config } from '../config/config';
import { whyNotListed } from '../linux/account-names';
import { ProgramFailure } from '../linux/child-process';
import type { FileUser } from '../linux/proc/credentials';
import { subordinateArrivalReason } from '../linux/subordinate-ids';
import type { AccountQuery } from '../wire/control';
import { callHelper, encodeRequest } from '../linux/helper-calls';

const CACHE_TTL_MS = 5_000;
const LOOKUP_TIMEOUT_MS = 4_000; // shorter than the timeouts of the calls that wait for the lookup

/** What this node knows about a user and some group IDs. */
export interface Account {
  /** Undefined if the UID has no account. */
  readonly name: string | undefined;
  /** The groups to which the account belongs. */
  readonly memberships: ReadonlySet<number>;
  /** PAM's reason for rejecting the account. */
  readonly denial: string | undefined;
  /** The names of the queried group IDs that have a name. */
  readonly groupNames: ReadonlyMap<number, string>;
}

/** The names that the user's own node has in /etc/group, by group ID. */
export type ReportedGroupNames = Readonly<Record<number, string>>;

const cache = new Map<string, Promise<Account>>();

/** Looks up an account, or returns a result of the last few seconds. Rejects if the lookup fails. */
export function lookUpAccount(
  nativeDirectory: string,
  uid: number,
  gids: readonly number[] = [],
): Promise<Account> {
  const query = { uid, gids: [...new Set(gids)], isNamesOnly: false };
  const key = [uid, ...query.gids].join(' ');
  const cached = cache.get(key);
  if (cached !== undefined) return cached;
  const account = queryAccount(nativeDirectory, query);
  cache.set(key, account);
  account.then(
    () => setTimeout(() => cache.delete(key), CACHE_TTL_MS).unref(),
    () => cache.delete(key),
  );
  return account;
}

async function queryAccount(nativeDirectory: string, query: AccountQuery): Promise<Account> {
  const { name, memberships, denial, groups } = await callHelper(
    [join(nativeDirectory, 'krg-account')],
    encodeRequest('AccountQuery', query),
    'AccountReply',
    { timeout: LOOKUP_TIMEOUT_MS, killSignal: 'SIGKILL' },
  );
  return {
    name,
    memberships: new Set(memberships),
    denial: denial?.replace(/\.$/, ''),
    groupNames: new Map(groups.map((group) => [group.gid, group.name])),
  };
}

/**
 * Returns why this node must not run a process with these credentials, or undefined if it may. Root always may.
 *
 * @param namesAtHome the group names on the user's own node; undefined if that node is this node
 */
export async function whyAccountRefused(
  { config, nativeDirectory }: { readonly config: Config; readonly nativeDirectory: string },
  { uid, gid, groups }: FileUser,
  namesAtHome?: ReportedGroupNames,
): Promise<Refusal | undefined> {
  if (uid === 0) return undefined;
  const unlisted = await whyNotListed(config, uid, namesAtHome === undefined ? 'users' : 'guests');
  if (unlisted !== undefined) return unlisted;
  const node = config.node.name;
  const gids = namesAtHome === undefined ? [] : [gid, ...groups];
  const subordinateReason = subordinateArrivalReason(node, uid, gids);
  if (subordinateReason !== undefined) return subordinateReason;
  try {
    const account = await lookUpAccount(nativeDirectory, uid, gids);
    return account.denial === undefined
      ? groupMismatchReason(account, namesAtHome ?? {})
      : refusal('account-denied', { name: account.name ?? String(uid), node, error: account.denial });
  } catch (error) {
    const reason = error instanceof ProgramFailure ? error.stderr.trim() || 'timed out' : String(error);
    return refusal('account-unknown', { uid, node, error: reason });
  }
}

/**
 * Returns a refusal if a queried group ID denotes another group here than at home. A group of which the account
 * is a member here gives the user nothing new. Another node's GID without a name proves nothing, because the
 * process can have brought that GID from a third node. Pure.
 */
export function groupMismatchReason(
  account: Pick<Account, 'groupNames' | 'memberships'>,
  namesAtHome: ReportedGroupNames,
): Refusal | undefined {
  for (const [gid, name] of account.groupNames) {
    const homeName = namesAtHome[gid];
    if (homeName !== name && !account.memberships.has(gid))
      return refusal('gid-mismatch', { gid, name, homeName: homeName ?? 'unassigned' });
  }
  return undefined;
}
