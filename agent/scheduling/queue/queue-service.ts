// Drives this home node's queue (scheduler/queue/). A waiting job is a sleeping krgrun process without a
// connection. When its turn comes, the agent reserves a node and sends SIGURG, and krgrun repeats its request.
// A new agent reads the records of the running jobs, and wakes the waiting jobs, which submit themselves again.
// See docs/design/queue.md.
import { join } from 'node:path';
import {
  ok,
  refuse,
  type QueueExchangeReply,
  type QueueExchangeRequest__Output,
  type Result,
} from '../../../proto';
import { intersectNodeSets, mayRunOn, type NodeSets } from '../../../proto/node-sets';
import { memoryReserveBytes } from '../../../scheduler/load/memory';
import { JobQueue } from '../../../scheduler/queue/job-queue';
import type { JobOutcome, QueuedJob, QueueNode } from '../../../scheduler/queue/types';
import { NO_NODE, type PlacedDecision } from '../../../scheduler/state/decisions';
import { formatBytes } from '../../../scheduler/state/format';
import type { AgentContext } from '../../context';
import { findOneWayNodes } from '../../migration/source/required-cpu-features';
import { enclosingGuestOf } from '../../migration/trees/nested-trees';
import { RecordStore } from '../../platform/daemon/record-store';
import { attempt, isKrgrun, isZombie, readProcLink, readStat } from '../../platform/linux/proc/proc';
import type { StartedProcess } from '../../platform/linux/proc/process-ref';
import { QUEUED_COMM, type NodeProcess } from '../../platform/linux/process-table';
import type { Balancer } from '../balancing/balancer';
import type { JobAccounting } from '../history/job-accounting';
import type { JobRecord } from '../history/job-history';
import { MAX_MEASURED_JOBS } from './job-usage';
import { QueueExchange } from './queue-exchange';

type Dependencies = Pick<
  AgentContext,
  'cgroups' | 'config' | 'guests' | 'log' | 'peers' | 'remoteTrees' | 'table'
>;

/** Limits the agent's memory. Further jobs keep waiting, and repeat their requests. */
const MAX_JOBS_PER_USER = 20_000;
const MAX_COMMAND_LENGTH = 64;
const MAX_NESTING_DEPTH = 32;
/** A job that does not answer in this time loses its node. Matches a reservation. */
const CLAIM_TIMEOUT_MS = 5000;
/** Per call of `dispatch`. These limits keep the agent responsive, and stay below the limit on connections. */
const MAX_WAKEUPS = 8;
const MAX_EXIT_CHECKS = 64;
const RPC_TIMEOUT_MS = 1000;
/** After a restart, no job starts for this long, so that the oldest jobs have submitted themselves again. */
const RESUBMIT_MS = 500;

const WAIT_REASONS = {
  turn: 'earlier jobs to start',
  node: 'one of its allowed nodes to accept processes',
  gpus: 'enough free GPUs on one node',
  cpu: 'a free CPU',
  siblings: "the program's running jobs to show how much memory it needs",
};

/** The queue's part of krgrun's request. */
export type Submission = Pick<
  QueuedJob,
  'uid' | 'command' | 'declaredBytes' | 'gpus' | 'nodes' | 'ignoresCpu'
>;

interface TrackedJob extends StartedProcess {
  job: QueuedJob;
  /** The node that is reserved for the job, until krgrun has asked for the node. */
  grant?: { readonly placement: PlacedDecision; readonly deadlineMs: number } | undefined;
}

export class QueueService {
  readonly exchange: QueueExchange;
  private readonly queue: JobQueue;
  private readonly runningRecords: RecordStore<TrackedJob>;
  /** The waiting and the running jobs, by PID. */
  private readonly jobs = new Map<number, TrackedJob>();
  private readonly countByUser = new Map<number, number>();
  /** The krgrun processes from before this agent's start that have not been woken yet, oldest first. */
  private inherited: StartedProcess[] = [];
  /** When `adopt` was called. */
  private adoptedAtMs: number | undefined;
  private isDispatching = false;

  constructor(
    private readonly agent: Dependencies,
    private readonly balancer: Pick<
      Balancer,
      'featuresOf' | 'nodes' | 'onProcessExited' | 'place' | 'resourcesOf' | 'schedulerState'
    >,
    /** Returns the nodes, without the memory that suspended jobs need. */
    private readonly listNodes: () => readonly QueueNode[],
  ) {
    this.queue = new JobQueue(() => 1000 * agent.config.balance.fair_share_half_life_s);
    this.exchange = new QueueExchange(agent.peers, balancer, this.queue, () => this.describeNodes());
    this.runningRecords = new RecordStore(join(agent.config.paths.state, 'queue'), 'agent');
  }

  get waitingCount(): number {
    return this.queue.waitingCount;
  }

  /** True while `dispatch` should be called frequently. */
  get hasWaitingJobs(): boolean {
    return this.queue.waitingCount + this.inherited.length > 0;
  }

  /** True while `measure` has work. */
  get hasJobs(): boolean {
    return this.jobs.size > 0;
  }

  /** Returns whether this queue has started the process, and has not seen it exit. */
  isRunning(pid: number): boolean {
    return this.queue.running.has(pid);
  }

  /** Restores the users' CPU use and the programs' peaks from the history, and follows the jobs that finish. */
  learnFrom(accounting: JobAccounting): void {
    const [nowMs, dateMs] = [performance.now(), Date.now()];
    for (const job of accounting.history.all())
      this.queue.recall(outcomeOf(job), nowMs - (dateMs - job.endedMs), nowMs);
    accounting.on('finished', (job) => {
      if (this.jobs.has(job.pid) && !isAlive(this.jobs.get(job.pid))) this.forgetEnded(job.pid);
      this.queue.settle(outcomeOf(job), performance.now());
      this.dispatchSoon();
    });
  }

  /** Handles the call `ExchangeQueues` from another home. */
  serveExchange(home: number, request: QueueExchangeRequest__Output): QueueExchangeReply {
    const reply = this.exchange.serve(home, request);
    if (reply.isAccepted === true) this.dispatchSoon();
    return reply;
  }

  /** Finds the jobs of the previous agent. Call once run.sock accepts requests. */
  adopt(): void {
    for (const tracked of this.runningRecords.readAll()) {
      if (this.jobs.has(tracked.job.pid)) continue;
      this.track(tracked);
      this.queue.start(tracked.job, this.nodeOf(tracked.job.pid), performance.now());
    }
    this.adoptedAtMs = performance.now();
    this.agent.table.refreshChanged();
    this.inherited = this.agent.table
      .all()
      .filter(({ stat }) => stat.comm.startsWith('krgrun'))
      .map(({ outerPid, stat: { startTicks } }) => ({ outerPid, startTicks }))
      .sort((left, right) => left.startTicks - right.startTicks);
  }

  /** Wakes the waiting jobs that have arrived with a guest, which then submit themselves. Called periodically. */
  adoptArrivals(): void {
    if (this.inherited.length > 0) return;
    this.inherited = this.agent.table
      .all()
      .filter(({ kind, pid, stat }) => kind === 'guest' && stat.comm === QUEUED_COMM && !this.jobs.has(pid))
      .filter((process) => process.stat.state === 'S' && enclosingGuestOf(this.agent, process) !== undefined)
      .map(({ outerPid, stat: { startTicks } }) => ({ outerPid, startTicks }));
  }

  /**
   * Returns whether a plain `krgrun` must go through the queue: the process is already waiting, or this node, on
   * which the program would start by default, is short of memory.
   */
  lacksMemory({ pid, stat }: NodeProcess, sets: NodeSets): boolean {
    const known = this.jobs.get(pid);
    const isWaiting = known?.grant !== undefined || !this.queue.running.has(pid);
    if (known?.startTicks === stat.startTicks && isWaiting) return true;
    const { id: self } = this.agent.peers.self;
    const home = this.listNodes().find(({ id }) => id === self);
    return mayRunOn(sets, self) && home !== undefined && home.availableBytes < 0;
  }

  /**
   * Handles the first or a repeated request of a job.
   *
   * @returns the node on which the job may start now, undefined if the job must wait, or a refusal
   */
  request(process: NodeProcess, submission: Submission): Result<PlacedDecision | undefined> {
    const known = this.jobs.get(process.pid);
    if (known?.startTicks === process.stat.startTicks && known.job.uid === submission.uid) {
      const placement = known.grant?.placement;
      known.grant = undefined;
      if (placement !== undefined || !this.queue.running.has(process.pid)) return ok(placement);
    }
    this.forget(process.pid);
    return this.submit(process, submission);
  }

  private submit(process: NodeProcess, submission: Submission): Result<undefined> {
    const { pid, outerPid, stat } = process;
    const { uid, declaredBytes, gpus } = submission;
    const parent = this.findRunningAncestor(process);
    // The parent would keep its GPUs while it waits for the child.
    if (gpus !== undefined && this.jobs.get(parent ?? 0)?.job.gpus !== undefined)
      return refuse('gpus-in-job');
    // A job with GPUs never migrates.
    const nodes = gpus === undefined ? this.withoutOneWayNodes(submission.nodes) : submission.nodes;
    const largestBytes = this.largestMemoryAmong(nodes);
    if (declaredBytes > largestBytes)
      return refuse('queue-memory-impossible', {
        wanted: formatBytes(declaredBytes),
        largest: formatBytes(largestBytes),
      });
    if ((this.countByUser.get(uid) ?? 0) >= MAX_JOBS_PER_USER) return ok(undefined);
    const job = {
      ...{ pid, uid, declaredBytes, gpus, parent, position: stat.startTicks },
      // Remote exec does not work from inside a guest. Such a job waits only for this node's memory, because
      // a long job could hold this node's CPUs while other nodes are idle.
      ...(process.kind === 'local'
        ? { nodes, ignoresCpu: submission.ignoresCpu }
        : { nodes: { allow: [this.agent.peers.self.id] }, ignoresCpu: true }),
      command: Buffer.from(submission.command).toString('utf8', 0, MAX_COMMAND_LENGTH),
      inputPipe: readPipe(outerPid, 0),
      outputPipe: readPipe(outerPid, 1),
    };
    this.track({ outerPid, startTicks: stat.startTicks, job });
    if (this.queue.submit(job)) this.exchange.announce();
    // The periodic call is up to a second away while the queue is empty.
    if (this.queue.waitingCount <= MAX_WAKEUPS) this.dispatchSoon();
    return ok(undefined);
  }

  private dispatchSoon(): void {
    this.dispatch().catch((error: unknown) =>
      this.agent.log.error({ error: String(error) }, 'cannot start a queued job'),
    );
  }

  // Excludes the nodes from which a program could not return, unless the user has excluded the home node.
  private withoutOneWayNodes(sets: NodeSets): NodeSets {
    const { nodes, self } = this.agent.peers;
    const deny = findOneWayNodes(self.id, nodes, self.id, (id) => this.balancer.featuresOf(id));
    return deny.length > 0 && mayRunOn(sets, self.id) ? intersectNodeSets([sets, { deny }]) : sets;
  }

  // A node that has not reported its memory may be large enough for any job.
  private largestMemoryAmong(sets: NodeSets): number {
    const { policy } = this.balancer.schedulerState.config;
    const totals = this.balancer
      .nodes()
      .filter(({ id = 0 }) => mayRunOn(sets, id))
      .map((node) => Number(node.memTotalBytes ?? 0));
    return Math.max(
      0,
      ...totals.map((bytes) => (bytes === 0 ? Infinity : bytes - memoryReserveBytes(bytes, policy))),
    );
  }

  private findRunningAncestor(process: NodeProcess): number | undefined {
    let ancestor = this.agent.table.byOuterPid(process.parentOuterPid);
    for (let depth = 0; ancestor !== undefined && depth < MAX_NESTING_DEPTH; depth++) {
      if (this.queue.running.has(ancestor.pid)) return ancestor.pid;
      ancestor = this.agent.table.byOuterPid(ancestor.parentOuterPid);
    }
    return undefined;
  }

  /**
   * Lets a job whose remote start has failed wait again, at its old position, for one of `nodes`. Returns false if
   * none of those nodes has enough memory and GPUs.
   */
  requeue(pid: number, nodes: NodeSets): boolean {
    const tracked = this.jobs.get(pid);
    if (tracked === undefined) return false;
    tracked.job = { ...tracked.job, nodes: intersectNodeSets([tracked.job.nodes, nodes]) };
    if (tracked.job.nodes.allow?.some((id) => mayRunOn(tracked.job.nodes, id)) === false) return false;
    if (tracked.job.declaredBytes > this.largestMemoryAmong(tracked.job.nodes)) return false;
    this.queue.submit(tracked.job);
    return true;
  }

  /** Releases the CPU, memory and GPUs of a job whose start has been refused, even if its process lives on. */
  abandon({ pid, stat }: NodeProcess): void {
    if (this.jobs.get(pid)?.startTicks === stat.startTicks) this.forget(pid);
  }

  /** Starts the jobs for which there is capacity. Called periodically. */
  async dispatch(): Promise<void> {
    if (this.adoptedAtMs === undefined || this.isDispatching || !this.hasWaitingJobs) return;
    if (this.agent.remoteTrees.isLeavingCluster) return; // every remote start would be refused
    this.isDispatching = true;
    try {
      this.inherited.splice(0, MAX_WAKEUPS).forEach(wake);
      if (performance.now() < this.adoptedAtMs + RESUBMIT_MS) return;
      this.noticeExits();
      for (let count = 0; count < MAX_WAKEUPS && (await this.startNext()); count++) continue;
    } finally {
      this.isDispatching = false;
    }
  }

  // The scheduler would notice an exit only in the next sample or load report, and the CPU would be idle until then.
  private noticeExits(): void {
    const { remoteTrees } = this.agent;
    const unwatched = [...this.queue.running].filter(([pid]) => remoteTrees.get(pid) === undefined);
    for (const [pid] of unwatched.slice(0, MAX_EXIT_CHECKS))
      if (!isAlive(this.jobs.get(pid))) this.forgetEnded(pid);
  }

  private forgetEnded(pid: number): void {
    const node = this.queue.running.get(pid)?.node;
    this.forget(pid);
    if (node === this.agent.peers.self.id) this.balancer.onProcessExited(pid);
  }

  private describeNodes(): QueueNode[] {
    return this.listNodes().map((node) => ({
      ...node,
      ...this.balancer.resourcesOf(node.id),
    }));
  }

  // Returns false if no further job can start now.
  private async startNext(): Promise<boolean> {
    const state = this.balancer.schedulerState;
    const admission = this.queue.next(this.describeNodes(), performance.now());
    if (admission === undefined) return false;
    const { job, nodes: allow, requiredBytes, offer } = admission;
    if (offer !== undefined && (await this.exchange.offer(offer))) return true;
    const tracked = this.jobs.get(job.pid);
    if (tracked === undefined || !isAlive(tracked) || readStat(tracked.outerPid)?.state === 'T') {
      if (tracked !== undefined) wake(tracked); // a stopped job submits itself again when it continues
      this.forget(job.pid);
      return true;
    }
    const rssBytes = Math.floor(requiredBytes / state.config.policy.memoryMargin); // the target adds the margin
    const { pid, ignoresCpu = false } = job;
    const askedAtMs = performance.now();
    const placement = await this.balancer.place({ mode: 'queue', pid, rssBytes, allow, ignoresCpu });
    if (this.jobs.get(job.pid) !== tracked) return false;
    if (placement.nodeId === NO_NODE) {
      this.queue.backOff(pid, placement.isRejected === true, askedAtMs, performance.now());
      return true;
    }
    this.queue.start(job, placement.nodeId, performance.now());
    attempt(() => this.runningRecords.write(job.pid, tracked)); // a full disk must not stop the queue
    tracked.grant = { placement, deadlineMs: performance.now() + CLAIM_TIMEOUT_MS };
    wake(tracked);
    return true;
  }

  /** Forgets the jobs that have exited, and measures the running jobs. Called periodically. */
  async measure(): Promise<void> {
    this.forgetExited();
    const pidsByNode = new Map<number, number[]>();
    for (const pid of this.queue.dueForMeasurement(performance.now())) {
      if (this.isStarting(pid)) continue;
      const node = this.nodeOf(pid);
      const pids = pidsByNode.get(node) ?? [];
      if (pids.length < MAX_MEASURED_JOBS) pids.push(pid);
      pidsByNode.set(node, pids);
    }
    await Promise.all([...pidsByNode].map(([node, pids]) => this.measureOn(node, pids)));
  }

  private isStarting(pid: number): boolean {
    return isKrgrun(this.jobs.get(pid)?.outerPid ?? 0);
  }

  // A job that has missed its turn has SIGURG pending, and submits itself again when it continues.
  private forgetExited(): void {
    const nowMs = performance.now();
    for (const [pid, tracked] of this.jobs) {
      const stat = this.agent.table.byOuterPid(tracked.outerPid)?.stat;
      const isListed = stat?.startTicks === tracked.startTicks && !isZombie(stat);
      const hasMissedTurn = nowMs > (tracked.grant?.deadlineMs ?? nowMs);
      if (hasMissedTurn) this.queue.chargeMissedTurn(pid, nowMs);
      if (hasMissedTurn || (!isListed && !isAlive(tracked))) this.forget(pid);
    }
  }

  private async measureOn(node: number, pids: number[]): Promise<void> {
    const { peers } = this.agent;
    const reply = await peers.call(node, 'JobUsage', { pids }, RPC_TIMEOUT_MS);
    const asked = new Set(pids);
    for (const { pid, ...usage } of reply.ok ? reply.value.jobs : [])
      if (asked.has(pid)) this.queue.observe(pid, node, usage, performance.now());
  }

  private nodeOf(pid: number): number {
    return this.agent.remoteTrees.get(pid)?.record.node ?? this.agent.peers.self.id;
  }

  private track(tracked: TrackedJob): void {
    const { pid, uid } = tracked.job;
    this.jobs.set(pid, tracked);
    this.countByUser.set(uid, (this.countByUser.get(uid) ?? 0) + 1);
  }

  private forget(pid: number): void {
    attempt(() => this.runningRecords.remove(pid));
    const uid = this.jobs.get(pid)?.job.uid;
    if (uid !== undefined) this.countByUser.set(uid, (this.countByUser.get(uid) ?? 1) - 1);
    this.jobs.delete(pid);
    this.queue.remove(pid);
  }

  /** Returns what a queued process waits for, or undefined if the process is not waiting in the queue. */
  waitReasonOf(process: NodeProcess): string | undefined {
    // `krgrun --time` is the parent of its job.
    const [child] = process.stat.comm === 'krgrun' ? this.agent.table.childrenOf(process.outerPid) : [];
    return this.describeWait(child ?? process);
  }

  private describeWait({ pid, stat }: NodeProcess): string | undefined {
    if (stat.comm === QUEUED_COMM && stat.state === 'T')
      return 'queued: waits for SIGCONT, because it is stopped';
    const obstacle =
      this.jobs.get(pid)?.startTicks === stat.startTicks ? this.queue.obstacleOf(pid) : undefined;
    if (obstacle === undefined) return undefined;
    if (obstacle.kind === 'memory' && this.jobs.get(pid)?.job.ignoresCpu === true)
      return 'queued: waits for free memory';
    return obstacle.kind === 'memory'
      ? `queued: waits for ${formatBytes(obstacle.requiredBytes)} of memory on a node with a free CPU`
      : `queued: waits for ${WAIT_REASONS[obstacle.kind]}`;
  }
}

function outcomeOf({ pid, uid, command, usage, startedMs, endedMs }: Omit<JobRecord, 'serial'>): JobOutcome {
  const cpuMs = usage.userMs + usage.systemMs;
  return { pid, uid, command, cpuMs, peakBytes: usage.peakBytes, runMs: endedMs - startedMs };
}

function readPipe(outerPid: number, fd: number): string | undefined {
  return /^pipe:\[\d+\]$/.exec(readProcLink(outerPid, `fd/${fd}`) ?? '')?.[0];
}

function isAlive(process: StartedProcess | undefined): boolean {
  const stat = process && readStat(process.outerPid);
  return stat !== undefined && stat.startTicks === process?.startTicks && !isZombie(stat);
}

// The user could have made the process execute a setuid program, which the user may not signal.
function wake(job: StartedProcess): void {
  if (isAlive(job) && isKrgrun(job.outerPid)) attempt(() => process.kill(job.outerPid, 'SIGURG'));
}
