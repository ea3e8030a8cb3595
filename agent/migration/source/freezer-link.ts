// Lets CRIU finish a dump when another program freezes the tree's parent cgroup, as `systemctl freeze` does.
// The source node freezes a process tree in a child of the tree's original cgroup, and CRIU would hang until
// the parent is thawed. In that case, the tree moves to a freeze cgroup elsewhere. CRIU accesses the freezer
// through a symbolic link, which is updated to follow the move.
import { renameSync, rmSync, symlinkSync } from 'node:fs';
import { bytesOf } from '../../../proto/byte-text';
import type { FrozenTree, FrozenTrees } from './frozen-trees';

const POLL_INTERVAL_MS = 500;

/**
 * Runs a CRIU operation on a frozen tree. `action` receives the path that CRIU must use as the freeze cgroup.
 */
export async function withFreezerLink<T>(
  frozen: FrozenTrees,
  tree: FrozenTree,
  action: (freezer: string) => Promise<T>,
): Promise<T> {
  if (tree.record.parentCgroup === undefined) return action(tree.freezeCgroup);
  const link = `${frozen.imageDirectory(tree)}.freezer`;
  const updateLink = (): void => {
    rmSync(`${link}.new`, { force: true });
    symlinkSync(bytesOf(tree.freezeCgroup), `${link}.new`);
    renameSync(`${link}.new`, link);
  };
  updateLink();
  const timer = setInterval(() => {
    if (frozen.isFrozenExternally(tree)) frozen.relocateFreezer(tree, updateLink);
  }, POLL_INTERVAL_MS);
  try {
    return await action(link);
  } finally {
    clearInterval(timer);
    rmSync(link, { force: true });
  }
}
