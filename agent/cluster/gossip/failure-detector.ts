// Who is alive: drives the pure failure detector and says in the journal what it finds. Nothing that must be
// right depends on it: a suspected node is merely not sent anything.
import { EventEmitter } from 'node:events';
import type { MembershipEvent, MembershipEffect, MembershipMessage, MemberStatus } from '../swim/messages';
import { DEFAULT_MEMBERSHIP } from '../swim/config';
import { membershipStep } from '../swim/failure-detector';
import { createMembership, isDegraded, type MembershipState } from '../swim/state';
import type { Journal } from '../../platform/daemon/log';
import type { Peers } from '../rpc/peers';

// of a machine that was just given a certificate; on a busy one Node.js takes seconds
const STARTUP_GRACE_MS = 10_000;
const CONNECT_GRACE_MS = 3_000; // in which one that has just come may be late
// A bad cable, or its user, can have a member come and go all the time: so much is said of it in so long.
const MAX_LOGGED_CHANGES = 30;
const LOG_WINDOW_MS = 600_000;

type StatusChange = Extract<MembershipEffect, { kind: 'changed' }>;

interface FailureDetectorEvents {
  send: [to: number, message: MembershipMessage];
  changed: [nodeId: number, status: MemberStatus];
  /** Whether this node has reason to mistrust its own timing: it was late lately. */
  degraded: [isSo: boolean];
}

export class FailureDetector extends EventEmitter<FailureDetectorEvents> {
  nextDueMs: number;
  private state: MembershipState;
  /** Since when there has been a stream to a node. */
  private readonly firstConnectedMs = new Map<number, number>();
  /** Of whom the journal says that they are not there. */
  private readonly loggedAsMissing = new Set<number>();
  private readonly statuses = new Map<number, MemberStatus>();
  /**
   * Nodes that have joined while we run, and until when their agents may take to start, on the clock of
   * `performance`.
   */
  private readonly startupDeadlines = new Map<number, number>();
  /** By node: when the journal was told of its latest changes, on the same clock. */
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

  /** The nodes of the configuration count as alive until it turns out otherwise. */
  start(): void {
    this.syncRoster();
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

  /** Whether a stream to it has been open, and nothing has been heard since that it has gone. */
  isReachable(id: number): boolean {
    const status = this.statuses.get(id);
    return this.firstConnectedMs.has(id) && (status === 'alive' || status === 'suspect');
  }

  /** A stream to it is open. */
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
    if (!this.peers.otherMembers.some(({ id }) => id === effect.nodeId)) return; // not of this cluster
    this.statuses.set(effect.nodeId, effect.status);
    if (effect.previous !== undefined && !this.isStartupNoise(effect)) this.logChange(effect);
    this.emit('changed', effect.nodeId, effect.status);
  }

  // Agents of a cluster do not start at one moment, nor at once. Who was not missed is not back either.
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

/** What the journal says of a change; its reason speaks of "node 3", the journal of names. */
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
