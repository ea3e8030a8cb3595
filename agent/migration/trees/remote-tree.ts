// The home's side of a unit that runs elsewhere: its deputies, and the relay that joins them to the shim.
// Carries frames and keeps the path up; looks inside none of them beyond whom they are for.
import { EventEmitter } from 'node:events';
import { getPriority } from 'node:os';
import type { UserCredentials__Output } from '../../../proto';
import { awakeMs } from '../../platform/daemon/awake-clock';
import {
  FRAME,
  isEndToEnd,
  isAllowedFromDeputy,
  readExit,
  readRefused,
  routeOf,
  type ReceivedFrame,
} from '../../platform/native/frames';
import type { Logger } from '../../platform/daemon/log';
import { encodeSaved } from '../../platform/native/stream-positions';
import type { NativeLink } from '../../platform/native/native-link';
import { deputyId, type NativeSockets } from '../../platform/native/native-sockets';
import type { AppendedFiles, RemoteWriter } from '../../platform/native/open-files';
import type { Peers } from '../../cluster/rpc/peers';
import {
  attempt,
  onePerProcessGroup,
  isDeputy,
  readCgroupPath,
  readStat,
  readStatus,
  readStatusText,
} from '../../platform/linux/proc/proc';
import { treeUser } from '../../platform/linux/proc/credentials';
import type { ChannelRecord, HomeRecord, StreamPosition } from '../../platform/daemon/record-store';
import type { RelaySocket } from '../../cluster/rpc/relay-socket';
import { isRemoteNodeDead } from '../protocol/in-doubt';
import { mayRestart, msUntilRestart, type LeaseView } from '../protocol/lease';
import { formatMs } from '../../../scheduler/state/format';

const INITIAL_RETRY_DELAY_MS = 100;
const SILENCE_REPORT_AFTER_MS = 3000; // a connection that is begun anew is no news
const MAX_RETRY_DELAY_MS = 2000; // a node that is back is found within this; the body waits for us in its pipes

interface RemoteTreeEvents {
  /**
   * A deputy's process is gone: `exit` is the wait status the shim reported for it, undefined when it was
   * killed here, alone or with its whole process group.
   */
  ended: [pid: number, exit: number | undefined, withGroup: boolean];
  /** A deputy, which is its user's, has spoken for others; that was not passed on. */
  foreign: [pid: number];
  /** A deputy has kept as much as it can since the last save. */
  full: [];
  /** The host answers, and has no such body. */
  gone: [reason: string];
  /** From now on the host runs it only as long as this home lets it. */
  leased: [];
}

export class RemoteTree extends EventEmitter<RemoteTreeEvents> implements RemoteWriter {
  /** By member: the priority that its body's node knows of; at first the one it left with. */
  readonly priorities = new Map<number, number>();
  private readonly deputies = new Map<number, NativeLink>();
  private readonly exitStatuses = new Map<number, number>();
  /** Deputies that were not there in time: looked for briefly from then on. */
  private readonly lateDeputies = new Set<number>();
  /** By member: the stop of its deputy that its body was told of last. */
  private readonly forwardedStops = new Map<number, number>();
  /** By member: the stop of its deputy that somebody ended for the body where that is. */
  private readonly continuedStops = new Map<number, number>();
  /** Deputies that have a witness in their process group, one for each group (native/deputy/group-sentinel.h). */
  private readonly withSentinel = new Set<number>();
  /** By member: the path of its deputy's cgroup, and its user. */
  readonly deputyCgroups = new Map<number, { readonly cgroup: string; readonly user: number }>();
  /** Deputies that were killed, and their process groups were not. */
  private readonly killedAlone = new Set<number>();
  private relay: RelaySocket | undefined;
  private joined = false;
  private retryMs = INITIAL_RETRY_DELAY_MS;
  private retryTimer: NodeJS.Timeout | undefined;
  private suspended = true;
  private closed = false;
  private disconnectedSinceMs: number | undefined;
  private nodeSeenMs = 0;
  private leaseRenewedMs = awakeMs(); // an earlier agent may have answered just now
  private connecting = Promise.resolve();
  /** A deputy makes the program wait until it is saved again: it can keep no more. */
  isReplayBufferFull = false;
  /** Members that were killed before the save that is being made. */
  killedBeforeCheckpoint: readonly number[] = [];
  /** Its body is gone; what stands for it here is being ended. */
  isLost = false;
  /** Its host is dead, and this is what keeps it from being begun again. */
  problem: string | undefined;

  constructor(
    public record: HomeRecord,
    private readonly sockets: NativeSockets,
    private readonly appended: Pick<AppendedFiles, 'has'>,
    private readonly peers: Peers,
    private readonly limits: { readonly remote_timeout_s: number },
    private readonly log: Logger,
  ) {
    super();
    for (const pid of record.pids) {
      const priority = attempt(() => getPriority(this.outerPid(pid)));
      if (priority !== undefined) this.priorities.set(pid, priority);
    }
  }

  /** PID of a deputy in the agent's namespace. */
  outerPid(pid: number): number {
    return this.record.outerPids?.[pid] ?? pid;
  }

  /** Whose rights it has, by the kernel of this node: those of its deputies. null: root's; undefined: it has ended. */
  get user(): UserCredentials__Output | null | undefined {
    const statusTexts = this.record.pids.flatMap((pid) => readStatusText(this.outerPid(pid)) ?? []);
    return statusTexts.length === 0 ? undefined : treeUser(statusTexts).user;
  }

  /**
   * Connects to every deputy; one whose process is gone is reported as ended. Closing what the program had
   * open can take a deputy minutes, before it listens: until then it is looked for with each call.
   */
  connectDeputies(isOriginal: (pid: number) => boolean): Promise<void> {
    // a second connection would end the first
    this.connecting = this.connecting.then(() => this.connectMissing(isOriginal));
    return this.connecting;
  }

  private async connectMissing(isOriginal: (pid: number) => boolean): Promise<void> {
    let isChanged = false;
    for (const pid of this.record.pids) {
      if (this.deputies.has(pid) || isOriginal(pid)) continue;
      try {
        const linkDeputy = await this.openDeputy(pid);
        this.lateDeputies.delete(pid);
        this.registerDeputy(pid, linkDeputy);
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

  // Those that do it already come first: no group gets a second one.
  private assignSentinels(): void {
    const withoutSentinel = this.record.pids.filter((pid) => !this.withSentinel.has(pid));
    const processes = [...this.withSentinel, ...withoutSentinel].map((pid) => ({
      pid,
      outerPid: this.outerPid(pid),
    }));
    for (const { pid } of onePerProcessGroup(processes)) {
      const linkDeputy = this.deputies.get(pid);
      if (linkDeputy === undefined || this.withSentinel.has(pid)) continue;
      linkDeputy.send(FRAME.watchGroup); // the first does it from its start
      this.withSentinel.add(pid);
    }
  }

  private openDeputy(pid: number, tries = this.lateDeputies.has(pid) ? 1 : undefined): Promise<NativeLink> {
    const id = deputyId(pid, this.record.migrationId);
    return this.sockets.open('deputy', id, { outerPid: this.outerPid(pid), tries });
  }

  private registerDeputy(pid: number, linkDeputy: NativeLink): void {
    this.deputies.set(pid, linkDeputy);
    const cgroup = readCgroupPath(this.outerPid(pid));
    const user = readStatus(this.outerPid(pid))?.uid;
    if (cgroup !== undefined && user !== undefined) this.deputyCgroups.set(pid, { cgroup, user });
    linkDeputy.on('frame', (frame) => this.onDeputyFrame(pid, frame));
    linkDeputy.on('close', () => {
      if (this.deputies.get(pid) !== linkDeputy) return;
      this.deputies.delete(pid);
      // one that is still there is connected to again: no broken link may cost the program its life
      if (!this.closed && !isDeputy(this.outerPid(pid))) void this.onDeputyExit(pid);
    });
    if (this.joined) this.linkDeputy(linkDeputy);
  }

  // One that has gone back already does not hear it again.
  private linkDeputy(link: NativeLink): void {
    const { restarted } = this.record;
    if (restarted !== undefined)
      link.send(FRAME.checkpoint, encodeSaved('restarted', restarted.generation, restarted.streams));
    link.send(FRAME.link);
  }

  /** Has its deputies keep what goes through their streams from now on, or since it was saved, or no longer. */
  setStreamRetention(mode: 'keep' | 'hold' | 'done' | 'discard', streams?: readonly StreamPosition[]): void {
    for (const linkDeputy of this.deputies.values())
      linkDeputy.send(FRAME.checkpoint, encodeSaved(mode, 0, streams));
  }

  // One that was killed alone has left its witness, which answers in its place, and says so.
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
      if (hadSentinel) this.assignSentinels();
    }
  }

  private onDeputyFrame(pid: number, frame: ReceivedFrame): void {
    if (frame.type === FRAME.deputyKilled) this.killedAlone.add(pid);
    if (frame.type === FRAME.replayFull) {
      this.isReplayBufferFull = true;
      this.emit('full');
    }
    // sent again after the next HELLO
    if (!isEndToEnd(frame) || this.relay === undefined || !this.joined) return;
    if (!isAllowedFromDeputy(frame, pid, (channel) => this.holderOf(channel) === pid))
      return void this.emit('foreign', pid);
    if (!this.relay.forward(frame)) for (const linkDeputy of this.deputies.values()) linkDeputy.pause();
  }

  /**
   * A deputy was found stopped, which it cannot say itself: its member stops too. By way of the relay, so
   * that the SIGCONT which the deputy passes on when it goes on comes after it. One that is not joined is
   * found again. `stop` tells this stop of the deputy from its others: one that was heard counts once.
   */
  forwardStop(pid: number, stopId: number, withGroup: boolean): void {
    if (this.forwardedStops.get(pid) === stopId || !this.joined || this.relay === undefined) return;
    const payload = packNumbers([pid, stopId, withGroup ? 1 : 0]);
    this.relay.send(FRAME.stop, payload);
    this.forwardedStops.set(pid, stopId);
  }

  /** Whether the body goes on all the same, which its deputy, stopped as it is, cannot hear. True once. */
  takeContinued(pid: number, stopId: number): boolean {
    if (this.continuedStops.get(pid) !== stopId) return false;
    this.forwardedStops.delete(pid); // said again, if its deputy does not go on
    return this.continuedStops.delete(pid);
  }

  private recordContinued({ payload }: ReceivedFrame): void {
    if (payload.length >= 8) this.continuedStops.set(payload.readUInt32LE(0), payload.readUInt32LE(4));
  }

  // The deputy would stop once more when it is continued.
  private isDeputyStopped({ payload }: ReceivedFrame): boolean {
    const pid = payload.readUInt32LE(0);
    this.continuedStops.delete(pid);
    this.forwardedStops.delete(pid);
    return readStat(this.outerPid(pid))?.state === 'T';
  }

  private unpauseDeputies(): void {
    for (const linkDeputy of this.deputies.values()) linkDeputy.resume();
  }

  /** Cuts the relay while the unit moves; deputies keep what they have read and read no more. */
  suspend(): void {
    this.suspended = true;
    this.disconnectedSinceMs = undefined;
    clearTimeout(this.retryTimer);
    this.dropRelay();
  }

  /** Joins the relay to where the record says the unit is, and keeps trying until `suspend` or `close`. */
  resume(): void {
    if (this.closed || !this.suspended) return;
    this.suspended = false;
    this.retryMs = INITIAL_RETRY_DELAY_MS;
    this.disconnectedSinceMs ??= awakeMs();
    this.connectRelay();
  }

  /** Its host was given up: it is not joined again before it has another one. */
  abandonNode(): void {
    clearTimeout(this.retryTimer);
    this.dropRelay();
  }

  private dropRelay(): void {
    const relay = this.relay;
    this.relay = undefined;
    if (this.joined) for (const linkDeputy of this.deputies.values()) linkDeputy.send(FRAME.unlink);
    this.joined = false;
    this.unpauseDeputies();
    relay?.close();
  }

  private connectRelay(): void {
    if (this.record.fencedGeneration === this.record.generation) return; // it is lost as soon as it stands still for sure
    const relay = this.peers.relay(this.record.node, this.record);
    this.relay = relay;
    relay.on('frame', (frame) => this.onRemoteFrame(relay, frame));
    relay.on('drain', () => this.unpauseDeputies());
    relay.on('close', () => this.onRelayClosed(relay));
  }

  private onRelayClosed(relay: RelaySocket): void {
    if (this.relay !== relay) return; // an older one, dropped on purpose
    if (relay.isMachineReachable) this.nodeSeenMs = awakeMs();
    this.dropRelay();
    if (this.suspended || this.closed) return;
    this.disconnectedSinceMs ??= awakeMs();
    this.retryTimer = setTimeout(() => this.connectRelay(), this.retryMs);
    this.retryMs = Math.min(2 * this.retryMs, MAX_RETRY_DELAY_MS);
  }

  /** A host that has been silent for too long is taken for dead. `nowMs` as awake-clock.ts counts. */
  checkNodeFailure(nowMs: number): void {
    if (this.suspended || this.isLost || this.disconnectedSinceMs === undefined) return;
    const silentMs = nowMs - this.disconnectedSinceMs;
    if (this.isNodeDead(nowMs, silentMs))
      this.emit('gone', `the node has been unreachable for ${Math.round(silentMs / 1000)} s`);
  }

  /**
   * Whether nothing of it runs on its host any more, though that does not say so: its home may end it, or begin it
   * again elsewhere. Asked nowhere else.
   */
  private isNodeDead(nowMs: number, silentMs: number): boolean {
    const view = this.leaseView(nowMs, silentMs);
    const timeoutMs = this.failureTimeoutMs;
    return this.isLeased
      ? mayRestart(view, nowMs, timeoutMs)
      : isRemoteNodeDead(silentMs, view.unreachableMs, timeoutMs);
  }

  // A host that has not taken the lease yet has the program stand still by a limit of its own, which is as long.
  private get failureTimeoutMs(): number {
    const timeoutMs = 1000 * this.limits.remote_timeout_s;
    return this.record.checkpoint?.survives === true && !this.isLeased ? 2 * timeoutMs : timeoutMs;
  }

  private leaseView(nowMs: number, silentMs: number): LeaseView {
    const unreachableMs = this.relay?.isMachineReachable === true ? 0 : nowMs - this.nodeSeenMs;
    return { leaseRenewedMs: this.leaseRenewedMs, silentMs, unreachableMs };
  }

  /** What one that is to survive its host waits for, which is silent; undefined: it runs, as far as is known here. */
  describeOutage(nowMs = awakeMs()): string | undefined {
    if (this.joined || this.record.checkpoint?.survives !== true) return undefined;
    const silentMs = nowMs - (this.disconnectedSinceMs ?? nowMs);
    if (this.problem !== undefined || silentMs < SILENCE_REPORT_AFTER_MS) return this.problem;
    const nodeName = this.peers.name(this.record.node);
    const remainingMs = msUntilRestart(this.leaseView(nowMs, silentMs), nowMs, this.failureTimeoutMs);
    const remaining = formatMs(Math.max(1000, remainingMs));
    return `${nodeName} is not responding: the job will restart on another node from its last checkpoint in ${remaining}`;
  }

  /** The host runs it only as long as this home has lately let it. */
  get isLeased(): boolean {
    return this.record.leasedGeneration === this.record.generation;
  }

  /** Has the host of a unit that is to survive it take a lease, now or as soon as it is joined. */
  offerLease(): void {
    if (this.joined && this.record.checkpoint?.survives === true)
      this.relay?.send(FRAME.lease, Buffer.alloc(8));
  }

  // The question comes back as it is: it says by the host's clock when it was asked.
  private renewLease({ payload }: ReceivedFrame): void {
    if (payload.length < 9) return;
    this.leaseRenewedMs = awakeMs();
    this.relay?.send(FRAME.lease, payload.subarray(0, 8));
    if (payload[8] === 1 && !this.isLeased) this.emit('leased');
  }

  /** A member that no link stands for (it never became a deputy) has ended. */
  endUnlinked(pid: number): void {
    if (!this.deputies.has(pid)) this.emit('ended', pid, undefined, false);
  }

  /** Whether the host has the body and the relay is up. */
  get isJoined(): boolean {
    return this.joined;
  }

  private onRemoteFrame(relay: RelaySocket, frame: ReceivedFrame): void {
    if (this.relay !== relay) return;
    if (frame.type === FRAME.joined) return this.onJoined();
    if (frame.type === FRAME.refused) return this.onRefused(relay, frame);
    if (!isEndToEnd(frame)) return;
    if (frame.type === FRAME.lease) return this.renewLease(frame);
    if (frame.type === FRAME.continued) return this.recordContinued(frame);
    if (frame.type === FRAME.stopped && this.isDeputyStopped(frame)) return;
    if (frame.type === FRAME.exit) this.recordExit(frame);
    for (const linkDeputy of this.receivers(frame)) linkDeputy.forward(frame); // a slow deputy bounds it by its windows
  }

  private onRefused(relay: RelaySocket, frame: ReceivedFrame): void {
    const { permanent, message } = readRefused(frame);
    if (permanent) this.emit('gone', message);
    this.onRelayClosed(relay);
  }

  // The host's shim listens now, so both ends may say HELLO.
  private onJoined(): void {
    this.joined = true;
    this.problem = undefined;
    this.forwardedStops.clear(); // what was said last may not have been heard
    this.disconnectedSinceMs = undefined;
    this.retryMs = INITIAL_RETRY_DELAY_MS;
    this.relay?.send(FRAME.deputies, packNumbers(this.record.pids));
    for (const linkDeputy of this.deputies.values()) this.linkDeputy(linkDeputy);
    this.offerLease();
    if (this.isReplayBufferFull) this.emit('full');
  }

  appends(key: string): boolean {
    return this.record.pids.some(
      (pid) =>
        !this.exitStatuses.has(pid) && this.appendChannelsOf(pid).some((channel) => channel.key === key),
    );
  }

  private appendChannelsOf(pid: number): ChannelRecord[] {
    return this.record.channels.filter(
      (channel) => channel.pid === pid && channel.kind === 'file' && channel.shared,
    );
  }

  leaveAppended(key: string): void {
    for (const [pid, linkDeputy] of this.deputies)
      for (const channel of this.exitStatuses.has(pid) ? this.appendChannelsOf(pid) : [])
        if (channel.key === key) linkDeputy.send(FRAME.keepAppend, Buffer.of(channel.id, 0));
  }

  // A deputy ends when it hears of it, and has to know before whether others still append to its files.
  private recordExit(frame: ReceivedFrame): void {
    const { pid, status } = readExit(frame);
    this.exitStatuses.set(pid, status);
    for (const { key } of this.appendChannelsOf(pid)) if (this.appended.has(key)) this.leaveAppended(key);
  }

  private holderOf(channel: number): number | undefined {
    return this.record.channels.find(({ id }) => id === channel)?.pid;
  }

  private receivers(frame: ReceivedFrame): NativeLink[] {
    const route = routeOf(frame.routingPrefix);
    if (route === 'all') return [...this.deputies.values()];
    const pid = 'pid' in route ? route.pid : this.holderOf(route.channel);
    const linkDeputy = this.deputies.get(pid ?? this.record.pid);
    return linkDeputy === undefined ? [] : [linkDeputy];
  }

  close(): void {
    this.closed = true;
    this.suspend();
    for (const linkDeputy of this.deputies.values()) linkDeputy.close();
  }
}

function packNumbers(numbers: readonly number[]): Buffer {
  return Buffer.from(Uint32Array.from(numbers).buffer);
}
