// Makes it as if a unit had never arrived: shim, CRIU, cgroup and images go.
import { removePrivateDirectory } from '../../platform/daemon/private-directory';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentContext } from '../../context';
import { FRAME } from '../../platform/native/frames';
import { waitForClose, type NativeLink } from '../../platform/native/native-link';
import type { ExpectedPhase, PausedPhase, IncomingTree, RestoringPhase } from './incoming-tree';

const RESTORE_EXIT_TIMEOUT_MS = 2000; // a restore whose shim was told to end

/**
 * Resolves when nothing of it is left, or only a restore that hangs, which is cleaned up after when it ends.
 * `from`: the phase in which it was given up. `isReplaced`: the next attempt has cgroup and directory by now, which have
 * the same names.
 */
export async function rollBackArrival(
  agent: Pick<AgentContext, 'guests' | 'files' | 'log'>,
  tree: IncomingTree,
  phase: ExpectedPhase | RestoringPhase | PausedPhase,
  isReplaced: () => boolean,
): Promise<void> {
  tree.pages?.end();
  const shim = await shimOf(phase);
  await agent.files.clearRobustLists(agent.guests.outerPidsOf(tree));
  shim?.send(FRAME.abort);
  await eraseGuest(agent, tree);
  if (shim !== undefined) await waitForClose(shim);
  const restored = phase.name === 'restoring' ? phase.outcome : Promise.resolve(undefined);
  const removeAll = async (): Promise<void> => {
    shim?.close();
    if (phase.name === 'restoring') phase.shim?.close(); // it may have begun to start another one
    if (isReplaced()) return;
    await eraseGuest(agent, tree);
    removePrivateDirectory(tree.directory);
  };
  const isTimedOut = await Promise.race([
    restored.then(() => false),
    delay(RESTORE_EXIT_TIMEOUT_MS, true, { ref: false }),
  ]);
  await removeAll(); // a CRIU that was just being started may have come into the cgroup since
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
