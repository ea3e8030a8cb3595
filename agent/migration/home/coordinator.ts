// Coordinates all migrations of the process trees that started on this node (their home node), whether a user
// or the scheduler requested the migration. Resolves the target, allows one migration per tree at a time, and
// records the outcome in the journal and the metrics. The steps of one migration are in tree-migration.ts.
import { setTimeout as pause } from 'node:timers/promises';
import { homeNode, ok, type MigrateRequest__Output, type ActiveMigration, type Result } from '../../../proto';
import { failure, formatRefusal, isAwaitingSafePoint, refuse } from '../../../proto/errors';
import { nextMigrationId, planMigration, type MigrationPlan } from '../protocol/home-record';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { formatMigrationId } from '../../platform/daemon/log';
import type { HomeRecord, CheckpointRecord } from '../../platform/daemon/record-store';
import { StepTimer } from '../../platform/daemon/step-timer';
import { SYSTEM_ACTOR } from '../../platform/native/may-signal';
import type { AgentContext } from '../../context';
import { formatJournalLine, alreadyThereResult, type MigrationResult } from '../trees/migration-metrics';
import { RunningTreeSource, type MigrationSource } from './migration-source';
import { CheckpointSource } from './checkpoint-source';
import { drawFirstGeneration } from './first-generation';
import { SuspendedSource } from './suspended-source';
import { SUSPENSION_TARGET, TreeSuspension } from './tree-suspension';
import { TreeMigration, type FrozenOriginals } from './tree-migration';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'departureImages'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'homeCooldowns'
  | 'homeLocks'
  | 'homeSockets'
  | 'identity'
  | 'journal'
  | 'log'
  | 'migrationMetrics'
  | 'guests'
  | 'nativeDirectory'
  | 'nativeSockets'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const MEMORY_TIMEOUT_MS = 300_000;
// A request waits for a safe point until both limits are reached. The attempts count for a busy node, on which
// one attempt can use up the time.
const SAFE_POINT_TIMEOUT_MS = 3000;
const MIN_SAFE_POINT_ATTEMPTS = 5;
// The delay is random, so that the attempts do not synchronize with a program that lists files periodically.
const MAX_SAFE_POINT_DELAY_MS = 200;
const SYSTEM_REQUEST_DEFAULTS = {
  force: false,
  actor: SYSTEM_ACTOR,
  mode: 'copy',
  automatic: false,
  needsPermission: false,
  limitRunnable: 0,
  awaitMemory: false,
  ioBound: false,
  nodeFiles: false,
  nodeNetwork: false,
};

/**
 * Chooses the node for the target name `balance`. The result may be the tree's current node. Resolves with
 * undefined if no node is eligible.
 */
export type TargetChooser = (pid: number) => Promise<ClusterNode | undefined>;

interface MigrationInProgress {
  readonly source: number;
  readonly target: number;
  readonly isSuspension: boolean;
  readonly result: Promise<Result<MigrationResult>>;
}

// Only krg itself and root may suspend a tree.
function isSuspension({ target, actor }: MigrateRequest__Output): boolean {
  return target === SUSPENSION_TARGET && actor?.uid === 0;
}

/** The entry point for migrations on the home node. */
export class Coordinator {
  private lastMigrationId = 0;
  private readonly activeMigrations = new Map<number, MigrationInProgress>(); // keyed by root PID

  constructor(
    private readonly agent: Dependencies,
    private readonly originals: FrozenOriginals,
    private readonly chooseTarget: TargetChooser,
  ) {}

  /**
   * Migrates a process tree whose home is this node. Waits first for any launch or checkpoint of the tree to
   * finish.
   *
   * @returns the tree's new location and the timings, or a refusal that explains why the tree stayed
   */
  async migrate(request: MigrateRequest__Output): Promise<Result<MigrationResult>> {
    const target = await this.resolveTarget(request);
    if (!target.ok) return target;
    const { pid } = request;
    await this.agent.remoteTrees.remoteExec.get(pid);
    await this.agent.remoteTrees.activeCheckpoints.get(pid);
    const result = await this.joinOrMigrate(request, target.value);
    return result.ok && request.awaitMemory && result.value.mode === 'postcopy'
      ? ok(await this.awaitPostcopy(pid, result.value))
      : result;
  }

  // If the tree is already migrating to the same node, waits for that migration and shares its successful
  // result. Otherwise takes the lock without yielding, so that a simultaneous request finds this migration.
  private async joinOrMigrate(
    request: MigrateRequest__Output,
    target: ClusterNode,
  ): Promise<Result<MigrationResult>> {
    const active = this.activeMigrations.get(request.pid);
    const shared =
      active?.target === target.id && active.isSuspension === isSuspension(request)
        ? await active.result
        : undefined;
    return shared?.ok === true ? shared : this.migrateExclusively(request, target);
  }

  /**
   * Restarts a process tree on `target` from the tree's latest checkpoint. The caller must have established
   * that the node that ran the tree has failed and that no process of the tree still runs.
   */
  restartFromCheckpoint(pid: number, target: ClusterNode, reason: string): Promise<Result<MigrationResult>> {
    const request = { ...SYSTEM_REQUEST_DEFAULTS, pid, reason, target: target.name };
    return this.migrateExclusively(request, target, this.agent.remoteTrees.get(pid)?.record.checkpoint);
  }

  private async migrateExclusively(
    request: MigrateRequest__Output,
    target: ClusterNode,
    checkpoint?: CheckpointRecord,
  ): Promise<Result<MigrationResult>> {
    const { pid } = request;
    const { remoteTrees, peers } = this.agent;
    const source = remoteTrees.get(pid)?.record.node ?? peers.self.id;
    // A refused restart would lose the job. The drain brings the restarted tree home instead.
    if (remoteTrees.isLeavingCluster && target.id !== peers.self.id && checkpoint === undefined)
      return refuse('home-leaving-cluster', { node: peers.self.name });
    if (!remoteTrees.lock(pid)) return refuse('migration-in-progress', { pid });
    const result = this.migrateLocked(request, target, checkpoint).finally(() => {
      this.activeMigrations.delete(pid);
      remoteTrees.unlock(pid);
    });
    this.activeMigrations.set(pid, {
      source,
      target: target.id,
      isSuspension: isSuspension(request),
      result,
    });
    return result;
  }

  /** Lists the migrations that this node is currently coordinating. */
  listActive(): ActiveMigration[] {
    return [...this.activeMigrations].map(([pid, { source, target }]) => ({ pid, source, target }));
  }

  /**
   * Resolves the request's target, which is `home`, `balance` or a specific node. Refuses if this node is not
   * the process's home node.
   */
  async resolveTarget(request: MigrateRequest__Output): Promise<Result<ClusterNode>> {
    if (homeNode(request.pid) !== this.agent.peers.self.id)
      return refuse('wrong-home-node', { pid: request.pid, node: this.agent.peers.self.name });
    if (request.target === 'home' || isSuspension(request)) return ok(this.agent.peers.self);
    if (request.target !== 'balance') return this.agent.peers.find(request.target);
    const chosen = await this.chooseTarget(request.pid);
    return chosen === undefined ? refuse('no-better-node', { pid: request.pid }) : ok(chosen);
  }

  private async migrateLocked(
    request: MigrateRequest__Output,
    target: ClusterNode,
    checkpoint: CheckpointRecord | undefined,
  ): Promise<Result<MigrationResult>> {
    const { pid } = request;
    const { migrationMetrics, homeCooldowns } = this.agent;
    const deadlineMs = performance.now() + SAFE_POINT_TIMEOUT_MS;
    // The scheduler does not wait here, because it chooses again in a later round.
    const mayRetry = (attempts: number): boolean =>
      !request.automatic && (attempts < MIN_SAFE_POINT_ATTEMPTS || performance.now() < deadlineMs);
    let { plan, result } = await this.attempt(request, target, checkpoint);
    for (
      let attempts = 1;
      !result.ok && isAwaitingSafePoint(result.error) && mayRetry(attempts);
      attempts++
    ) {
      await pause(Math.random() * MAX_SAFE_POINT_DELAY_MS);
      ({ plan, result } = await this.attempt(request, target, checkpoint));
    }
    migrationMetrics.record(result);
    if (result.ok && request.ioBound) homeCooldowns.start(pid, performance.now());
    this.recordInJournal(request, plan, target, result);
    return result;
  }

  private async attempt(
    request: MigrateRequest__Output,
    target: ClusterNode,
    checkpoint: CheckpointRecord | undefined,
  ): Promise<{ readonly plan: MigrationPlan; readonly result: Result<MigrationResult> }> {
    const { pid } = request;
    const { remoteTrees, peers } = this.agent;
    this.lastMigrationId = nextMigrationId(this.lastMigrationId, Date.now(), Math.random());
    const previousRecord = remoteTrees.get(pid)?.record;
    const attempt = { pid, target: target.id, migrationId: this.lastMigrationId };
    const plan = planMigration(peers.self.id, previousRecord, attempt, drawFirstGeneration());
    const isOnDisk = previousRecord?.suspension !== undefined;
    const isThere = isSuspension(request) ? isOnDisk : !isOnDisk && plan.source === target.id;
    const result =
      isThere && checkpoint === undefined
        ? this.skipMigration(pid, target)
        : await this.runMigration(request, plan, target, previousRecord, checkpoint);
    return { plan, result };
  }

  private async runMigration(
    request: MigrateRequest__Output,
    plan: MigrationPlan,
    target: ClusterNode,
    previousRecord: HomeRecord | undefined,
    checkpoint: CheckpointRecord | undefined,
  ): Promise<Result<MigrationResult>> {
    const { pid, migrationId } = plan.before;
    const source = this.sourceOf(plan, previousRecord, checkpoint, request);
    const text = `migrating ${pid} to ${this.describeTarget(request, target)} (${request.reason})`;
    this.agent.log.info({ pid, migration: formatMigrationId(migrationId), target: target.name }, text);
    try {
      if (isSuspension(request))
        return ok(
          await new TreeSuspension(
            this.agent,
            this.originals,
            plan,
            previousRecord,
            request.needsPermission,
          ).run(),
        );
      return ok(
        await new TreeMigration(
          this.agent,
          this.originals,
          plan,
          source,
          target,
          previousRecord,
          request,
        ).run(),
      );
    } catch (error) {
      return { ok: false, error: failure(`migration of ${pid} failed`, error) };
    }
  }

  private sourceOf(
    plan: MigrationPlan,
    record: HomeRecord | undefined,
    checkpoint: CheckpointRecord | undefined,
    request: MigrateRequest__Output,
  ): MigrationSource {
    if (checkpoint !== undefined) return new CheckpointSource(this.agent, plan, checkpoint);
    return record?.suspension === undefined
      ? new RunningTreeSource(this.agent, plan, request)
      : new SuspendedSource(this.agent, plan, record.suspension);
  }

  private describeTarget(request: MigrateRequest__Output, { name }: ClusterNode): string {
    return isSuspension(request) ? `the disk of ${name}` : name;
  }

  // Handles a request for the node on which the tree already runs. Nothing migrates, so the preflight checks
  // and migration restrictions do not apply.
  private skipMigration(pid: number, target: ClusterNode): Result<MigrationResult> {
    const { remoteTrees, table } = this.agent;
    table.refreshChanged();
    return remoteTrees.get(pid) !== undefined || table.byPid(pid) !== undefined
      ? ok(alreadyThereResult(target.id))
      : refuse('process-not-on-node', { pid, node: target.name });
  }

  private recordInJournal(
    request: MigrateRequest__Output,
    { source, before }: MigrationPlan,
    target: ClusterNode,
    result: Result<MigrationResult>,
  ): void {
    const { remoteTrees, journal } = this.agent;
    const { pid, reason } = request;
    const comm = remoteTrees.get(pid)?.record.comm ?? 'process';
    if (!result.ok) {
      const why = `(${reason}): ${formatRefusal(result.error)}`;
      journal.add(
        'refused',
        `${pid} was not migrated to ${this.describeTarget(request, target)} ${why}`,
        before,
      );
    } else if (isSuspension(request)) {
      journal.add('note', `${pid} (${comm}) was suspended to the disk of ${target.name} (${reason})`, before);
    } else if (result.value.totalMs > 0) {
      const event = { pid, comm, source, target: target.id, reason, downtimeMs: result.value.downtimeMs };
      journal.add(
        'migration',
        formatJournalLine(`${pid} (${comm})`, target.name, reason, result.value),
        before,
        event,
      );
    }
  }

  // Waits until post-copy has transferred all memory, and adds the wait to the timings. The wait is only
  // informational: the migration is committed whatever the outcome, and the tree is already unlocked for
  // further migrations.
  private async awaitPostcopy(pid: number, migration: MigrationResult): Promise<MigrationResult> {
    const stepTimer = new StepTimer(migration.node);
    await this.agent.peers.call(migration.node, 'AwaitMemory', { pid }, MEMORY_TIMEOUT_MS);
    stepTimer.end('memory');
    return {
      ...migration,
      steps: [...migration.steps, ...stepTimer.steps],
      totalMs: migration.totalMs + Number(stepTimer.steps[0]?.ms ?? 0),
    };
  }
}
