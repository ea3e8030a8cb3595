// The gossip loop that runs in every agent. Failure detection (SWIM) and load reports share one gRPC stream
// per peer. The *view* is the bounded set of peers to which this node keeps streams open.
//
// A single timer drives probes, load exchange and stream maintenance, because a wakeup costs more CPU time
// than most of these tasks.
import { EventEmitter } from 'node:events';
import type { GossipMessage__Output } from '../../../proto';
import type { MembershipMessage, MemberStatus } from '../swim/messages';
import { admitPeer, createPeerView, removePeer, reviewPeers, type PeerView } from '../swim/peer-view';
import { decodeSwimMessage, encodeSwimMessage } from './swim-messages';
import { dropFutureEpochs } from './future-epochs';
import type { OutgoingReports } from './load-reports';
import { ProbeTimer } from './probe-timer';
import { GossipStreams } from './streams';
import type { Journal, Logger } from '../../platform/daemon/log';
import { FailureDetector } from './failure-detector';
import type { Peers } from '../rpc/peers';
import { filterMembershipMessage } from '../rpc/rootless-filter';
import { hasDowntime, MAX_POSTPONEMENT_MS } from '../../platform/daemon/downtime';

// The time between load exchanges. Short, because reports older than about half a second lead to bad
// scheduling decisions.
const GOSSIP_INTERVAL_MS = 200;
// Used while the cluster is idle, when no scheduling decision depends on load reports.
const IDLE_INTERVAL_MS = 1000;
const GOSSIP_JITTER = 0.1; // keeps nodes from firing in sync
// After this fraction of the interval, load reports piggyback on an outgoing probe.
const PIGGYBACK_AFTER_FRACTION = 0.75;
// Slightly above the idle load sampling interval of 1 s. Each sample calls `reschedule`, which performs the
// maintenance early, so maintenance needs no wakeup of its own.
const MAINTENANCE_INTERVAL_MS = 1250;
const MAINTENANCE_SLACK_MS = 300;
const STARTUP_MAINTENANCE_INTERVAL_MS = 100; // until all streams in the view are open
const TIMER_SLACK_MS = 20; // Work that is due within this time runs in the current wakeup.
const INACTIVE_STATUSES: ReadonlySet<MemberStatus | undefined> = new Set(['dead', 'left'] as const);
const LEAVE_FLUSH_MS = 50; // Time for the final messages to leave. Peers do not acknowledge a departure.

interface GossipEvents {
  /**
   * A load exchange is due. `peer`, if defined, is being pinged now, so the reports can share that message.
   */
  due: [peer: number | undefined];
  loads: [from: number, message: GossipMessage__Output];
  /** The set of peers with an open stream has changed. */
  peers: [nodeIds: readonly number[]];
  /** A ping between this node and a peer was answered after `ms`. */
  roundTrip: [peer: number, ms: number];
}

export class Gossip extends EventEmitter<GossipEvents> {
  readonly streams: GossipStreams;
  readonly failureDetector: FailureDetector;
  private isClusterIdle: () => boolean = () => false;
  private view: PeerView;
  private timer: NodeJS.Timeout | undefined;
  private armedMs = Infinity;
  private isStopped = false;
  private lastGossipMs = -Infinity;
  private gossipDueMs = 0;
  private maintenanceDueMs = 0;
  private pingedPeer: number | undefined;
  private readonly probeTimer = new ProbeTimer();

  constructor(
    private readonly deps: { readonly peers: Peers; readonly journal: Journal; readonly log: Logger },
    private readonly agentRun: { readonly epoch: number; readonly bootId: string },
  ) {
    super();
    this.streams = new GossipStreams(deps.peers, agentRun.epoch);
    this.view = createPeerView(deps.peers.self.id);
    this.failureDetector = new FailureDetector(deps.peers, agentRun, deps.journal);
  }

  /**
   * Starts the failure detector, the streams and the timer.
   *
   * @param isClusterIdle returns true while load reports are not urgent, which lengthens the gossip interval
   */
  start(isClusterIdle: () => boolean): void {
    this.isClusterIdle = isClusterIdle;
    this.failureDetector.on('send', (to, message) => this.sendSwim(to, message));
    this.failureDetector.on('changed', (nodeId, status) => status === 'dead' && this.streams.drop(nodeId));
    this.streams.on('message', (peer, message) => this.runGuarded(() => this.receive(peer, message)));
    this.streams.on('opened', (peer) => {
      this.deps.peers.resetBackoff(peer);
      this.failureDetector.onConnected(peer);
      // If the view is full, the stream serves only for probes and closes after an idle timeout.
      this.view = admitPeer(this.view, peer).view;
      this.runGuarded(() => this.publishPeers());
    });
    this.streams.on('closed', (peer, isFailure) => {
      if (!isFailure) this.view = removePeer(this.view, peer);
      this.runGuarded(() => this.publishPeers());
    });
    this.streams.on('reset', (peer) => {
      this.runGuarded(() => this.failureDetector.step({ kind: 'reset', nodeId: peer }));
      this.armTimer();
    });
    this.failureDetector.start();
    this.deps.peers.on('changed', () => {
      for (const peer of this.streams.open)
        if (!this.deps.peers.otherMembers.some(({ id }) => id === peer)) this.streams.release(peer);
      this.maintenanceDueMs = 0;
      this.armTimer();
    });
    // After this node's address changes, its streams are dead. Redial now, before a probe times out.
    this.deps.peers.on('moved', ({ id }) => {
      if (id === this.deps.peers.self.id) for (const peer of this.streams.open) this.streams.release(peer);
    });
    this.streams.start();
    this.onTimer();
  }

  /**
   * Announces this node's departure, so that peers do not declare the node dead. Resolves after a short
   * delay, by which the announcement has most likely been sent.
   */
  async stop(): Promise<void> {
    clearTimeout(this.timer);
    this.isStopped = true;
    this.failureDetector.step({ kind: 'leave' });
    this.streams.close();
    await new Promise((resolve) => setTimeout(resolve, LEAVE_FLUSH_MS));
  }

  /**
   * Sends load reports to a peer, or does nothing if no stream to the peer exists.
   *
   * @param compose builds the reports. A node's *facts* (CPU count, speed, memory) are resent only after a
   *   change, so `compose` receives the version of the facts that the stream has carried, by node ID.
   */
  sendLoads(
    peer: number,
    wantsReply: boolean,
    compose: (sentVersions: Map<number, number>) => OutgoingReports,
  ): void {
    const sentVersions = this.streams.sentVersionsFor(peer);
    if (sentVersions === undefined) return;
    const { facts, reports } = compose(sentVersions);
    this.streams.send(peer, { facts, window: { wantsReply, reports } });
  }

  private sendSwim(to: number, message: MembershipMessage): void {
    // SWIM can learn of a new member from rumors before this node's roster has the member's address.
    if (!this.deps.peers.otherMembers.some(({ id }) => id === to)) return;
    if (message.kind === 'ping') this.pingedPeer = to;
    // The time to open a stream is not latency.
    const timing = this.streams.has(to) ? this.probeTimer.onSend(to, message, performance.now()) : {};
    this.streams.send(to, { swim: [{ ...encodeSwimMessage(message), ...timing }] });
  }

  private receive(from: number, raw: GossipMessage__Output): void {
    const message = dropFutureEpochs(raw, Date.now() / 1000);
    const { peers } = this.deps;
    const { self } = peers;
    const isRootless = peers.isRootless(from);
    for (const encoded of message.swim) {
      const swimMessage = decodeSwimMessage(encoded);
      const ms =
        swimMessage && this.probeTimer.onReceive(from, swimMessage, encoded.roundTripUs, performance.now());
      if (ms !== undefined) this.emit('roundTrip', from, ms);
      if (swimMessage !== undefined)
        this.failureDetector.step({
          kind: 'message',
          from,
          message: isRootless
            ? filterMembershipMessage(from, { id: self.id, epoch: this.agentRun.epoch }, swimMessage)
            : swimMessage,
        });
    }
    if (message.swim.length > 0) this.armTimer();
    if (message.window === null) return;
    // An exchange that a rootless agent starts does not postpone this node's next exchange, because other
    // nodes discard the reports that such a peer relays about this node.
    if (message.window.wantsReply && !isRootless) this.deferIdleGossip(performance.now());
    this.emit('loads', from, message);
  }

  private publishPeers(): void {
    const nodeIds = this.streams.open;
    this.failureDetector.step({ kind: 'peers', nodeIds });
    this.emit('peers', nodeIds);
    this.armTimer();
  }

  private onTimer(): void {
    const nowMs = performance.now();
    this.armedMs = Infinity;
    if (nowMs + TIMER_SLACK_MS < this.dueMs) return this.armTimer(); // the deadline was postponed
    this.runGuarded(() => {
      if (nowMs + TIMER_SLACK_MS >= this.maintenanceDueMs) this.maintainStreams(nowMs);
      this.pingedPeer = undefined;
      if (nowMs + TIMER_SLACK_MS >= this.failureDetector.nextDueMs)
        this.failureDetector.step({ kind: 'tick' });
      this.gossipIfDue(nowMs);
    });
    this.armTimer();
  }

  // Starts a load exchange when the interval has elapsed. The exchange starts slightly early if the reports
  // can piggyback on a probe that is being sent, and late during the downtime of a migration.
  private gossipIfDue(nowMs: number): void {
    const intervalMs = this.isClusterIdle() ? IDLE_INTERVAL_MS : GOSSIP_INTERVAL_MS;
    const latestMs = this.lastGossipMs + intervalMs + MAX_POSTPONEMENT_MS;
    if (hasDowntime() && nowMs < latestMs) {
      this.gossipDueMs = Math.min(latestMs, Math.max(this.gossipDueMs, nowMs + GOSSIP_INTERVAL_MS / 2));
      return;
    }
    this.gossipDueMs = Math.min(this.gossipDueMs, this.lastGossipMs + intervalMs * (1 + GOSSIP_JITTER));
    if (
      nowMs < this.gossipDueMs &&
      (this.pingedPeer === undefined || nowMs < this.lastGossipMs + PIGGYBACK_AFTER_FRACTION * intervalMs)
    )
      return;
    this.lastGossipMs = nowMs;
    this.gossipDueMs = nowMs + intervalMs * (1 + GOSSIP_JITTER * (2 * Math.random() - 1));
    this.emit('due', this.pingedPeer);
  }

  // Postpones the next load exchange after a peer has started an exchange, because the reply carries this
  // node's reports. While the cluster is idle, one exchange per second is enough, whichever node starts the
  // exchange.
  private deferIdleGossip(nowMs: number): void {
    if (!this.isClusterIdle()) return;
    this.lastGossipMs = nowMs;
    this.gossipDueMs = nowMs + IDLE_INTERVAL_MS * (1 + GOSSIP_JITTER);
    this.armTimer();
  }

  /**
   * Brings the next load exchange forward if the cluster is no longer idle. Call this method whenever the
   * load may have changed.
   */
  reschedule(): void {
    const nowMs = performance.now();
    // Run maintenance that is nearly due now, to save a separate wakeup.
    if (nowMs + MAINTENANCE_SLACK_MS >= this.maintenanceDueMs)
      this.runGuarded(() => this.maintainStreams(nowMs));
    if (
      this.isClusterIdle() ||
      this.gossipDueMs <= this.lastGossipMs + GOSSIP_INTERVAL_MS * (1 + GOSSIP_JITTER)
    )
      return;
    this.gossipDueMs = Math.min(this.gossipDueMs, this.lastGossipMs + GOSSIP_INTERVAL_MS);
    this.armTimer();
  }

  // Arms the timer for the next deadline. A timer that would fire too early stays armed, because Node.js
  // wakes up for a timer even after `clearTimeout`.
  private armTimer(): void {
    const { dueMs } = this;
    if (this.isStopped || this.armedMs <= dueMs) return;
    clearTimeout(this.timer);
    this.armedMs = dueMs;
    this.timer = setTimeout(() => this.onTimer(), Math.max(1, Math.ceil(dueMs - performance.now())));
  }

  private get dueMs(): number {
    return Math.min(this.gossipDueMs, this.maintenanceDueMs, this.failureDetector.nextDueMs);
  }

  private maintainStreams(nowMs: number): void {
    const { members, self } = this.deps.peers;
    const isWanted = (id: number): boolean =>
      id !== self.id &&
      (!INACTIVE_STATUSES.has(this.failureDetector.statusOf(id)) || this.streams.hasRecentTraffic(id));
    const { view, close } = reviewPeers(
      this.view,
      { size: members.length, idAt: (position) => members[position]?.id ?? 0, isWanted },
      nowMs,
      Math.random,
    );
    this.view = view;
    for (const peer of close) this.streams.release(peer);
    this.streams.maintain(new Set(view.streams), nowMs);
    this.maintenanceDueMs =
      nowMs +
      (view.streams.every((peer) => this.streams.has(peer))
        ? MAINTENANCE_INTERVAL_MS
        : STARTUP_MAINTENANCE_INTERVAL_MS);
  }

  // Logs and swallows exceptions, so that a failure in one message or tick does not stop later processing.
  private runGuarded(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.deps.log.error({ error: error instanceof Error ? error.stack : String(error) }, 'gossip failed');
    }
  }
}
