// Decides whether an incoming program runs as a mapped user (agent/platform/linux/mapped-users.ts).
import {
  homeNode,
  ok,
  type PrepareRequest__Output,
  type Result,
  type TreeDescription__Output,
} from '../../../proto';
import { refuse } from '../../../proto/errors';
import { isInAccountList } from '../../platform/config/account-list';
import type { Config } from '../../platform/config/config';
import { allocateIds, isMappedId } from '../../platform/linux/mapped-users';
import { whyOtherUser } from '../../platform/linux/visiting-users';

/**
 * Returns the description with the IDs that this node's kernel will check. These are the user's own IDs, unless
 * the UID belongs to somebody else here and `access.mapped_users` lists the user. Rejects if a lookup fails.
 */
export async function withLocalIds(
  config: Config,
  { files, program }: Pick<PrepareRequest__Output, 'files' | 'program'>,
  description: TreeDescription__Output,
): Promise<Result<TreeDescription__Output>> {
  const { user, processes, groupNames, tree } = description;
  if (user === null) return ok(description);
  const reservedId = [user.uid, user.gid, ...user.groups].find(isMappedId);
  if (reservedId !== undefined) return refuse('id-reserved', { id: reservedId });
  const name = processes[0]?.userName ?? '';
  const account = { uid: user.uid, name, groups: Object.values(groupNames) };
  const needsMapping =
    homeNode(tree?.pid ?? 0) !== config.node.id &&
    isInAccountList(config.access.mapped_users, account) &&
    (await whyOtherUser(config, user.uid, name)) !== undefined;
  if (!needsMapping) return ok(description);
  const cause = whyCannotMap({ files, program });
  if (cause !== undefined) return refuse('cannot-map-user', { name, cause });
  const local = await allocateIds(config, user, name);
  if (!local.ok) return local;
  return ok({
    ...description,
    user: { ...user, ...local.value },
    processes: processes.map((process) => ({ ...process, uid: local.value.uid })),
  });
}

function whyCannotMap({
  files,
  program,
}: Pick<PrepareRequest__Output, 'files' | 'program'>): string | undefined {
  // Inside a user namespace, CRIU may not choose a PID in the guests' PID namespace.
  if (program.length === 0) return 'a mapped user can start programs here, but cannot bring running programs';
  return files === null ? 'the home node does not serve its files' : undefined;
}
