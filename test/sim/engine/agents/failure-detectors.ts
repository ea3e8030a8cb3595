// Runs the production SWIM failure detector, unmodified, for every simulated agent. Also dispatches the
// events of the long-lived gossip streams between agents (streams.ts).
import { DEFAULT_MEMBERSHIP } from '../../../../agent/cluster/swim/config';
import type {
  MembershipEffect,
  MembershipEvent,
  MembershipMessage,
  MemberStatus,
  MemberUpdate,
} from '../../../../agent/cluster/swim/messages';
import { createMemberBase, type MemberBase } from '../../../../agent/cluster/swim/member-table';
import { membershipStep } from '../../../../agent/cluster/swim/failure-detector';
import { createMembership, isDegraded } from '../../../../agent/cluster/swim/state';
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type { Agent } from './agent';
import type { InvariantChecker } from '../checks/invariants';
import { MEMBERSHIP, MEMBERSHIP_DUE, RESET, ROTATE, STREAM } from '../event-kinds';
import { Streams } from './streams';
import { membershipBytes } from './wire-size';
import type { World } from '../world';

interface Scheduling {
  stepScheduler(id: number, event: SchedulerEvent): void;
}

const TRACE_STATUS_CHANGED = 9;

export class FailureDetectors {
  /**
   * The initial member statuses for every node's scheduler. All schedulers share this map, because ten
   * thousand maps of ten thousand nodes each would be too large.
   */
  readonly initialMembers: ReadonlyMap<number, MemberStatus>;
  readonly streams: Streams;
  private readonly isEnabled: boolean;
  /**
   * Base member tables, built once and shared by all agents. `initialBase` is for an agent's first start, and
   * has every node's first epoch and boot ID. `configuredBase` is for restarts, and has only the node IDs,
   * like a configuration file.
   */
  private readonly initialBase: MemberBase;
  private readonly configuredBase: MemberBase;

  constructor(
    private readonly world: World,
    private readonly agents: Scheduling,
    private readonly invariants: InvariantChecker,
  ) {
    this.streams = new Streams(
      world,
      {
        stepScheduler: (id, event) => agents.stepScheduler(id, event),
        stepDetector: (agent, event) => this.stepDetector(agent, event),
      },
      invariants,
    );
    this.isEnabled = world.options.membership ?? true;
    const ids = Array.from({ length: world.size }, (_, index) => index + 1);
    this.initialMembers = new Map(ids.map((id) => [id, 'alive']));
    const update = (nodeId: number, bootEpoch: number, bootId: string): MemberUpdate => ({
      nodeId,
      status: 'alive',
      incarnation: 0,
      bootEpoch,
      bootId,
      by: nodeId,
    });
    this.initialBase = createMemberBase(ids.map((id) => update(id, 1, `boot-${id}-1`)));
    this.configuredBase = createMemberBase(ids.map((id) => update(id, 0, '')));
  }

  /** Creates the failure detector of an agent that is starting or restarting. */
  startAgent(agent: Agent): void {
    if (!this.isEnabled) return;
    const { id, bootEpoch, bootId, clock } = agent;
    const base = agent.generation === 0 ? this.initialBase : this.configuredBase;
    agent.membership = createMembership(
      DEFAULT_MEMBERSHIP,
      { nodeId: id, bootEpoch, bootId },
      clock.nowMs(this.world.nowUs),
      base,
    );
    this.streams.startAgent(agent);
    // Randomize the first tick, because real agents do not all start at the same instant.
    this.scheduleTick(
      agent,
      clock.nowMs(this.world.nowUs) + Math.floor(agent.rng() * DEFAULT_MEMBERSHIP.probeIntervalMs),
    );
  }

  handle(kind: number, agent: Agent, arg: number, payload: unknown): void {
    if (agent.membership === undefined) return;
    switch (kind) {
      case MEMBERSHIP:
        return this.stepDetector(agent, {
          kind: 'message',
          from: arg,
          message: payload as MembershipMessage,
        });
      case RESET:
        this.streams.reset(agent, arg);
        return this.stepDetector(agent, { kind: 'reset', nodeId: arg });
      case STREAM:
        return this.streams.receiveSignal(agent, arg, payload as 'open');
      case ROTATE:
        return arg === agent.generation ? this.streams.review(agent) : undefined;
      default:
        return arg === agent.generation && agent.membershipDueUs <= this.world.nowUs
          ? this.tick(agent)
          : undefined;
    }
  }

  /** Feeds one event to a node's failure detector and applies the resulting effects. */
  stepDetector(agent: Agent, event: MembershipEvent): void {
    const before = agent.membership;
    if (before === undefined) return;
    const { state, effects, nextDueMs } = membershipStep(
      before,
      event,
      agent.clock.nowMs(this.world.nowUs),
      agent.rng,
    );
    agent.membership = state;
    this.invariants.checkDetector(agent, state);
    this.scheduleTick(agent, nextDueMs);
    for (let index = 0; index < effects.length; index += 1)
      this.applyEffect(agent, effects[index] as MembershipEffect);
    if (isDegraded(before) !== isDegraded(state))
      this.agents.stepScheduler(agent.id, { kind: 'degraded', degraded: isDegraded(state) });
  }

  private tick(agent: Agent): void {
    agent.membershipDueUs = Infinity;
    // Skip the step if the deadline behind this timer no longer applies. This is the common case, because
    // most pings are acknowledged before their timeout.
    const nextMs = agent.membership?.dueMs ?? -Infinity;
    if (nextMs > agent.clock.nowMs(this.world.nowUs)) this.scheduleTick(agent, nextMs);
    else this.stepDetector(agent, { kind: 'tick' });
  }

  private applyEffect(agent: Agent, effect: MembershipEffect): void {
    const { world } = this;
    const { counters } = world;
    if (effect.kind === 'send') {
      world.hash.number(agent.id * 8192 + effect.to);
      if (effect.message.kind === 'ping') counters.probes += 1;
      counters.bytes += membershipBytes(effect.message);
      return world.send(MEMBERSHIP, agent.id, effect.to, effect.message);
    }
    world.record(agent.id, TRACE_STATUS_CHANGED, effect.nodeId);
    world.hash.text(effect.status);
    world.trace(agent.id, () => `${effect.status}: ${effect.reason}`);
    this.invariants.recordStatus(agent, effect.nodeId, effect.status);
    this.agents.stepScheduler(agent.id, { kind: 'member', nodeId: effect.nodeId, status: effect.status });
  }

  private scheduleTick(agent: Agent, atMs: number): void {
    const atUs = Math.max(agent.clock.whenUs(atMs), this.world.nowUs + 1);
    if (atUs >= agent.membershipDueUs) return; // an earlier tick is already scheduled
    agent.membershipDueUs = atUs;
    this.world.queue.push(atUs, MEMBERSHIP_DUE, agent.id, agent.generation, undefined);
  }
}
