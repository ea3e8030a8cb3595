// A unit is frozen below the cgroup that it was in. CRIU would wait for whoever freezes that one meanwhile, as systemctl
// freeze does: so the unit is taken out then, and CRIU finds its freezer by a link.
import { renameSync, rmSync, symlinkSync } from 'node:fs';
import { bytesOf } from '../../../proto/byte-text';
import type { FrozenTree, FrozenTrees } from './frozen-trees';

const POLL_INTERVAL_MS = 500;

/** Has CRIU do something with the unit: `use` gets the name of the cgroup that freezes it. */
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
