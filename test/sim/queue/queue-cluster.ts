// A discrete-event simulation of `krgrun --queue` on many nodes. Every node runs the real scheduler, with its
// gossip and reservations, and every home node runs the real queue. This file takes the place of the agents
// (agent/scheduling/queue/). Messages arrive immediately, but load reports age as in a real cluster, and a job
// computes only after its launch.
import { AGENT_GOSSIP, DEFAULT_POLICY } from '../../../scheduler/config/config';
import type { ProcessSample } from '../../../scheduler/load/samples';
import { JobQueue } from '../../../scheduler/queue/job-queue';
import type { Admission, QueueNode } from '../../../scheduler/queue/types';
import { queueNodesOf } from '../../../scheduler/rules/placement';
import { step } from '../../../scheduler/scheduler';
import { NO_NODE, type Decision } from '../../../scheduler/state/decisions';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import { createScheduler, type SchedulerState } from '../../../scheduler/state/state';
import { mulberry32 } from '../../helpers/random';

const TICK_MS = 50;
const SECOND_MS = 1000;
const LAUNCH_MS = 150;
const HALF_LIFE_MS = 3_600_000;
const MAX_STARTS_PER_DISPATCH = 8;

export interface JobSpec {
  readonly home: number;
  readonly uid: number;
  readonly command: string;
  readonly submitMs: number;
  readonly workMs: number;
  readonly bytes: number;
  readonly declaredBytes?: number;
}

export interface SimJob extends JobSpec {
  readonly pid: number;
  node?: number;
  startMs?: number;
  endMs?: number;
}

export interface ClusterSpec {
  readonly nodes: number;
  readonly cpus: number;
  readonly memoryBytes: number;
  readonly seed?: number;
  /** False isolates the queues from each other, to show what their exchange contributes. */
  readonly exchange?: boolean;
}

interface SimNode {
  readonly id: number;
  state: SchedulerState;
  readonly queue: JobQueue;
  readonly running: Set<SimJob>;
  /** The number of running jobs whose launch is over. */
  computing: number;
}

export class QueueCluster {
  nowMs = 0;
  readonly jobs: SimJob[];
  /** The CPU time that was used, and that was available, while any job waited. */
  readonly cpuMs = { used: 0, available: 0 };
  private readonly nodes: SimNode[];
  private readonly homes: ReadonlySet<number>;
  private readonly timeline = new Map<number, (() => void)[]>();
  private readonly rng: () => number;
  private waitingCount = 0;
  private endedCount = 0;

  constructor(
    private readonly spec: ClusterSpec,
    jobs: readonly JobSpec[],
  ) {
    this.rng = mulberry32(spec.seed ?? 1);
    this.homes = new Set(jobs.map(({ home }) => home));
    const ids = Array.from({ length: spec.nodes }, (_, index) => index + 1);
    const members = new Map(ids.map((id) => [id, 'alive' as const]));
    const config = { bootEpoch: 1, balance: false, policy: DEFAULT_POLICY, gossip: AGENT_GOSSIP };
    this.nodes = ids.map((id) => ({
      id,
      state: createScheduler({ ...config, policyName: 'balance', nodeId: id, nodeName: `n${id}` }, members),
      queue: new JobQueue(() => HALF_LIFE_MS),
      running: new Set(),
      computing: 0,
    }));
    for (const node of this.nodes) this.at(this.rng() * SECOND_MS, () => this.everySecond(node));
    this.jobs = jobs.map((job, index) => ({ ...job, pid: index + 1 }));
    for (const job of this.jobs) this.at(job.submitMs, () => this.submit(job));
  }

  /** Runs until all jobs have ended, or until the time `limitMs`. */
  run(limitMs: number): this {
    for (; this.endedCount < this.jobs.length && this.nowMs < limitMs; this.nowMs += TICK_MS) {
      for (const action of this.timeline.get(this.nowMs) ?? []) action();
      this.timeline.delete(this.nowMs);
      if (this.waitingCount === 0) continue;
      const { cpus } = this.spec;
      this.cpuMs.used +=
        TICK_MS * this.nodes.reduce((sum, { computing }) => sum + (computing < cpus ? computing : cpus), 0);
      this.cpuMs.available += TICK_MS * cpus * this.nodes.length;
    }
    return this;
  }

  private at(timeMs: number, action: () => void): void {
    const tickMs = TICK_MS * Math.ceil(timeMs / TICK_MS);
    const actions = this.timeline.get(tickMs) ?? [];
    actions.push(action);
    this.timeline.set(tickMs, actions);
  }

  private node(id: number): SimNode {
    return this.nodes[id - 1] as SimNode;
  }

  // Delivers an event and all resulting messages. Returns the node of a placement.
  private send(node: SimNode, event: SchedulerEvent): number | undefined {
    const { state, decisions } = step(node.state, event, this.nowMs, this.rng);
    node.state = state;
    return decisions.map((decision) => this.execute(node.id, decision)).find((id) => id !== undefined);
  }

  private execute(from: number, decision: Decision): number | undefined {
    if (decision.kind === 'placed') return decision.nodeId;
    if (decision.kind === 'reserve')
      return this.send(this.node(decision.to), { ...decision, kind: 'reserve-request', from });
    if (decision.kind === 'reserve-reply')
      return this.send(this.node(decision.to), { ...decision, kind: 'reserve-response', from });
    if (decision.kind !== 'gossip') return undefined;
    // To save time, only homes receive the announcements of free CPUs. Other nodes would pass those on.
    for (const to of decision.to)
      if (decision.to.length === 1 || this.homes.has(to)) this.send(this.node(to), { ...decision, from });
    return undefined;
  }

  private everySecond(node: SimNode): void {
    this.sample(node);
    this.send(node, { kind: 'gossip-due' });
    for (const pid of node.queue.dueForMeasurement(this.nowMs)) {
      const { node: id = 0, startMs = 0, bytes } = this.jobs[pid - 1] as SimJob;
      const cpuMs = Math.max(0, this.nowMs - startMs - LAUNCH_MS);
      node.queue.observe(pid, id, { rssBytes: bytes, peakBytes: bytes, cpuMs }, this.nowMs);
    }
    this.exchangeReports(node);
    this.dispatch(node);
    this.at(this.nowMs + SECOND_MS, () => this.everySecond(node));
  }

  // As with the real sampler, a process has no load in the first sample that shows the process.
  private sample(node: SimNode): void {
    const { cpus, memoryBytes } = this.spec;
    const share = Math.min(1, cpus / node.running.size);
    const processes = [...node.running].map(({ pid, command, bytes, startMs = 0 }): ProcessSample => {
      const runnable = this.nowMs - startMs > SECOND_MS ? 1 : 0;
      return {
        ...{ pid, name: command, load: runnable * share, runnable, migratable: false, rssBytes: bytes },
        ...{ startedAtMs: startMs, arrivedAtMs: startMs, migrationCount: 0, migrationCostMs: 0 },
      };
    });
    const sample = {
      runnable: processes.reduce((sum, { runnable = 0 }) => sum + runnable, 0),
      freeMemoryBytes: processes.reduce((free, { rssBytes }) => free - rssBytes, memoryBytes),
      totalMemoryBytes: memoryBytes,
      ...{ cpus, speed: 1, hasInteractiveUser: false, guests: processes.length, maxGuests: Infinity },
    };
    this.send(node, { kind: 'sample', node: sample, processes });
  }

  private submit({ pid, home, uid, command, declaredBytes = 0 }: SimJob): void {
    const node = this.node(home);
    this.waitingCount++;
    if (node.queue.submit({ pid, uid, command, declaredBytes, nodes: {}, position: pid }))
      this.exchangeReports(node);
    if (node.queue.waitingCount <= MAX_STARTS_PER_DISPATCH) this.dispatch(node);
  }

  private exchangeReports(node: SimNode): void {
    if (node.queue.waitingCount === 0 || this.spec.exchange === false) return;
    const homes = this.nodes
      .filter((other) => other !== node)
      .map(({ id, queue }) => ({ id, hasWaitingJobs: queue.waitingCount > 0 }));
    for (const id of node.queue.otherHomes.choosePartners(homes, this.nowMs)) this.call(node, this.node(id));
  }

  // Exchanges reports, with or without an offer. Returns whether the offer is accepted.
  private call(caller: SimNode, callee: SimNode, offer?: Admission['offer']): boolean {
    callee.queue.otherHomes.receive(caller.id, caller.queue.report(this.nowMs), this.nowMs);
    const isAccepted = offer !== undefined && callee.queue.accept(offer, this.viewOf(callee), this.nowMs);
    if (isAccepted) this.dispatch(callee, 1);
    caller.queue.otherHomes.receive(callee.id, callee.queue.report(this.nowMs), this.nowMs);
    return isAccepted;
  }

  private viewOf({ state }: SimNode): QueueNode[] {
    return queueNodesOf(state, this.nowMs);
  }

  private dispatch(home: SimNode, maxStarts = MAX_STARTS_PER_DISPATCH): void {
    for (let count = 0; count < maxStarts; count++) if (!this.startNext(home)) return;
    if (maxStarts > 1) this.at(this.nowMs + TICK_MS, () => this.dispatch(home));
  }

  private startNext(home: SimNode): boolean {
    if (home.queue.waitingCount === 0) return false;
    const admission = home.queue.next(this.viewOf(home), this.nowMs);
    if (admission === undefined) return false;
    const { job, nodes: allow, requiredBytes, offer } = admission;
    if (offer?.homes.some((id) => this.call(home, this.node(id), offer)) === true) {
      home.queue.yieldNode(offer.node, this.nowMs);
      return true;
    }
    const rssBytes = Math.floor(requiredBytes / DEFAULT_POLICY.memoryMargin);
    const spec = { mode: 'queue', pid: job.pid, rssBytes, allow } as const;
    const id = this.send(home, { kind: 'place', id: job.pid, spec }) ?? NO_NODE;
    if (id === NO_NODE) return false;
    home.queue.start(job, id, this.nowMs);
    this.launch(this.jobs[job.pid - 1] as SimJob, this.node(id));
    return true;
  }

  private launch(job: SimJob, node: SimNode): void {
    const { pid, uid, command, workMs, bytes } = job;
    Object.assign(job, { node: node.id, startMs: this.nowMs });
    this.waitingCount--;
    node.running.add(job);
    if (node.id !== job.home) {
      this.send(node, { kind: 'arriving', pid, reservation: { from: job.home, id: 0 } });
      this.send(node, { kind: 'arrived', pid, ok: true });
    }
    this.at(this.nowMs + LAUNCH_MS, () => void node.computing++);
    this.at(this.nowMs + LAUNCH_MS + workMs, () => {
      job.endMs = this.nowMs;
      this.endedCount++;
      node.computing--;
      node.running.delete(job);
      this.send(node, { kind: 'ended', pid });
      const home = this.node(job.home);
      home.queue.remove(pid);
      home.queue.settle({ pid, uid, command, cpuMs: workMs, peakBytes: bytes, runMs: workMs }, this.nowMs);
      this.dispatch(home);
    });
  }
}
