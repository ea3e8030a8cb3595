// Handles the files of a frozen process tree's listening Unix sockets, on the source node. The restore on the
// target binds new sockets to the same paths. The original socket files are therefore renamed during the
// migration, so that a rollback can put them back.
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { NO_PROCESS } from '../../platform/linux/proc/process-ref';
import type { SocketOwner } from '../../platform/native/user-files';
import { isStillOriginal, refOfFrozen, type FrozenTree, type FrozenTrees } from './frozen-trees';

const RETRY_TIMEOUT_MS = 20_000; // A busy machine or home node may not reply in time.
const RETRY_DELAY_MS = 50;

/**
 * Renames the socket files to temporary names.
 *
 * @throws if a file cannot be renamed, in which case the tree must not be restored elsewhere
 */
export async function moveSocketFilesAside(
  { files }: Pick<AgentContext, 'files'>,
  frozen: FrozenTrees,
  tree: FrozenTree,
  paths: readonly string[],
): Promise<void> {
  if (paths.length === 0) return;
  frozen.update(tree, { sockets: paths });
  await files.changeSockets('park', findLiveOwner(tree), paths);
}

/**
 * Restores the original names after a rollback (`restore`), or removes the renamed files after a commit
 * (`unlink`). Retries on failure, because clients cannot find a renamed socket. Gives up with a warning after
 * a timeout, or once no process of the tree is alive.
 */
export async function settleSocketFiles(
  { files, log }: Pick<AgentContext, 'files' | 'log'>,
  tree: FrozenTree,
  action: 'restore' | 'unlink',
): Promise<void> {
  const { sockets = [], pid } = tree.record;
  const deadlineMs = performance.now() + RETRY_TIMEOUT_MS;
  for (let isSettled = sockets.length === 0; !isSettled;) {
    const failure = await files.changeSockets(action, findLiveOwner(tree), sockets).then(
      () => undefined,
      (error: unknown) => String(error),
    );
    isSettled =
      failure === undefined || findLiveOwner(tree).process === NO_PROCESS || performance.now() >= deadlineMs;
    if (failure !== undefined && isSettled)
      log.warn({ pid, error: failure }, 'cannot restore or remove a renamed socket file');
    if (!isSettled) await delay(RETRY_DELAY_MS);
  }
}

// Returns a live process of the tree through which to resolve the paths, or NO_PROCESS. A process that was killed
// no longer has a view of the file system.
function findLiveOwner({ record: { processes } }: FrozenTree): SocketOwner {
  const live = processes.find(isStillOriginal);
  return live === undefined
    ? { process: NO_PROCESS, gid: 0 }
    : { process: refOfFrozen(live), gid: live.owner.gid };
}
