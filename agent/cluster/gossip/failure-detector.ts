// Runs the pure SWIM failure detector (agent/cluster/swim/) inside the agent: feeds events to the state
// machine, emits the resulting messages, and logs status changes to the journal, krg's event log. gossip.ts
// supplies the timer and the transport.
//
// Correctness never depends on the detector. A wrongly suspected node merely receives no work.
import { EventEmitter } from 'node:events';
import type { MembershipEvent, MembershipEffect, MembershipMessage, MemberStatus } from '../swim/messages';
import { DEFAULT_MEMBERSHIP } from '../swim/config';
import { membershipStep } from '../swim/failure-detector';
import { createMembership, isDegraded, type MembershipState } from '../swim/state';
import type { Journal } from '../../platform/daemon/log';
import type { Peers } from '../rpc/peers';

// Time allowed for a peer's agent to start, such as on a machine that has just received its certificate.
// Node.js takes seconds to start on a busy machine.
const STARTUP_GRACE_MS = 10_000;
const CONNECT_GRACE_MS = 3_000; // Suspicions are not logged for this long after a node first connects.
// Rate limit for the journal: at most this many status changes per node within `LOG_WINDOW_MS`. A bad cable,
// or the user who runs a member's agent, can make the member flap indefinitely.
const MAX_LOGGED_CHANGES = 30;
const LOG_WINDOW_MS = 600_000;

type StatusChange = Extract<MembershipEffect, { kind: 'changed' }>;

interface FailureDetectorEvents {
  send: [to: number, message: MembershipMessage];
  changed: [nodeId: number, status: MemberStatus];
  /**
   * Emitted when this node starts or stops distrusting its own timing because the agent recently ran late.
   */
  degraded: [isSo: boolean];
}

export class FailureDetector extends EventEmitter<FailureDetectorEvents> {
  nextDueMs: number;
  private state: MembershipState;
  /** When the first stream to each node opened, by node ID. */
  private readonly firstConnectedMs = new Map<number, number>();
  /** IDs of the nodes that the journal last reported as not alive. */
  private readonly loggedAsMissing = new Set<number>();
  private readonly statuses = new Map<number, MemberStatus>();
  /**
   * For each node that joined during this agent's run, the end of the startup grace period, as a
   * `performance.now()` value.
   */
  private readonly startupDeadlines = new Map<number, number>();
  /** The `performance.now()` times of each node's recently logged status changes, for rate limiting. */
  private readonly loggedAtMs = new Map<number, readonly number[]>();
  private readonly startedMs = performance.now();

  constructor(
    private readonly peers: Peers,
    agentRun: { readonly epoch: number; readonly bootId: string },
    private readonly journal: Journal,
  ) {
    super();
    const nowMs = performance.now();
    this.nextDueMs = nowMs;
    this.state = createMembership(
      DEFAULT_MEMBERSHIP,
      { nodeId: peers.self.id, bootEpoch: agentRun.epoch, bootId: agentRun.bootId },
      nowMs,
    );
  }

  /**
   * Starts tracking the cluster's members. Each member counts as alive until the detector finds otherwise.
   */
  start(): void {
    this.syncRoster();
    this.peers.on('removed', ({ id }) => {
      for (const byId of [this.statuses, this.firstConnectedMs, this.loggedAsMissing, this.loggedAtMs])
        byId.delete(id);
    });
    this.peers.on('changed', () => {
      for (const { id } of this.peers.otherMembers)
        if (!this.statuses.has(id)) this.startupDeadlines.set(id, performance.now() + STARTUP_GRACE_MS);
      this.syncRoster();
    });
    setTimeout(() => this.logMissingNodes(), STARTUP_GRACE_MS).unref();
  }

  private syncRoster(): void {
    for (const { id } of this.peers.otherMembers) if (!this.statuses.has(id)) this.statuses.set(id, 'alive');
    this.step({ kind: 'known', nodeIds: this.peers.members.map(({ id }) => id) });
  }

  step(event: MembershipEvent): void {
    const before = this.state;
    const { state, effects, nextDueMs } = membershipStep(before, event, performance.now(), Math.random);
    this.state = state;
    this.nextDueMs = nextDueMs;
    for (const effect of effects) this.applyEffect(effect);
    if (isDegraded(state) !== isDegraded(before)) this.emit('degraded', isDegraded(state));
  }

  statusOf(id: number): MemberStatus | undefined {
    return this.statuses.get(id);
  }

  /** Returns whether a stream to the node has ever opened and the node is neither dead nor departed. */
  isReachable(id: number): boolean {
    const status = this.statuses.get(id);
    return this.firstConnectedMs.has(id) && (status === 'alive' || status === 'suspect');
  }

  /** Records that a stream to the node has opened, and logs the first such connection. */
  onConnected(id: number): void {
    if (this.firstConnectedMs.has(id)) return;
    this.firstConnectedMs.set(id, performance.now());
    this.journal.add('node', `${this.peers.name(id)} is connected`);
  }

  private logMissingNodes(): void {
    for (const { id } of this.peers.otherMembers) {
      if (this.firstConnectedMs.has(id) || this.statuses.get(id) !== 'dead') continue;
      this.loggedAsMissing.add(id);
      this.journal.add('node', `${this.peers.name(id)} has been unreachable since this node started`);
    }
  }

  private applyEffect(effect: MembershipEffect): void {
    if (effect.kind === 'send') return void this.emit('send', effect.to, effect.message);
    // not a member of this cluster
    if (!this.peers.otherMembers.some(({ id }) => id === effect.nodeId)) return;
    this.statuses.set(effect.nodeId, effect.status);
    if (effect.previous !== undefined && !this.isStartupNoise(effect)) this.logChange(effect);
    this.emit('changed', effect.nodeId, effect.status);
  }

  // Returns whether a status change should stay out of the journal. Agents start at different times and take
  // a while to start, so early suspicions and deaths are expected. A node's return is also omitted if the
  // node was never logged as missing.
  private isStartupNoise({ nodeId, status, previous, rebooted }: StatusChange): boolean {
    const nowMs = performance.now();
    if (nowMs < (this.startupDeadlines.get(nodeId) ?? 0)) return true;
    if (status === 'alive') return previous !== 'alive' && !rebooted && !this.loggedAsMissing.has(nodeId);
    const connectedMs = this.firstConnectedMs.get(nodeId);
    if (status === 'dead') return connectedMs === undefined && nowMs - this.startedMs < STARTUP_GRACE_MS;
    return connectedMs === undefined || (status === 'suspect' && nowMs - connectedMs < CONNECT_GRACE_MS);
  }

  private logChange(effect: StatusChange): void {
    if (effect.status === 'alive') this.loggedAsMissing.delete(effect.nodeId);
    else this.loggedAsMissing.add(effect.nodeId);
    const nowMs = performance.now();
    const before = (this.loggedAtMs.get(effect.nodeId) ?? []).filter((atMs) => nowMs - atMs < LOG_WINDOW_MS);
    if (before.length >= MAX_LOGGED_CHANGES) return;
    this.loggedAtMs.set(effect.nodeId, [...before, nowMs]);
    const message = describeChange(effect, (id) => this.peers.name(id));
    const isLast = before.length === MAX_LOGGED_CHANGES - 1;
    this.journal.add(
      'node',
      isLast ? `${message}; further changes of this node are not logged for a few minutes` : message,
    );
  }
}

/**
 * Formats a status change for the journal, replacing each "node 3" in the SWIM reason with the node's name.
 */
export function describeChange(
  { nodeId, status, previous, rebooted, reason }: StatusChange,
  nameOf: (id: number) => string,
): string {
  const detail = reason.replace(/\bnode (\d+)\b/g, (_, id) => nameOf(Number(id)));
  const name = nameOf(nodeId);
  if (rebooted) return `${name} was rebooted`;
  if (status === 'left') return `${name} has left`;
  if (status === 'alive')
    return previous === 'alive'
      ? `the agent of ${name} restarted`
      : `${name} is back (was ${STATUS_LABELS[previous ?? 'dead']})`;
  return `${name} is ${STATUS_LABELS[status]}: ${detail}`;
}

const STATUS_LABELS = {
  alive: 'alive',
  suspect: 'suspected',
  dead: 'declared dead',
  left: 'offline',
} as const;
