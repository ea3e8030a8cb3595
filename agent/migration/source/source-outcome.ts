// Applies the home node's decision to a process tree that is frozen on this source node. After a rollback,
// the tree resumes here. After a commit, original processes become deputies (relays that keep the PIDs on the
// home node), and a guest is killed. The caller must already know the decision. If a step fails, the in-doubt
// resolver (../recovery/in-doubt-resolver.ts) queries the home node and applies the decision again.
import type { TreeRef__Output } from '../../../proto';
import { acceptsDiscard, acceptsThaw } from '../protocol/source-copy';
import type { AgentContext } from '../../context';
import type { AttributesByPid } from '../../platform/daemon/record-store';
import { Cgroups } from '../../platform/linux/cgroups';
import type { PostcopyServer } from './postcopy-server';
import {
  refOfFrozen,
  toFrozenRef,
  isMemoryNeeded,
  isStillOriginal,
  markInDoubt,
  type FrozenTree,
  type FrozenTrees,
  type MemoryHolder,
} from './frozen-trees';
import { injectDeputies, type InjectFailure } from './inject-deputies';
import { returnToOrigin } from './return-to-origin';
import { settleSocketFiles } from './socket-files';
import { resumeWaitsLocally } from './thread-waits';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'failpoints'
  | 'files'
  | 'guests'
  | 'homeLocks'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const INJECT_RETRY_DELAY_MS = 10_000;

/** Thaws or ends the source's copy of a tree. */
export class SourceOutcome {
  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly postcopyServer: PostcopyServer,
  ) {}

  /**
   * Handles the home node's Thaw request: the tree resumes here as if no migration had been attempted.
   * Ignores a request that belongs to another migration attempt. Leaves an adopted tree to the in-doubt resolver,
   * which waits for the earlier agent's CRIU.
   */
  async thaw(ref: TreeRef__Output): Promise<void> {
    const tree = this.frozen.get(ref.pid);
    if (tree === undefined || !acceptsThaw(toFrozenRef(tree), ref)) return;
    if (tree.isAdopted === true) this.queryHomeSoon(ref.pid);
    else await this.rollBack(tree);
  }

  /**
   * Resumes a frozen tree on this node. The caller must know that the migration is not committed and never
   * will be. Resolves once the tree runs, so that a reply sent afterward lets the next migration start.
   *
   * Never rejects: after a failure, the in-doubt resolver retries.
   */
  async rollBack(tree: FrozenTree): Promise<void> {
    const { isOriginal, pid, sockets } = tree.record;
    tree.phase = 'ending';
    try {
      tree.pages?.end(); // before the thaw, because the target must not read what the tree computes next
      if (sockets !== undefined) await settleSocketFiles(this.agent, tree, 'restore');
      await this.restoreInterruptedWaits(tree);
      if (isOriginal) await this.leaveFreezeCgroup(tree);
      else await this.agent.guests.get(pid)?.resumeStreams();
      Cgroups.thaw(tree.freezeCgroup);
      this.frozen.forget(tree);
    } catch (error) {
      this.agent.log.error({ pid, error: String(error) }, 'cannot resume a process tree');
    } finally {
      markInDoubt(tree);
    }
  }

  private async leaveFreezeCgroup(tree: FrozenTree): Promise<void> {
    const { cgroups, journal } = this.agent;
    const { record } = tree;
    let hasSurvived = true;
    // The freeze cgroup itself comes last, because a kill there would also reach the other partitions.
    for (const { path, origin } of this.frozen.partitionsOf(tree).reverse())
      hasSurvived = (await returnToOrigin(cgroups, path, origin)) && hasSurvived;
    if (hasSurvived) return;
    const text = `${record.pid} (${record.comm}) was killed, because its owner has made its cgroup unusable`;
    journal.add('error', text, record);
  }

  // Errors are only logged, because a wait that ends early is better than a program that stays frozen.
  private async restoreInterruptedWaits({ record: { pid, processes }, waits }: FrozenTree): Promise<void> {
    try {
      if (waits !== undefined)
        await resumeWaitsLocally(this.agent.nativeDirectory, waits, processes.map(refOfFrozen));
    } catch (error) {
      this.agent.log.warn({ pid, error: String(error) }, 'a timed wait of the process may return early');
    }
  }

  /**
   * After the commit of a tree's first migration, replaces each frozen original process with a deputy.
   *
   * @returns false if some processes are not deputies yet. The in-doubt resolver retries later.
   */
  async becomeDeputies(pid: number): Promise<boolean> {
    const tree = this.frozen.get(pid);
    if (tree === undefined) return true;
    if (tree.phase !== 'in-doubt') return false;
    tree.phase = 'ending';
    const failure = await this.inject(tree);
    if (failure !== undefined) this.scheduleInjectRetry(tree, failure);
    return failure === undefined;
  }

  private async inject(tree: FrozenTree): Promise<InjectFailure | undefined> {
    try {
      await this.agent.failpoints.trigger('source-injecting');
      await settleSocketFiles(this.agent, tree, 'unlink');
      const failure = await injectDeputies(this.agent, this.frozen, tree, isMemoryNeeded(tree));
      for (const { outerPid } of tree.record.processes) this.agent.table.invalidate(outerPid);
      await this.agent.failpoints.trigger('source-ended');
      if (failure !== undefined) return failure;
      if (tree.record.isPostcopy) await this.postcopyServer.takeOver(tree, tree.record.memoryHolders ?? []);
      else this.frozen.forget(tree);
      return undefined;
    } catch (error) {
      return { message: String(error), waitsForMemory: false };
    }
  }

  private scheduleInjectRetry(tree: FrozenTree, { message, waitsForMemory }: InjectFailure): void {
    const { pid, target } = tree.record;
    const node = this.agent.peers.name(target);
    if (tree.problem === undefined)
      this.agent.journal.add(
        'error',
        `${message}. The process runs on ${node}, but its streams and signals are on hold${waitsForMemory ? ' until post-copy completes' : ''}`,
        tree.record,
      );
    tree.problem = `runs on ${node}, but has no deputy yet: ${message}`;
    markInDoubt(tree, INJECT_RETRY_DELAY_MS);
    if (waitsForMemory)
      tree.pages
        ?.until(() => !isMemoryNeeded(tree), INJECT_RETRY_DELAY_MS, 'post-copy did not complete')
        .then(() => this.becomeDeputiesAndConnect(pid))
        .catch(() => undefined); // The scheduled retry still happens.
  }

  /**
   * Calls `becomeDeputies` on a delayed attempt, and then connects the deputies to the guest, which is
   * already running.
   */
  async becomeDeputiesAndConnect(pid: number): Promise<void> {
    if (await this.becomeDeputies(pid)) await this.agent.remoteTrees.connectLateDeputies(pid);
  }

  /**
   * After the commit, kills the frozen copy of a guest without reporting an exit. Processes that the guest
   * started here but that are no longer its descendants, such as daemons, keep running.
   */
  async discard(pid: number, generation: number): Promise<void> {
    const tree = this.frozen.get(pid);
    if (tree === undefined || !acceptsDiscard(toFrozenRef(tree), generation)) return;
    tree.phase = 'ending';
    try {
      await this.agent.failpoints.trigger('source-injecting');
      await settleSocketFiles(this.agent, tree, 'unlink');
      const outerPids = tree.record.processes.map(({ outerPid }) => outerPid);
      this.agent.guests.emit('discarding', outerPids);
      this.agent.guests.leaveBehind({ pid, generation }, outerPids);
      const keepsMemory = isMemoryNeeded(tree); // If so, the guest stays frozen for post-copy.
      if (!keepsMemory) {
        await this.agent.files.clearRobustLists(tree.record.processes.map(refOfFrozen));
        await Cgroups.kill(tree.freezeCgroup);
      }
      await this.agent.failpoints.trigger('source-ended');
      if (keepsMemory) return await this.postcopyServer.takeOver(tree, guestMemoryHolders(tree));
      this.agent.guests.forget(pid, generation);
      this.frozen.forget(tree);
    } finally {
      markInDoubt(tree);
    }
  }

  /**
   * Returns the PID of a frozen original process that has been killed since the freeze, if any. The freezer
   * does not hold back SIGKILL.
   */
  findKilledProcess(pid: number): number | undefined {
    return this.frozen.get(pid)?.record.processes.find((process) => !isStillOriginal(process))?.pid;
  }

  /** Returns the attributes that the deputies of a dumped tree start with, unless someone changes those. */
  deputyAttributes(pid: number): AttributesByPid {
    return this.frozen.get(pid)?.deputyAttributes ?? {};
  }

  /** Implements `FrozenOriginals.outerPids`. A new lookup by PID could find another user's guest. */
  outerPids(rootPid: number): Record<number, number> | undefined {
    const pairs = (this.frozen.get(rootPid)?.record.processes ?? [])
      .filter(({ pid, outerPid }) => pid !== outerPid)
      .map(({ pid, outerPid }) => [pid, outerPid] as const);
    return pairs.length === 0 ? undefined : Object.fromEntries(pairs);
  }

  /** Returns the generation of the tree that is frozen here under this PID, if any. */
  frozenGeneration(pid: number): number | undefined {
    return this.frozen.get(pid)?.record.generation;
  }

  /** Makes the in-doubt resolver query the tree's home node on its next check. */
  queryHomeSoon(pid: number): void {
    const tree = this.frozen.get(pid);
    if (tree !== undefined) tree.nextQueryMs = 0;
  }
}

// Returns the memory holders: the processes from which post-copy reads the memory that the target lacks. A
// frozen guest needs no separate holders, because its own processes keep the memory.
function guestMemoryHolders({ record: { processes } }: FrozenTree): MemoryHolder[] {
  return processes.filter(({ isLazy }) => isLazy).map(refOfFrozen);
}
