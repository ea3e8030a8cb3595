// Runs the agents (krg's daemons) of all simulated nodes. Drives their timers, delivers their messages, and
// executes the decisions of the production scheduler, which runs here unmodified. Called by engine.ts.
import { withChanges, createScheduler, type SchedulerState } from '../../../../scheduler/state/state';
import type { LoadUpdates } from '../../../../scheduler/load-exchange/types';
import { DEFAULT_GOSSIP, DEFAULT_POLICY, type PolicyConfig } from '../../../../scheduler/config/config';
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type {
  Decision,
  GossipDecision,
  MigrateDecision,
  PlacedDecision,
} from '../../../../scheduler/state/decisions';
import { findUnnoticedExits } from '../../../../scheduler/rules/exited-processes';
import { INITIAL_PACE, paceAfter, samplesQuickly } from '../../../../scheduler/load/sampling-pace';
import { isClusterIdle } from '../../../../scheduler/state/idle-cluster';
import { step } from '../../../../scheduler/scheduler';
import { Agent } from './agent';
import { ReportAgeChecker } from '../checks/report-ages';
import type { InvariantChecker } from '../checks/invariants';
import { Calls } from './calls';
import { NodeClock } from '../machines/clock';
import { CALL, CALL_TIMEOUT, GOSSIP, GOSSIP_DUE, SAMPLE } from '../event-kinds';
import { FailureDetectors } from './failure-detectors';
import { FREEZE_MS } from '../moves/migration-times';
import type { Process } from '../machines/process';
import type { Rng } from '../random';
import { takeSample } from './sampling';
import { gossipBytes } from './wire-size';
import type { World } from '../world';

/** Executes the scheduler decisions that affect processes: migrations and placements. */
export interface DecisionExecutor {
  migrate(node: number, decision: MigrateDecision): void;
  placed(node: number, decision: PlacedDecision): void;
}

/** The number that represents each kind of decision in `world.hash`, the fingerprint of a simulation run. */
const DECISION_HASH_CODES = {
  gossip: 1,
  note: 2,
  migrate: 3,
  reserve: 4,
  'reserve-reply': 5,
  steal: 6,
  'steal-reply': 7,
  placed: 8,
} as const;
const JITTER = 0.1; // fraction of the gossip interval; keeps nodes out of lockstep
const IDLE_SAMPLE_INTERVAL_US = 1_000_000; // used while no process waits for a CPU
const CLOCKS_START_MS = 1_000_000;

export class Agents {
  readonly all: (Agent | undefined)[] = [undefined];
  readonly calls: Calls;
  readonly failureDetectors: FailureDetectors;
  private readonly ages: ReportAgeChecker;
  private readonly timers: Rng;
  /** Shared by all agents, because ten thousand identical copies would thrash the CPU caches. */
  private readonly policy: PolicyConfig;
  private readonly gossipUs: number;
  private readonly sampleUs: number;

  constructor(
    private readonly world: World,
    private readonly invariants: InvariantChecker,
    private readonly executor: DecisionExecutor,
  ) {
    this.timers = world.rng('timers');
    this.ages = new ReportAgeChecker(world, invariants);
    this.gossipUs = (world.options.gossipEveryMs ?? 200) * 1000;
    this.sampleUs = (world.options.sampleEveryMs ?? 250) * 1000;
    this.policy = { ...DEFAULT_POLICY, ...world.options.policyConfig };
    this.calls = new Calls(world, this, this.ages);
    this.failureDetectors = new FailureDetectors(world, this, invariants);
    const clocks = world.rng('clocks');
    const ppm = world.options.driftPpm ?? 200;
    for (let id = 1; id <= world.size; id += 1) {
      const clock = new NodeClock(
        Math.floor(clocks() * CLOCKS_START_MS),
        1 + ((2 * clocks() - 1) * ppm) / 1e6,
      );
      this.all.push(new Agent(id, clock, world.rng('agent', id), this.newScheduler(id, 1)));
    }
  }

  start(): void {
    for (let id = 1; id <= this.world.size; id += 1) this.startAgent(this.agent(id));
  }

  agent(id: number): Agent {
    const agent = this.all[id];
    if (agent === undefined) throw new Error(`there is no node ${id}: nodes are 1 to ${this.world.size}`);
    return agent;
  }

  /** Restarts an agent after an agent crash or, if `rebooted` is set, after a machine crash. */
  restart(id: number, rebooted: boolean): void {
    const agent = this.agent(id);
    agent.restart(this.newScheduler(id, agent.bootEpoch + 1), rebooted);
    this.startAgent(agent);
  }

  /**
   * Feeds one event to a node's scheduler and executes the resulting decisions. Does nothing if the agent is
   * down.
   *
   * @param updates the load reports that arrived with the event, for the report age checker
   */
  stepScheduler(id: number, event: SchedulerEvent, updates?: LoadUpdates): void {
    const agent = this.agent(id);
    if (!agent.up) return;
    const { state, decisions } = step(agent.scheduler, event, agent.clock.nowMs(this.world.nowUs), agent.rng);
    agent.scheduler = state;
    const seq = state.localLoad?.seq;
    if (seq !== undefined) this.recordReport(agent, state);
    this.invariants.checkScheduler(agent);
    // must precede the decisions, which may forward the reports
    if (updates !== undefined && this.ages.isEnabled) this.ages.checkReceived(agent, updates);
    for (let index = 0; index < decisions.length; index += 1)
      this.executeDecision(agent, decisions[index] as Decision);
  }

  /**
   * Notifies the scheduler of a process exit, with the same timing as agent/scheduling/balancing/workload.ts.
   * A node learns immediately of the exit of a guest (a process from another home node), but notices the exit
   * of a local process only at the next sample.
   */
  onProcessExited({ pid, node, home }: Process): void {
    if (node !== home && this.agent(node).stalledUntilUs <= this.world.nowUs)
      this.stepScheduler(node, { kind: 'ended', pid });
  }

  /**
   * Handles a queue event addressed to an agent. The caller has checked that the agent is up and not stalled.
   */
  handle(kind: number, agent: Agent, arg: number, payload: unknown): void {
    switch (kind) {
      case SAMPLE:
        return arg === agent.generation ? this.sample(agent) : undefined;
      case GOSSIP_DUE:
        return arg === agent.generation ? this.gossipDue(agent) : undefined;
      case GOSSIP: {
        const decision = payload as GossipDecision;
        return this.stepScheduler(
          agent.id,
          { kind: 'gossip', from: arg, entries: decision.entries, wantsReply: decision.wantsReply },
          decision.entries,
        );
      }
      case CALL:
        return this.calls.receiveCall(agent, arg, payload as SchedulerEvent);
      case CALL_TIMEOUT:
        return this.calls.timeOutCall(agent, arg, payload as number);
      default: // failure detector and stream events
        return this.failureDetectors.handle(kind, agent, arg, payload);
    }
  }

  private startAgent(agent: Agent): void {
    const { world, timers } = this;
    agent.scheduler = withChanges(agent.scheduler, { members: this.failureDetectors.initialMembers });
    this.failureDetectors.startAgent(agent);
    world.after(Math.floor(timers() * this.sampleUs), SAMPLE, agent.id, agent.generation);
    world.after(Math.floor(timers() * this.gossipUs), GOSSIP_DUE, agent.id, agent.generation);
  }

  // Samples less often while the cluster is idle, as agent/scheduling/balancing/balancer.ts does.
  private sample(agent: Agent): void {
    const { world } = this;
    const isIdle = (): boolean => isClusterIdle(agent.scheduler, agent.clock.nowMs(world.nowUs));
    const scheduleNext = (isQuick: boolean): void => {
      const delayUs = isQuick ? this.sampleUs : Math.max(this.sampleUs, IDLE_SAMPLE_INTERVAL_US);
      world.after(delayUs, SAMPLE, agent.id, agent.generation);
    };
    if (world.options.pacesBursts !== true) scheduleNext(!isIdle());
    for (const pid of findUnnoticedExits(agent.scheduler, (trackedPid) => this.has(agent.id, trackedPid)))
      this.stepScheduler(agent.id, { kind: 'ended', pid });
    const freezeMs = world.options.migration?.freezeMs ?? FREEZE_MS;
    const event = takeSample(agent.id, world.machine(agent.id), agent.clock, world.nowUs, freezeMs);
    this.stepScheduler(agent.id, event);
    if (world.options.pacesBursts !== true) return;
    const unmeasured = event.processes.filter(
      ({ pid, runnable }) => runnable === 0 && world.processes.get(pid)?.state === 'running',
    ).length;
    const pace = paceAfter(INITIAL_PACE, { isExpensive: false, unmeasured, cpus: event.node.cpus });
    scheduleNext(samplesQuickly(pace, isIdle()));
  }

  // Whether the PID exists on the node, either as the process itself or as its deputy (the stand-in that a
  // migrated process leaves on its home node).
  private has(node: number, pid: number): boolean {
    const process = this.world.processes.get(pid);
    return process !== undefined && (process.node === node || process.home === node);
  }

  private gossipDue(agent: Agent): void {
    const jitter = 1 + JITTER * (2 * this.timers() - 1);
    this.world.after(Math.round(this.gossipUs * jitter), GOSSIP_DUE, agent.id, agent.generation);
    this.stepScheduler(agent.id, { kind: 'gossip-due' });
  }

  private executeDecision(agent: Agent, decision: Decision): void {
    const { world } = this;
    world.hash.number(world.nowUs);
    world.hash.number(agent.id * 64 + DECISION_HASH_CODES[decision.kind]);
    if (decision.kind === 'gossip') return this.sendGossip(agent, decision);
    world.hash.text('reason' in decision ? decision.reason : '');
    world.trace(agent.id, () => JSON.stringify(decision));
    this.invariants.recordDecision(agent, decision);
    switch (decision.kind) {
      case 'migrate':
        return this.executor.migrate(agent.id, decision);
      case 'placed':
        return this.executor.placed(agent.id, decision);
      case 'reserve':
      case 'reserve-reply':
      case 'steal':
      case 'steal-reply':
        return this.calls.sendCall(agent, decision);
    }
  }

  private sendGossip(agent: Agent, decision: GossipDecision): void {
    const { world } = this;
    const { counters } = world;
    if (this.ages.isEnabled) this.ages.recordSent(agent.id, decision.entries);
    for (const to of decision.to) {
      if (to === agent.id) continue;
      world.hash.number(to * 4096 + decision.entries.length);
      counters.gossips += 1;
      counters.bytes += gossipBytes(decision.entries, to);
      world.send(GOSSIP, agent.id, to, decision);
    }
  }

  private recordReport(agent: Agent, state: SchedulerState): void {
    const { localLoad } = state;
    if (localLoad === undefined) return;
    agent.recordReport(localLoad.seq, agent.clock.whenUs(localLoad.sampledAtMs));
  }

  private newScheduler(nodeId: number, bootEpoch: number): SchedulerState {
    const { policy: policyName = 'balance' } = this.world.options;
    return createScheduler({
      nodeId,
      nodeName: `n${nodeId}`,
      bootEpoch,
      balance: true,
      policyName,
      policy: this.policy,
      gossip: DEFAULT_GOSSIP,
    });
  }
}
