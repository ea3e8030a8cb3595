// Holds process trees: freezes the trees, so that they allocate no more memory while this node frees some. A
// hold uses the record and the cgroup of a migration's freeze. A migration or a suspension can therefore take
// over a held tree (freeze-tree.ts), and a restarted agent thaws the tree.
import type { AgentContext } from '../../context';
import type { NodeProcess } from '../../platform/linux/process-table';
import { beginFreezing, checkCanFreeze, freezeTree } from './freeze-tree';
import type { FrozenTree, FrozenTrees } from './frozen-trees';
import type { SourceOutcome } from './source-outcome';
import { recordInterruptedWaits } from './thread-waits';
import { guestRootedAt } from '../trees/nested-trees';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'files' | 'guests' | 'journal' | 'nativeDirectory' | 'peers' | 'sleepTimes' | 'table'
>;

/** Returns the tree with this root PID if the tree is held, and no migration has taken over. */
export function heldTree(frozen: FrozenTrees, pid: number): FrozenTree | undefined {
  const tree = frozen.get(pid);
  return tree?.hold === 'held' ? tree : undefined;
}

export class MemoryHolds {
  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly sourceOutcome: Pick<SourceOutcome, 'rollBack'>,
  ) {}

  /** Returns the state of a tree. `busy` means frozen for another purpose, such as a migration. */
  stateOf(pid: number): 'running' | 'freezing' | 'held' | 'busy' {
    const tree = this.frozen.get(pid);
    if (tree === undefined) return 'running';
    return tree.hold === 'held' || tree.hold === 'freezing' ? tree.hold : 'busy';
  }

  /** True while any tree is held or about to be. */
  get hasHolds(): boolean {
    return this.frozen.all().some(({ hold }) => hold === 'held' || hold === 'freezing');
  }

  /** Freezes the tree. Resolves with false if that is impossible; the tree then keeps running. */
  async hold(root: NodeProcess): Promise<boolean> {
    const { peers, sleepTimes, table } = this.agent;
    const generation = guestRootedAt(this.agent, root)?.record.generation ?? 0;
    const ref = { pid: root.pid, generation, migrationId: 0 };
    if (checkCanFreeze(this.agent, this.frozen, ref, root) !== undefined) return false;
    let tree: FrozenTree | undefined;
    try {
      tree = beginFreezing(this.agent, this.frozen, ref, root, {
        id: 'none',
        target: peers.self.id,
        token: '',
      });
      tree.hold = 'freezing';
      await freezeTree(this.agent, this.frozen, tree, root);
      await recordInterruptedWaits(
        sleepTimes,
        table.treeOf(root).map(({ outerPid }) => outerPid),
      );
      tree.hold = 'held';
      return true;
    } catch {
      if (tree === undefined) return false;
      delete tree.hold;
      await this.sourceOutcome.rollBack(tree);
      return false;
    }
  }

  /** Thaws all held trees but those with the root PIDs in `keptPids`. */
  async releaseExcept(keptPids: readonly number[]): Promise<void> {
    const trees = this.frozen
      .all()
      .filter(({ hold, record }) => hold === 'held' && !keptPids.includes(record.pid));
    for (const tree of trees) delete tree.hold;
    await Promise.all(trees.map((tree) => this.sourceOutcome.rollBack(tree)));
  }
}
