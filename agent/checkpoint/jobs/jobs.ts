// Manages the jobs of this home node. A job is a process tree with the capability SURVIVE. The agent
// checkpoints each job periodically, restarts the jobs after the node reboots, and deletes the checkpoints of
// jobs that have ended. See docs/design/fault-tolerance.md.
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { formatAge, parseDuration } from '../../../cli/format/time';
import { hasCapability } from '../../../proto/capabilities';
import { setsOfUser } from '../../../proto/capability-cgroup';
import { grantStreamAccess } from './stream-access';
import type {
  Actor__Output,
  AttachReply,
  Job as ShownJob,
  JobList,
  KeepFilesReply,
  RestartReply,
  RestartRequest__Output,
  Result,
} from '../../../proto';
import { formatRefusal, refusal, refuse, RefusalError, type Refusal } from '../../../proto/errors';
import { checkpointIntervalMs } from '../policy/checkpoint-interval';
import {
  pickNextJob,
  scheduleAfter,
  type CheckpointOutcome,
  type CheckpointSchedule,
} from '../policy/checkpoint-schedule';
import { formatBytes, formatMs } from '../../../scheduler/state/format';
import type { Checkpoints } from '../checkpoints';
import type { Restarts } from '../restarts';
import { MANIFEST_FILE, type Manifest, type StoredCheckpoint } from '../store';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import { every } from '../../platform/daemon/ticker';
import { bootTimeMs, startedMs } from '../../platform/linux/proc/clocks';
import { readBootId } from '../../platform/linux/proc/machine';
import { isZombie, readStat, readStatus } from '../../platform/linux/proc/proc';
import { wasStartedByUser } from '../../platform/linux/proc/process-ref';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { createAncestorSearch } from '../../platform/linux/ancestor-search';
import type { NodeProcess } from '../../platform/linux/process-table';
import { MAX_RESTARTS_AFTER_KILLS } from '../../migration/recovery/failover';
import type { FrozenTrees } from '../../migration/source/frozen-trees';
import type { TreeInspector } from '../../migration/source/tree-inspector';
import type { CapabilityChanger } from '../../migration/common/operations';
import type { CapabilityStore } from '../../migration/trees/capability-store';
import type { RemoteTree } from '../../migration/trees/remote-tree';
import type { AgentContext } from '../../context';
import {
  restartJob,
  isRestartInProgress,
  isRestorerOf,
  makeJobsRunDirectory,
  readRestoreMark,
  restoreMarkPath,
  streamSocketPath,
  wasStreamHolderKilled,
  type JobFiles,
} from './auto-restart';
import { findJobs, LongRunningJobDetector } from './find-jobs';
import { HomeKillDetector } from './home-kills';
import { JobStore, type JobRecord, type LossRecord } from './job-store';
import { JobTable } from './job-table';
import { describeBlockedInput } from './blocked-input';
import { UptimeHistory } from './uptime-history';
import { findPossibleLiveCopy } from './split-brain-check';
import { listWrittenFilesOfJobs } from './file-rollback';
import { ensureQuota } from './quota';
import { isOutdated, recordForRestart, writeChangedSettings, type ReportedRecord } from './changed-settings';
import { checkpointJob } from './checkpoint-job';

type Dependencies = Pick<
  AgentContext,
  | 'cgroups'
  | 'config'
  | 'departureImages'
  | 'failpoints'
  | 'fileServers'
  | 'files'
  | 'gossip'
  | 'journal'
  | 'log'
  | 'nativeDirectory'
  | 'peers'
  | 'remoteTrees'
  | 'table'
>;

const RPC_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 1000;
const EXCLUSIVE_SLOT_MS = 10_000;
const SHUTDOWN_POLL_INTERVAL_MS = 100;
const INITIAL_COST_ESTIMATE_MS = 200; // until a checkpoint has been measured
const SHUTDOWN_CHECKPOINT_TIMEOUT_MS = 60_000; // a shutdown must not be delayed for long
const START_TIME_TOLERANCE_MS = 2000; // process start times are imprecise
const MIN_RUNTIME_PER_DOWNTIME = 10; // between the checkpoints that a full undo log causes
const FIRST_CHECKPOINT_DELAY_MS = 10_000; // at most; spares short-lived processes a checkpoint

interface Job {
  record: JobRecord;
  plan: CheckpointSchedule;
  /** The Unix time of the last checkpoint, or 0 if there is none. */
  lastCheckpointMs: number;
  /**
   * The name of the node on which the last checkpoint was taken, or on which a checkpoint has just been
   * scheduled.
   */
  checkpointNode: string;
  sizeBytes: number;
  command: string;
  members: readonly number[];
  /** The UID at the last checkpoint. The process may have changed its UID since the job was discovered. */
  checkpointUid: number;
  /** True until this agent has read a stored job's checkpoints. Until then, the job counts as having a checkpoint. */
  isUnread: boolean;
  /** True if the root process was missing at the previous poll. */
  wasMissing: boolean;
  /** True if the undo log has asked for a checkpoint since the last checkpoint began. */
  isUndoLogFull?: boolean;
  /** True if the job's user has chosen a restart without a rollback of the files. */
  keepsFiles: boolean;
  /** Set if krg has lost the job. Such a job keeps its checkpoints, and restarts as after a reboot. */
  loss?: LossRecord | undefined;
  /** The root process's capability record that this agent has stored last. */
  storedSettings?: ReportedRecord;
  /** Resolves when the lost copy can no longer change files. Never rejects. */
  fencing?: Promise<unknown>;
  /** Whether the job is running, is being checkpointed, or is waiting to be restarted. */
  state: 'running' | 'checkpointing' | 'pending';
  /** Why the job has not been restarted or checkpointed, or the last checkpoint's warnings, or empty. */
  reason: string;
}

interface JobsDeps {
  readonly checkpoints: Pick<Checkpoints, 'checkpointAtHome'>;
  readonly restarts: Pick<Restarts, 'confirmations' | 'confirmJob' | 'prepare' | 'restoreMarkOf'>;
  readonly frozenTrees: Pick<FrozenTrees, 'containsProcess' | 'isInFreezer'>;
  readonly capabilities: CapabilityStore;
  readonly treeInspector: TreeInspector;
  readonly requests: CapabilityChanger;
}

/** Opens the job store below the agent's persistent state directory. */
export function openJobStore({ lib }: { readonly lib: string }): JobStore {
  return new JobStore(join(lib, 'jobs'));
}

// Returns the start time of the PID's holder if that process is the user's. A setuid program such as sudo can
// give itself root's real UID.
function startTicksIfOwnedBy(pid: number, uid: number): number | undefined {
  const startTicks = readStat(pid)?.startTicks; // first, so that a reused PID yields an outdated start time
  return readStatus(pid)?.uid === uid && (uid !== 0 || wasStartedByUser(pid, 0)) ? startTicks : undefined;
}

// Returns a Unix time by which a job that awaits a restart had died.
function deathTimeOf({ record, loss }: Job): number {
  return record.diedByMs ?? loss?.timeMs ?? bootTimeMs();
}

// Returns whether a manual checkpoint is of a job that awaits a restart, and not of another holder of the job's PID.
function isManualCheckpointOf(job: Job, { pid, uid, capabilities, timeMs }: Manifest): boolean {
  return (
    uid === job.checkpointUid &&
    hasCapability(setsOfUser(capabilities, pid, uid).effective, 'SURVIVE') &&
    timeMs >= (job.record.firstStartMs ?? 0) - START_TIME_TOLERANCE_MS &&
    timeMs <= deathTimeOf(job)
  );
}

function awaitsRestart({ state, loss }: Job): boolean {
  return state === 'pending' || loss !== undefined;
}

const MIN_EARLY_CHECKPOINT_INTERVAL_MS = 2000; // for a job whose checkpoints cost almost no downtime

// Failed checkpoints keep their backoff, and a job that fills the log quickly still gets most of the time.
function isUndoLogCheckpointDue({ isUndoLogFull, state, plan, lastCheckpointMs, record }: Job): boolean {
  const hasRunEnough =
    Date.now() - lastCheckpointMs >
    Math.max(MIN_EARLY_CHECKPOINT_INTERVAL_MS, MIN_RUNTIME_PER_DOWNTIME * record.costMs);
  return isUndoLogFull === true && state === 'running' && plan.failures === 0 && hasRunEnough;
}

// Returns why only a person may restart a lost job, or undefined if krg may restart the job.
function restartObstacleOf(
  loss: LossRecord,
  runsAsRoot: boolean,
  cgroup: string | undefined,
): string | undefined {
  if (loss.wasKilled === true) return 'the job might be killed again';
  if (loss.isRerun === true) return "the job's command has been started again";
  if (runsAsRoot) return 'the job has the credentials of root';
  return cgroup === undefined || existsSync(cgroup) ? undefined : `the job's cgroup ${cgroup} is gone`;
}

function markPending(job: Job): void {
  Object.assign(job, { state: 'pending', reason: 'restart pending', plan: { dueMs: 0, failures: 0 } });
}

export class Jobs {
  private readonly jobs: JobTable<Job>;
  private readonly store: JobStore;
  private readonly uptimeHistory: UptimeHistory;
  private readonly bootId = readBootId();
  private readonly startedMs = awakeMs();
  private readonly longRunningDetector: LongRunningJobDetector;
  private readonly killDetector: HomeKillDetector;
  /**
   * By UID, when the user's last checkpoint or restart finished, or Infinity while one is in progress. Each
   * user has only one in progress at a time.
   */
  private readonly lastServedMs = new Map<number, number>();
  /** Until this time, other jobs wait for the checkpoint or restart that is in progress. */
  private exclusiveUntilMs = 0;
  /** By UID, so that a user occupies at most one thread of the pool. */
  private readonly settingsWrites = new KeyedMutex();

  constructor(
    private readonly agent: Dependencies,
    private readonly deps: JobsDeps,
  ) {
    this.jobs = new JobTable(agent.config.paths.run);
    this.store = openJobStore(agent.config.paths);
    this.uptimeHistory = new UptimeHistory(join(agent.config.paths.lib, 'jobs'));
    this.longRunningDetector = new LongRunningJobDetector(
      agent,
      deps.capabilities,
      deps.treeInspector,
      deps.requests,
    );
    this.killDetector = new HomeKillDetector(agent);
    deps.restarts.restoreMarkOf = (checkpoint) => this.restoreMarkOf(checkpoint);
    deps.restarts.confirmJob = (request, uid) => this.confirmRestart(request, uid);
    agent.remoteTrees.requestCheckpoint = (pid) => this.checkpointSoon(pid);
    agent.fileServers.onUndoLogFull = (pid) => {
      const job = this.jobOfTree(pid);
      if (job !== undefined) job.isUndoLogFull = true;
    };
    agent.departureImages.checkQuota = async (uid, bytes) => {
      const quota = await ensureQuota(agent, this.store, { uid }, bytes);
      if (!quota.ok) throw new RefusalError(quota.error);
    };
    agent.remoteTrees.beforeLoss = (tree, reason) => this.onTreeLost(tree, reason);
    agent.remoteTrees.onLostAtHome = (processes, reason, needsDecision) =>
      this.markAllLost(this.startedJobsAmong(processes), agent.peers.self.id, reason, needsDecision);
    agent.remoteTrees.hasJobCheckpoint = (pid, startTicks) => {
      const job = this.jobs.findByRoot(pid, startTicks);
      return job !== undefined && (job.isUnread || job.lastCheckpointMs > 0);
    };
    agent.remoteTrees.recordJobSettings = (pid, record) => this.recordSettings(pid, record);
    agent.remoteTrees.recordForRestart = (directory, stored) => {
      const job = this.jobs.findByRoot(stored.pid);
      return job === undefined
        ? stored.capabilities
        : recordForRestart(this.store.directoryOf(job.record), directory, stored);
    };
    // Load the jobs now, because a tree can be found lost as soon as the agent reconnects to the remote
    // nodes.
    this.readCheckpointsOf(this.store.readAll().map((record) => this.adoptRecord(record)));
  }

  private async recordSettings(pid: number, record: string): Promise<void> {
    // The images with which a job has left home can precede the poll that discovers the job.
    if (
      this.jobs.findByRoot(pid) === undefined &&
      this.agent.remoteTrees.findByProcess(pid)?.record.checkpoint !== undefined
    )
      for (const process of findJobs(this.agent)) this.addDiscovered(process);
    const job = this.jobs.findByRoot(pid);
    if (job === undefined) return;
    const directory = this.store.directoryOf(job.record);
    const settings = { record, version: this.store.latestVersion(job.record) };
    const report = { record, generation: this.agent.remoteTrees.findByProcess(pid)?.record.generation };
    await this.settingsWrites.runExclusive(job.record.uid, async () => {
      const hasEnded = this.jobs.get(job.record.id) !== job;
      if (hasEnded || isOutdated(report, job.storedSettings)) return;
      if (!existsSync(directory)) await this.store.write(job.record);
      await writeChangedSettings(directory, settings);
      job.storedSettings = report;
    });
  }

  // Returns the remote tree that contains the job's root process, and never the tree of a later holder of the PID.
  private remoteTreeOf(job: Job): RemoteTree | undefined {
    const { pid } = job.record;
    const tree = this.agent.remoteTrees.findByProcess(pid);
    return tree !== undefined && this.jobs.findByRoot(pid, tree.record.startTicks?.[pid]) === job
      ? tree
      : undefined;
  }

  private onTreeLost(tree: RemoteTree, reason: string): void {
    const { fileServers, log, remoteTrees } = this.agent;
    const { pid, pids, node, fileServer, startTicks } = tree.record;
    const jobs = this.startedJobsAmong(
      pids.map((member) => ({ pid: member, startTicks: startTicks?.[member] })),
    );
    this.markAllLost(jobs, node, reason, tree.wasKilled);
    // A running neighbor shows that the remote node has killed the tree.
    if (jobs.length === 0 || fileServer === undefined || remoteTrees.neighborsOf(tree).length > 0) return;
    const fencing = fileServers
      .fence(fileServer)
      .catch((error: unknown) => log.error({ error: String(error), pid }, 'cannot fence a file server'));
    for (const job of jobs) job.fencing = fencing;
  }

  // Returns the jobs whose roots are among the processes, except pending jobs. The processes may have exited.
  private startedJobsAmong(
    processes: readonly { readonly pid: number; readonly startTicks: number | undefined }[],
  ): Job[] {
    return processes
      .flatMap(({ pid, startTicks }) => this.jobs.findByRoot(pid, startTicks) ?? [])
      .filter(({ state }) => state !== 'pending');
  }

  private markAllLost(jobs: readonly Job[], node: number, reason: string, wasKilled = false): void {
    const loss = { node: this.agent.peers.name(node), reason, timeMs: Date.now(), wasKilled };
    for (const job of jobs) this.markLost(job, loss);
  }

  private markLost(job: Job, loss: LossRecord): void {
    job.loss = loss;
    try {
      this.store.recordLoss(job.record, loss);
    } catch (error) {
      this.agent.log.error({ error: String(error), pid: job.record.pid }, 'cannot record the loss of a job');
    }
  }

  /** Starts the polling timer. Returns a function that stops the timer. */
  start(): () => void {
    const { log, table } = this.agent;
    // findJobs searches the known cgroups whose names encode capabilities. Reading a process's capabilities
    // makes such a cgroup known.
    for (const process of table.all()) this.deps.capabilities.sets(process);
    const stopPolling = every(POLL_INTERVAL_MS, log, () => this.poll(performance.now()));
    return () => {
      stopPolling();
      this.killDetector.close();
    };
  }

  private adoptRecord(record: JobRecord): Job {
    const job = this.add(record);
    const hasRebooted = record.bootId !== this.bootId;
    if (hasRebooted) this.recordDeathTime(job);
    if (hasRebooted || this.isRestored(job)) markPending(job);
    return job;
  }

  // Reads one job per user at a time. A user chooses the number of jobs, and the size of their manifests and file
  // lists, which together can exceed the heap of every new agent.
  private readCheckpointsOf(jobs: readonly Job[]): void {
    const lastReads = new Map<number, Promise<void>>();
    for (const job of jobs) {
      const { record } = job;
      job.isUnread = true;
      const read = (lastReads.get(record.uid) ?? Promise.resolve())
        .then(() => this.refreshCheckpointInfo(job))
        .catch((error: unknown) =>
          this.agent.log.error({ error: String(error), pid: record.pid }, "cannot read a job's checkpoints"),
        )
        .then(() => void (job.isUnread = false));
      lastReads.set(record.uid, read);
    }
  }

  // Records the time of the first boot after the job's death. The restart may be delayed past another reboot,
  // and with the later boot time, the user's changes to files in between would be mistaken for the job's
  // changes.
  private recordDeathTime(job: Job): void {
    if (job.record.diedByMs !== undefined) return;
    job.record = { ...job.record, diedByMs: deathTimeOf(job) };
    this.store
      .write(job.record)
      .catch((error: unknown) =>
        this.agent.log.error(
          { error: String(error), pid: job.record.pid },
          "cannot record a job's failure time",
        ),
      );
  }

  private add(record: JobRecord, firstDelayMs = Infinity): Job {
    const job: Job = {
      record,
      plan: { dueMs: performance.now() + Math.min(firstDelayMs, this.intervalMs(record)), failures: 0 },
      ...{ lastCheckpointMs: 0, sizeBytes: 0, command: record.comm, members: [record.pid] },
      checkpointUid: record.uid,
      isUnread: false,
      keepsFiles: false,
      loss: this.store.readLoss(record),
      ...{ checkpointNode: '', wasMissing: false, state: 'running', reason: '' },
    };
    this.jobs.add(job);
    job.checkpointNode = this.currentNodeName(job);
    return job;
  }

  private addDiscovered(process: NodeProcess): void {
    const { pid, uid } = process;
    const { comm, startTicks } = process.stat;
    const { bootId } = this;
    const id = `${bootId}.${startTicks}.${pid}`;
    const known = this.jobs.get(id) ?? this.jobs.findByRoot(pid, startTicks);
    if (known !== undefined || this.isBeingRestored(process)) return;
    const record = { id, pid, comm, uid, bootId, startTicks, costMs: INITIAL_COST_ESTIMATE_MS };
    const firstStartMs = startedMs(startTicks);
    this.add(this.withCurrentCgroup({ ...record, firstStartMs }), FIRST_CHECKPOINT_DELAY_MS);
  }

  // Returns whether the process is the root of a known job whose restore has not left its mark yet.
  private isBeingRestored(process: NodeProcess): boolean {
    const { config, table } = this.agent;
    return this.jobs
      .allWithPid(process.pid)
      .filter(awaitsRestart)
      .some(({ record }) => {
        const isRestorerChild = ({ parentOuterPid }: NodeProcess): boolean =>
          isRestorerOf(parentOuterPid, config.paths.run, record);
        return (
          isRestorerChild(process) || createAncestorSearch(table, isRestorerChild)(process) !== undefined
        );
      });
  }

  private intervalMs({ costMs }: JobRecord): number {
    return (
      parseDuration(this.agent.config.survive.interval) ??
      checkpointIntervalMs(costMs, this.uptimeHistory.history)
    );
  }

  private async refreshCheckpointInfo(job: Job): Promise<void> {
    const { record } = job;
    const sizeBytes = await this.store.pruneCheckpoints(record, this.agent.remoteTrees);
    const last = (await this.store.listCheckpoints(record)).at(-1)?.manifest;
    if (last === undefined) return;
    const { timeMs: lastCheckpointMs, node: checkpointNode, command, members, uid: checkpointUid } = last;
    Object.assign(job, { sizeBytes, lastCheckpointMs, checkpointNode, command, members, checkpointUid });
  }

  /** Checkpoints every running job once more before the node shuts down, within a time limit. */
  async checkpointAll(): Promise<void> {
    const deadlineMs = performance.now() + SHUTDOWN_CHECKPOINT_TIMEOUT_MS;
    const runningJobs = [...this.jobs.values()].filter(({ state }) => state !== 'pending');
    for (const job of runningJobs) job.plan = { ...job.plan, dueMs: 0 };
    while (runningJobs.some(({ plan }) => plan.dueMs === 0) && performance.now() < deadlineMs)
      await pause(SHUTDOWN_POLL_INTERVAL_MS);
  }

  // Makes the job's checkpoint due immediately. If a remote tree's replay buffer is full, the tree's input is
  // blocked until the next checkpoint. If the tree is no longer a job, no checkpoint will come, so the input is
  // unblocked at once.
  private checkpointSoon(pid: number): void {
    const job = this.jobOfTree(pid);
    if (job === undefined) this.agent.remoteTrees.endCheckpoint(pid, undefined, true);
    else job.plan = { ...job.plan, dueMs: 0 };
  }

  private jobOfTree(pid: number): Job | undefined {
    const members = this.agent.remoteTrees.get(pid)?.record.pids ?? [pid];
    return members.flatMap((member) => this.jobs.findByRoot(member) ?? [])[0];
  }

  /**
   * Lets a job that awaits its restart proceed without a rollback of its files. The PID selects among the caller's
   * waiting jobs, or among those of all users for root. Refuses a PID that selects several jobs.
   */
  keepFiles(pid: number, { uid }: Pick<Actor__Output, 'uid'>): KeepFilesReply {
    const all = this.jobs.allWithPid(pid);
    const own = all.filter(({ checkpointUid }) => uid === 0 || uid === checkpointUid);
    if (own.length === 0 && all.length > 0) return { refusal: refusal('process-not-permitted', { pid }) };
    const waiting = own.filter((job) => job.state === 'pending' || this.waitingTreeOf(job) !== undefined);
    const [job] = waiting;
    if (job === undefined) return { refusal: refusal('job-not-waiting', { pid }) };
    if (waiting.length > 1) {
      const jobs = waiting.map((other) => `UID ${other.checkpointUid}: ${this.checkpointDirectoryOf(other)}`);
      return { refusal: refusal('job-ambiguous', { pid, jobs: jobs.join(', ') }) };
    }
    const tree = this.waitingTreeOf(job);
    if (tree === undefined) Object.assign(job, { keepsFiles: true, plan: { dueMs: 0, failures: 0 } });
    else tree.keepsFiles = true;
    return {};
  }

  // Serves `restart PID` for a waiting job with tainted checkpoints. A confirmed job restarts like any other job.
  private async confirmRestart(
    { pid, version, directory, isConfirmed }: RestartRequest__Output,
    uid: number,
  ): Promise<RestartReply | undefined> {
    if (version !== 0 || directory !== '') return undefined;
    const { confirmations } = this.deps.restarts;
    for (const job of this.jobs.allWithPid(pid).filter(awaitsRestart)) {
      const checkpoints = await this.store.listCheckpoints(job.record);
      const newest = checkpoints.at(-1);
      if (newest === undefined || (uid !== 0 && uid !== newest.manifest.uid)) continue;
      const unconfirmed = confirmations.whyUnconfirmed(newest);
      if (unconfirmed === undefined) continue;
      if (isConfirmed !== true) return { refusal: unconfirmed };
      for (const checkpoint of checkpoints) confirmations.set(checkpoint, true);
      // A checkpoint from an untrusted node has no copies of the job's files, and no list of the appended files.
      job.keepsFiles ||= newest.manifest.taintedBy !== undefined;
      job.plan = { dueMs: 0, failures: 0 };
      return {};
    }
    return undefined;
  }

  // Returns the job's remote tree if the tree cannot restart after the failure of its node.
  private waitingTreeOf(job: Job): RemoteTree | undefined {
    const tree = this.remoteTreeOf(job);
    return tree?.problem !== undefined && !tree.isJoined ? tree : undefined;
  }

  // Returns the directory that selects the job's newest checkpoint in `restart DIRECTORY`.
  private checkpointDirectoryOf({ record }: Job): string {
    return join(this.store.directoryOf(record), String(record.pid));
  }

  /** Admits a caller to the streams of a restarted job. */
  attach(pid: number, { uid }: Pick<Actor__Output, 'uid'>): AttachReply {
    return grantStreamAccess(this.agent.config.paths.run, pid, uid);
  }

  // Schedules an immediate checkpoint after a migration to a remote node. That checkpoint replaces the job's
  // departure images, and the undo logs of its earlier nodes.
  private rescheduleAfterMigration(job: Job): void {
    const { peers } = this.agent;
    const checkpointNode = this.currentNodeName(job);
    if (job.checkpointNode === checkpointNode || this.remoteTreeOf(job)?.isJoined !== true) return;
    job.checkpointNode = checkpointNode;
    const dueMs = checkpointNode === peers.self.name ? Infinity : performance.now();
    job.plan = { ...job.plan, dueMs: Math.min(job.plan.dueMs, dueMs) };
  }

  private currentNodeName(job: Job): string {
    const { peers } = this.agent;
    return peers.name(this.remoteTreeOf(job)?.record.node ?? peers.self.id);
  }

  private async poll(nowMs: number): Promise<void> {
    this.uptimeHistory.persistIfDue();
    const timeSlice = new TimeSlice();
    for (const job of this.jobs.values()) {
      await (job.state === 'pending' ? this.detectRestart(job) : this.detectExit(job));
      await timeSlice.yieldIfExpired();
    }
    for (const process of findJobs(this.agent)) this.addDiscovered(process);
    const started = [...this.jobs.values()].flatMap(({ state, record }) =>
      state === 'pending' ? [] : record,
    );
    this.killDetector.poll(started, nowMs);
    for (const job of this.jobs.values()) if (job.state === 'running') this.rescheduleAfterMigration(job);
    for (const job of this.jobs.values())
      if (isUndoLogCheckpointDue(job)) job.plan = { ...job.plan, dueMs: 0 };
    const afterMs = parseDuration(this.agent.config.survive.after);
    const roots = { has: (pid: number): boolean => this.jobs.findByRoot(pid) !== undefined };
    if (afterMs !== undefined) await this.longRunningDetector.scan(nowMs, afterMs, roots);
    this.runNextDue(nowMs);
  }

  private runNextDue(nowMs: number): void {
    const job =
      nowMs < this.exclusiveUntilMs ? undefined : pickNextJob(this.jobs.values(), nowMs, this.lastServedMs);
    if (job !== undefined) void this.runDueAction(job, nowMs + EXCLUSIVE_SLOT_MS);
  }

  // Runs a checkpoint or restart. Other users wait only until `exclusiveUntilMs`, because a user can stall
  // the operation indefinitely, with a hung file system or a stopped process.
  private async runDueAction(job: Job, exclusiveUntilMs: number): Promise<void> {
    const { uid } = job.record;
    const needsRestart = job.state === 'pending';
    this.lastServedMs.set(uid, Infinity);
    this.exclusiveUntilMs = exclusiveUntilMs;
    try {
      await (needsRestart ? this.restart(job) : this.takeCheckpoint(job));
    } catch (error) {
      this.recordFailure(
        job,
        error instanceof RefusalError
          ? error.refusal
          : { message: error instanceof Error ? error.message : String(error) },
      );
    }
    this.lastServedMs.set(uid, performance.now());
    if (this.exclusiveUntilMs === exclusiveUntilMs) this.exclusiveUntilMs = 0;
    // Do not wait for the next poll: hundreds of jobs may need a restart, whereas checkpoints are not urgent.
    if (needsRestart) this.runNextDue(performance.now());
  }

  private isProcessAlive({ record: { pid, bootId, startTicks } }: Job): boolean {
    const stat = readStat(pid);
    return bootId === this.bootId && stat?.startTicks === startTicks && !isZombie(stat);
  }

  // Removes a job once its process has been missing in two consecutive polls. When a machine goes down, its
  // processes may die just before the agent does, and that must not count as a normal exit. The
  // outcome of a dump must be known too, because a dump can damage the job.
  private async detectExit(job: Job): Promise<void> {
    const { pid } = job.record;
    if (job.isUnread || this.deps.frozenTrees.containsProcess({ pid, outerPid: pid })) return;
    const isAlive = this.isProcessAlive(job);
    const hasExited = !isAlive && job.wasMissing && job.state !== 'checkpointing';
    job.wasMissing = !isAlive;
    if (hasExited) this.detectKilledStreamHolder(job);
    if (hasExited && job.loss !== undefined) return markPending(job);
    if (!hasExited || (job.lastCheckpointMs > 0 && (await this.uptimeHistory.isShuttingDown()))) return;
    return this.settleEnd(job);
  }

  // The socket is the only evidence of the loss until the loss has been recorded.
  private detectKilledStreamHolder(job: Job): void {
    const socket = this.streamSocketOf(job);
    if (!wasStreamHolderKilled(this.agent.table, socket)) return;
    if (job.loss === undefined)
      this.markAllLost([job], this.agent.peers.self.id, 'krg-job-streams or krg-restart was killed');
    rmSync(socket, { force: true });
  }

  private streamSocketOf({ record, checkpointUid }: Job): string {
    return streamSocketPath(this.agent.config.paths.run, record, checkpointUid);
  }

  // Keeps the checkpoints of a job that was killed for lack of memory, and removes any other job that has ended.
  private async settleEnd(job: Job): Promise<void> {
    const { record } = job;
    const kill = job.lastCheckpointMs > 0 ? this.killDetector.describe(record) : undefined;
    if (kill !== undefined) {
      this.markAllLost([job], this.agent.peers.self.id, kill, true);
      return markPending(job);
    }
    this.jobs.delete(record);
    await this.store.remove(record);
    if (job.lastCheckpointMs > 0)
      this.agent.journal.add('note', `${record.pid} (${record.comm}) exited: checkpoints removed`);
  }

  private isRestored({ record }: Job): boolean {
    return readRestoreMark(this.agent.config.paths.run, record) !== undefined;
  }

  // Detects a restart for which this agent is not waiting, because an earlier agent or a person started the
  // restart. The restored job may have ended already. Another user can take the job's PID, and must neither end
  // the job nor add checkpoints to the job.
  private async detectRestart(job: Job): Promise<void> {
    const { pid, uid } = job.record;
    if (this.lastServedMs.get(uid) === Infinity) return;
    const startTicks = readRestoreMark(this.agent.config.paths.run, job.record);
    if (startTicks === undefined) return;
    const isOwned = startTicksIfOwnedBy(pid, job.checkpointUid) === startTicks;
    if (isOwned || readStat(pid)?.startTicks !== startTicks) await this.markRunning(job, startTicks);
  }

  // Returns the path of the restore mark if the checkpoint belongs to a job that awaits a restart. Both the job's
  // periodic checkpoints and its user's manual checkpoints count.
  private restoreMarkOf({ directory, manifest }: StoredCheckpoint): string | undefined {
    const jobs = this.jobs.allWithPid(manifest.pid);
    const owner = jobs.find(({ record }) => directory.startsWith(`${this.store.directoryOf(record)}/`));
    const candidates =
      owner === undefined ? jobs.filter((job) => isManualCheckpointOf(job, manifest)) : [owner];
    const [job, ...others] = candidates.filter(awaitsRestart);
    if (job === undefined || others.length > 0) return undefined;
    makeJobsRunDirectory(this.agent.config.paths.run);
    return restoreMarkPath(this.agent.config.paths.run, job.record);
  }

  private async takeCheckpoint(job: Job): Promise<void> {
    const { agent } = this;
    job.state = 'checkpointing';
    job.isUndoLogFull = false;
    if (this.isProcessAlive(job)) job.record = this.withCurrentCgroup(job.record);
    const result = await checkpointJob(agent, this.deps.checkpoints, this.store, job.record);
    if (!result.ok) {
      const { code, kind, message } = result.error;
      // The job has just migrated, and needs a checkpoint on its new node as soon as post-copy is complete.
      if (code === 'memory-incomplete') return this.reschedule(job, 'busy', message, POLL_INTERVAL_MS);
      return kind === 'busy' ? this.reschedule(job, 'busy', message) : this.recordFailure(job, result.error);
    }
    const { record, downtimeMs, note } = result.value;
    const isFirst = job.lastCheckpointMs === 0;
    job.record = record;
    await this.store.write(record);
    await this.refreshCheckpointInfo(job);
    // The replay buffer may have filled again during the writes above. A deputy reports a full buffer only once.
    const isFullAgain = this.remoteTreeOf(job)?.isReplayBufferFull === true;
    this.reschedule(job, 'saved', note, isFullAgain ? 0 : undefined);
    if (isFirst) this.journalFirstCheckpoint(job, downtimeMs);
  }

  // The freezer cgroup of a migration exists only briefly, so a job could not restart there.
  private withCurrentCgroup(record: JobRecord): JobRecord {
    return this.deps.frozenTrees.isInFreezer(record.pid)
      ? record
      : { ...record, cgroup: this.agent.cgroups.recordParentOf(record.pid) };
  }

  private journalFirstCheckpoint({ record: { pid, comm }, plan, sizeBytes }: Job, downtimeMs: number): void {
    const nextText = formatAge(plan.dueMs - performance.now());
    this.agent.journal.add(
      'note',
      `${pid} (${comm}) first checkpoint: ${formatBytes(sizeBytes)}, downtime ${formatMs(downtimeMs)}; next in ${nextText}`,
    );
  }

  private recordFailure(job: Job, failureReason: Omit<Refusal, 'kind'>): void {
    const { pid, comm } = job.record;
    const message = formatRefusal({
      code: failureReason.code,
      message: failureReason.detail ?? failureReason.message,
    });
    const actionText = job.state === 'pending' ? 'was not restarted' : 'was not checkpointed';
    if (job.reason !== message && (job.state === 'pending' || this.isProcessAlive(job)))
      this.agent.journal.add('refused', `${pid} (${comm}) ${actionText}: ${message}`);
    this.reschedule(job, 'failed', message);
    const tree = this.remoteTreeOf(job);
    if (tree?.isReplayBufferFull === true && tree.isJoined)
      this.agent.remoteTrees.endCheckpoint(tree.record.pid, undefined, true);
  }

  private reschedule(
    job: Job,
    outcome: CheckpointOutcome,
    reason: string,
    intervalMs = this.intervalMs(job.record),
  ): void {
    job.plan = scheduleAfter(job.plan, outcome, performance.now(), intervalMs);
    if (job.state === 'checkpointing') job.state = 'running';
    job.reason = reason;
  }

  // Restarts a job from the newest checkpoint that works. The crash of the node may have damaged the last
  // checkpoint.
  private async restart(job: Job): Promise<void> {
    const { record } = job;
    if (isRestartInProgress(this.agent.table, this.streamSocketOf(job)) || this.isRestored(job))
      return this.reschedule(job, 'busy', 'restart in progress');
    const checkpoints = await this.store.listCheckpoints(record);
    if (checkpoints.length === 0) return this.removeUnlessCheckpointed(job);
    if (await this.needsDecision(job, checkpoints)) return;
    const otherCopyReason = await findPossibleLiveCopy(
      this.agent,
      checkpoints.at(-1)?.manifest.members ?? [],
      awakeMs() - this.startedMs,
    );
    if (otherCopyReason !== undefined) return this.reschedule(job, 'busy', otherCopyReason);
    return this.restartFromNewest(job, checkpoints);
  }

  // A manifest can be unreadable only for now, as when the agent has no free descriptors or was downgraded.
  private async removeUnlessCheckpointed(job: Job): Promise<void> {
    const directory = await this.store.findAnyCheckpoint(job.record);
    if (directory !== undefined)
      return this.recordFailure(
        job,
        refusal('checkpoint-manifest-unreadable', { directory, file: MANIFEST_FILE }),
      );
    this.jobs.delete(job.record);
    return this.store.remove(job.record);
  }

  private async restartFromNewest(job: Job, checkpoints: StoredCheckpoint[]): Promise<void> {
    const { record } = job;
    const otherJobs = [...this.jobs.values()].flatMap((other) => (other === job ? [] : other.record));
    const listOtherJobsFiles = (wanted: ReadonlySet<string>): Promise<string[]> =>
      listWrittenFilesOfJobs(this.store, otherJobs, wanted);
    const [diedByMs, { keepsFiles }] = [deathTimeOf(job), job];
    for (const checkpoint of (await this.withoutIncomplete(job, checkpoints)).reverse()) {
      const files = { listOtherJobsFiles, diedByMs, keepsFiles };
      const restarted = await this.restartFrom(record, checkpoint, files);
      if (restarted.ok) return this.finishRestart(job, checkpoint, restarted.value);
      if (job.keepsFiles !== keepsFiles) return; // chosen meanwhile, so the job is due again
      this.recordFailure(job, restarted.error);
      if (restarted.error.kind !== 'failed') return;
    }
  }

  // Omits a checkpoint if this node failed before it had listed the appended files, unless no other remains.
  private async withoutIncomplete(
    { record, keepsFiles }: Job,
    checkpoints: StoredCheckpoint[],
  ): Promise<StoredCheckpoint[]> {
    const complete = await this.store.withAppendedList(record, checkpoints);
    return keepsFiles || complete.length === 0 ? checkpoints : complete;
  }

  private finishRestart(job: Job, { manifest }: StoredCheckpoint, fileNotes: string): Promise<void> {
    const { record, loss } = job;
    const cause = loss === undefined ? '' : `was lost on ${loss.node} (${loss.reason}) and `;
    const age = formatAge(Date.now() - manifest.timeMs);
    const note = [`${cause}restarted from a checkpoint taken ${age} ago`, fileNotes]
      .filter(Boolean)
      .join('; ');
    this.agent.journal.add('note', `${record.pid} (${record.comm}) ${note}`);
    return this.markRunning(job, startTicksIfOwnedBy(record.pid, manifest.uid) ?? 0, cause && note);
  }

  // A user can make krg lose a job, and must not escape the limits of a service or a session that way.
  private restartCgroupOf({ bootId, cgroup }: JobRecord): string | undefined {
    return bootId === this.bootId ? cgroup : undefined;
  }

  // Reports a lost job that only a person may restart. The parent has seen the job die, and may have run the
  // command again.
  private async needsDecision(job: Job, checkpoints: readonly StoredCheckpoint[]): Promise<boolean> {
    if (job.loss === undefined) return false;
    await job.fencing;
    if (job.loss.isRerun !== true && (await this.isRerun(job, job.loss)))
      this.markLost(job, { ...job.loss, isRerun: true });
    const runsAsRoot = checkpoints.at(-1)?.manifest.user === null;
    const obstacle = restartObstacleOf(job.loss, runsAsRoot, this.restartCgroupOf(job.record));
    if (obstacle === undefined) return false;
    const directory = this.checkpointDirectoryOf(job);
    this.recordFailure(job, refusal('job-lost', { ...job.loss, obstacle, directory }));
    return true;
  }

  // A new start time alone does not show a new run. A guest's start time is the time of its arrival, and the
  // processes of an older job are new after each fork or restart.
  private async isRerun({ checkpointUid, command }: Job, { timeMs = 0 }: LossRecord): Promise<boolean> {
    const { files, table } = this.agent;
    table.refresh();
    const sinceMs = timeMs - START_TIME_TOLERANCE_MS;
    const isOlderJob = ({ outerPid, stat }: NodeProcess): boolean => {
      const job = this.jobs.findByRoot(outerPid, stat.startTicks);
      return job !== undefined && (job.record.firstStartMs ?? 0) < sinceMs;
    };
    const findOlderJob = createAncestorSearch(table, isOlderJob);
    const newer = table
      .all()
      .filter(
        ({ uid, kind, stat }) =>
          uid === checkpointUid && kind !== 'guest' && startedMs(stat.startTicks) >= sinceMs,
      )
      .filter((process) => !isOlderJob(process) && findOlderJob(process) === undefined);
    return (await files.procMemory.arguments(newer)).some((args) => args.join(' ') === command);
  }

  private async restartFrom(
    record: JobRecord,
    checkpoint: StoredCheckpoint,
    files: Omit<JobFiles, 'appended'>,
  ): Promise<Result<string>> {
    const { version } = checkpoint.manifest;
    const unconfirmed = this.deps.restarts.confirmations.whyUnconfirmed(checkpoint);
    if (unconfirmed !== undefined) return { ok: false, error: unconfirmed };
    const reading = this.store.readAppended(record, version);
    const appended = files.keepsFiles === true ? ((await reading.catch(() => null)) ?? []) : await reading;
    if (appended === null)
      return refuse('job-files-not-rolled-back', {
        pid: record.pid,
        obstacle: 'the home node failed before it had listed the appended files',
      });
    const cgroup = this.restartCgroupOf(record);
    const { directory, manifest } = checkpoint;
    const capabilities = recordForRestart(this.store.directoryOf(record), directory, manifest);
    const current = { ...checkpoint, manifest: { ...manifest, capabilities } };
    return restartJob(
      this.agent,
      this.deps.restarts,
      current,
      { ...files, appended },
      { id: record.id, cgroup },
    );
  }

  private async markRunning(job: Job, startTicks: number, note = ''): Promise<void> {
    const cgroup = this.restartCgroupOf(job.record);
    const restoreMark = restoreMarkPath(this.agent.config.paths.run, job.record);
    const restarts = 1 + (job.record.restarts ?? 0);
    job.record = { ...job.record, bootId: this.bootId, startTicks, restarts, cgroup, diedByMs: undefined };
    job.wasMissing = false;
    job.state = 'running';
    job.loss = undefined;
    job.keepsFiles = false;
    this.reschedule(job, 'saved', note);
    await this.store.write(job.record);
    rmSync(restoreMark, { force: true });
  }

  /** Lists the jobs of all home nodes, for `krgadm jobs`. */
  async listCluster(): Promise<JobList> {
    const { gossip, peers } = this.agent;
    const lists = await Promise.all(
      peers.otherNodes.map(async ({ id, name }): Promise<JobList> => {
        const isReachable = gossip.failureDetector.isReachable(id);
        const answer = isReachable ? await peers.call(id, 'Jobs', {}, RPC_TIMEOUT_MS) : undefined;
        return answer?.ok === true ? { jobs: answer.value.jobs } : { unreachable: [name] };
      }),
    );
    const allLists = [this.listLocal(), ...lists];
    return {
      jobs: allLists.flatMap(({ jobs = [] }) => jobs),
      unreachable: allLists.flatMap(({ unreachable = [] }) => unreachable),
    };
  }

  /** Lists the jobs whose home is this node. */
  listLocal(): JobList {
    const now = { ms: performance.now(), unixMs: Date.now() };
    return { jobs: [...this.jobs.values()].map((job) => this.toJobMessage(job, now)) };
  }

  private toJobMessage(job: Job, now: { readonly ms: number; readonly unixMs: number }): ShownJob {
    const { record, plan, lastCheckpointMs, sizeBytes, members, command } = job;
    const tree = this.remoteTreeOf(job);
    const waitReason =
      job.state === 'pending'
        ? undefined
        : (tree?.describeOutage() ??
          describeBlockedInput(this.agent.table, record.pid, this.streamSocketOf(job)));
    return {
      ...{ pid: record.pid, uid: record.uid, command, sizeBytes, treePids: [...members] },
      node: job.state === 'pending' ? 0 : (tree?.record.node ?? this.agent.peers.self.id),
      checkpointAgeMs: lastCheckpointMs === 0 ? 0 : Math.max(1, now.unixMs - lastCheckpointMs),
      nextCheckpointMs: Math.max(1, plan.dueMs - now.ms),
      state: waitReason === undefined ? job.state : 'waiting',
      reason: waitReason ?? [this.describeKills(tree), job.reason].filter(Boolean).join('; '),
    };
  }

  private describeKills(tree: RemoteTree | undefined): string {
    const kills = tree?.record.kills;
    if (kills === undefined || kills.count > MAX_RESTARTS_AFTER_KILLS) return '';
    const node = this.agent.peers.name(kills.node);
    return `killed on ${node} (${kills.reason}): restart ${kills.count} of at most ${MAX_RESTARTS_AFTER_KILLS}`;
  }
}
