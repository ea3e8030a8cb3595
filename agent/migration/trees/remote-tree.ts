// The home node's side of one migrated process tree. Each migrated process (guest) is replaced on the home
// node by a deputy, which keeps the PID and the descriptors. On the remote node, the guests' parent is the
// shim. This module maintains the relay, the TLS connection between the two agents, and forwards stream and
// signal frames between the deputies and the shim. Frames are inspected only for routing and control.
//
// The module also detects a dead remote node. For a job, a tree that restarts from a checkpoint after a
// failure, the module renews the lease without which the remote node freezes the tree.
import { EventEmitter } from 'node:events';
import { detachedPrefix } from '../../../proto/detach';
import { constants } from 'node:os';
import type { UserCredentials__Output } from '../../../proto';
import { formatAge } from '../../../cli/format/time';
import { printable } from '../../../proto/printable';
import { isSignalNumber } from '../../platform/criu/image-signals';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { decodeControl, encodeControl } from '../../platform/wire/control';
import {
  FRAME,
  isEndToEnd,
  isAllowedFromDeputy,
  isAllowedFromShim,
  readRefused,
  routeOf,
  type ReceivedFrame,
} from '../../platform/wire/frames';
import type { Logger } from '../../platform/daemon/log';
import { waitForClose, type NativeLink } from '../../platform/native/native-link';
import {
  deputyId,
  isInOtherNetworkNamespace,
  type NativeSockets,
} from '../../platform/native/native-sockets';
import type { Peers } from '../../cluster/rpc/peers';
import {
  attempt,
  onePerProcessGroup,
  isDeputy,
  readCgroupPath,
  readStat,
  readStatus,
} from '../../platform/linux/proc/proc';
import type { ChannelRecord, HomeRecord, StreamPosition } from '../../platform/daemon/record-store';
import type { RelaySocket } from '../../cluster/rpc/relay-socket';
import { msUntilNodeDead } from '../protocol/in-doubt';
import { scaledMs } from '../../platform/daemon/timeout-scale';
import { LEASE, msUntilRestart, type LeaseView } from '../protocol/lease';
import type { RelayBarriers } from '../sandbox/tree-barriers';
import { BarrierQueue } from './barrier-queue';
import { formatBytes, formatMs } from '../../../scheduler/state/format';

const INITIAL_RETRY_DELAY_MS = 100;
const SILENCE_REPORT_AFTER_MS = 3000; // a quick reconnection is not worth reporting
// Bounds the time to notice that a node is back. In the meantime, the guest blocks on its pipes.
const MAX_RETRY_DELAY_MS = 2000;
// The agent enters a deputy's network namespace through the deputy's PID. After the deputy's exit, a restarted
// agent thus cannot reach a stream holder in another namespace, and the holder must not wait long.
const UNREACHABLE_HOLDER_TIMEOUT_MS = 10_000;
/** The durations that this node sends with each offer and renewal of a lease. */
const LEASE_TERMS = {
  durationMs: scaledMs(LEASE.remoteExpiryMs),
  renewIntervalMs: scaledMs(LEASE.renewIntervalMs),
};
const MAX_REASON_LENGTH = 200;
const UNASSIGNABLE_PID = 2 ** 22; // the kernel's PID_MAX_LIMIT
const maskOf = (...names: NodeJS.Signals[]): number =>
  names.reduce((mask, name) => mask | (1 << (constants.signals[name] - 1)), 0);
const ENDING_SIGNALS = maskOf('SIGINT', 'SIGTERM');
/** By default, these signals neither end nor stop a process. */
const HARMLESS_SIGNALS = maskOf('SIGCHLD', 'SIGCONT', 'SIGURG', 'SIGWINCH');
const RETENTION_ACTIONS = { keep: 'RECORD', hold: 'HOLD_OUTPUT', done: 'TAKEN', discard: 'DISCARD' } as const;
type RetentionMode = keyof typeof RETENTION_ACTIONS;

/** The keys of `[limits]` that decide when a silent node counts as dead. */
export interface FailureTimeouts {
  readonly remote_timeout_s: number;
  readonly partition_timeout_s?: number;
}

interface RemoteTreeEvents {
  /**
   * A deputy has exited. `exit` is the guest's wait status from the shim, or undefined if the deputy was
   * killed on this node. `withGroup` is true if the deputy's whole process group was killed.
   */
  ended: [pid: number, exit: number | undefined, withGroup: boolean];
  /**
   * A deputy sent a frame about another process or channel, and the frame was dropped. Deputies run as the
   * user and are not trusted.
   */
  foreign: [pid: number];
  /** A deputy could not read or write the regular file behind a channel. `error` is the name of the errno. */
  fileError: [channel: ChannelRecord, error: string];
  /** A deputy's replay buffer, the input kept since the last checkpoint, is full. */
  full: [];
  /** The guest is gone: the remote node reports no such guest, or has been declared dead. */
  gone: [reason: string];
  /** The job was killed where it ran, as by the OOM killer. `gone` follows. */
  killed: [how: string];
  /** The remote node has accepted the lease, and now runs the tree only while this node renews the lease. */
  leased: [];
}

/** The deputies and the relay of one migrated process tree. */
export class RemoteTree extends EventEmitter<RemoteTreeEvents> {
  private readonly deputies = new Map<number, NativeLink>();
  /** The deputies that have been sent FRAME.nodeSilent since the relay was last up. */
  private warnedDeputies = new WeakSet<NativeLink>();
  private readonly exitStatuses = new Map<number, number>();
  /** Deputies that did not accept a connection in time. Later attempts try only once. */
  private readonly lateDeputies = new Set<number>();
  /** The ID of the deputy's stop that was last forwarded to the guest, by PID. */
  private readonly forwardedStops = new Map<number, number>();
  /** The ID of the deputy's stop that a SIGCONT on the remote node has ended for the guest, by PID. */
  private readonly continuedStops = new Map<number, number>();
  /**
   * Deputies that run a sentinel, one per process group. A sentinel is a helper process that detects signals
   * sent to the whole group (native/guests/deputy/group-sentinel.h).
   */
  private readonly withSentinel = new Set<number>();
  private sentinelAssignment: NodeJS.Immediate | undefined;
  /** The cgroup path and the user ID of each deputy, by PID. */
  readonly deputyCgroups = new Map<number, { readonly cgroup: string; readonly user: number }>();
  /** Deputies that were killed individually, and not with their process group. */
  private readonly killedAlone = new Set<number>();
  /** True if the root has created a process group as a guest, which its deputy has copied. */
  hasCopiedGroup = false;
  private relay: RelaySocket | undefined;
  private toGuest = new BarrierQueue();
  private toDeputies = new BarrierQueue();
  private queueGeneration: number | undefined;
  /** Returns the barriers that the frames wait for at the tree's current location. */
  barriers = (): RelayBarriers => ({});
  /** The last signal for the root's parent: the sequence number and signal of its frame. */
  private parentSignal:
    { readonly sequence: number; readonly signal: number; readonly isDone: boolean } | undefined;
  private isOrphanReported = false;
  private joined = false;
  private retryMs = INITIAL_RETRY_DELAY_MS;
  private retryTimer: NodeJS.Timeout | undefined;
  private suspended = true;
  private closed = false;
  private disconnectedSinceMs: number | undefined;
  private nodeSeenMs = 0;
  private leaseRenewedMs = awakeMs(); // an earlier agent may have just renewed the lease
  private connecting = Promise.resolve();
  /** True if a deputy's replay buffer is full. The guest then waits for the next checkpoint. */
  isReplayBufferFull = false;
  /** The PIDs that were killed before the checkpoint in progress. */
  killedBeforeCheckpoint: readonly number[] = [];
  /** The latest loop that reports the ends of deputies to the remote node, and whether that loop still runs. */
  exitReports = Promise.resolve();
  isReportingExits = false;
  /** Set from the `gone` event until the relay is up again. */
  gone: { readonly generation: number; readonly reason: string } | undefined;
  /** True if the guest is gone and the deputies are being killed. */
  isLost = false;
  /** Why the tree cannot be restarted after its remote node has died. */
  problem: string | undefined;
  /** Returns whether the tree contains a job with a checkpoint, even one that was taken at home. */
  hasJobCheckpoint = (): boolean => false;
  /** Returns whether the tree has the capability HOLD_OUTPUT. */
  holdsOutput = (): boolean => false;
  /** True if the user has chosen that the next attempt at a restart rolls back no files. */
  keepsFiles = false;
  /** Sends a signal to the root's parent, and never rejects. */
  signalParent: (signal: number) => Promise<void> = () => Promise.resolve();

  constructor(
    public record: HomeRecord,
    private readonly sockets: NativeSockets,
    private readonly peers: Peers,
    private readonly limits: FailureTimeouts,
    private readonly log: Logger,
  ) {
    super();
  }

  /**
   * Returns a deputy's PID in the agent's PID namespace. A deputy's child can keep the connection, and thus
   * the record, alive after the deputy has exited. If another process has taken the PID since, the result is
   * a PID that no process can have.
   */
  outerPid(pid: number): number {
    const outerPid = this.recordedOuterPid(pid);
    const expected = this.record.startTicks?.[pid];
    const isReused = expected !== undefined && (readStat(outerPid)?.startTicks ?? expected) !== expected;
    return isReused ? UNASSIGNABLE_PID : outerPid;
  }

  /** Like `outerPid`, but without the cost of the check. For polls, which must verify before they act. */
  recordedOuterPid(pid: number): number {
    return this.record.outerPids?.[pid] ?? pid;
  }

  /** Returns whether the process has become a deputy, and is connected. */
  hasDeputy(pid: number): boolean {
    return this.deputies.has(pid);
  }

  /** The tree's credentials according to the record. Undefined if the record has no owner. */
  get user(): UserCredentials__Output | 'root' | undefined {
    const { owner } = this.record;
    return owner?.kind === 'root' ? 'root' : owner?.credentials;
  }

  /**
   * Connects to every deputy that is not connected yet, and emits `ended` for deputies that no longer exist.
   * A new deputy may spend minutes closing the program's files before listening, so each call retries the
   * late deputies.
   *
   * @param isOriginal returns whether a process has not yet been turned into a deputy
   */
  connectDeputies(isOriginal: (pid: number) => boolean): Promise<void> {
    // Serialize the attempts, because a second connection to a deputy would close the first.
    this.connecting = this.connecting.then(() => this.connectMissing(isOriginal));
    return this.connecting;
  }

  private async connectMissing(isOriginal: (pid: number) => boolean): Promise<void> {
    let isChanged = false;
    for (const pid of this.record.pids) {
      if (this.outerPid(pid) === UNASSIGNABLE_PID) {
        const dismissal = this.dismissAfterPidReuse(pid);
        // The connection below would make a stream holder drop the connection that carries the dismissal.
        if (!this.deputies.has(pid)) await dismissal;
      }
      if (this.deputies.has(pid) || isOriginal(pid)) continue;
      try {
        const deputyLink = await this.openDeputy(pid);
        this.lateDeputies.delete(pid);
        this.registerDeputy(pid, deputyLink);
        isChanged = true;
      } catch (error) {
        if (!this.lateDeputies.has(pid))
          this.log.warn({ pid, error: String(error) }, 'cannot connect to the deputy');
        if (isDeputy(this.outerPid(pid))) this.lateDeputies.add(pid);
        else this.emit('ended', pid, undefined, pid === this.record.pid);
      }
    }
    if (isChanged) this.assignSentinels();
  }

  // The record cannot outlive the reuse of its PID, so a stream holder will get no further connection.
  private async dismissAfterPidReuse(pid: number): Promise<void> {
    const id = deputyId(pid, this.record.migrationId);
    const options = { outerPid: this.recordedOuterPid(pid), tries: 1 };
    const link =
      this.deputies.get(pid) ?? (await this.sockets.open('deputy', id, options).catch(() => undefined));
    if (link === undefined) return;
    link.send(FRAME.quit);
    await waitForClose(link); // the holder could miss the frame if the connection closed first
    link.close();
  }

  /**
   * Call when the tree is lost. A stream holder, the child that keeps relaying after its deputy has exited, then exits
   * after writing the output that has arrived. The holder cannot be killed, because its PID is unknown.
   */
  dismissStreamHolders(): void {
    for (const deputyLink of this.deputies.values()) deputyLink.send(FRAME.quit);
  }

  // Hundreds of deputies can exit at once, and each assignment reads all remaining deputies.
  private scheduleSentinels(): void {
    this.sentinelAssignment ??= setImmediate(() => {
      this.sentinelAssignment = undefined;
      if (!this.closed) this.assignSentinels();
    });
  }

  // Picks one deputy per process group to run a sentinel. Deputies that already run one are considered first,
  // so that no group gets two.
  private assignSentinels(): void {
    const withoutSentinel = this.record.pids.filter((pid) => !this.withSentinel.has(pid));
    const processes = [...this.withSentinel, ...withoutSentinel].map((pid) => ({
      pid,
      outerPid: this.outerPid(pid),
    }));
    for (const { pid } of onePerProcessGroup(processes)) {
      const deputyLink = this.deputies.get(pid);
      if (deputyLink === undefined || this.withSentinel.has(pid)) continue;
      deputyLink.send(FRAME.watchGroup); // asks the deputy to start a sentinel
      this.withSentinel.add(pid);
    }
  }

  private openDeputy(pid: number, tries = this.lateDeputies.has(pid) ? 1 : undefined): Promise<NativeLink> {
    const id = deputyId(pid, this.record.migrationId);
    return this.sockets.open('deputy', id, { outerPid: this.outerPid(pid), tries });
  }

  private registerDeputy(pid: number, deputyLink: NativeLink): void {
    this.deputies.set(pid, deputyLink);
    const cgroup = readCgroupPath(this.outerPid(pid));
    const user = readStatus(this.outerPid(pid))?.uid;
    if (cgroup !== undefined && user !== undefined) this.deputyCgroups.set(pid, { cgroup, user });
    if (isInOtherNetworkNamespace(this.outerPid(pid)))
      deputyLink.send(
        FRAME.holderTimeout,
        encodeControl('HolderTimeout', { timeoutMs: UNREACHABLE_HOLDER_TIMEOUT_MS }),
      );
    deputyLink.on('frame', (frame) => this.onDeputyFrame(pid, frame));
    deputyLink.on('close', () => {
      if (this.deputies.get(pid) !== deputyLink) return;
      this.deputies.delete(pid);
      // If the deputy is still alive, a later call reconnects. A broken connection must not kill the program.
      if (!this.closed && !isDeputy(this.outerPid(pid))) void this.onDeputyExit(pid);
    });
    if (this.joined) this.linkDeputy(deputyLink);
    else if (this.record.suspension !== undefined) this.warnDeputies();
  }

  // Tells a deputy that the relay is up. After a restart from a checkpoint, the deputy first rewinds its
  // streams. A deputy that has already rewound ignores the repeated frame.
  private linkDeputy(link: NativeLink): void {
    const { checkpoint, restarted } = this.record;
    // A job's departure images are older than its first deputies, which must keep the streams from the start.
    if (checkpoint?.version === 0) sendRetention(link, this.holdsOutput() ? 'hold' : 'keep');
    if (restarted !== undefined)
      link.send(
        FRAME.checkpoint,
        encodeControl('CheckpointEvent', {
          action: 'RESTARTED',
          generation: restarted.generation,
          streams: restarted.streams,
        }),
      );
    link.send(FRAME.link);
  }

  /**
   * Controls the deputies' replay buffers, which keep stream data for a restart from a checkpoint:
   *
   * - `keep`: a checkpoint is starting, so keep the data from now on
   * - `hold`: like `keep`, and also withhold the output until a checkpoint covers the output
   * - `done`: a checkpoint is complete, so keep only the data after the positions in `streams`
   * - `discard`: stop keeping data
   */
  setStreamRetention(mode: RetentionMode, streams?: readonly StreamPosition[]): void {
    for (const deputyLink of this.deputies.values()) sendRetention(deputyLink, mode, streams);
  }

  // A deputy that was killed individually leaves its sentinel alive. The sentinel then listens on the
  // deputy's socket and reports the kill. If the sentinel is gone too, the whole group was killed.
  private async onDeputyExit(pid: number): Promise<void> {
    const status = this.exitStatuses.get(pid);
    const hadSentinel = this.withSentinel.delete(pid);
    const triesSentinel = hadSentinel && status === undefined && !this.killedAlone.has(pid);
    const sentinel = triesSentinel ? await this.openDeputy(pid, 1).catch(() => undefined) : undefined;
    if (this.closed) {
      sentinel?.close();
    } else if (sentinel !== undefined) {
      this.withSentinel.add(pid);
      this.registerDeputy(pid, sentinel);
    } else {
      this.emit('ended', pid, status, triesSentinel);
      if (hadSentinel) this.scheduleSentinels();
    }
  }

  private onDeputyFrame(pid: number, frame: ReceivedFrame): void {
    if (frame.type === FRAME.deputyKilled) this.killedAlone.add(pid);
    if (frame.type === FRAME.fileError && this.listenerCount('fileError') > 0) this.onFileError(pid, frame);
    if (frame.type === FRAME.replayFull) {
      this.isReplayBufferFull = true;
      this.emit('full');
    }
    // Dropping a frame is safe. After each reconnection, the deputy and the shim exchange their positions in
    // HELLO frames, and the deputy retransmits what is missing.
    if (!isEndToEnd(frame) || this.relay === undefined || !this.joined) return;
    if (!isAllowedFromDeputy(frame, pid, (channel) => this.holderOf(channel) === pid))
      return void this.emit('foreign', pid);
    const { relay, toGuest } = this;
    let isThrottling = false;
    toGuest.add(frame, () => {
      if (!relay.forward(frame)) this.pauseDeputies();
      else if (isThrottling) this.unpauseDeputies();
    });
    isThrottling = toGuest.isFull;
    if (isThrottling) this.pauseDeputies();
  }

  private onFileError(pid: number, { payload }: ReceivedFrame): void {
    const report = attempt(() => decodeControl('FileError', payload));
    const channel = this.record.channels.find(({ id }) => id === report?.channel);
    const [name = 'unknown error'] =
      Object.entries(constants.errno).find(([, code]) => code === report?.error) ?? [];
    if (channel?.pid === pid) this.emit('fileError', channel, name);
  }

  /**
   * Stops a guest whose deputy was found stopped; a stopped deputy cannot report the stop itself. The frame
   * uses the relay, so that the SIGCONT that the deputy forwards later cannot overtake the stop. Does nothing
   * while the relay is down, because the next poll finds the stopped deputy again.
   *
   * @param stopId distinguishes successive stops of the deputy, so that each stop takes effect once
   */
  forwardStop(pid: number, stopId: number, withGroup: boolean): void {
    if (this.forwardedStops.get(pid) === stopId || !this.joined || this.relay === undefined) return;
    const payload = encodeControl('DeputyStop', { pid, stopId: stopId % 2 ** 32, withGroup });
    const { relay } = this;
    this.toGuest.add({ type: FRAME.stop, pieces: [payload] }, () => relay.send(FRAME.stop, payload));
    this.forwardedStops.set(pid, stopId);
  }

  /**
   * Returns whether the guest was continued on the remote node after this stop. The stopped deputy cannot
   * receive that information. Returns true only once per stop, unless the guest has exited: the deputy must
   * then run to read the exit status, or the tree would never end.
   */
  takeContinued(pid: number, stopId: number): boolean {
    if (this.exitStatuses.has(pid)) return true;
    if (this.continuedStops.get(pid) !== stopId) return false;
    this.forwardedStops.delete(pid); // forward the stop again if the deputy stays stopped
    return this.continuedStops.delete(pid);
  }

  /** Whether the relay is up, and has not carried the news that the root's parent has exited. */
  get mayReportOrphaned(): boolean {
    return this.joined && !this.isOrphanReported;
  }

  /** Tells the shim that the root's parent has exited. */
  reportOrphaned(): void {
    this.relay?.send(FRAME.orphaned);
    this.isOrphanReported = true;
  }

  // The shim sends one signal at a time, and repeats the signal on a new relay until it gets the confirmation.
  private async onParentSignal({ payload }: ReceivedFrame): Promise<void> {
    if (this.parentSignal?.isDone === false) return;
    const { sequence, signal } = decodeControl('ParentSignal', payload);
    if (this.parentSignal?.sequence !== sequence || this.parentSignal.signal !== signal) {
      this.parentSignal = { sequence, signal, isDone: false };
      if (isSignalNumber(signal)) await this.signalParent(signal);
      this.parentSignal = { sequence, signal, isDone: true };
    }
    if (this.joined)
      this.relay?.reply(
        FRAME.parentSignal,
        encodeControl('ParentSignal', { pid: this.record.pid, sequence, signal }),
      );
  }

  private recordContinued({ payload }: ReceivedFrame): void {
    const { pid, stopId } = decodeControl('DeputyStop', payload);
    this.continuedStops.set(pid, stopId);
  }

  // FRAME.stopped reports that the guest has stopped, and makes the deputy stop too. An already stopped
  // deputy must not receive that frame, or the deputy would stop again after being continued.
  private isDeputyStopped({ payload }: ReceivedFrame): boolean {
    const { pid } = decodeControl('RootStop', payload);
    this.continuedStops.delete(pid);
    this.forwardedStops.delete(pid);
    return readStat(this.outerPid(pid))?.state === 'T';
  }

  private acceptLeader({ payload }: ReceivedFrame): boolean {
    const { pid } = this.record;
    if (decodeControl('RootLeadership', payload).pid !== pid) return false;
    const outerPid = this.outerPid(pid);
    this.hasCopiedGroup ||= (readStat(outerPid)?.pgrp ?? outerPid) !== outerPid;
    return true;
  }

  private pauseDeputies(): void {
    for (const deputyLink of this.deputies.values()) deputyLink.pause();
  }

  private unpauseDeputies(): void {
    if (this.toGuest.isFull) return; // the delivery of the frame that filled the queue calls this again
    for (const deputyLink of this.deputies.values()) deputyLink.resume();
  }

  /** Disconnects the relay during a migration. The deputies keep the data already read, and stop reading. */
  suspend(): void {
    this.suspended = true;
    this.disconnectedSinceMs = undefined;
    clearTimeout(this.retryTimer);
    this.dropRelay();
  }

  /**
   * Connects the relay to the node named in the record, and keeps reconnecting until suspend() or close().
   */
  resume(): void {
    if (this.closed || !this.suspended) return;
    if (this.record.suspension !== undefined) return this.warnDeputies();
    this.suspended = false;
    this.retryMs = INITIAL_RETRY_DELAY_MS;
    this.disconnectedSinceMs ??= awakeMs();
    this.connectRelay();
  }

  /**
   * Disconnects from a remote node that was declared dead. The relay stays down until the tree has a new
   * node.
   */
  abandonNode(): void {
    clearTimeout(this.retryTimer);
    this.dropRelay();
  }

  /** Starts the timeout of `checkNodeFailure`, unless a lost connection has already started it. */
  markDisconnected(): void {
    this.disconnectedSinceMs ??= awakeMs();
  }

  private dropRelay(): void {
    const relay = this.relay;
    this.relay = undefined;
    this.toGuest.clear();
    this.toDeputies.clear();
    if (this.joined) for (const deputyLink of this.deputies.values()) deputyLink.send(FRAME.unlink);
    this.joined = false;
    this.unpauseDeputies();
    relay?.close();
  }

  private connectRelay(): void {
    // Never reconnect to a generation whose node was declared dead. checkNodeFailure() reports the guest as
    // gone once the guest is certain to be frozen.
    if (this.record.fencedGeneration === this.record.generation) return;
    const relay = this.peers.relay(this.record.node, this.record);
    this.prepareQueues();
    this.relay = relay;
    relay.on('frame', (frame) => this.onRemoteFrame(relay, frame));
    relay.on('drain', () => this.unpauseDeputies());
    relay.on('close', () => this.onRelayClosed(relay));
  }

  // A reconnection keeps the queues, because every new queue would leave one more wait on a stuck barrier.
  private prepareQueues(): void {
    if (this.queueGeneration === this.record.generation) return;
    this.queueGeneration = this.record.generation;
    const { toGuest, toDeputies } = this.barriers();
    this.toGuest = new BarrierQueue(toGuest);
    this.toDeputies = new BarrierQueue(toDeputies);
  }

  private onRelayClosed(relay: RelaySocket): void {
    if (this.relay !== relay) return; // an older relay that was dropped deliberately
    if (relay.isMachineReachable) this.nodeSeenMs = awakeMs();
    this.dropRelay();
    if (this.suspended || this.closed) return;
    this.disconnectedSinceMs ??= awakeMs();
    this.retryTimer = setTimeout(() => this.connectRelay(), this.retryMs);
    this.retryMs = Math.min(2 * this.retryMs, MAX_RETRY_DELAY_MS);
  }

  /** Emits `gone` if the remote node has been silent for too long. `nowMs` is an awakeMs() time. */
  checkNodeFailure(nowMs: number): void {
    if (this.suspended || this.isLost || this.disconnectedSinceMs === undefined) return;
    const silentMs = nowMs - this.disconnectedSinceMs;
    const { generation, fencedGeneration } = this.record;
    // A fenced guest never comes back, so the retry of a failed restart need not wait for another timeout.
    if (this.gone?.generation === generation && fencedGeneration === generation)
      this.emit('gone', this.gone.reason);
    else if (this.msUntilLost(nowMs, silentMs) < 0)
      this.emit('gone', `the node has been unreachable for ${Math.round(silentMs / 1000)} s`);
    else if (!this.isJob && this.unreachableForMs(nowMs) > 1000 * this.limits.remote_timeout_s)
      this.warnDeputies();
  }

  /**
   * Call when the guest is frozen or dead for an unknown time, and cannot handle signals. The deputies then stop
   * queuing the signals with which a user ends a program, and die of them. The signal dispositions of a tree that is
   * suspended to disk are known, so its deputies perform all default actions, and respect its handlers.
   */
  warnDeputies(): void {
    for (const [pid, deputyLink] of this.deputies) {
      if (this.warnedDeputies.has(deputyLink)) continue;
      const handled = this.record.suspension?.handledSignals[pid];
      const mask = handled === undefined ? ENDING_SIGNALS : ~(handled | HARMLESS_SIGNALS) >>> 0;
      deputyLink.send(FRAME.nodeSilent, encodeControl('LocalSignals', { mask }));
      this.warnedDeputies.add(deputyLink);
    }
  }

  // Returns how long the relay has been down while the remote machine has accepted no connection.
  private unreachableForMs(nowMs: number): number {
    const silentMs = nowMs - (this.disconnectedSinceMs ?? nowMs);
    return Math.min(silentMs, this.leaseView(nowMs, silentMs).unreachableMs);
  }

  /**
   * Returns the time in ms until the tree has certainly stopped running on the silent remote node. Once the result
   * is negative, this node may kill the deputies or restart the tree elsewhere. This method is the only place that
   * makes the decision.
   */
  private msUntilLost(nowMs: number, silentMs: number): number {
    const view = this.leaseView(nowMs, silentMs);
    const timeoutMs = this.failureTimeoutMs;
    return this.isLeased
      ? msUntilRestart(view, nowMs, timeoutMs, scaledMs(LEASE.homeExpiryMs))
      : msUntilNodeDead(silentMs, view.unreachableMs, timeoutMs);
  }

  // A remote node that has not accepted the lease yet freezes the tree only after its own timeout, which is
  // about as long as this node's. A job therefore waits twice as long. Any other tree gains nothing from
  // being declared lost, and waits like a process on a hard NFS mount.
  private get failureTimeoutMs(): number {
    const { remote_timeout_s: timeoutS, partition_timeout_s: partitionTimeoutS = 0 } = this.limits;
    if (this.isLeased) return 1000 * timeoutS;
    return 1000 * (this.isJob ? 2 * timeoutS : Math.max(timeoutS, partitionTimeoutS));
  }

  private leaseView(nowMs: number, silentMs: number): LeaseView {
    const unreachableMs = this.relay?.isMachineReachable === true ? 0 : nowMs - this.nodeSeenMs;
    return { leaseRenewedMs: this.leaseRenewedMs, silentMs, unreachableMs };
  }

  /**
   * Describes what the tree is waiting for while its remote node is silent. Returns undefined if the tree is
   * running as far as this node knows.
   */
  describeOutage(nowMs = awakeMs()): string | undefined {
    if (this.joined || this.isLost) return undefined;
    const { suspension } = this.record;
    if (suspension !== undefined)
      return `suspended to disk: ${this.problem ?? `waits for ${formatBytes(suspension.rssBytes)} of memory`}`;
    if (this.record.checkpoint?.survives !== true) return this.describePartition(nowMs);
    const silentMs = nowMs - (this.disconnectedSinceMs ?? nowMs);
    if (this.problem !== undefined || silentMs < SILENCE_REPORT_AFTER_MS) return this.problem;
    const nodeName = this.peers.name(this.record.node);
    const remaining = formatMs(Math.max(1000, this.msUntilLost(nowMs, silentMs)));
    return `${nodeName} is not responding: the job will restart on another node from its last checkpoint in ${remaining}`;
  }

  private describePartition(nowMs: number): string | undefined {
    const unreachableMs = this.unreachableForMs(nowMs);
    if (this.problem !== undefined || unreachableMs < SILENCE_REPORT_AFTER_MS) return this.problem;
    const remaining = formatAge(Math.max(1000, this.failureTimeoutMs - unreachableMs));
    return `${this.peers.name(this.record.node)} is unreachable: the process waits for the node for another ${remaining}`;
  }

  /** True if the tree restarts from a checkpoint when the tree is lost. */
  get isJob(): boolean {
    return this.record.checkpoint?.survives === true || this.hasJobCheckpoint();
  }

  /** True if the current generation was killed where it ran, as by the OOM killer. */
  get wasKilled(): boolean {
    return this.record.kills?.generation === this.record.generation;
  }

  /** False once the guest is gone, fenced or killed. */
  get mayBeRunning(): boolean {
    const { fencedGeneration, generation, pids } = this.record;
    return this.gone === undefined && fencedGeneration !== generation && pids.length > 0;
  }

  /** True if the remote node runs the tree only while this node keeps renewing the lease. */
  get isLeased(): boolean {
    return this.record.leasedGeneration === this.record.generation;
  }

  /**
   * Offers a lease to the remote node if the tree is a job. If the relay is down, the offer is made on
   * reconnection.
   */
  offerLease(): void {
    if (this.joined && this.record.checkpoint?.survives === true)
      this.relay?.send(FRAME.lease, encodeControl('LeaseRenewal', { requestedMs: 0, ...LEASE_TERMS }));
  }

  // Echoes the request's timestamp, which is on the remote node's clock. The lease counts from that
  // timestamp.
  private renewLease({ payload }: ReceivedFrame): void {
    const { requestedMs, isGranted } = decodeControl('LeaseRenewal', payload);
    this.leaseRenewedMs = awakeMs();
    this.relay?.reply(FRAME.lease, encodeControl('LeaseRenewal', { requestedMs, ...LEASE_TERMS }));
    if (isGranted === true && !this.isLeased) this.emit('leased');
  }

  /** Emits `ended` for a process that has no deputy connection, because the process never became a deputy. */
  endUnlinked(pid: number): void {
    if (!this.deputies.has(pid)) this.emit('ended', pid, undefined, false);
  }

  /** True if the relay is up and the remote node has confirmed that the guest exists. */
  get isJoined(): boolean {
    return this.joined;
  }

  private onRemoteFrame(relay: RelaySocket, frame: ReceivedFrame): void {
    if (this.relay !== relay) return;
    if (frame.type === FRAME.joined && !this.joined) return this.onJoined();
    if (frame.type === FRAME.refused) return this.onRefused(relay, frame);
    if (!this.joined || !isAllowedFromShim(frame.routingPrefix, this.record.pids)) return;
    if (frame.type === FRAME.lease) return this.renewLease(frame);
    this.toDeputies.add(frame, () => this.onShimFrame(frame));
    if (this.toDeputies.isFull) relay.close(); // a relay cannot be paused
  }

  private onShimFrame(frame: ReceivedFrame): void {
    if (frame.type === FRAME.parentSignal) return void this.onParentSignal(frame);
    if (frame.type === FRAME.continued) return this.recordContinued(frame);
    if (frame.type === FRAME.stopped && this.isDeputyStopped(frame)) return;
    if (frame.type === FRAME.leader && !this.acceptLeader(frame)) return;
    if (frame.type === FRAME.exit) this.recordExit(frame);
    for (const deputyLink of this.receivers(frame)) deputyLink.forward(frame);
  }

  private onRefused(relay: RelaySocket, frame: ReceivedFrame): void {
    const { permanent, message } = readRefused(frame);
    const reason = printable(detachedPrefix(message, MAX_REASON_LENGTH));
    if (permanent === 'killed' && !this.wasKilled) this.emit('killed', reason);
    if (permanent !== false) this.emit('gone', reason);
    this.onRelayClosed(relay);
  }

  // The shim is now listening, so the deputies and the shim may exchange HELLO frames.
  private onJoined(): void {
    this.joined = true;
    this.gone = undefined;
    this.warnedDeputies = new WeakSet();
    this.problem = undefined;
    this.keepsFiles = false;
    this.isOrphanReported = false;
    this.forwardedStops.clear(); // the last stop frames may have been lost
    this.disconnectedSinceMs = undefined;
    this.retryMs = INITIAL_RETRY_DELAY_MS;
    this.relay?.send(FRAME.deputies, encodeControl('DeputyList', { pids: this.record.pids }));
    for (const deputyLink of this.deputies.values()) this.linkDeputy(deputyLink);
    this.offerLease();
    if (this.isReplayBufferFull) this.emit('full');
  }

  private recordExit(frame: ReceivedFrame): void {
    const { pid, waitStatus } = decodeControl('ProcessStatus', frame.payload);
    this.exitStatuses.set(pid, waitStatus);
  }

  private holderOf(channel: number): number | undefined {
    return this.record.channels.find(({ id }) => id === channel)?.pid;
  }

  private receivers(frame: ReceivedFrame): NativeLink[] {
    const route = routeOf(frame.routingPrefix);
    if (route === undefined) return [];
    if (route === 'all') return [...this.deputies.values()];
    const pid = 'pid' in route ? route.pid : this.holderOf(route.channel);
    const deputyLink = this.deputies.get(pid ?? this.record.pid);
    return deputyLink === undefined ? [] : [deputyLink];
  }

  close(): void {
    this.closed = true;
    this.suspend();
    for (const deputyLink of this.deputies.values()) deputyLink.close();
  }
}

function sendRetention(
  deputyLink: NativeLink,
  mode: RetentionMode,
  streams?: readonly StreamPosition[],
): void {
  deputyLink.send(
    FRAME.checkpoint,
    encodeControl('CheckpointEvent', { action: RETENTION_ACTIONS[mode], generation: 0, streams }),
  );
}

/** Returns whether a wait(2) status reports death by a signal. */
export function isSignalExit(status = 0): boolean {
  return (status & 0x7f) !== 0;
}
