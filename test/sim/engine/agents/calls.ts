// Simulates the schedulers' RPCs between agents: capacity reservations and work stealing. RPCs use a reliable
// connection, so a lost packet is retransmitted, up to a limit. A timeout is reported to the scheduler as a
// negative response.
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type {
  ReserveDecision,
  ReserveReplyDecision,
  StealDecision,
  StealReplyDecision,
} from '../../../../scheduler/state/decisions';
import type { LoadUpdates } from '../../../../scheduler/load-exchange/types';
import type { Agent } from './agent';
import type { ReportAgeChecker } from '../checks/report-ages';
import { CALL, CALL_TIMEOUT } from '../event-kinds';
import { reportBytes } from './wire-size';
import type { World } from '../world';

/** A node that has not responded within this time counts as unreachable. */
const CALL_TIMEOUT_MS = 1_000;
/** TCP's minimum retransmission timeout, which doubles with each retry. */
const RETRANSMIT_US = 200_000;
const MAX_TRANSMISSIONS = 3;
const PER_CALL_BYTES = 260;

interface Scheduling {
  stepScheduler(id: number, event: SchedulerEvent, updates?: LoadUpdates): void;
}

export class Calls {
  constructor(
    private readonly world: World,
    private readonly agents: Scheduling,
    private readonly ages: ReportAgeChecker,
  ) {}

  /** Sends the request or response that a scheduler decision describes. */
  sendCall(
    agent: Agent,
    decision: ReserveDecision | ReserveReplyDecision | StealDecision | StealReplyDecision,
  ): void {
    const { counters } = this.world;
    const from = agent.id;
    this.world.hash.number(decision.to);
    switch (decision.kind) {
      case 'reserve': {
        const { to, id, purpose, pid, demand, rssBytes, limitRunnable } = decision;
        counters.reserves += 1;
        this.sendRequest(agent, to, id, decision.kind, {
          kind: 'reserve-request',
          from,
          id,
          purpose,
          pid,
          demand,
          rssBytes,
          limitRunnable,
        });
        return;
      }
      case 'steal':
        counters.steals += 1;
        return this.sendRequest(agent, decision.to, decision.id, decision.kind, {
          kind: 'steal-request',
          from,
          id: decision.id,
          report: decision.report,
        });
      case 'reserve-reply': {
        const { to, id, granted, runnable, refusalKind, reason, hints } = decision;
        if (!granted) counters.denied += 1;
        counters.bytes += reportBytes(hints);
        this.ages.recordSent(from, hints);
        return this.transmit(from, to, {
          kind: 'reserve-response',
          from,
          id,
          granted,
          runnable,
          refusalKind,
          reason,
          hints,
        });
      }
      case 'steal-reply':
        return this.transmit(from, decision.to, {
          kind: 'steal-response',
          from,
          id: decision.id,
          pid: decision.pid,
          reason: decision.reason,
        });
    }
  }

  /** Delivers a request or response to the scheduler of the receiving agent. */
  receiveCall(agent: Agent, _from: number, event: SchedulerEvent): void {
    if (event.kind === 'reserve-response' || event.kind === 'steal-response') {
      // Drop a response that arrives after the timeout or after the caller has restarted. If the response
      // granted a reservation, the reservation will expire on the target.
      if (!agent.calls.delete(event.id)) return;
    }
    this.agents.stepScheduler(agent.id, event, event.kind === 'reserve-response' ? event.hints : undefined);
  }

  /**
   * Handles a call's timer: if the call is still pending, gives the scheduler a negative response.
   * `generation` is the agent's restart count at the time of the call.
   */
  timeOutCall(agent: Agent, id: number, generation: number): void {
    const call = agent.calls.get(id);
    if (call === undefined || generation !== agent.generation) return;
    agent.calls.delete(id);
    const [kind, to] = call.split(' ');
    const from = Number(to);
    const reason = `node ${from} does not answer`;
    if (kind === 'steal')
      this.agents.stepScheduler(agent.id, { kind: 'steal-response', from, id, pid: 0, reason });
    else
      this.agents.stepScheduler(agent.id, {
        kind: 'reserve-response',
        from,
        id,
        granted: false,
        runnable: 0,
        refusalKind: 'unreachable',
        reason,
      });
  }

  private sendRequest(agent: Agent, to: number, id: number, kind: string, event: SchedulerEvent): void {
    agent.calls.set(id, `${kind} ${to}`);
    this.world.after(CALL_TIMEOUT_MS * 1000, CALL_TIMEOUT, agent.id, id, agent.generation);
    this.transmit(agent.id, to, event);
  }

  private transmit(from: number, to: number, event: SchedulerEvent): void {
    const { world } = this;
    world.counters.bytes += PER_CALL_BYTES;
    const us = reliableDelay(world, from, to);
    if (us >= 0) world.after(us, CALL, to, from, event);
  }
}

/**
 * Draws the delivery delay of a message on a reliable connection, including retransmissions.
 *
 * @returns the delay in microseconds, or -1 if all `MAX_TRANSMISSIONS` transmissions were lost
 */
export function reliableDelay(world: World, from: number, to: number): number {
  let waitedUs = 0;
  for (let tried = 0; tried < MAX_TRANSMISSIONS; tried += 1) {
    const us = world.network.send(from, to);
    if (us >= 0) return waitedUs + us;
    waitedUs += RETRANSMIT_US << tried;
  }
  return -1;
}
