// Accounts for the running jobs of this home node, and adds each job to the history when its root process exits.
// A job is a command of krgrun, or a tree that krg has migrated outside such a command. The job's cgroup counts
// the CPU time at home, and the job's last node reports the usage of all stays as a guest. See
// docs/design/job-history.md.
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import type { AgentContext } from '../../context';
import { settlesWithin } from '../../platform/daemon/bounded-wait';
import { RecordStore, type HomeRecord } from '../../platform/daemon/record-store';
import { Cgroups } from '../../platform/linux/cgroups';
import { attempt, isKrgrun, isZombie, readStat, readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { StartedProcess } from '../../platform/linux/proc/process-ref';
import type { NodeProcess } from '../../platform/linux/process-table';
import {
  addUsage,
  NO_USAGE,
  PeakSampler,
  readCgroupUsage,
  readProcessUsage,
  UNKNOWN_USAGE,
  type Usage,
} from '../../platform/linux/resource-usage';
import { ExitWatch, UNKNOWN_STATUS, type ProcessExit } from '../../platform/native/exit-watch';
import { JobHistory, type JobRecord } from './job-history';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'guests' | 'log' | 'nativeDirectory' | 'peers' | 'remoteTrees' | 'table'
>;

const MAX_NESTING_DEPTH = 64;
/** Each change of a process's capabilities creates a cgroup. The CPU time in further cgroups is unknown. */
const MAX_CGROUPS = 16;
const MAX_COMMAND_BYTES = 64;
const MAX_ARGUMENTS_BYTES = 200;
/** Longer than the timeout of the call that fetches a guest's usage. */
const REMOTE_USAGE_TIMEOUT_MS = 10_000;
/** How long the totals of a finished job wait for `krgrun --time`. */
const TOTALS_TIMEOUT_MS = 60_000;

/** The facts about a command that krgrun starts. */
export interface JobStart extends Pick<JobRecord, 'uid' | 'limitsUid' | 'command' | 'arguments' | 'waitMs'> {
  /** True for `krgrun --time`, whose process is the job's parent. */
  readonly isTimed: boolean;
  /** False if the job is about to be launched on another node. */
  readonly isHere: boolean;
}

/** The totals of a job and of the jobs nested in it. */
export type JobTotals = Pick<JobRecord, 'waitMs' | 'usage' | 'nodes'>;

/** The state of a running job that survives a restart of the agent. */
interface Account
  extends
    StartedProcess,
    Pick<JobRecord, 'pid' | 'uid' | 'limitsUid' | 'command' | 'arguments' | 'waitMs' | 'startedMs'> {
  /** The cgroups that count the job's CPU time at home. Empty for a tree that krgrun did not start. */
  cgroups: string[];
  nodes: number[];
  /** The usage that `cgroups` do not count. */
  usage: Usage;
  /** The totals of the nested krgrun commands, which have their own records. */
  nested: { usage: Usage; nodes: number[] };
  /** The PID and start time of the enclosing krgrun command. */
  parent?: { readonly pid: number; readonly startTicks: number } | undefined;
  /** The outer PID of the `krgrun --time` that waits for the totals. */
  timer?: number | undefined;
  /** `own` after the job has migrated, and `enclosed` if it has migrated as part of an ancestor's tree. */
  tree?: 'own' | 'enclosed' | undefined;
}

interface RunningJob {
  readonly account: Account;
  readonly sampler: PeakSampler | undefined;
  readonly children: Set<RunningJob>;
  /** Resolves with the usage of the job's stays as a guest. */
  readonly remoteUsage: PromiseWithResolvers<Usage>;
  readonly totals: PromiseWithResolvers<JobTotals>;
  hasRemoteUsage: boolean;
}

export class JobAccounting extends EventEmitter<{ finished: [job: Omit<JobRecord, 'serial'>] }> {
  readonly history: JobHistory;
  private readonly accounts: RecordStore<Account>;
  private readonly exits: ExitWatch;
  /** By PID, until the job is in the history. */
  private readonly jobs = new Map<number, RunningJob>();
  /** By the outer PID of `krgrun --time`. */
  private readonly timedJobs = new Map<number, RunningJob>();

  constructor(private readonly agent: Dependencies) {
    super();
    const { config, log, nativeDirectory, remoteTrees } = agent;
    this.history = new JobHistory(join(config.paths.lib, 'job-history.jsonl'), log);
    this.accounts = new RecordStore(join(config.paths.state, 'accounts'), 'agent');
    this.exits = new ExitWatch(nativeDirectory, log);
    remoteTrees.onMigrated = (record) => void attempt(() => this.onMigrated(record));
    remoteTrees.onRootEnded = (record, usage) => this.onRemoteEnd(record, usage);
  }

  /** Takes over the jobs of the previous agent. Call after the home records have been loaded. */
  adopt(): void {
    const accounts = this.accounts.readAll().sort((left, right) => left.startedMs - right.startedMs);
    for (const account of accounts) void this.track(account);
  }

  /** Returns the cgroups that must not be removed yet, even if they are empty. */
  cgroupsInUse(): string[] {
    return [...this.jobs.values()].flatMap(({ account }) => account.cgroups);
  }

  /**
   * Starts to account for a krgrun process that has just received its own cgroup. The process may execute its
   * command once the call has resolved. A repeated call for the same process continues the same job.
   */
  async start(process: NodeProcess, { isTimed, isHere, ...start }: JobStart): Promise<void> {
    const known = this.jobOf(process)?.account;
    const account: Account = Object.assign(known ?? this.newAccount(process), start, {
      command: truncateBytes(start.command, MAX_COMMAND_BYTES),
      arguments: truncateBytes(start.arguments, MAX_ARGUMENTS_BYTES),
      startedMs: Date.now(),
    });
    if (isTimed) account.timer = process.parentOuterPid;
    if (isHere) account.nodes = union(account.nodes, [this.agent.peers.self.id]);
    this.addCgroup(account, process);
    if (known === undefined) await this.track(account);
  }

  /** Follows a job's process into a new cgroup. `start` handles the cgroups that krgrun requests. */
  onCgroupChanged(process: NodeProcess): void {
    if (process.kind === 'guest' || isKrgrun(process.outerPid)) return;
    const { account } = this.findCommand(process) ?? {};
    if (account !== undefined) this.addCgroup(account, process);
  }

  /** Resolves with the totals of the job that a `krgrun --time` process has started, or undefined if none. */
  async takeTotals(timerOuterPid: number, uid: number): Promise<JobTotals | undefined> {
    const job = this.timedJobs.get(timerOuterPid);
    if (job?.account.uid !== uid || isRunning(job.account)) return undefined;
    this.timedJobs.delete(timerOuterPid);
    return job.totals.promise;
  }

  close(): void {
    this.exits.close();
  }

  private newAccount(process: NodeProcess): Account {
    const { pid, outerPid, uid, stat } = process;
    const parent = this.findCommand(process)?.account;
    return {
      ...{ pid, outerPid, startTicks: stat.startTicks, uid, limitsUid: uid },
      ...{ command: stat.comm, arguments: '', waitMs: 0, cgroups: [], nodes: [], usage: NO_USAGE },
      startedMs: Math.round(Date.now() - readUptimeMs() + stat.startTicks * TICK_MS),
      nested: { usage: NO_USAGE, nodes: [] },
      parent: parent && { pid: parent.pid, startTicks: parent.startTicks },
    };
  }

  private addCgroup(account: Account, { outerPid }: NodeProcess): void {
    const path = this.agent.cgroups.pathOf(outerPid);
    if (path === undefined || account.cgroups.length >= MAX_CGROUPS) markPartial(account);
    else account.cgroups = union(account.cgroups, [path]);
    this.save(account);
  }

  private track(account: Account): Promise<void> {
    const listPids = (): number[] =>
      account.tree === undefined ? account.cgroups.flatMap((path) => Cgroups.pidsIn(path)) : [];
    const job: RunningJob = {
      account,
      sampler: account.cgroups.length > 0 ? new PeakSampler(listPids) : undefined,
      children: new Set(),
      remoteUsage: Promise.withResolvers(),
      totals: Promise.withResolvers(),
      hasRemoteUsage: false,
    };
    this.parentOf(account)?.children.add(job);
    this.jobs.set(account.pid, job);
    if (account.timer !== undefined) this.timedJobs.set(account.timer, job);
    return this.exits.watch(account, (exit) => {
      this.finish(job, exit).catch((error: unknown) =>
        this.agent.log.error({ pid: account.pid, error: String(error) }, 'cannot record a finished job'),
      );
    });
  }

  private jobOf({ pid, stat }: NodeProcess): RunningJob | undefined {
    const job = this.jobs.get(pid);
    return job?.account.startTicks === stat.startTicks ? job : undefined;
  }

  private parentOf({ parent }: Account): RunningJob | undefined {
    const job = parent && this.jobs.get(parent.pid);
    return job?.account.startTicks === parent?.startTicks ? job : undefined;
  }

  // Returns the innermost krgrun command that is or contains the process.
  private findCommand(process: NodeProcess): RunningJob | undefined {
    let ancestor: NodeProcess | undefined = process;
    for (let depth = 0; ancestor !== undefined && depth < MAX_NESTING_DEPTH; depth++) {
      const job = this.jobOf(ancestor);
      if (job !== undefined && job.account.cgroups.length > 0) return job;
      ancestor = this.agent.table.byOuterPid(ancestor.parentOuterPid);
    }
    return undefined;
  }

  private onMigrated(record: HomeRecord): void {
    const root = this.agent.table.byOuterPid(record.outerPids?.[record.pid] ?? record.pid);
    const job = this.jobs.get(record.pid);
    const isKnown = job?.account.startTicks === record.startTicks?.[record.pid];
    const account = isKnown ? job?.account : root && this.openTree(root, record);
    if (account === undefined) return;
    if (account.tree === undefined) this.onFirstDeparture(account, record);
    account.tree = 'own';
    account.nodes = union(account.nodes, [record.node]);
    // The work between the checkpoint and the failure was not measured.
    if (record.restarted !== undefined) markPartial(account);
    this.save(account);
  }

  private openTree(root: NodeProcess, record: HomeRecord): Account {
    const { cgroups, guests, peers } = this.agent;
    const account = { ...this.newAccount(root), command: record.comm };
    const isLaunch = isKrgrun(root.outerPid);
    if (isLaunch) account.startedMs = Date.now();
    else account.nodes = [peers.self.id];
    // An enclosing command's cgroup has counted the time so far, and so have those of the commands in the tree.
    if (account.parent === undefined && !isLaunch)
      account.usage = record.pids
        .filter((pid) => !this.jobs.has(pid))
        .reduce((sum, pid) => addUsage(sum, readProcessUsage(record.outerPids?.[pid] ?? pid)), NO_USAGE);
    guests.markUsagePartial(guests.ofCgroup(cgroups.nameOf(root.outerPid))?.record.pid ?? 0);
    void this.track(account);
    return account;
  }

  private onFirstDeparture(account: Account, { pid: rootPid, pids }: HomeRecord): void {
    if (!isKrgrun(account.outerPid))
      account.usage = addUsage(account.usage, {
        ...NO_USAGE,
        peakBytes: readProcessUsage(account.outerPid).peakBytes,
      });
    for (const pid of pids) {
      const enclosed = pid === rootPid ? undefined : this.jobs.get(pid)?.account;
      if (enclosed === undefined) continue;
      enclosed.tree = 'enclosed';
      markPartial(enclosed);
      this.save(enclosed);
    }
  }

  private onRemoteEnd({ pid, startTicks }: HomeRecord, usage: Usage | null): void {
    const job = this.jobs.get(pid);
    if (job === undefined || job.account.startTicks !== startTicks?.[pid]) return;
    job.hasRemoteUsage = true;
    job.remoteUsage.resolve(usage ?? UNKNOWN_USAGE);
  }

  private async awaitRemoteUsage({ account, remoteUsage, hasRemoteUsage }: RunningJob): Promise<Usage> {
    if (account.tree !== 'own') return NO_USAGE;
    const isExpected = hasRemoteUsage || this.agent.remoteTrees.get(account.pid) !== undefined;
    return isExpected && (await settlesWithin(remoteUsage.promise, REMOTE_USAGE_TIMEOUT_MS))
      ? remoteUsage.promise
      : UNKNOWN_USAGE;
  }

  private async finish(job: RunningJob, { status, isLate }: ProcessExit): Promise<void> {
    const { account, sampler } = job;
    const endedMs = Date.now();
    sampler?.stop();
    const homeUsage = account.cgroups.map((path) => this.readHomeUsage(path));
    const remoteUsage = await this.awaitRemoteUsage(job);
    // As with wait(2), only the children that have exited count.
    const exited = [...job.children].filter((child) => !isRunning(child.account));
    await Promise.all(exited.map(({ totals }) => totals.promise));
    const sampled = { ...NO_USAGE, peakBytes: sampler?.peakBytes ?? 0 };
    const { pid, uid, limitsUid, command, waitMs, startedMs, nodes, nested } = account;
    const usage = addUsage(account.usage, ...homeUsage, remoteUsage, sampled);
    const totals = { waitMs, usage: addUsage(usage, nested.usage), nodes: union(nodes, nested.nodes) };
    const isAbsorbed = this.addToParent(job, totals);
    const record = {
      ...{ pid, uid, limitsUid, command, arguments: account.arguments, waitMs, startedMs, endedMs, nodes },
      // The deputy of a tree's inner process always exits with status 0.
      status: account.tree === 'enclosed' ? UNKNOWN_STATUS : status,
      isEndLate: isLate,
      usage,
    };
    if (!isAbsorbed) void this.history.add(record);
    this.release(job);
    job.totals.resolve(totals);
    if (!isAbsorbed) this.emit('finished', record);
  }

  // A user with a delegated subtree could have replaced the cgroup.
  private readHomeUsage(path: string): Usage {
    return this.agent.cgroups.recordAt(path) === '' ? UNKNOWN_USAGE : readCgroupUsage(path);
  }

  // Returns true if the job is a migrated part of a krgrun command, and so needs no record of its own.
  private addToParent(job: RunningJob, { usage, nodes }: JobTotals): boolean {
    const parentJob = this.parentOf(job.account);
    if (parentJob === undefined) return false;
    parentJob.children.delete(job);
    const isPart = job.account.cgroups.length === 0;
    const sum = isPart ? parentJob.account : parentJob.account.nested;
    sum.usage = addUsage(sum.usage, usage);
    sum.nodes = union(sum.nodes, nodes);
    this.save(parentJob.account);
    return isPart;
  }

  private release(job: RunningJob): void {
    const { pid, timer } = job.account;
    if (timer !== undefined)
      setTimeout(() => {
        if (this.timedJobs.get(timer) === job) this.timedJobs.delete(timer);
      }, TOTALS_TIMEOUT_MS).unref();
    if (this.jobs.get(pid) !== job) return;
    this.jobs.delete(pid);
    attempt(() => this.accounts.remove(pid));
  }

  // A full disk must not stop a job.
  private save(account: Account): void {
    attempt(() => this.accounts.write(account.pid, account));
  }
}

function markPartial(account: Account): void {
  account.usage = addUsage(account.usage, UNKNOWN_USAGE);
}

function isRunning({ outerPid, startTicks }: StartedProcess): boolean {
  const stat = readStat(outerPid);
  return stat?.startTicks === startTicks && !isZombie(stat);
}

function union<T>(first: readonly T[], second: readonly T[]): T[] {
  return [...new Set([...first, ...second])];
}

function truncateBytes(text: string, maxBytes: number): string {
  return Buffer.from(text).toString('utf8', 0, maxBytes);
}
