// Files of the Unix sockets on which a frozen unit listens. Where it is restored others are bound by the same names,
// and its own wait under another one meanwhile, so that it can go on here as before.
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { isStillOriginal, type FrozenTree, type FrozenTrees } from './frozen-trees';

const RETRY_TIMEOUT_MS = 20_000; // a busy machine or home may not answer in time
const RETRY_DELAY_MS = 50;

/** Rejects when one cannot be: then it must not be restored elsewhere. */
export async function moveSocketFilesAside(
  { files }: Pick<AgentContext, 'files'>,
  frozen: FrozenTrees,
  tree: FrozenTree,
  paths: readonly string[],
): Promise<void> {
  if (paths.length === 0) return;
  frozen.update(tree, { sockets: paths });
  await files.changeSockets('park', findLiveOuterPid(tree), paths);
}

/**
 * The unit goes on here (`back`), or elsewhere (`end`). What fails is tried again, for without their names nobody finds
 * its sockets; in the end it is logged.
 */
export async function settleSocketFiles(
  { files, log }: Pick<AgentContext, 'files' | 'log'>,
  tree: FrozenTree,
  action: 'restore' | 'unlink',
): Promise<void> {
  const { sockets = [], pid } = tree.record;
  const deadlineMs = performance.now() + RETRY_TIMEOUT_MS;
  for (let isSettled = sockets.length === 0; !isSettled;) {
    const failure = await files.changeSockets(action, findLiveOuterPid(tree), sockets).then(
      () => undefined,
      (error: unknown) => String(error),
    );
    isSettled = failure === undefined || findLiveOuterPid(tree) === 0 || performance.now() >= deadlineMs;
    if (failure !== undefined && isSettled)
      log.warn({ pid, error: failure }, 'cannot restore or remove a renamed socket file');
    if (!isSettled) await delay(RETRY_DELAY_MS);
  }
}

// One that was killed meanwhile sees no files.
function findLiveOuterPid({ record: { processes } }: FrozenTree): number {
  return processes.find(isStillOriginal)?.outerPid ?? 0;
}
