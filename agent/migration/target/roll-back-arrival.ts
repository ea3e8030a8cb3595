// Rolls back an incoming migration on the target node. Removes the shim (the restored tree's parent), CRIU,
// the cgroup and the images, as if the process tree had never arrived.
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { FRAME } from '../../platform/wire/frames';
import { waitForClose, type NativeLink } from '../../platform/native/native-link';
import type { ExpectedPhase, PausedPhase, IncomingTree, RestoringPhase } from './incoming-tree';
import { identifyProcesses } from '../../platform/linux/proc/process-ref';

const RESTORE_EXIT_TIMEOUT_MS = 2000; // how long to wait for a restore after aborting its shim

/**
 * Removes an incoming tree. If a restore hangs, resolves after a timeout, and cleans up again when the
 * restore ends.
 *
 * @param phase the phase in which the migration was aborted
 * @param isReplaced returns whether a newer attempt now owns the cgroup and the image directory, which have
 *   the same names
 */
export async function rollBackArrival(
  agent: Pick<AgentContext, 'guests' | 'files' | 'log'>,
  tree: IncomingTree,
  phase: ExpectedPhase | RestoringPhase | PausedPhase,
  isReplaced: () => boolean,
): Promise<void> {
  const prepareKill = (): Promise<void> => {
    const outerPids = agent.guests.outerPidsOf(tree);
    agent.guests.emit('discarding', outerPids);
    return agent.files.clearRobustLists(
      identifyProcesses(outerPids).map((process) => ({ ...process, uid: 0 })),
    );
  };
  // krg-pages kills a paused post-copy guest as soon as the page transfer ends.
  if (phase.name === 'paused') await prepareKill();
  tree.pages?.end();
  const shim = await shimOf(phase);
  if (phase.name !== 'paused') await prepareKill();
  shim?.send(FRAME.abort);
  await eraseGuest(agent, tree);
  if (shim !== undefined) await waitForClose(shim);
  const restored = phase.name === 'restoring' ? phase.outcome : Promise.resolve(undefined);
  const removeAll = async (): Promise<void> => {
    shim?.close();
    if (phase.name === 'restoring') phase.shim?.close(); // The restore may have started a second shim.
    if (isReplaced()) return;
    await eraseGuest(agent, tree);
    removePrivateDirectory(tree.directory);
  };
  const isTimedOut = await Promise.race([
    restored.then(() => false),
    delay(RESTORE_EXIT_TIMEOUT_MS, true, { ref: false }),
  ]);
  // Clean up again, because a CRIU that was just starting may have entered the cgroup in the meantime.
  await removeAll();
  if (isTimedOut)
    restored
      .then(removeAll)
      .catch((error: unknown) => agent.log.error({ pid: tree.pid, error: String(error) }, 'cleanup failed'));
}

async function shimOf(phase: ExpectedPhase | RestoringPhase | PausedPhase): Promise<NativeLink | undefined> {
  if (phase.name !== 'expected' && phase.shim !== undefined) return phase.shim;
  const earlyShim = phase.name === 'paused' ? undefined : await phase.earlyShim;
  return earlyShim?.ok === true ? earlyShim.value.link : undefined;
}

async function eraseGuest(
  { guests, log }: Pick<AgentContext, 'guests' | 'log'>,
  { pid, generation }: IncomingTree,
): Promise<void> {
  await guests
    .erase(pid, generation)
    .catch((error: unknown) => log.warn({ pid, error: String(error) }, 'abort'));
}
