// The home node's registry of its migrated process trees. Owns the home records on disk, whose write is the
// commit point of a migration, and the per-tree locks that serialize migrations. Also reacts when a process
// ends or a remote node fails.
//
// A guest is a migrated process on the remote node. A deputy replaces the guest on the home node, and the
// relay is the connection between the two nodes; see remote-tree.ts.
import type { TransferEnd__Output, Outcome__Output, TreeUsage__Output } from '../../../proto';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Location } from '../../../proto';
import {
  firstGenerationOf,
  locate,
  mayCommit,
  previousSourceNode,
  type MigrationPlan,
} from '../protocol/home-record';
import type { RelayBarriers } from '../sandbox/tree-barriers';
import { isSignalExit, RemoteTree, type FailureTimeouts } from './remote-tree';
import { DeferredWrites } from '../../platform/daemon/deferred-writes';
import type { Journal, Logger } from '../../platform/daemon/log';
import { describeStatus } from '../../platform/wire/frames';
import type { NativeSockets } from '../../platform/native/native-sockets';
import { hasCapability } from '../../../proto/capabilities';
import { effectiveSetsFor } from '../../../proto/capability-cgroup';
import type { Peers } from '../../cluster/rpc/peers';
import type { Cgroups } from '../../platform/linux/cgroups';
import { readStat, readStatus } from '../../platform/linux/proc/proc';
import {
  RecordStore,
  type AttributesByPid,
  type HomeRecord,
  type CheckpointRecord,
} from '../../platform/daemon/record-store';

const END_TIMEOUT_MS = 5000;
const DISCARD_TIMEOUT_MS = 5000;
// How long to wait for a deputy's cgroup to empty. On a busy machine, killed processes exit this far apart.
const CGROUP_EMPTY_TIMEOUT_MS = 3000;
const POLL_INTERVAL_MS = 100;

/** The migrated trees whose home is this node, by the PID of the tree's root. */
export class RemoteTrees {
  private readonly recordStore: RecordStore<HomeRecord>;
  private readonly trees = new Map<number, RemoteTree>();
  private readonly deferredWrites = new DeferredWrites<RemoteTree>((tree) => this.writeIfTracked(tree));
  /** The trees whose last deferred write has failed. `check` repeats the write. */
  private readonly unwrittenTrees = new WeakSet<RemoteTree>();
  private readonly lockedPids = new Set<number>();
  /**
   * Set by the drain while this node is being removed from the cluster. No migration or launch to another node
   * may start then. Check the flag and lock the tree without yielding in between.
   */
  isLeavingCluster = false;
  /**
   * The remote launches in progress, by PID. A program can be seen running before its deputy exists, so a
   * migration must wait for the launch.
   */
  readonly remoteExec = new Map<number, Promise<unknown>>();
  /**
   * The checkpoints in progress, by PID. A migration must wait for the checkpoint. These promises never
   * reject.
   */
  readonly activeCheckpoints = new Map<number, Promise<unknown>>();
  /**
   * For each checkpoint in progress, by transfer token: the callback that records the state of the tree's
   * files while the tree is frozen.
   */
  readonly savepointCallbacks = new Map<
    string,
    (
      files: Record<'rewritten' | 'written', readonly string[]> & { readonly inodes: readonly number[] },
      orphanCount: number,
      reopenedPaths: readonly string[],
    ) => Promise<void>
  >();
  /** For each checkpoint in progress, by transfer token: the receiver of the checkpoint's manifest. */
  readonly checkpointManifests = new Map<string, { add(request: TransferEnd__Output): void }>();
  /**
   * Requests an immediate checkpoint of a tree, as when its replay buffers are full. Set by the checkpoint module.
   */
  requestCheckpoint: (pid: number) => void = () => undefined;
  /** Called before the deputies of a lost tree are killed. Must not throw. Set by the checkpoint module. */
  beforeLoss: (tree: RemoteTree, reason: string) => void = () => undefined;
  /** Called after the commit of a launch, migration or restart. Must not throw. Set by the job accounting. */
  onMigrated: (record: HomeRecord) => void = () => undefined;
  /**
   * Called at least once after a tree's root has ended. The first call has the totals of the tree's stays as a
   * guest, if those are known. Set by the job accounting.
   */
  onRootEnded: (record: HomeRecord, usage: TreeUsage__Output | null) => void = () => undefined;
  /** Called with the number of times that a launched program has waited for this node's files. Set by the placement. */
  onRoundTrips: (pid: number, count: number) => void = () => undefined;
  /** Called when processes are first replaced by deputies. Must not throw. Set by the placement. */
  onDeparted: (pids: readonly number[]) => void = () => undefined;
  /**
   * Called when krg has lost processes that never left this node. With `needsDecision`, a job among the processes
   * keeps its checkpoints but does not restart automatically. Must not throw. Set by the checkpoint module.
   */
  onLostAtHome: (
    processes: readonly { pid: number; startTicks: number }[],
    reason: string,
    needsDecision: boolean,
  ) => void = () => undefined;
  /**
   * The trees of which a whole process group was killed. Only one deputy of a group has a sentinel, and that
   * deputy's death is not always the last to be noticed.
   */
  private readonly groupKilledTrees = new WeakSet<RemoteTree>();
  /**
   * Returns whether a process is a job with a checkpoint. Set by the checkpoint module.
   *
   * @param startTicks the start time of the original process or its deputy; by default, of the PID's current holder
   */
  hasJobCheckpoint: (pid: number, startTicks?: number) => boolean = () => false;
  /**
   * Durably notes the new capability record of a process, if the process is a job. Rejects on a disk error. Set by
   * the checkpoint module.
   */
  recordJobSettings: (pid: number, record: string) => Promise<void> = () => Promise.resolve();
  /** Returns the capability record with which a process restarts from a checkpoint. Set by the checkpoint module. */
  recordForRestart: (checkpointDirectory: string, stored: { pid: number; capabilities: string }) => string = (
    _directory,
    { capabilities },
  ) => capabilities;
  /** Returns the barriers for a tree's relay. Set by the root agent. */
  barriersOf: (record: HomeRecord) => RelayBarriers = () => ({});
  /** Sends a guest's signal to the tree's parent, and never rejects. Set by the agent (parent-links.ts). */
  signalParent: (tree: RemoteTree, signal: number) => Promise<void> = () => Promise.resolve();
  /** Makes the tree's file server reject the tree's changes, and never rejects. Set by the root agent. */
  fenceFiles: (record: HomeRecord) => Promise<void> = () => Promise.resolve();
  /** The number of frames dropped because a deputy sent them on behalf of another process. */
  foreignFrames = 0;
  private readonly treesWithFullBuffer = new WeakSet<RemoteTree>();

  /** @param isOriginal returns whether a process of a committed tree has not yet been turned into a deputy */
  constructor(
    stateDirectory: string,
    private readonly sockets: NativeSockets,
    private readonly isOriginal: (pid: number) => boolean,
    private readonly cgroups: Pick<Cgroups, 'isJobCgroupEmpty' | 'pathOf' | 'recordAt'>,
    private readonly peers: Peers,
    private readonly limits: FailureTimeouts,
    private readonly journal: Journal,
    private readonly log: Logger,
    /** Tries to restart a tree whose guest is gone. If the result is false, the deputies are killed. */
    private readonly tryRestart: (tree: RemoteTree, reason: string) => boolean,
  ) {
    // The records are visible to users, so that krgrun can check whether its launch was committed while the
    // agent is down.
    this.recordStore = new RecordStore(join(stateDirectory, 'homes'), 'power', true);
  }

  /** Reads the records of an earlier agent. locate() is accurate only after this call. */
  load(): void {
    for (const record of this.recordStore.readAll()) this.track(record);
  }

  /**
   * Reconnects to the deputies of an earlier agent and to their guests. Also repeats the calls that follow
   * a commit, such as Discard, which the earlier agent may not have sent.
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

  /** Connects to the tree's deputies that did not exist at the previous attempt. */
  async connectLateDeputies(pid: number): Promise<void> {
    await this.trees.get(pid)?.connectDeputies(this.isOriginal);
  }

  /**
   * Connects the deputies to the guest after a commit. The new relay also resumes a target that missed the
   * Resume call.
   */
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

  /** Returns the tree that contains the process with this PID. */
  findByProcess(pid: number): RemoteTree | undefined {
    return this.trees.get(pid) ?? this.all().find(({ record }) => record.pids.includes(pid));
  }

  /** Returns the name of the node that runs the guest of this deputy. */
  nodeNameOf(pid: number): string {
    const tree = this.findByProcess(pid);
    return tree === undefined ? 'another node' : this.peers.name(tree.record.node);
  }

  /** Returns a tree's authoritative location: the last commit, and whether a migration is in progress. */
  locate(pid: number): Required<Location> {
    return locate(this.trees.get(pid)?.record, this.lockedPids.has(pid));
  }

  /** Returns the disk space of a user's suspended trees, which counts against the user's checkpoint quota. */
  suspendedBytesOf(uid: number): number {
    return this.all()
      .filter(({ record: { owner } }) => owner?.kind === 'user' && owner.credentials.uid === uid)
      .reduce((sum, { record }) => sum + (record.suspension?.diskBytes ?? 0), 0);
  }

  /** True if any tree of this home node is migrating. */
  get hasActiveMigration(): boolean {
    return this.lockedPids.size > 0;
  }

  /** Returns the root PIDs of the trees with a migration, launch or checkpoint in progress. */
  listLocked(): number[] {
    return [...this.lockedPids];
  }

  /** Locks the tree for one migration. Returns false if another migration holds the lock. */
  lock(pid: number): boolean {
    if (this.lockedPids.has(pid)) return false;
    this.lockedPids.add(pid);
    return true;
  }

  unlock(pid: number): void {
    this.lockedPids.delete(pid);
  }

  /**
   * The commit point of a migration. After the method returns, the tree belongs on the node in `record`,
   * whichever agent crashes later. If the method throws, nothing was committed. Before a first commit, the
   * caller must have just verified that the original processes still exist.
   *
   * @param attributes the deputies' attributes at the guests' start, by PID. Only a first commit uses the values,
   *   so that `AttributeSync` forwards a change between the dump and the commit.
   */
  commitMigration(
    plan: Pick<MigrationPlan, 'before' | 'source'>,
    record: HomeRecord,
    attributes: AttributesByPid,
  ): RemoteTree {
    const previous = this.trees.get(record.pid)?.record;
    if (!mayCommit(previous, plan))
      throw new Error(`the record of ${record.pid} changed during the migration`);
    const tree = this.commit({
      ...record,
      startTicks: previous?.startTicks ?? readStartTicks(record),
      attributes: previous?.attributes ?? attributes,
    });
    if (record.suspension === undefined) this.onMigrated(tree.record);
    if (previous !== undefined) return tree;
    this.onDeparted(record.pids);
    return tree;
  }

  /** Writes a tree's record to disk and updates the copy in memory. */
  commit(record: HomeRecord): RemoteTree {
    this.recordStore.write(record.pid, record);
    const tree = this.trees.get(record.pid);
    if (tree === undefined) return this.track(record);
    tree.record = record;
    return tree;
  }

  /**
   * Like `commit`, but the write may happen later, and a failed write is logged and repeated. Use for changes that
   * a restarted agent discovers again, and whose number a user or a remote node chooses.
   */
  update(tree: RemoteTree, record: HomeRecord): void {
    tree.record = record;
    this.deferredWrites.add(tree);
  }

  /** Completes the writes that `update` has deferred. Call before the agent exits. */
  flushRecords(): void {
    this.deferredWrites.flush();
  }

  private writeIfTracked(tree: RemoteTree): void {
    const { pid } = tree.record;
    try {
      if (this.trees.get(pid) === tree) this.recordStore.write(pid, tree.record);
      this.unwrittenTrees.delete(tree);
    } catch (error) {
      if (!this.unwrittenTrees.has(tree))
        this.log.error({ pid, error: String(error) }, "cannot write the tree's record");
      this.unwrittenTrees.add(tree);
    }
  }

  /**
   * Prepares for a checkpoint: the tree's deputies keep all stream data from now on, for replay after a
   * restart.
   */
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
   * Records the outcome of a checkpoint. After a success, the tree can restart from `checkpoint`.
   *
   * After a failure (`checkpoint` is undefined), the previous checkpoint remains valid, unless the replay
   * buffers are full. The previous checkpoint is then dropped, so that the program does not wait for a
   * checkpoint that cannot be taken. If the node is unreachable, a failure changes nothing, because the
   * program is not running there anyway.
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

  /**
   * Disconnects these trees after their node was declared dead. Their current generations are recorded as
   * fenced and are never reconnected, even if the node returns a moment later.
   */
  abandonNode(trees: readonly RemoteTree[]): void {
    for (const tree of trees) {
      this.commit({ ...tree.record, fencedGeneration: tree.record.generation });
      tree.abandonNode();
    }
  }

  /**
   * Returns the other trees that may still run and that use the tree's file server. The server must not be
   * fenced while there are any. A job has such neighbors only if it gained SURVIVE on the remote node.
   */
  neighborsOf(tree: RemoteTree): RemoteTree[] {
    const { fileServer } = tree.record;
    if (fileServer === undefined) return [];
    return this.all().filter(
      (other) => other !== tree && other.record.fileServer === fileServer && other.mayBeRunning,
    );
  }

  // A connected neighbor shows that the node is alive and has killed the job, so that no fence is needed.
  private waitsForNeighbors(tree: RemoteTree): boolean {
    const neighbors = tree.isJob ? this.neighborsOf(tree) : [];
    if (neighbors.length === 0 || neighbors.some(({ isJoined }) => isJoined)) return false;
    const pids = neighbors.map(({ record }) => record.pid).join(', ');
    tree.problem = `${this.peers.name(tree.record.node)} is not responding: the job shares a sandbox with ${pids}, and restarts once those processes are killed or lost`;
    return true;
  }

  /**
   * Gives up the trees on a node that was removed from the cluster. Their generations are fenced, so they are
   * never looked for on the next holder of the node's ID. A tree with a lease may still be running, and
   * therefore restarts only after `check` finds that the lease has expired.
   */
  onNodeRemoved(node: number): void {
    const trees = this.all().filter(({ record }) => record.node === node);
    this.abandonNode(trees);
    for (const tree of trees) {
      tree.markDisconnected();
      if (!tree.isLeased) this.onGuestGone(tree, 'the node was removed from the cluster');
    }
  }

  /** Returns the node that runs a tree, or undefined if the tree is unknown or its generation is fenced. */
  liveNodeOf(pid: number): number | undefined {
    const record = this.trees.get(pid)?.record;
    return record?.fencedGeneration === record?.generation ? undefined : record?.node;
  }

  private track(record: HomeRecord): RemoteTree {
    const tree = new RemoteTree(record, this.sockets, this.peers, this.limits, this.log);
    tree.barriers = () => this.barriersOf(tree.record);
    tree.hasJobCheckpoint = () =>
      tree.record.pids.some((pid) => this.hasJobCheckpoint(pid, tree.record.startTicks?.[pid]));
    tree.holdsOutput = () => this.holdsOutput(tree);
    this.trees.set(record.pid, tree);
    tree.signalParent = (signal) => this.signalParent(tree, signal);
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
    // Only the first report is logged, because a deputy can repeat its report at will.
    tree.once('fileError', ({ pid, fd, direction }, error) =>
      this.journal.add(
        'error',
        `${pid} (${record.comm}) has incomplete ${direction === 'in' ? 'input' : 'output'}: the relayed file behind descriptor ${fd} failed with ${error}`,
      ),
    );
    tree.on('full', () => void this.checkpointWhenBufferFull(tree));
    tree.on('killed', (reason) => {
      const { generation, node, kills } = tree.record;
      this.commit({ ...tree.record, kills: { count: (kills?.count ?? 0) + 1, generation, node, reason } });
    });
    tree.on('gone', (reason) => this.onGuestGone(tree, reason));
    tree.on('leased', () => this.commit({ ...tree.record, leasedGeneration: tree.record.generation }));
    return tree;
  }

  // Waits for a checkpoint in progress, which may already free the buffer. No checkpoint is possible while
  // the relay is down. A deputy can repeat its report at will, so only one call per tree waits.
  private async checkpointWhenBufferFull(tree: RemoteTree): Promise<void> {
    if (this.treesWithFullBuffer.has(tree)) return;
    this.treesWithFullBuffer.add(tree);
    try {
      await this.activeCheckpoints.get(tree.record.pid);
    } finally {
      this.treesWithFullBuffer.delete(tree);
    }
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
    if (withGroup) this.groupKilledTrees.add(tree);
    const remaining = withoutProcess(record, pid, status, withGroup);
    this.update(tree, remaining);
    if (pid === record.pid && record.suspension !== undefined) this.endSuspended(tree);
    await this.reportExits(tree);
    // The last deputy may be a child's, which gets status 0 once the root's death has ended its guest.
    if ((pid === record.pid || remaining.pids.length === 0) && this.hasEndedBySignal(tree, status))
      await this.endCgroupDescendants(tree, pid);
  }

  // `status` is undefined for a deputy that was killed.
  private hasEndedBySignal(tree: RemoteTree, status: number | undefined): boolean {
    return status === undefined ? this.groupKilledTrees.has(tree) : isSignalExit(status);
  }

  // The images cannot be restored without the root process, so the root's death ends the whole tree.
  private endSuspended(tree: RemoteTree): void {
    for (const pid of tree.record.pids) killDeputy(tree, pid);
  }

  // Stopping a service, a session or a batch job kills everything in its cgroup. If all deputies end and
  // the deputy's cgroup becomes empty, this method also kills the descendants on other nodes. Only the processes
  // of the deputy's user are killed, because that user could have triggered the cleanup.
  private async endCgroupDescendants(tree: RemoteTree, processPid: number): Promise<void> {
    const { cgroup, user } = tree.deputyCgroups.get(processPid) ?? {};
    if (cgroup === undefined) return;
    for (
      const deadlineMs = performance.now() + CGROUP_EMPTY_TIMEOUT_MS;
      tree.record.pids.length > 0 || !this.cgroups.isJobCgroupEmpty(cgroup);
      await pause(POLL_INTERVAL_MS)
    )
      if (performance.now() > deadlineMs) return;
    const { visited, pid, generation } = tree.record;
    const firstGeneration = firstGenerationOf(generation, visited);
    const request = {
      tree: { pid, generation },
      pid: processPid,
      group: true,
      job: true,
      user,
      firstGeneration,
    };
    const deadlineMs = performance.now() + this.limits.remote_timeout_s * 1000;
    const notifyNode = async (node: number): Promise<void> => {
      while (
        !(await this.peers.call(node, 'Terminate', request, END_TIMEOUT_MS)).ok &&
        performance.now() < deadlineMs
      )
        await pause(END_TIMEOUT_MS);
    };
    // Include the tree's previous nodes, where processes that the tree started may still run.
    await Promise.allSettled([...new Set(visited)].map(notifyNode));
  }

  // Reports ended deputies to the remote node. An unreachable node is notified later. After the last deputy
  // has ended, the record is removed, and a remote node that missed the report kills the whole tree when it
  // next queries this node. The parent has seen the kill long before, and may have run the command again, so the
  // file changes that the tree requests in the meantime are rejected.
  //
  // Concurrent callers share one loop, because only the reply to the first request has the tree's totals, and a
  // later reply could arrive first.
  private reportExits(tree: RemoteTree): Promise<void> {
    if (!tree.isReportingExits) tree.exitReports = this.sendExits(tree);
    return tree.exitReports;
  }

  private async sendExits(tree: RemoteTree): Promise<void> {
    const isAnswered = new Map<number, boolean>();
    const findNext = (): number | undefined => killsToReport(tree.record).find((pid) => !isAnswered.has(pid));
    tree.isReportingExits = true;
    try {
      for (let next = findNext(); next !== undefined; next = findNext())
        isAnswered.set(next, await this.sendExit(tree, next));
    } finally {
      tree.isReportingExits = false;
    }
    const { pid, pids, killed = [] } = tree.record;
    if (pids.length > 0) return;
    if (isAnswered.get(pid) === false && killed.includes(pid)) await this.fenceFiles(tree.record);
    this.forget(tree);
  }

  // Returns false if the remote node did not answer.
  private async sendExit(tree: RemoteTree, processPid: number): Promise<boolean> {
    const { node, pid, pids, generation, killedGroups } = tree.record;
    const request = {
      tree: { pid, generation },
      pid: processPid,
      group: killedGroups?.includes(processPid) === true,
      hasDeputies: pids.length > 0,
    };
    const reply = await this.peers.call(node, 'Terminate', request, END_TIMEOUT_MS);
    if (!reply.ok) return false;
    const { record } = tree;
    if (processPid === pid) this.publishTotals(record, reply.value);
    // During a migration, the source may have killed the process after the dump, so `check` repeats the report.
    if (record.generation === generation && !this.lockedPids.has(pid))
      this.update(tree, {
        ...record,
        unreportedKills: record.unreportedKills?.filter((other) => other !== processPid) ?? [],
      });
    return true;
  }

  private publishTotals(record: HomeRecord, { usage, fileRoundTrips }: Outcome__Output): void {
    this.onRootEnded(record, usage);
    // The count of a migrated tree covers only a part of the run.
    if (fileRoundTrips !== null && record.nmigs === 0) this.onRoundTrips(record.pid, fileRoundTrips.count);
  }

  /**
   * Periodic maintenance: declares silent nodes dead, connects to late deputies, and reports pending exits to
   * nodes that are reachable again. Waits for no reply, because one node must not delay the checks of other trees.
   */
  check(nowMs: number): void {
    for (const tree of this.all()) {
      if (this.unwrittenTrees.has(tree)) this.deferredWrites.add(tree);
      tree.checkNodeFailure(nowMs);
      void tree.connectDeputies(this.isOriginal); // finds deputies that appeared since the last attempt
      if (tree.isJoined && (tree.record.unreportedKills?.length ?? 0) > 0) this.repeatExitReports(tree);
    }
  }

  private repeatExitReports(tree: RemoteTree): void {
    if (tree.isReportingExits) return;
    void this.reportExits(tree).catch((error: unknown) =>
      this.log.error({ pid: tree.record.pid, error: String(error) }, 'cannot report exits'),
    );
  }

  // The previous node may still hold a frozen copy, if the earlier agent died before sending Discard.
  private async resendDiscard({ pid, generation, node, visited }: HomeRecord): Promise<void> {
    const source = previousSourceNode(node, visited);
    if (source === undefined) return;
    await this.peers.call(source, 'Discard', { pid, generation: generation - 1 }, DISCARD_TIMEOUT_MS);
  }

  // Handles the loss of a guest. Unless the tree can be restarted, the deputies are killed with SIGKILL.
  private onGuestGone(tree: RemoteTree, reason: string): void {
    tree.gone = { generation: tree.record.generation, reason };
    if (tree.isLost || this.waitsForNeighbors(tree) || this.tryRestart(tree, reason)) return;
    tree.isLost = true;
    if (tree.record.pids.length > 0)
      this.journal.add(
        'error',
        `${tree.record.pid} (${tree.record.comm}) was lost on ${this.peers.name(tree.record.node)}: ${reason}`,
      );
    this.beforeLoss(tree, reason);
    tree.dismissStreamHolders();
    for (const pid of tree.record.pids) {
      killDeputy(tree, pid);
      tree.endUnlinked(pid);
    }
    if (tree.record.pids.length === 0) this.forget(tree);
  }

  private forget(tree: RemoteTree): void {
    tree.close();
    if (this.trees.get(tree.record.pid) !== tree) return;
    this.trees.delete(tree.record.pid);
    this.onRootEnded(tree.record, null);
    this.recordStore.remove(tree.record.pid);
  }

  close(): void {
    for (const tree of this.trees.values()) tree.close();
  }
}

/** Kills a deputy, unless its user has made it execute a setuid program, which that user could not kill. */
function killDeputy(tree: RemoteTree, pid: number): void {
  const { owner } = tree.record;
  const outerPid = tree.outerPid(pid);
  if (owner?.kind === 'user' && readStatus(outerPid)?.uid !== owner.credentials.uid) return;
  try {
    process.kill(outerPid, 'SIGKILL');
  } catch {
    // The deputy has already exited.
  }
}

// A process of a suspended tree is killed when the tree has resumed.
function killsToReport({ suspension, unreportedKills = [] }: HomeRecord): readonly number[] {
  return suspension === undefined ? unreportedKills : [];
}

function readStartTicks({ pids, outerPids }: HomeRecord): Record<number, number> {
  return Object.fromEntries(pids.map((pid) => [pid, readStat(outerPids?.[pid] ?? pid)?.startTicks ?? -1]));
}

// An undefined `status` means that the deputy was killed on this node.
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
