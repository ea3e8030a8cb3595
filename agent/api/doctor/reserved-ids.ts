// Finds the accounts and subordinate ranges that have an ID which krg reserves for its own processes. The
// holder of such an ID could kill or take over those processes. docs/admin/security.md lists the IDs.
import { parsePasswd } from '../../../cli/format/name-resolver';
import { execFile } from '../../platform/linux/child-process';
import { FIRST_MAPPED_ID, MAPPED_ID_COUNT } from '../../platform/linux/mapped-users';
import { rangesIn, SUBGID, SUBUID, type SubordinateRange } from '../../platform/linux/subordinate-ranges';
import { groupNames, userNames } from '../../platform/linux/user-names';
import type { IdConflict } from './facts';

/** The IDs of the unprivileged helpers. The C headers in native/base define each of them. */
const HELPER_IDS = { first: 65_526, count: 8 };
/** The owner of the user namespaces that root creates. See `become_namespace_owner` in privileges.c. */
const NAMESPACE_OWNER_ID = FIRST_MAPPED_ID + MAPPED_ID_COUNT;
const RESERVED_RANGES = [HELPER_IDS, { first: FIRST_MAPPED_ID, count: MAPPED_ID_COUNT + 1 }];
const LOOKUP_TIMEOUT_MS = 4000;

/**
 * Returns one conflict for each account and each subordinate range that has a reserved ID. Pure.
 *
 * @param names the names of the users or groups, by ID
 */
export function findIdConflicts(
  type: IdConflict['type'],
  names: ReadonlyMap<number, string>,
  ranges: readonly SubordinateRange[],
): IdConflict[] {
  const conflictIn = ({ owner, first, count }: SubordinateRange, isSubordinate: boolean): IdConflict[] =>
    RESERVED_RANGES.filter(
      (reserved) => first < reserved.first + reserved.count && reserved.first < first + count,
    )
      .slice(0, 1)
      .map((reserved) => ({ type, id: Math.max(first, reserved.first), owner, isSubordinate }));
  return [
    ...[...names].flatMap(([id, name]) => conflictIn({ owner: name, first: id, count: 1 }, false)),
    ...ranges.flatMap((range) => conflictIn(range, true)),
  ];
}

/** Returns the conflicts on this machine, or undefined if the name service does not answer. */
export async function readIdConflicts(): Promise<IdConflict[] | undefined> {
  try {
    const [users, groups] = await Promise.all([lookUpFixedIds('passwd'), lookUpFixedIds('group')]);
    return [
      ...findIdConflicts('UID', new Map([...users, ...userNames()]), rangesIn(SUBUID)),
      ...findIdConflicts('GID', new Map([...groups, ...groupNames()]), rangesIn(SUBGID)),
    ];
  } catch {
    return undefined;
  }
}

// A directory service may not allow enumeration, so each ID is looked up. The 65,536 IDs of mapped users are
// left out, because the agent looks up a mapped UID before each use.
async function lookUpFixedIds(database: 'passwd' | 'group'): Promise<ReadonlyMap<number, string>> {
  const helperIds = Array.from({ length: HELPER_IDS.count }, (_, index) => HELPER_IDS.first + index);
  // getent prints the entries that exist, and fails if any other is missing. A minimal node has no getent.
  const command = `getent ${database} ${[...helperIds, NAMESPACE_OWNER_ID].join(' ')} || true`;
  return parsePasswd((await execFile('sh', ['-c', command], { timeout: LOOKUP_TIMEOUT_MS })).stdout);
}
