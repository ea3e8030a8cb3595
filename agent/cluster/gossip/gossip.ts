// Gossip among agents: who is alive and how loaded everybody is, over one stream for each peer. One timer for
// all its duties, for waking up costs more than most of them.
import { EventEmitter } from 'node:events';
import type { GossipMessage__Output } from '../../../proto';
import type { MembershipMessage, MemberStatus } from '../swim/messages';
import { admitPeer, createPeerView, removePeer, reviewPeers, type PeerView } from '../swim/peer-view';
import { decodeSwimMessage, encodeSwimMessage } from './swim-messages';
import { dropFutureEpochs } from './future-epochs';
import type { OutgoingReports } from './load-reports';
import { GossipStreams } from './streams';
import type { Journal, Logger } from '../../platform/daemon/log';
import { FailureDetector } from './failure-detector';
import type { Peers } from '../rpc/peers';
import { filterMembershipMessage } from '../rpc/untrusted-filter';

const GOSSIP_INTERVAL_MS = 200; // news older than about half a second costs more than the messages do
const IDLE_INTERVAL_MS = 1000; // while nobody could decide anything by it
const GOSSIP_JITTER = 0.1; // nodes do not fire together
const PIGGYBACK_AFTER_FRACTION = 0.75; // of the interval: then a probe takes the news along
const MAINTENANCE_INTERVAL_MS = 1250; // so that a node that looks at itself once a second does it then, and no timer has to
const MAINTENANCE_SLACK_MS = 300;
const STARTUP_MAINTENANCE_INTERVAL_MS = 100; // until all are there
const TIMER_SLACK_MS = 20; // what is due so soon is done while we are awake
const INACTIVE_STATUSES: ReadonlySet<MemberStatus | undefined> = new Set(['dead', 'left'] as const);
const LEAVE_FLUSH_MS = 50; // for the last messages to get out; nobody waits for who goes

interface GossipEvents {
  /** Time to gossip, to `peer` if there is one that is written to anyway. */
  due: [peer: number | undefined];
  loads: [from: number, message: GossipMessage__Output];
  /** The nodes with an open stream. */
  peers: [nodeIds: readonly number[]];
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

  constructor(
    private readonly deps: { readonly peers: Peers; readonly journal: Journal; readonly log: Logger },
    private readonly agentRun: { readonly epoch: number; readonly bootId: string },
  ) {
    super();
    this.streams = new GossipStreams(deps.peers, agentRun.epoch);
    this.view = createPeerView(deps.peers.self.id);
    this.failureDetector = new FailureDetector(deps.peers, agentRun, deps.journal);
  }

  /** `isQuiet`: whether news are in no hurry at this moment. */
  start(isClusterIdle: () => boolean): void {
    this.isClusterIdle = isClusterIdle;
    this.failureDetector.on('send', (to, message) => this.sendSwim(to, message));
    this.failureDetector.on('changed', (nodeId, status) => status === 'dead' && this.streams.drop(nodeId));
    this.streams.on('message', (peer, message) => this.runGuarded(() => this.receive(peer, message)));
    this.streams.on('opened', (peer) => {
      this.deps.peers.resetBackoff(peer);
      this.failureDetector.onConnected(peer);
      // where there is no room it is one for a probe, and ends when it is not used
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
    this.streams.start();
    this.onTimer();
  }

  /**
   * Tells everybody that this node goes, so that nobody takes it for dead. Resolves when that is most likely
   * out.
   */
  async stop(): Promise<void> {
    clearTimeout(this.timer);
    this.isStopped = true;
    this.failureDetector.step({ kind: 'leave' });
    this.streams.close();
    await new Promise((resolve) => setTimeout(resolve, LEAVE_FLUSH_MS));
  }

  /** Sends loads to a peer; `compose` is given what its stream has carried already. */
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
    // others know of it already, and we shall
    if (!this.deps.peers.otherMembers.some(({ id }) => id === to)) return;
    if (message.kind === 'ping') this.pingedPeer = to;
    this.streams.send(to, { swim: [encodeSwimMessage(message)] });
  }

  private receive(from: number, raw: GossipMessage__Output): void {
    const message = dropFutureEpochs(raw, Date.now() / 1000);
    const { peers } = this.deps;
    const { self } = peers;
    const isTrusted = peers.isTrusted(from);
    for (const encoded of message.swim) {
      const swimMessage = decodeSwimMessage(encoded);
      if (swimMessage !== undefined)
        this.failureDetector.step({
          kind: 'message',
          from,
          message: isTrusted
            ? swimMessage
            : filterMembershipMessage(from, { id: self.id, epoch: this.agentRun.epoch }, swimMessage),
        });
    }
    if (message.swim.length > 0) this.armTimer();
    if (message.window === null) return;
    // nobody believes others what they tell of us
    if (message.window.wantsReply && isTrusted) this.deferIdleGossip(performance.now());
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
    if (nowMs + TIMER_SLACK_MS < this.dueMs) return this.armTimer(); // what it was for has been put off
    this.runGuarded(() => {
      if (nowMs + TIMER_SLACK_MS >= this.maintenanceDueMs) this.maintainStreams(nowMs);
      this.pingedPeer = undefined;
      if (nowMs + TIMER_SLACK_MS >= this.failureDetector.nextDueMs)
        this.failureDetector.step({ kind: 'tick' });
      this.gossipIfDue(nowMs);
    });
    this.armTimer();
  }

  // A probe that is on its way takes the news along, when they are due before long.
  private gossipIfDue(nowMs: number): void {
    const intervalMs = this.isClusterIdle() ? IDLE_INTERVAL_MS : GOSSIP_INTERVAL_MS;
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

  // Who was asked has told his news, too: while nothing is in a hurry one exchange a second is enough,
  // whoever began it.
  private deferIdleGossip(nowMs: number): void {
    if (!this.isClusterIdle()) return;
    this.lastGossipMs = nowMs;
    this.gossipDueMs = nowMs + IDLE_INTERVAL_MS * (1 + GOSSIP_JITTER);
    this.armTimer();
  }

  /** To be called when news may be in a hurry again. */
  reschedule(): void {
    const nowMs = performance.now();
    // we are awake now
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

  // A timer that would fire too early is left as it is: Node.js wakes up for it even when it is cleared.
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

  // What is wrong with one message or tick must not end the next.
  private runGuarded(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.deps.log.error({ error: error instanceof Error ? error.stack : String(error) }, 'gossip failed');
    }
  }
}
