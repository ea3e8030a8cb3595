// Gives CRIU access to the cgroup in which a tree is frozen.
//
// CRIU must also finish a dump when another program freezes the tree's parent cgroup, as `systemctl freeze` does.
// The source node freezes a process tree in a child of the tree's original cgroup, and CRIU would hang until
// the parent is thawed. In that case, the tree moves to a freeze cgroup elsewhere. CRIU accesses the freezer
// through a symbolic link, which is updated to follow the move.
import { renameSync, rmSync, symlinkSync } from 'node:fs';
import { bytesOf } from '../../../proto/byte-text';
import { SANDBOX_FREEZER_PATH, type CriuWorker } from '../../platform/criu/worker';
import { Cgroups } from '../../platform/linux/cgroups';
import type { FrozenTree, FrozenTrees } from './frozen-trees';
import { attempt } from '../../platform/linux/proc/read-text';

const POLL_INTERVAL_MS = 500;

/**
 * Runs a CRIU operation on a frozen tree. `action` receives the path that CRIU must use as the freeze cgroup.
 * A user's CRIU owns the freezer meanwhile, because CRIU thaws the tree to run its parasite code.
 */
export async function withFreezerAccess<T>(
  frozen: FrozenTrees,
  tree: FrozenTree,
  { owner, sandbox }: CriuWorker,
  action: (freezer: string) => Promise<T>,
): Promise<T> {
  const delegate = (): void => {
    if (owner.kind === 'user') Cgroups.delegateFreezer(tree.freezeCgroup, owner.credentials.uid);
  };
  delegate();
  try {
    return await (sandbox === undefined
      ? withLink(frozen, tree, delegate, action)
      : action(SANDBOX_FREEZER_PATH));
  } finally {
    if (owner.kind === 'user') attempt(() => Cgroups.reclaimFreezer(tree.freezeCgroup)); // may be removed
  }
}

async function withLink<T>(
  frozen: FrozenTrees,
  tree: FrozenTree,
  onRelocated: () => void,
  action: (freezer: string) => Promise<T>,
): Promise<T> {
  if (tree.record.parentCgroup === undefined) return action(tree.freezeCgroup);
  const link = frozen.freezerLink(tree);
  const updateLink = (): void => {
    rmSync(`${link}.new`, { force: true });
    symlinkSync(bytesOf(tree.freezeCgroup), `${link}.new`);
    renameSync(`${link}.new`, link);
  };
  updateLink();
  const timer = setInterval(() => {
    try {
      if (!frozen.isFrozenExternally(tree)) return;
      frozen.relocateFreezer(tree, () => {
        onRelocated();
        updateLink();
      });
    } catch {
      // The disk may be full, and the user may control the parent cgroup. Stopping CRIU could damage the tree,
      // so CRIU waits for the next attempt, for the parent's thaw, or for its timeout.
    }
  }, POLL_INTERVAL_MS);
  try {
    return await action(link);
  } finally {
    clearInterval(timer);
    rmSync(link, { force: true });
  }
}
