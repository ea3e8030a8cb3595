// What becomes of a unit that is frozen here: it goes on, or its move was committed and its originals become
// deputies, or its body ends. Whoever calls knows what the home has decided.
import type { TreeRef__Output } from '../../../proto';
import { acceptsDiscard, acceptsThaw } from '../protocol/source-copy';
import type { AgentContext } from '../../context';
import { Cgroups } from '../../platform/linux/cgroups';
import { restoreSharedLmdbLocks } from './lmdb-locks';
import type { PostcopyServer } from './postcopy-server';
import {
  toFrozenRef,
  isMemoryNeeded,
  isStillOriginal,
  markInDoubt,
  type FrozenTree,
  type FrozenTrees,
  type MemoryHolder,
} from './frozen-trees';
import { injectDeputies, type InjectFailure } from './inject-deputies';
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

export class SourceOutcome {
  constructor(
    private readonly agent: Dependencies,
    private readonly frozen: FrozenTrees,
    private readonly postcopyServer: PostcopyServer,
  ) {}

  /**
   * Before the commit: the unit goes on here as if nothing had been tried. A word about another attempt is
   * not heard.
   */
  thaw(ref: TreeRef__Output): void {
    const tree = this.frozen.get(ref.pid);
    if (tree !== undefined && acceptsThaw(toFrozenRef(tree), ref)) this.rollBack(tree);
  }

  /**
   * Lets a frozen unit run here. Whoever calls knows that it is not, and will not be, committed elsewhere.
   */
  rollBack(tree: FrozenTree): void {
    markInDoubt(tree); // if what follows fails, it is tried again
    const { sockets, lmdbLocks } = tree.record;
    if (sockets === undefined && lmdbLocks === undefined) return this.resumeLocally(tree);
    tree.phase = 'ending';
    settleSocketFiles(this.agent, tree, 'restore')
      .then(() => restoreSharedLmdbLocks(this.agent, tree))
      .then(() => {
        markInDoubt(tree);
        this.resumeLocally(tree);
      })
      .catch((error: unknown) =>
        this.agent.log.error({ error: String(error) }, 'cannot resume a process tree'),
      );
  }

  private resumeLocally(tree: FrozenTree): void {
    const { isOriginal, origins, pid } = tree.record;
    this.restoreInterruptedWaits(tree);
    if (isOriginal) {
      for (const outerPid of Cgroups.pidsIn(tree.freezeCgroup)) {
        const origin = origins[outerPid] ?? Object.values(origins)[0] ?? this.agent.cgroups.path('');
        Cgroups.ensure(origin);
        Cgroups.tryAdd(origin, outerPid);
      }
    }
    Cgroups.thaw(tree.freezeCgroup);
    if (!isOriginal) this.agent.guests.get(pid)?.resumeStreams();
    this.frozen.forget(tree);
  }

  // Better that a wait ends early than that the program stands still.
  private restoreInterruptedWaits({ record: { pid }, waits }: FrozenTree): void {
    try {
      if (waits !== undefined) resumeWaitsLocally(this.agent.nativeDirectory, waits);
    } catch (error) {
      this.agent.log.warn({ pid, error: String(error) }, 'a timed wait of the process may return early');
    }
  }

  /**
   * After the commit, a native unit: each frozen original becomes its deputy. False: not all did, which is
   * tried again.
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
        .catch(() => undefined); // it is tried again without
  }

  /** The same some time after the commit: the home joins them to the body now. */
  async becomeDeputiesAndConnect(pid: number): Promise<void> {
    if (await this.becomeDeputies(pid)) await this.agent.remoteTrees.connectLateDeputies(pid);
  }

  /**
   * After the commit, a body: what is left of it here is killed without anybody hearing of it, but not what it has
   * started here and does not wait for.
   */
  async discard(pid: number, generation: number): Promise<void> {
    const tree = this.frozen.get(pid);
    if (tree === undefined || !acceptsDiscard(toFrozenRef(tree), generation)) return;
    tree.phase = 'ending';
    try {
      await this.agent.failpoints.trigger('source-injecting');
      await settleSocketFiles(this.agent, tree, 'unlink');
      const outerPids = tree.record.processes.map(({ outerPid }) => outerPid);
      this.agent.guests.leaveBehind({ pid, generation }, outerPids);
      const keepsMemory = isMemoryNeeded(tree); // then it stays frozen
      if (!keepsMemory) {
        await this.agent.files.clearRobustLists(outerPids);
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
   * The member of a frozen native unit that was killed meanwhile, if any: a signal that nothing can hold
   * back.
   */
  findKilledProcess(pid: number): number | undefined {
    return this.frozen.get(pid)?.record.processes.find((process) => !isStillOriginal(process))?.pid;
  }

  /** The incarnation of a unit that is frozen here, if any. */
  frozenGeneration(pid: number): number | undefined {
    return this.frozen.get(pid)?.record.generation;
  }

  /** Has the home of an undecided unit asked with the next look at it. */
  queryHomeSoon(pid: number): void {
    const tree = this.frozen.get(pid);
    if (tree !== undefined) tree.nextQueryMs = 0;
  }
}

// Of a frozen body: its processes keep the memory themselves.
function guestMemoryHolders({ record: { processes } }: FrozenTree): MemoryHolder[] {
  return processes
    .filter(({ isLazy }) => isLazy)
    .map(({ pid, outerPid, startTicks }) => ({ pid, outerPid, startTicks }));
}
