// The life cycle of simulated processes: arrival from the workload, placement by the scheduler, CPU bursts,
// sleep and exit. A process's "home" is the node on which the process was started.
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type { PlacedDecision } from '../../../../scheduler/state/decisions';
import type { Arrival, Cluster, ExitRecord } from '../api';
import { PROCESS_START, WAKE } from '../event-kinds';
import { LAUNCH_MS } from '../moves/migration-times';
import { burstSeconds, createProcess, type Process } from './process';
import type { World } from '../world';

interface Scheduling {
  stepScheduler(id: number, event: SchedulerEvent): void;
  agent(id: number): { readonly up: boolean; readonly generation: number };
}

interface LifecycleListener {
  /** Called when a process exits normally, while `process.node` is still valid. */
  ended(process: Process): void;
  /** Called when a process has been launched on a node other than its home node. */
  launchedRemotely(process: Process): void;
}

/** A process with fewer CPU seconds remaining than this has finished its work. */
const EPSILON_SECONDS = 1e-7;
const TRACE_STARTED = 10;
const TRACE_EXITED = 11;
const FIRST_PID = 65_601;

export class ProcessLifecycle {
  readonly ended: ExitRecord[] = [];
  /** Whether the workload has no more arrivals. */
  isExhausted = false;
  lastEndUs = 0;
  totalWork = 0;
  longestSeconds = 0;
  private readonly arrivals: Iterator<Arrival> | undefined;
  private readonly awaitingPlacement = new Map<number, Process>();
  private readonly byKey = new Map<string, Process>();
  private nextPid = FIRST_PID;

  constructor(
    private readonly world: World,
    private readonly agents: Scheduling,
    private readonly listener: LifecycleListener,
  ) {
    const cluster: Cluster = world.machines.slice(1).map((_, index) => {
      const { cpus, speed, memoryBytes, nicBytesPerS } = world.machine(index + 1);
      return { id: index + 1, cpus, speed, memoryBytes, nicBytesPerS };
    });
    this.arrivals = world.options.workload?.(cluster, world.rng('workload'))[Symbol.iterator]();
    this.scheduleNextArrival();
  }

  /** Starts the workload's process that is now due, and schedules the following arrival. */
  spawnNext(arrival: Arrival): void {
    this.scheduleNextArrival();
    this.spawn(arrival);
  }

  /**
   * Creates a process now. If `arrival.placed` is set and the home node's agent is up, the process first
   * waits for the scheduler to choose its node.
   */
  spawn(arrival: Arrival): Process {
    const { world } = this;
    const parent = arrival.parentKey === undefined ? undefined : this.byKey.get(arrival.parentKey);
    const home = parent !== undefined && parent.node !== 0 ? parent.node : arrival.node;
    const process = createProcess(this.nextPid++, home, home, arrival, world.nowUs);
    this.totalWork += arrival.cpuSeconds;
    this.longestSeconds = Math.max(this.longestSeconds, arrival.cpuSeconds / process.threads);
    if (arrival.key !== undefined) this.byKey.set(arrival.key, process);
    world.processes.set(process.pid, process);
    world.counters.started += 1;
    world.record(home, TRACE_STARTED, process.pid);
    if (!world.machine(home).up) this.loseProcess(process);
    else if (arrival.placed === true && this.agents.agent(home).up) this.requestPlacement(process);
    else this.startProcess(process);
    return process;
  }

  /**
   * Executes the placement decision of the home node's scheduler: starts the process locally, or schedules
   * its launch on the chosen node.
   */
  placed(node: number, { id, nodeId, reservation }: PlacedDecision): void {
    const process = this.awaitingPlacement.get(id);
    this.awaitingPlacement.delete(id);
    if (process === undefined || process.state !== 'starting') return;
    if (nodeId === node || !this.world.machine(nodeId).up) {
      this.startProcess(process);
      return;
    }
    process.node = nodeId;
    this.agents.stepScheduler(nodeId, {
      kind: 'arriving',
      pid: process.pid,
      reservation: reservation === undefined ? undefined : { from: node, id: reservation },
    });
    this.world.after((this.world.options.migration?.launchMs ?? LAUNCH_MS) * 1000, WAKE, nodeId, process.pid);
  }

  /** Handles a FINISH event: every process whose CPU burst is complete exits or goes to sleep. */
  finish(node: number, version: number): void {
    const { world } = this;
    const machine = world.machine(node);
    if (version !== machine.finishVersion) return;
    machine.advance(world.nowUs);
    for (let next = machine.next(); next !== undefined && machine.isDone(next.process); next = machine.next())
      this.onSegmentDone(next.process);
    world.reschedule(node);
  }

  /** Handles a WAKE event: wakes a sleeping process, or completes a remote launch. */
  wake(pid: number): void {
    const process = this.world.processes.get(pid);
    if (process === undefined) return;
    if (process.state === 'starting') {
      const agentsUp = [process.node, process.home].every((node) => this.agents.agent(node).up);
      // Fall back to the home node. A remote launch needs the target's agent to start the process, and the
      // home node's agent to record the process's location.
      if (!agentsUp) process.node = process.home;
      const isRemote = process.node !== process.home;
      if (!this.startProcess(process) || !isRemote) return;
      this.listener.launchedRemotely(process);
      this.agents.stepScheduler(process.node, { kind: 'arrived', pid, ok: true });
    } else if (process.state === 'sleeping') {
      process.segment = Math.min(process.remaining, burstSeconds(process.spec));
      this.world.machine(process.node).run(process, this.world.nowUs);
      this.world.reschedule(process.node);
      // A frozen process cannot wake up, so retry every millisecond until the process resumes.
    } else if (process.state === 'frozen') this.world.after(1000, WAKE, process.node, pid);
  }

  /** Marks a process as lost to a node failure, and removes the process from the simulation. */
  loseProcess(process: Process): void {
    process.state = 'lost';
    process.node = 0;
    process.runningAt = 0;
    this.world.processes.delete(process.pid);
    this.world.counters.lost += 1;
  }

  /**
   * Handles an agent crash: processes that were waiting for the agent's placement start on their home node.
   */
  agentLost(node: number): void {
    for (const [id, process] of [...this.awaitingPlacement]) {
      if (process.home !== node) continue;
      this.awaitingPlacement.delete(id);
      if (this.world.machine(node).up && process.state === 'starting') this.startProcess(process);
    }
  }

  private requestPlacement(process: Process): void {
    const { allow, deny } = process.spec;
    this.awaitingPlacement.set(process.pid, process);
    this.agents.stepScheduler(process.home, {
      kind: 'place',
      id: process.pid,
      spec: { mode: 'auto', rssBytes: process.rssBytes, pid: process.pid, allow, deny },
    });
  }

  private startProcess(process: Process): boolean {
    const { world } = this;
    const machine = world.machine(process.node);
    if (!machine.up) {
      this.loseProcess(process);
      return false;
    }
    process.arrivedUs = world.nowUs;
    process.runningAt = process.node;
    machine.load(process, world.nowUs);
    machine.run(process, world.nowUs);
    world.reschedule(process.node);
    return true;
  }

  private onSegmentDone(process: Process): void {
    const { world } = this;
    const machine = world.machine(process.node);
    const { burst } = process.spec;
    machine.stop(process, burst === undefined ? 'ended' : 'sleeping', world.nowUs);
    if (burst !== undefined && process.remaining > EPSILON_SECONDS)
      return world.after(Math.round(burst.offMs * 1000), WAKE, process.node, process.pid);
    machine.unload(process, world.nowUs);
    world.record(process.node, TRACE_EXITED, process.pid);
    process.state = 'ended';
    process.runningAt = 0;
    this.listener.ended(process);
    process.node = 0;
    process.endedUs = world.nowUs;
    world.processes.delete(process.pid);
    this.lastEndUs = world.nowUs;
    world.counters.ended += 1;
    this.recordEnd(process);
  }

  private recordEnd(process: Process): void {
    const { pid, home, startedUs, endedUs, spec, threads, migrations, downtimeUs } = process;
    if (startedUs < (this.world.options.warmUpSeconds ?? 0) * 1e6) return;
    const aloneUs = (spec.cpuSeconds / threads) * 1e6;
    const slowdown = Math.max(1, (endedUs - startedUs) / aloneUs);
    this.ended.push({
      pid,
      home,
      startedMs: startedUs / 1000,
      endedMs: endedUs / 1000,
      cpuSeconds: spec.cpuSeconds,
      threads,
      migrations,
      downtimeMs: downtimeUs / 1000,
      slowdown,
    });
  }

  private scheduleNextArrival(): void {
    const next = this.arrivals?.next();
    if (next === undefined || next.done === true) {
      this.isExhausted = true;
      return;
    }
    const arrival = next.value;
    this.world.queue.push(
      Math.max(this.world.nowUs, Math.round(arrival.atMs * 1000)),
      PROCESS_START,
      arrival.node,
      0,
      arrival,
    );
  }
}
