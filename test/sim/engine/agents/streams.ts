// Simulates the long-lived gossip streams between agents. The production peer selection code (PeerView)
// decides which streams each agent opens, accepts and closes.
import type { SchedulerEvent } from '../../../../scheduler/state/events';
import type { MembershipEvent, MemberStatus } from '../../../../agent/cluster/swim/messages';
import { idAt, memberAt, sizeOf } from '../../../../agent/cluster/swim/member-table';
import {
  admitPeer,
  createPeerView,
  removePeer,
  reviewPeers,
  type Candidates,
  type PeerView,
} from '../../../../agent/cluster/swim/peer-view';
import type { MembershipState } from '../../../../agent/cluster/swim/state';
import type { Agent } from './agent';
import type { InvariantChecker } from '../checks/invariants';
import { reliableDelay } from './calls';
import { RESET, ROTATE, STREAM } from '../event-kinds';
import type { World } from '../world';

type StreamSignal = 'open' | 'refused' | 'close';

/** How often an agent reviews which streams to open and close. */
const REVIEW_INTERVAL_MS = 1_000;
/** An attempt to open a stream fails after this time. */
const CONNECT_TIMEOUT_US = 1_000_000;

interface StateMachines {
  stepScheduler(id: number, event: SchedulerEvent): void;
  stepDetector(agent: Agent, event: MembershipEvent): void;
}

export class Streams {
  constructor(
    private readonly world: World,
    private readonly stateMachines: StateMachines,
    private readonly invariants: InvariantChecker,
  ) {}

  startAgent(agent: Agent): void {
    agent.streams = createPeerView(agent.id);
    this.review(agent);
  }

  /** Opens and closes streams as the peer view decides, and schedules the next review. */
  review(agent: Agent): void {
    const { streams, membership } = agent;
    if (streams === undefined || membership === undefined) return;
    this.world.after(REVIEW_INTERVAL_MS * 1000, ROTATE, agent.id, agent.generation);
    const { view, close, open } = reviewPeers(
      streams,
      candidates(agent.id, membership),
      agent.clock.nowMs(this.world.nowUs),
      agent.rng,
    );
    for (const peer of close) this.sendSignal(agent, peer, 'close');
    for (const peer of open) this.sendSignal(agent, peer, 'open');
    this.applyView(agent, view);
  }

  /** Handles another agent's opening, refusal or closing of a stream. */
  receiveSignal(agent: Agent, from: number, signal: StreamSignal): void {
    const { streams } = agent;
    if (streams === undefined) return;
    if (signal !== 'open') return this.applyView(agent, removePeer(streams, from));
    const { view, admitted } = admitPeer(streams, from);
    if (!admitted) this.sendSignal(agent, from, 'refused');
    this.applyView(agent, view);
  }

  /** Removes the stream to node `from` after a connection reset. */
  reset(agent: Agent, from: number): void {
    if (agent.streams !== undefined) this.applyView(agent, removePeer(agent.streams, from));
  }

  private applyView(agent: Agent, view: PeerView): void {
    const before = agent.streams?.streams;
    agent.streams = view;
    const { streams, config } = view;
    if (streams === before) return;
    const { counters } = this.world;
    counters.maxStreams = Math.max(counters.maxStreams, streams.length);
    if (streams.length > config.maxStreams)
      this.invariants.fail(`n${agent.id} has ${streams.length} streams; the limit is ${config.maxStreams}`);
    this.stateMachines.stepDetector(agent, { kind: 'peers', nodeIds: streams });
    this.stateMachines.stepScheduler(agent.id, { kind: 'peers', nodeIds: streams });
  }

  private sendSignal(agent: Agent, to: number, signal: StreamSignal): void {
    const us = reliableDelay(this.world, agent.id, to);
    if (us >= 0) this.world.after(us, STREAM, to, agent.id, signal);
    else if (signal === 'open') this.world.after(CONNECT_TIMEOUT_US, RESET, agent.id, to);
  }
}

function candidates(self: number, { table }: MembershipState): Candidates {
  const size = sizeOf(table);
  // Fast path for the common case: if all members are alive, no status lookups are needed.
  const allLive = table.counts.alive === size && table.addedIds.length === 0;
  return {
    size,
    idAt: (position) => idAt(table, position),
    isWanted: (nodeId) => nodeId !== self && (allLive || isAliveOrSuspect(memberAt(table, nodeId)?.status)),
  };
}

function isAliveOrSuspect(status: MemberStatus | undefined): boolean {
  return status === 'alive' || status === 'suspect';
}
