// The home's knowledge of its own units that are away: the record that is the commit point, their deputies,
// who is busy.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Location } from '../../../proto';
import { locate, mayCommit, previousSourceNode, type MigrationPlan } from '../protocol/home-record';
import { RemoteTree } from './remote-tree';
import type { Journal, Logger } from '../../platform/daemon/log';
import { describeStatus } from '../../platform/native/frames';
import { AppendedFiles } from '../../platform/native/open-files';
import type { NativeSockets } from '../../platform/native/native-sockets';
import { hasCapability } from '../../../proto/capabilities';
import { effectiveSetsFor } from '../../../proto/capability-cgroup';
import type { Peers } from '../../cluster/rpc/peers';
import type { Cgroups } from '../../platform/linux/cgroups';
import { RecordStore, type HomeRecord, type CheckpointRecord } from '../../platform/daemon/record-store';

const END_TIMEOUT_MS = 5000;
const DISCARD_TIMEOUT_MS = 5000;
const CGROUP_EMPTY_TIMEOUT_MS = 3000; // from the first of its processes to the last, on a busy machine
const POLL_INTERVAL_MS = 100;

export class RemoteTrees {
  private readonly recordStore: RecordStore<HomeRecord>;
  private readonly trees = new Map<number, RemoteTree>();
  private readonly lockedPids = new Set<number>();
  /** Those under way, by PID: seen to run, a program may not have its deputy yet, and whoever wants to move it waits. */
  readonly activeLaunches = new Map<number, Promise<unknown>>();
  /** Those under way, by PID: whoever wants to move the program waits. None of them rejects. */
  readonly activeCheckpoints = new Map<number, Promise<unknown>>();
  /** Of those, by the token of the transfer: what its home notes while the program stands still. */
  readonly savepointCallbacks = new Map<
    string,
    (files: Record<'rewritten' | 'variables', readonly string[]>) => Promise<void>
  >();
  readonly appended = new AppendedFiles(() => this.all());
  /** Has a unit saved now, whose deputies cannot keep more; set by who saves. */
  requestCheckpoint: (pid: number) => void = () => undefined;
  /** Frames in which deputies spoke for others. */
  foreignFrames = 0;

  /** `isOriginal`: whether a member of a committed unit is still frozen, and no deputy yet. */
  constructor(
    stateDirectory: string,
    private readonly sockets: NativeSockets,
    private readonly isOriginal: (pid: number) => boolean,
    private readonly cgroups: Pick<Cgroups, 'isJobCgroupEmpty' | 'pathOf' | 'recordAt'>,
    private readonly peers: Peers,
    private readonly limits: { readonly remote_timeout_s: number },
    private readonly journal: Journal,
    private readonly log: Logger,
    /** Whether a unit that has no body any more is begun again; else what stands for it here ends. */
    private readonly tryRestart: (tree: RemoteTree, reason: string) => boolean,
  ) {
    // krgrun has to see whether its program's birth was committed, when the agent is not there to say it.
    this.recordStore = new RecordStore(join(stateDirectory, 'homes'), 'power', true);
  }

  /** Reads the records of an earlier agent: from now on `locate` tells the truth. */
  load(): void {
    for (const record of this.recordStore.readAll()) this.track(record);
  }

  /**
   * Finds the deputies of an earlier agent again and joins them to their bodies; a commit that nobody heard
   * of is told.
   */
  async adopt(): Promise<void> {
    await Promise.all(
      this.all().map(async (tree) => {
        if (tree.record.pids.length === 0) return this.reportExits(tree);
        void this.resendDiscard(tree.record);
        return this.join(tree);
      }),
    );
  }

  /** Deputies that came late can be joined now. */
  async connectLateDeputies(pid: number): Promise<void> {
    await this.trees.get(pid)?.connectDeputies(this.isOriginal);
  }

  /** After a commit: deputies and body are joined, which also tells a target to go that has not heard. */
  async join(tree: RemoteTree): Promise<void> {
    await tree.connectDeputies(this.isOriginal);
    if (this.trees.get(tree.record.pid) === tree) tree.resume();
  }

  get(pid: number): RemoteTree | undefined {
    return this.trees.get(pid);
  }

  all(): RemoteTree[] {
    return [...this.trees.values()];
  }

  /** The unit with this member, by its PID. */
  findByProcess(pid: number): RemoteTree | undefined {
    return this.trees.get(pid) ?? this.all().find(({ record }) => record.pids.includes(pid));
  }

  /** Name of the node where the body of this deputy runs. */
  nodeNameOf(pid: number): string {
    const tree = this.findByProcess(pid);
    return tree === undefined ? 'another node' : this.peers.name(tree.record.node);
  }

  /** Where the home says a unit is: the last commit, and whether a move is under way. */
  locate(pid: number): Required<Location> {
    return locate(this.trees.get(pid)?.record, this.lockedPids.has(pid));
  }

  /** Whether any unit of this home is being moved. */
  get hasActiveMigration(): boolean {
    return this.lockedPids.size > 0;
  }

  /** Takes the unit for one move; false when another move has it. */
  lock(pid: number): boolean {
    if (this.lockedPids.has(pid)) return false;
    this.lockedPids.add(pid);
    return true;
  }

  unlock(pid: number): void {
    this.lockedPids.delete(pid);
  }

  /**
   * THE commit point of a move: when this returns, the unit is where the record says, whoever dies from now
   * on. When it throws, nothing was committed.
   */
  commitMigration(plan: Pick<MigrationPlan, 'before' | 'source'>, record: HomeRecord): RemoteTree {
    if (!mayCommit(this.trees.get(record.pid)?.record, plan))
      throw new Error(`the record of ${record.pid} changed during the migration`);
    return this.commit(record);
  }

  /** Puts what is known of a unit on disk. */
  commit(record: HomeRecord): RemoteTree {
    this.recordStore.write(record.pid, record);
    const tree = this.trees.get(record.pid);
    if (tree === undefined) return this.track(record);
    tree.record = record;
    return tree;
  }

  /** It is about to be saved: its deputies keep what goes through its streams from now on. */
  beginCheckpoint(pid: number): void {
    const tree = this.trees.get(pid);
    if (tree === undefined) return;
    tree.setStreamRetention(this.holdsOutput(tree) ? 'hold' : 'keep');
    tree.killedBeforeCheckpoint = tree.record.killed ?? [];
  }

  private holdsOutput(tree: RemoteTree): boolean {
    const { pid } = tree.record;
    const record = this.cgroups.recordAt(this.cgroups.pathOf(tree.outerPid(pid)));
    return hasCapability(effectiveSetsFor(record, pid)?.effective ?? 0, 'HOLD_OUTPUT');
  }

  /**
   * From now on it can be begun again from this save. `undefined`: it was not saved, and can be from the one before, if
   * there is one. But a program does not wait for a save that cannot be made, for deputies that can keep no more: only
   * where `isHostThere` is false, and nothing runs there.
   */
  endCheckpoint(pid: number, checkpoint: CheckpointRecord | undefined, isNodeReachable: boolean): void {
    const tree = this.trees.get(pid);
    if (tree === undefined || (checkpoint === undefined && !isNodeReachable)) return;
    const { checkpoint: previous, killed = [], ...record } = tree.record;
    const latest = checkpoint ?? (tree.isReplayBufferFull ? undefined : previous);
    tree.isReplayBufferFull = false;
    const killedSince = killed.filter((processPid) => !tree.killedBeforeCheckpoint.includes(processPid));
    if (latest !== previous)
      this.commit({
        ...record,
        killed: killedSince,
        ...(latest === undefined ? {} : { checkpoint: latest }),
      });
    if (latest?.survives === true) tree.setStreamRetention('done', latest.streams);
    else tree.setStreamRetention('discard');
    tree.offerLease();
  }

  /** The host of these units is given up: nobody hears of them from there, though it may be back a moment later. */
  abandonNode(trees: readonly RemoteTree[]): void {
    for (const tree of trees) {
      this.commit({ ...tree.record, fencedGeneration: tree.record.generation });
      tree.abandonNode();
    }
  }

  private track(record: HomeRecord): RemoteTree {
    const tree = new RemoteTree(record, this.sockets, this.appended, this.peers, this.limits, this.log);
    this.trees.set(record.pid, tree);
    tree.on('ended', (pid, status, withGroup) => {
      this.onProcessEnded(tree, pid, status, withGroup).catch((error: unknown) =>
        this.log.error({ pid, error: String(error) }, 'cannot end a process of the tree'),
      );
    });
    tree.on('foreign', () => this.foreignFrames++);
    tree.once('foreign', (pid) =>
      this.journal.add(
        'error',
        `the deputy of ${pid} sent frames for other processes of the tree ${record.pid} (${record.comm}): its user has tampered with the deputy`,
      ),
    );
    tree.on('full', () => void this.checkpointWhenBufferFull(tree));
    tree.on('gone', (reason) => this.onGuestGone(tree, reason));
    tree.on('leased', () => this.commit({ ...tree.record, leasedGeneration: tree.record.generation }));
    return tree;
  }

  // The save that is being made may have helped, and none can be made where nobody answers.
  private async checkpointWhenBufferFull(tree: RemoteTree): Promise<void> {
    await this.activeCheckpoints.get(tree.record.pid);
    if (tree.isReplayBufferFull && tree.isJoined) this.requestCheckpoint(tree.record.pid);
  }

  private async onProcessEnded(
    tree: RemoteTree,
    pid: number,
    status: number | undefined,
    withGroup: boolean,
  ): Promise<void> {
    const { record } = tree;
    if (!record.pids.includes(pid)) return;
    const outcome =
      status === undefined ? 'was killed on its home node' : `ended with ${describeStatus(status)}`;
    if (!tree.isLost && (pid === record.pid || status === undefined))
      this.journal.add('note', `${pid} (${record.comm}) on ${this.peers.name(record.node)} ${outcome}`);
    const remaining = withoutProcess(record, pid, status, withGroup);
    this.commit(remaining);
    await this.reportExits(tree);
    const isBySignal = withGroup || isSignalExit(status);
    if (isBySignal && remaining.pids.length === 0) await this.endCgroupDescendants(tree, record, pid);
  }

  // What ends a service, a session or a batch job ends all that is in its cgroup; its user could end his own alone.
  private async endCgroupDescendants(
    { deputyCgroups }: RemoteTree,
    { visited, pid, generation }: HomeRecord,
    processPid: number,
  ): Promise<void> {
    const { cgroup, user } = deputyCgroups.get(processPid) ?? {};
    if (cgroup === undefined) return;
    for (
      const deadlineMs = performance.now() + CGROUP_EMPTY_TIMEOUT_MS;
      !this.cgroups.isJobCgroupEmpty(cgroup);
      await pause(POLL_INTERVAL_MS)
    )
      if (performance.now() > deadlineMs) return;
    const request = { tree: { pid, generation }, pid: processPid, group: true, job: true, user };
    const deadlineMs = performance.now() + this.limits.remote_timeout_s * 1000;
    const notifyNode = async (node: number): Promise<void> => {
      while (
        !(await this.peers.call(node, 'Terminate', request, END_TIMEOUT_MS)).ok &&
        performance.now() < deadlineMs
      )
        await pause(END_TIMEOUT_MS);
    };
    // also where it was before: what it has started there goes on
    await Promise.allSettled([...new Set(visited)].map(notifyNode));
  }

  // A host that cannot be told now is told later, or ends the whole unit when it asks: the record goes with
  // the last deputy.
  private async reportExits(tree: RemoteTree): Promise<void> {
    for (const processPid of tree.record.unreportedKills ?? []) {
      const { node, pid, generation, killedGroups } = tree.record;
      const request = {
        tree: { pid, generation },
        pid: processPid,
        group: killedGroups?.includes(processPid) === true,
      };
      const reply = await this.peers.call(node, 'Terminate', request, END_TIMEOUT_MS);
      const { record } = tree;
      if (reply.ok && record.generation === generation && this.trees.get(pid) === tree)
        this.commit({
          ...record,
          unreportedKills: record.unreportedKills?.filter((other) => other !== processPid) ?? [],
        });
    }
    if (tree.record.pids.length === 0) this.forget(tree);
  }

  /**
   * What time does to units that are away: deputies that came late are joined, hosts that answer again hear
   * who ended, hosts that do not are given up. Periodic.
   */
  async check(nowMs: number): Promise<void> {
    for (const tree of this.all()) {
      tree.checkNodeFailure(nowMs);
      void tree.connectDeputies(this.isOriginal); // who has become one since it was looked for last
      if (tree.isJoined && (tree.record.unreportedKills?.length ?? 0) > 0) await this.reportExits(tree);
    }
  }

  // The node the unit came from may still hold a frozen copy, whose end the earlier agent had no time to
  // tell.
  private async resendDiscard({ pid, generation, node, visited }: HomeRecord): Promise<void> {
    const source = previousSourceNode(node, visited);
    if (source === undefined) return;
    await this.peers.call(source, 'Discard', { pid, generation: generation - 1 }, DISCARD_TIMEOUT_MS);
  }

  // The host has no such body (any more): what stood for it here ends as if it had been killed.
  private onGuestGone(tree: RemoteTree, reason: string): void {
    if (tree.isLost || this.tryRestart(tree, reason)) return;
    tree.isLost = true;
    if (tree.record.pids.length > 0)
      this.journal.add(
        'error',
        `${tree.record.pid} (${tree.record.comm}) was lost on ${this.peers.name(tree.record.node)}: ${reason}`,
      );
    for (const pid of tree.record.pids) {
      try {
        process.kill(tree.outerPid(pid), 'SIGKILL');
      } catch {
        // it has ended already
      }
      tree.endUnlinked(pid);
    }
    if (tree.record.pids.length === 0) this.forget(tree);
  }

  private forget(tree: RemoteTree): void {
    tree.close();
    if (this.trees.get(tree.record.pid) !== tree) return;
    this.trees.delete(tree.record.pid);
    this.recordStore.remove(tree.record.pid);
  }

  close(): void {
    for (const tree of this.trees.values()) tree.close();
  }
}

// `status`: undefined: it was killed here.
function withoutProcess(
  record: HomeRecord,
  pid: number,
  status: number | undefined,
  withGroup: boolean,
): HomeRecord {
  const { pids: processes, unreportedKills = [], killed = [], killedGroups = [] } = record;
  return {
    ...record,
    pids: processes.filter((processPid) => processPid !== pid),
    unreportedKills: [...unreportedKills, pid],
    killed: status === undefined ? [...killed, pid] : killed,
    killedGroups: withGroup ? [...killedGroups, pid] : killedGroups,
  };
}

// By a status of wait(2).
function isSignalExit(status = 0): boolean {
  return (status & 0x7f) !== 0;
}
