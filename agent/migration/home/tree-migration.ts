// One attempt to migrate a process tree, or to restart a tree from a checkpoint: the steps and the participants
// that two-phase-commit.ts runs. Runs on the home node (where the tree started), which commits by writing its
// record of the tree's location. See docs/design/migration-protocol.md for the sequence diagram.
import type {
  DumpReply__Output,
  MigrateRequest__Output,
  PrepareReply__Output,
  TreeDescription__Output,
} from '../../../proto';
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import { userOf, ownerOf } from '../../../proto/owner';
import type { MigrationPlan } from '../protocol/home-record';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import type {
  AttributesByPid,
  CheckpointRecord,
  HomeRecord,
  NodeLocalResources,
  FileServerSavepoint,
} from '../../platform/daemon/record-store';
import { msBefore, StepTimer } from '../../platform/daemon/step-timer';
import { mappedFileLockerReason } from '../preflight/shared-resources';
import { checkAffinity } from '../preflight/node-affinity';
import type { RemoteTree } from '../trees/remote-tree';
import type { AgentContext } from '../../context';
import type { MigrationResult } from '../trees/migration-metrics';
import { awaitClosedWriters } from '../sandbox/closed-writers';
import type { BorrowedServer } from '../sandbox/file-servers';
import { passForeignBarrier } from '../sandbox/tree-barriers';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { assertTargetServices, awaitCurrentFiles, prepareTarget } from './prepare-target';
import type { MigrationSource } from './migration-source';
import { buildCommitRecord } from './commit-record';
import { TwoPhaseCommit, type Vote, type Participant, type Transaction } from './two-phase-commit';
import { assertTreeOwner } from '../../platform/native/may-signal';
import { endDowntime, expectDowntime } from '../../platform/daemon/downtime';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'departureImages'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'homeLocks'
  | 'homeSockets'
  | 'log'
  | 'guests'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

// In copy mode, the wait includes the transfer of all of the tree's memory.
const RESTORE_TIMEOUT_MS = 420_000;
const SOURCE_BARRIER_TIMEOUT_MS = 2_000; // the source may have died since the dump
const SLOW_SOURCE_BARRIER_TIMEOUT_MS = 12_000; // for a source that still answers
const SOURCE_END_TIMEOUT_MS = 2_000; // a paused target then polls the home node, and resumes the tree

/** Access to the frozen original processes of a tree that leaves its home node for the first time. */
export interface FrozenOriginals {
  /** Returns the PID of a process of the tree that was killed while frozen, if any. */
  findKilledProcess(pid: number): number | undefined;
  /** Returns the attributes that the deputies start with, unless someone has changed those since the dump. */
  deputyAttributes(pid: number): AttributesByPid;
  /** Maps cluster PIDs to PIDs in the agent's namespace, where the two differ. Undefined if none differ. */
  outerPids(pid: number): Record<number, number> | undefined;
  /**
   * After the commit, replaces each original with a deputy, the relay that keeps the PID on the home node.
   * Resolves with false if some replacements failed; those are retried later.
   */
  becomeDeputies(pid: number): Promise<boolean>;
}

/** The steps and the participants of one migration attempt. Start reading at `run`. */
export class TreeMigration {
  private readonly startMs = performance.now();
  private readonly stepTimer: StepTimer;
  private readonly pid: number;
  private readonly nodeOptions: NodeLocalResources;
  // The results of the steps `describe`, `prepare` and `dump`. Only later steps read each result.
  private description!: TreeDescription__Output;
  private prepared!: PrepareReply__Output;
  /** Describes the frozen tree, and supersedes `description`. */
  private dumped!: DumpReply__Output;
  /** When the tree was about to be frozen, as a `performance.now()` time. Undefined before the dump. */
  private frozenAtMs: number | undefined;
  private fileServer: BorrowedServer | undefined;
  private savepoints: readonly FileServerSavepoint[] = [];
  private committedTree: RemoteTree | undefined;
  private endingSource: Promise<unknown> | undefined;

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
    const commit = new TwoPhaseCommit(this.agent, this.transaction(), this.stepTimer);
    const { resumedAtMs, isResumeConfirmed } = await commit.run().finally(() => endDowntime(this.pid));
    const { mode, modeReason, steps } = this.dumped;
    return {
      node: this.target.id,
      downtimeMs: resumedAtMs - (this.frozenAtMs ?? this.startMs) - msBefore('freeze', steps),
      totalMs: performance.now() - this.startMs,
      note: isResumeConfirmed ? '' : `${this.target.name} has not confirmed the resume yet`,
      steps: this.stepTimer.steps,
      mode,
      modeReason,
    };
  }

  private transaction(): Transaction {
    return {
      plan: this.plan,
      target: this.target,
      sourceNode: this.source.node,
      restoreTimeoutMs: RESTORE_TIMEOUT_MS,
      participants: [
        this.locks(),
        this.sockets(),
        this.failpoints(),
        this.files(),
        this.processes(),
        this.sourceCopy(),
        this.streams(),
      ],
      describe: () => this.describe(),
      prepare: () => this.prepare(),
      dump: () => this.dump(),
      writeRecord: () => this.writeRecord(),
      endSource: () => this.endSource(),
      // Before the dump, Thaw cancels the source's preparations for the dump.
      thawSource: () => this.source.thaw(),
    };
  }

  private async describe(): Promise<void> {
    const { taint, comm = '' } = this.previousRecord ?? {};
    if (taint !== undefined)
      throw new RefusalError(refusal('process-tainted', { pid: this.pid, comm, node: taint.node }));
    const description = await this.source.describe();
    this.stepTimer.end('describe', this.source.node);
    assertTreeOwner(this.request.actor, this.pid, userOf(description));
    await this.agent.failpoints.trigger('home-described');
    this.assertAffinity(description);
    this.description = description;
  }

  // Prepares the target, while the source prepares for the dump. The reply contains the endpoint at which the
  // target listens for images and memory.
  private async prepare(): Promise<void> {
    const { description } = this;
    const request = {
      description,
      generation: this.plan.after.generation,
      nmigs: (this.previousRecord?.nmigs ?? 0) + 1,
      limitRunnable: this.request.limitRunnable,
      source: this.source.node,
    };
    const subject = { pid: this.pid, user: userOf(description), ...this.nodeOptions };
    const preparing = prepareTarget(this.agent, this.target, subject, request);
    this.source.expectDump();
    const { reply, files: fileServer } = await preparing;
    this.prepared = this.withoutUnsafePostcopy(reply);
    this.fileServer = fileServer;
    this.stepTimer.end('prepare', this.target.id);
    await this.agent.failpoints.trigger('home-prepared');
  }

  // No undo log covers a job at home, so the job must not depend on the source once the job runs there.
  private withoutUnsafePostcopy(reply: PrepareReply__Output): PrepareReply__Output {
    const isJobReturning = this.checkpoint?.survives === true && this.isReturningHome;
    if (!isJobReturning || reply.data === null) return reply;
    const noPostcopyReason = 'a job resumes on its home node only when all of its memory has arrived';
    return { ...reply, data: { ...reply.data, noPostcopyReason } };
  }

  private async dump(): Promise<void> {
    const { failpoints, remoteTrees } = this.agent;
    assertTargetServices(this.target, this.description, this.prepared);
    expectDowntime(this.pid);
    this.frozenAtMs = performance.now();
    remoteTrees.get(this.pid)?.suspend();
    this.dumped = await this.source.dump(this.target.id, this.prepared, this.request.mode);
    this.stepTimer.addRemoteSteps(this.dumped.steps);
    await failpoints.trigger('home-dumped');
    this.assertAffinity(this.dumped); // The tree's allowed nodes may have changed since Describe.
  }

  // The tree's file locks, which the source has handed over to the target's homefs server.
  private locks(): Participant {
    const { homeLocks } = this.agent;
    return {
      name: 'file locks',
      commit: async () => {
        homeLocks.settle(this.pid, true);
        // A tree that has returned home holds its locks again, so its former server releases them.
        if (this.previousRecord?.fileServer === undefined || !this.isReturningHome) return;
        const pids = this.dumped.processes.map(({ pid }) => pid);
        await homeLocks.release(this.previousRecord.fileServer, pids);
      },
      abort: () => homeLocks.settle(this.pid, false),
    };
  }

  // Tells the network proxies which proxy owns the tree's sockets. A proxy has the number of its homefs server;
  // 0 means no proxy, because the tree runs on the home node. If a notification fails, the agent repeats the
  // notification at its next start.
  private sockets(): Participant {
    const settle = (server = 0): Promise<void> => this.agent.homeSockets.settle(this.pid, server);
    return {
      name: 'sockets',
      commit: () => settle(this.fileServer?.number),
      abort: () => settle(this.previousRecord?.fileServer),
      // The source may have kept handing over sockets between `abort` and the thaw.
      release: (isCommitted) => (isCommitted ? undefined : settle(this.previousRecord?.fileServer)),
    };
  }

  private failpoints(): Participant {
    const { failpoints } = this.agent;
    return {
      name: 'failpoints',
      prepare: () => failpoints.trigger('home-restored'),
      commit: () => failpoints.trigger('home-committed'),
      release: (isCommitted) => (isCommitted ? failpoints.trigger('home-done') : undefined),
    };
  }

  // The home node's files, as the target sees them.
  private files(): Participant {
    return {
      name: 'files',
      duringRestore: () => this.passTargetBarrier(),
      prepare: async (vote) => {
        await Promise.all([this.assertNoSharedMappedFile(), this.assertNoReplacedFile(vote)]);
        if (this.checkpoint?.survives === true) await this.setSavepoints();
      },
      release: () => this.fileServer?.release(),
    };
  }

  private passTargetBarrier(): Promise<void> {
    const subject = { filesHome: this.filesHome(), uid: this.description.user?.uid ?? 0 };
    return awaitCurrentFiles(this.agent, this.target, this.fileServer, subject);
  }

  // The source's cache must first reflect every change that the target can have seen.
  private async assertNoReplacedFile({ hasHeldFiles }: Vote): Promise<void> {
    if (hasHeldFiles === true || this.source.checkFiles === undefined) return;
    const barrier = this.passSourceBarrier();
    const hasPassed = await settlesWithin(barrier, SOURCE_BARRIER_TIMEOUT_MS);
    const isSourceAlive = await this.source.checkFiles();
    if (hasPassed || !isSourceAlive) return;
    await settlesWithin(barrier, SLOW_SOURCE_BARRIER_TIMEOUT_MS);
    await this.source.checkFiles();
  }

  private async passSourceBarrier(): Promise<void> {
    const { fileServers, peers } = this.agent;
    const [filesHome, fileServer] = [this.filesHome(), this.previousRecord?.fileServer];
    const uid = this.description.user?.uid ?? 0;
    if (filesHome !== undefined)
      await passForeignBarrier(peers, filesHome, { target: this.source.node, uid });
    if (fileServer !== undefined)
      await (await fileServers.findServer(({ number }) => number === fileServer))?.barrier.pass();
  }

  private async setSavepoints(): Promise<void> {
    const { fileServers } = this.agent;
    // Orphans stay on the source, outside the undo log, and a restart would start each orphan again. A
    // superseding savepoint forbids the rollback, so a lost job waits instead. The savepoint precedes the
    // commit, because this agent or the file server may die right after the commit.
    if (this.dumped.hasNewOrphans)
      await fileServers.setSavepoint(this.previousRecord?.fileServer, this.pid, true);
    // The tree runs nowhere at this point, so all file changes after the savepoint come from the target.
    this.savepoints = await fileServers.setSavepoint(this.fileServer?.number, this.pid);
  }

  // The tree's processes, which their user may have killed or restricted since the dump.
  private processes(): Participant {
    return {
      name: 'processes',
      check: () => {
        this.assertStillAliveAtHome();
        this.assertAffinity(this.dumped);
      },
    };
  }

  // The frozen copy normally ends concurrently with the resume. See ../source/source-conflicts.ts.
  private sourceCopy(): Participant {
    const endCompletely = async (): Promise<void> => {
      await this.endSource();
      // A deputy listens only after closing the program's files.
      if (this.previousRecord === undefined) await this.agent.remoteTrees.connectLateDeputies(this.pid);
      await this.awaitFormerServer();
      await this.passTargetBarrier();
    };
    return {
      name: 'source copy',
      commit: async () => {
        if (!this.dumped.mustEndFirst) return;
        await settlesWithin(endCompletely(), SOURCE_END_TIMEOUT_MS);
        this.stepTimer.end('release', this.source.node);
      },
    };
  }

  // Waits until the source's file server has closed the files that a returning tree has written. A tree that stays
  // on homefs needs no such wait, because `execve` there waits briefly for a file's last writer.
  private async awaitFormerServer(): Promise<void> {
    const { fileServers } = this.agent;
    if (!this.isReturningHome) return;
    const server = await fileServers.findServer(({ number }) => number === this.previousRecord?.fileServer);
    if (server !== undefined) await awaitClosedWriters(server.link, this.pid);
  }

  private async endSource(): Promise<void> {
    this.endingSource ??=
      this.previousRecord === undefined ? this.originals.becomeDeputies(this.pid) : this.source.discard();
    await this.endingSource;
  }

  // The relay between the deputies and the tree, which `dump` has suspended.
  private streams(): Participant {
    const { remoteTrees } = this.agent;
    return {
      name: 'streams',
      release: async () => {
        if (this.committedTree !== undefined) {
          await remoteTrees.join(this.committedTree);
          this.stepTimer.end('relay');
        } else if (this.frozenAtMs !== undefined) remoteTrees.get(this.pid)?.resume();
      },
    };
  }

  private filesHome(): number | undefined {
    if (this.previousRecord !== undefined) return this.previousRecord.filesHome;
    return this.nodeOptions.nodeFiles ? undefined : this.description.sandbox?.home;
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

  private writeRecord(): void {
    const { dumped, description } = this;
    const { streams } = this.source;
    const fileServer = {
      fileServer: this.fileServer?.number,
      savepoints: this.savepoints,
      checkpoint: this.checkpoint,
    };
    const record = buildCommitRecord(
      this.agent,
      this.plan,
      { ...dumped, outerPids: this.originals.outerPids(this.pid) },
      this.previousRecord,
      this.nodeOptions,
      fileServer,
      streams,
    );
    const privileges = { owner: ownerOf(description), hardLimits: description.hardLimits };
    this.committedTree = this.agent.remoteTrees.commitMigration(
      this.plan,
      { ...record, ...privileges, filesHome: this.filesHome() },
      this.originals.deputyAttributes(this.pid),
    );
  }

  // The checkpoint from which the tree would restart. The dump of a job that leaves home replaces the checkpoint.
  private get checkpoint(): CheckpointRecord | undefined {
    return this.agent.departureImages.checkpointOf(this.plan.before) ?? this.previousRecord?.checkpoint;
  }

  private get isReturningHome(): boolean {
    return this.target.id === this.agent.peers.self.id;
  }

  private assertAffinity(tree: Pick<TreeDescription__Output, 'processes'>): void {
    const refusal = checkAffinity(tree, this.target, (node) => this.agent.peers.name(node));
    if (refusal !== undefined) throw new RefusalError(refusal);
  }
}
