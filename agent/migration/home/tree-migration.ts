// One attempt to move a unit, as its home makes it: asks source and target, and writes the record that commits
// it. docs/architecture.md has the picture.
import type {
  DumpReply__Output,
  MigrateRequest__Output,
  PrepareReply__Output,
  TreeDescription__Output,
} from '../../../proto';
import { refusal, RefusalError } from '../../../proto/errors';
import { sourceCleanupKind, type MigrationPlan } from '../protocol/home-record';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { unwrapReply } from '../../cluster/rpc/peer-client';
import type { HomeRecord, NodeLocalResources, FileServerSavepoint } from '../../platform/daemon/record-store';
import { msBefore, StepTimer } from '../../platform/daemon/step-timer';
import { yieldToSend } from '../../platform/daemon/ticker';
import { findDatabaseSharer, sharedDatabaseError } from '../preflight/databases';
import { checkAffinity } from '../preflight/node-affinity';
import type { RemoteTree } from '../trees/remote-tree';
import type { AgentContext } from '../../context';
import type { MigrationResult } from '../trees/migration-metrics';
import type { BorrowedServer } from '../sandbox/file-servers';
import { assertTargetServices, prepareTarget } from './prepare-target';
import type { MigrationSource } from './migration-source';
import { buildCommitRecord } from './commit-record';
import { sendResume } from './send-resume';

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
const AWAIT_PAUSED_TIMEOUT_MS = 420_000; // with all memory of a unit that is held until it is across
const PAUSED_RECHECK_AFTER_MS = 5; // asking once more takes about as long

/** The frozen originals of a unit that leaves its home for the first time. */
export interface FrozenOriginals {
  /** The member that was killed while it was frozen, if any. */
  findKilledProcess(pid: number): number | undefined;
  /** After the commit. False: not all did, which is tried again. */
  becomeDeputies(pid: number): Promise<boolean>;
}

export class TreeMigration {
  private readonly stepTimer: StepTimer;
  private readonly pid: number;
  /** On performance.now()'s clock. */
  private frozenAtMs = 0;
  private resumedAtMs = 0;
  private note = '';
  private fileServer: BorrowedServer | undefined;
  private savepoints: readonly FileServerSavepoint[] = [];
  private readonly nodeOptions: NodeLocalResources;

  /** `old`: the home's record of the unit, if it is away. */
  constructor(
    private readonly agent: Dependencies,
    private readonly originals: FrozenOriginals,
    private readonly plan: MigrationPlan,
    private readonly source: MigrationSource,
    private readonly target: ClusterNode,
    private readonly previousRecord: HomeRecord | undefined,
    private readonly request: NodeLocalResources & Pick<MigrateRequest__Output, 'limitRunnable' | 'mode'>,
  ) {
    this.stepTimer = new StepTimer(agent.peers.self.id);
    this.pid = plan.before.pid;
    const { nodeFiles = false, nodeNetwork = false } = previousRecord ?? request;
    this.nodeOptions = { nodeFiles, nodeNetwork };
  }

  /**
   * Resolves when the unit runs on the target; rejects with why it stays where it is. What fails before the
   * commit is undone, and nothing after the commit can fail the move.
   */
  async run(): Promise<MigrationResult> {
    const startMs = performance.now();
    let rollBack = (): Promise<void> => this.source.thaw(); // nothing is frozen yet, but the source makes itself ready
    let dumped: DumpReply__Output, remoteTree: RemoteTree;
    try {
      const description = await this.describe();
      const prepared = await this.prepare(description);
      rollBack = () => this.abortAndThaw(); // also when no answer comes: the source may have frozen it
      assertTargetServices(this.target, description, prepared);
      dumped = await this.dump(prepared);
      const pausedAtMs = await this.awaitPaused();
      // now it runs nowhere: what comes later it does there
      if (this.previousRecord?.checkpoint?.survives === true)
        this.savepoints = await this.agent.fileServers.setSavepoint(this.fileServer?.number, this.pid);
      if (performance.now() - pausedAtMs >= PAUSED_RECHECK_AFTER_MS) await this.assertStillPaused();
      this.assertStillAliveAtHome();
      remoteTree = this.commit(dumped);
      this.agent.homeLocks.settle(this.pid, true);
    } catch (error) {
      this.agent.homeLocks.settle(this.pid, false);
      await this.settleSockets(this.previousRecord?.fileServer);
      await rollBack().catch((rollbackError: unknown) =>
        this.logError(rollbackError, 'migration rollback failed'),
      );
      await this.settleSockets(this.previousRecord?.fileServer); // the source may have gone on until then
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
      totalMs: performance.now() - startMs,
      note: this.note,
      steps: this.stepTimer.steps,
      mode,
      modeReason,
    };
  }

  private async describe(): Promise<TreeDescription__Output> {
    const description = await this.source.describe();
    this.stepTimer.end('describe', this.source.node);
    await this.agent.failpoints.trigger('home-described');
    this.assertAffinity(description);
    return description;
  }

  // Resolves with where the target waits for images and memory. The source gets ready meanwhile.
  private async prepare(description: TreeDescription__Output): Promise<PrepareReply__Output> {
    const request = {
      description,
      generation: this.plan.after.generation,
      nmigs: (this.previousRecord?.nmigs ?? 0) + 1,
      limitRunnable: this.request.limitRunnable,
      source: this.source.node,
    };
    const subject = { pid: this.pid, user: description.user, ...this.nodeOptions };
    const preparing = prepareTarget(this.agent, this.target, subject, request);
    this.source.expectDump();
    const { reply, files: fileServer } = await preparing;
    this.fileServer = fileServer;
    this.stepTimer.end('prepare', this.target.id);
    await this.agent.failpoints.trigger('home-prepared');
    return reply;
  }

  // Where it cannot be said now, it is when the agent starts anew.
  private settleSockets(server = 0): Promise<void> {
    return this.agent.homeSockets
      .settle(this.pid, server)
      .catch((error: unknown) => this.logError(error, 'cannot finalize the socket handover'));
  }

  // Those that its home kept for it while it was away.
  private async releaseHomeLocks({ processes }: DumpReply__Output): Promise<void> {
    const { homeLocks, peers } = this.agent;
    if (this.previousRecord?.fileServer === undefined || this.target.id !== peers.self.id) return;
    const pids = processes.map(({ pid }) => pid);
    await homeLocks
      .release(this.previousRecord.fileServer, pids)
      .catch((error: unknown) => this.logError(error, 'cannot release the file locks'));
  }

  // Resolves with the unit as it was found when it was frozen: only that counts.
  private async dump(prepared: PrepareReply__Output): Promise<DumpReply__Output> {
    const { failpoints, remoteTrees } = this.agent;
    this.frozenAtMs = performance.now();
    remoteTrees.get(this.pid)?.suspend();
    const dumped = await this.source.dump(this.target.id, prepared, this.request.mode);
    this.stepTimer.addRemoteSteps(dumped.steps);
    await failpoints.trigger('home-dumped');
    this.assertAffinity(dumped); // its node sets may have changed since it was described
    return dumped;
  }

  // Resolves with when the target said that it holds the unit.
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

  // What holds the unit may die at any moment, and after the commit the unit would be lost.
  private async assertStillPaused(): Promise<void> {
    unwrapReply(await this.agent.peers.call(this.target.id, 'StillPaused', this.plan.after, RPC_TIMEOUT_MS));
    this.stepTimer.end('recheck', this.target.id);
  }

  // Who was killed at home is dead for its parent: it must not live on elsewhere.
  private assertStillAliveAtHome(): void {
    const { pid } = this;
    const hasDeputy = this.agent.remoteTrees.get(pid)?.record.pids.includes(pid) === true;
    const killed =
      this.previousRecord === undefined ? this.originals.findKilledProcess(pid) : hasDeputy ? undefined : pid;
    if (killed !== undefined) throw new RefusalError(refusal('killed-during-migration', { pid: killed }));
    this.assertNoSharedDatabase();
  }

  // From now on nobody here can open those of the unit; who did so since it was frozen keeps it here.
  private assertNoSharedDatabase(): void {
    const { table } = this.agent;
    const root =
      this.previousRecord === undefined && this.fileServer !== undefined ? table.byPid(this.pid) : undefined;
    const sharer = root === undefined ? undefined : findDatabaseSharer(table.treeOf(root));
    if (root !== undefined && sharer !== undefined) throw sharedDatabaseError(root, sharer);
  }

  private commit(dumped: DumpReply__Output): RemoteTree {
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
    const remoteTree = this.agent.remoteTrees.commitMigration(this.plan, record);
    this.stepTimer.end('commit');
    return remoteTree;
  }

  // What cannot be said now is found out by whom it concerns.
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

  // The body runs, and the copy that it was made from ends, at the same time.
  private async resumeTargetAndEndSource(): Promise<void> {
    const startMs = performance.now();
    const elapsedMs = (): number => performance.now() - startMs;
    const [{ isHeard: isAcknowledged, goMs: resumeMs }, endMs] = await Promise.all([
      sendResume(this.agent, this.target, this.plan.after).then((isAcknowledged) => ({
        isHeard: isAcknowledged,
        goMs: elapsedMs(),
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

  // Either may be out of reach: then it asks, and hears the same. One after the other: what is being restored may
  // still take the names of the unit's sockets.
  private async abortAndThaw(): Promise<void> {
    const { peers, remoteTrees } = this.agent;
    await peers.call(this.target.id, 'Abort', this.plan.after, RPC_TIMEOUT_MS);
    await this.source.thaw();
    remoteTrees.get(this.pid)?.resume();
  }

  private assertAffinity(tree: Pick<TreeDescription__Output, 'processes'>): void {
    const refusal = checkAffinity(tree, this.target, (node) => this.agent.peers.name(node));
    if (refusal !== undefined) throw new RefusalError(refusal);
  }

  private logError(error: unknown, description: string): void {
    this.agent.log.error({ pid: this.pid, error: String(error) }, description);
  }
}
