// One attempt to migrate a process tree, using two-phase commit. Runs on the home node (where the tree
// started), which calls the source and the target and commits by writing its record of the tree's location.
// See docs/design/migration-protocol.md for the sequence diagram.
import type {
  DumpReply__Output,
  MigrateRequest__Output,
  PrepareReply__Output,
  TreeDescription__Output,
} from '../../../proto';
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import { userOf, ownerOf } from '../../../proto/owner';
import { sourceCleanupKind, type MigrationPlan } from '../protocol/home-record';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { unwrapReply } from '../../cluster/rpc/peer-client';
import type { HomeRecord, NodeLocalResources, FileServerSavepoint } from '../../platform/daemon/record-store';
import { msBefore, StepTimer } from '../../platform/daemon/step-timer';
import { yieldToSend } from '../../platform/daemon/ticker';
import { mappedFileLockerReason } from '../preflight/shared-resources';
import { checkUserRestrictions } from '../preflight/node-affinity';
import type { RemoteTree } from '../trees/remote-tree';
import { hasOptedIn, taintAfterPlacement, userSettingsOf, withHomeSettings } from '../trees/taint';
import { isUserListedNow } from '../../platform/linux/account-names';
import type { AgentContext } from '../../context';
import type { MigrationResult } from '../trees/migration-metrics';
import type { BorrowedServer } from '../sandbox/file-servers';
import { assertTargetServices, awaitCurrentFiles, prepareTarget } from './prepare-target';
import type { MigrationSource } from './migration-source';
import { buildCommitRecord } from './commit-record';
import { sendResume } from './send-resume';
import { assertTreeOwner } from '../../platform/native/may-signal';

type Dependencies = Pick<
  AgentContext,
  | 'config'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'homeLocks'
  | 'homeSockets'
  | 'log'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const RPC_TIMEOUT_MS = 5_000;
// In copy mode, the wait includes the transfer of all of the tree's memory.
const AWAIT_PAUSED_TIMEOUT_MS = 420_000;
// If the target's report that the tree is paused is at least this old, the home node asks again before the
// commit. The extra RPC takes about this long.
const PAUSED_RECHECK_AFTER_MS = 5;

/** Access to the frozen original processes of a tree that leaves its home node for the first time. */
export interface FrozenOriginals {
  /** Returns the PID of a process of the tree that was killed while frozen, if any. */
  findKilledProcess(pid: number): number | undefined;
  /**
   * After the commit, replaces each original with a deputy, the relay that keeps the PID on the home node.
   * Resolves with false if some replacements failed; those are retried later.
   */
  becomeDeputies(pid: number): Promise<boolean>;
}

/** The steps of one migration attempt and their rollback. Start reading at `run`. */
export class TreeMigration {
  private readonly startMs = performance.now();
  private readonly stepTimer: StepTimer;
  private readonly pid: number;
  /** A `performance.now()` timestamp. */
  private frozenAtMs = 0;
  private resumedAtMs = 0;
  private note = '';
  private fileServer: BorrowedServer | undefined;
  private savepoints: readonly FileServerSavepoint[] = [];
  private readonly nodeOptions: NodeLocalResources;

  /** @param previousRecord the tree's home record, or undefined if the tree has not migrated before */
  constructor(
    private readonly agent: Dependencies,
    private readonly originals: FrozenOriginals,
    private readonly plan: MigrationPlan,
    private readonly source: MigrationSource,
    private readonly target: ClusterNode,
    private readonly previousRecord: HomeRecord | undefined,
    private readonly request: NodeLocalResources &
      Pick<MigrateRequest__Output, 'actor' | 'limitRunnable' | 'mode'>,
  ) {
    this.stepTimer = new StepTimer(agent.peers.self.id);
    this.pid = plan.before.pid;
    const { nodeFiles = false, nodeNetwork = false } = previousRecord ?? request;
    this.nodeOptions = { nodeFiles, nodeNetwork };
  }

  /**
   * Performs the migration, and resolves when the tree runs on the target. Any failure before the commit is
   * rolled back. No failure after the commit can fail the migration.
   *
   * @returns the downtime and the total duration in milliseconds, and the duration of each step
   * @throws the reason why the tree stays on the source, usually a `RefusalError`
   */
  async run(): Promise<MigrationResult> {
    // Nothing is frozen yet, but Thaw also cancels the source's preparations for the dump.
    let rollBack = (): Promise<void> => this.source.thaw();
    let dumped: DumpReply__Output, remoteTree: RemoteTree;
    try {
      const description = await this.describe();
      const prepared = await this.prepare(description);
      // Set before the dump, because the source may freeze the tree even if its reply never arrives.
      rollBack = () => this.abortAndThaw();
      assertTargetServices(this.target, description, prepared);
      dumped = await this.dump(prepared);
      const [pausedAtMs] = await Promise.all([this.awaitPaused(), this.awaitCurrentFiles(description)]);
      // The tree runs nowhere at this point, so all file changes after the savepoint come from the target.
      if (this.previousRecord?.checkpoint?.survives === true)
        this.savepoints = await this.agent.fileServers.setSavepoint(this.fileServer?.number, this.pid);
      await this.assertNoSharedMappedFile();
      if (performance.now() - pausedAtMs >= PAUSED_RECHECK_AFTER_MS) await this.assertStillPaused();
      this.assertStillAliveAtHome();
      this.assertUserRestrictions(dumped); // The user may have changed the home record since the dump.
      this.assertStillOptedIn(dumped, description);
      remoteTree = this.commit(dumped, description);
      this.agent.homeLocks.settle(this.pid, true);
    } catch (error) {
      this.agent.homeLocks.settle(this.pid, false);
      await this.settleSockets(this.previousRecord?.fileServer);
      await rollBack().catch((rollbackError: unknown) =>
        this.logError(rollbackError, 'migration rollback failed'),
      );
      // Settle again, because the source may have kept handing over sockets until the rollback.
      await this.settleSockets(this.previousRecord?.fileServer);
      throw error;
    } finally {
      this.fileServer?.release();
    }
    await this.settleSockets(this.fileServer?.number);
    await this.releaseHomeLocks(dumped);
    await this.finish(remoteTree).catch((error: unknown) => this.logError(error, 'post-commit step failed'));
    const { mode, modeReason, steps } = dumped;
    return {
      node: this.target.id,
      downtimeMs: this.resumedAtMs - this.frozenAtMs - msBefore('freeze', steps),
      totalMs: performance.now() - this.startMs,
      note: this.note,
      steps: this.stepTimer.steps,
      mode,
      modeReason,
    };
  }

  private async describe(): Promise<TreeDescription__Output> {
    // The home record alone decides for a tainted tree, so the source need not be asked.
    this.assertUserRestrictions({ processes: [] });
    const description = await this.source.describe();
    this.stepTimer.end('describe', this.source.node);
    assertTreeOwner(this.request.actor, this.pid, userOf(description));
    await this.agent.failpoints.trigger('home-described');
    this.assertUserRestrictions(description);
    const taint = this.record?.taint;
    return taint === undefined
      ? description
      : withHomeSettings({ ...description, tree: this.plan.before, sandbox: null }, taint);
  }

  // Prepares the target, while the source prepares for the dump. The reply contains the endpoint at which the
  // target listens for images and memory.
  private async prepare(description: TreeDescription__Output): Promise<PrepareReply__Output> {
    const request = {
      description,
      generation: this.plan.after.generation,
      nmigs: (this.previousRecord?.nmigs ?? 0) + 1,
      limitRunnable: this.request.limitRunnable,
      source: this.source.node,
    };
    const subject = {
      pid: this.pid,
      user: userOf(description),
      ...this.nodeOptions,
      taint: this.record?.taint,
    };
    const preparing = prepareTarget(this.agent, this.target, subject, request);
    this.source.expectDump();
    const { reply, files: fileServer } = await preparing;
    this.fileServer = fileServer;
    this.stepTimer.end('prepare', this.target.id);
    await this.agent.failpoints.trigger('home-prepared');
    return reply;
  }

  // Tells the network proxies which proxy now owns the tree's sockets. `server` is the number of that proxy's
  // homefs server; 0 means no proxy, because the tree runs on the home node. If the notification fails, the
  // agent repeats the notification at its next start.
  private settleSockets(server = 0): Promise<void> {
    return this.agent.homeSockets
      .settle(this.pid, server)
      .catch((error: unknown) => this.logError(error, 'cannot finalize the socket handover'));
  }

  // If the tree has returned home, releases the file locks that the homefs server held for the tree while the
  // tree was remote. A tainted tree has a server even at home, and its locks have passed to that server.
  private async releaseHomeLocks({ processes }: DumpReply__Output): Promise<void> {
    const { homeLocks, peers } = this.agent;
    const usesOwnFiles = this.target.id === peers.self.id && this.fileServer === undefined;
    if (this.previousRecord?.fileServer === undefined || !usesOwnFiles) return;
    const pids = processes.map(({ pid }) => pid);
    await homeLocks
      .release(this.previousRecord.fileServer, pids)
      .catch((error: unknown) => this.logError(error, 'cannot release the file locks'));
  }

  // Freezes and dumps the tree. The reply describes the frozen tree, and supersedes the earlier description.
  private async dump(prepared: PrepareReply__Output): Promise<DumpReply__Output> {
    const { failpoints, remoteTrees } = this.agent;
    this.frozenAtMs = performance.now();
    remoteTrees.get(this.pid)?.suspend();
    const dumped = await this.source.dump(this.target.id, prepared, this.request.mode);
    this.stepTimer.addRemoteSteps(dumped.steps);
    await failpoints.trigger('home-dumped');
    this.assertUserRestrictions(dumped); // The tree's allowed nodes may have changed since Describe.
    return dumped;
  }

  // Waits for the target's vote: the tree is restored and paused. Resolves with the time at which the vote
  // arrived.
  private async awaitPaused(): Promise<number> {
    const { peers, failpoints } = this.agent;
    const pausedReply = unwrapReply(
      await peers.call(this.target.id, 'AwaitPaused', this.plan.after, AWAIT_PAUSED_TIMEOUT_MS),
    );
    const pausedAtMs = performance.now();
    this.stepTimer.addRemoteSteps(pausedReply.steps);
    await failpoints.trigger('home-restored');
    return pausedAtMs;
  }

  private awaitCurrentFiles(description: TreeDescription__Output): Promise<void> {
    const subject = { filesHome: this.filesHome(description), uid: description.user?.uid ?? 0 };
    return awaitCurrentFiles(this.agent, this.target, this.fileServer, subject);
  }

  // The first description is this node's own, so no other node can choose whom the relay waits for.
  private filesHome({ sandbox }: TreeDescription__Output): number | undefined {
    if (this.previousRecord !== undefined) return this.previousRecord.filesHome;
    return this.nodeOptions.nodeFiles ? undefined : sandbox?.home;
  }

  // Confirms the target's vote just before the commit. The shim or CRIU that holds the paused tree can die at
  // any moment, and a commit would then lose the tree.
  private async assertStillPaused(): Promise<void> {
    unwrapReply(await this.agent.peers.call(this.target.id, 'StillPaused', this.plan.after, RPC_TIMEOUT_MS));
    this.stepTimer.end('recheck', this.target.id);
  }

  // Aborts the migration if a process was killed on the home node in the meantime. The parent has seen the
  // process die, so the process must not continue on another node.
  private assertStillAliveAtHome(): void {
    const { pid } = this;
    const hasDeputy = this.agent.remoteTrees.get(pid)?.record.pids.includes(pid) === true;
    const killed =
      this.previousRecord === undefined ? this.originals.findKilledProcess(pid) : hasDeputy ? undefined : pid;
    if (killed !== undefined) throw new RefusalError(refusal('killed-during-migration', { pid: killed }));
  }

  // A process that has locked one of the tree's mapped files since the preflight keeps the tree at home.
  private async assertNoSharedMappedFile(): Promise<void> {
    const { table, homeLocks } = this.agent;
    const root = table.byPid(this.pid);
    const reason =
      root && (await mappedFileLockerReason(table.treeOf(root), homeLocks.mappedFilesOf(this.pid)));
    if (root !== undefined && reason !== undefined)
      throw new RefusalError(cannotMigrate(root.pid, root.stat.comm, reason));
  }

  private commit(dumped: DumpReply__Output, description: TreeDescription__Output): RemoteTree {
    const { streams } = this.source;
    const fileServer = { fileServer: this.fileServer?.number, savepoints: this.savepoints };
    const { limits = null, ppid = 0 } = this.previousRecord ?? {};
    const tree = this.agent.peers.isTrusted(this.source.node) ? dumped : { ...dumped, limits, ppid };
    const record = buildCommitRecord(
      this.agent,
      this.plan,
      tree,
      this.previousRecord,
      this.nodeOptions,
      fileServer,
      streams,
    );
    const taint = taintAfterPlacement(this.record?.taint, this.target, dumped.processes, this.fileServer);
    const privileges = { owner: ownerOf(description), hardLimits: description.hardLimits };
    const remoteTree = this.agent.remoteTrees.commitMigration(this.plan, {
      ...record,
      ...privileges,
      filesHome: this.filesHome(description),
      ...(taint === undefined ? {} : { taint }),
    });
    this.stepTimer.end('commit');
    return remoteTree;
  }

  // Runs the steps after the commit. These messages are best effort: a node that misses a message polls the
  // home node.
  private async finish(remoteTree: RemoteTree): Promise<void> {
    this.resumedAtMs = performance.now();
    try {
      await this.agent.failpoints.trigger('home-committed');
      await this.resumeTargetAndEndSource();
      await this.agent.failpoints.trigger('home-done');
    } finally {
      await this.agent.remoteTrees.join(remoteTree);
      this.stepTimer.end('relay');
    }
  }

  // Resumes the tree on the target, and concurrently ends the source's copy.
  private async resumeTargetAndEndSource(): Promise<void> {
    const startMs = performance.now();
    const elapsedMs = (): number => performance.now() - startMs;
    const [{ isAcknowledged, resumeMs }, endMs] = await Promise.all([
      sendResume(this.agent, this.target, this.plan.after).then((isAcknowledged) => ({
        isAcknowledged,
        resumeMs: elapsedMs(),
      })),
      yieldToSend()
        .then(() => (this.previousRecord === undefined ? this.becomeDeputies() : this.source.discard()))
        .then(elapsedMs),
    ]);
    this.resumedAtMs = startMs + resumeMs;
    this.stepTimer.endConcurrent(
      { name: 'resume', node: this.target.id, ms: resumeMs },
      { name: sourceCleanupKind(this.plan), node: this.source.node, ms: endMs },
    );
    if (!isAcknowledged) this.note = `${this.target.name} has not confirmed the resume yet`;
  }

  private async becomeDeputies(): Promise<void> {
    await this.originals.becomeDeputies(this.pid);
  }

  // Rolls back on both nodes. A node that is unreachable later queries the home node and reaches the same
  // result. Abort must finish before Thaw, because a restore in progress could still bind the paths of the
  // tree's Unix sockets.
  private async abortAndThaw(): Promise<void> {
    const { peers, remoteTrees } = this.agent;
    await peers.call(this.target.id, 'Abort', this.plan.after, RPC_TIMEOUT_MS);
    await this.source.thaw();
    remoteTrees.get(this.pid)?.resume();
  }

  // The current home record. Unlike `previousRecord`, it has the changes made during this migration.
  private get record(): HomeRecord | undefined {
    return this.agent.remoteTrees.get(this.pid)?.record ?? this.previousRecord;
  }

  private assertUserRestrictions(tree: Pick<TreeDescription__Output, 'processes'>): void {
    const refusal = checkUserRestrictions(this.record, tree, this.target, (node) =>
      this.agent.peers.name(node),
    );
    if (refusal !== undefined) throw new RefusalError(refusal);
  }

  // The user or the administrator may have ended the opt-in while an untrusted target delayed the migration.
  private assertStillOptedIn({ processes }: DumpReply__Output, { user }: TreeDescription__Output): void {
    const { config, peers } = this.agent;
    if (this.target.isUntrusted !== true || this.target.id === peers.self.id) return;
    const { choice } = this.record?.taint ?? userSettingsOf(processes);
    if (!hasOptedIn(choice, user !== null && isUserListedNow(config.untrusted.users, user.uid)))
      throw new RefusalError(refusal('untrusted-needs-opt-in', { node: this.target.name, pid: this.pid }));
  }

  private logError(error: unknown, description: string): void {
    this.agent.log.error({ pid: this.pid, error: String(error) }, description);
  }
}
