// The remote node's side of a migrated process tree. Forwards frames between the shim and the relay. The shim
// is the tree's parent process on this node and handles the tree's streams and signals. The relay is the TLS
// connection to the tree's home node.
import { EventEmitter } from 'node:events';
import { awakeMs } from '../../platform/daemon/awake-clock';
import { attempt } from '../../platform/linux/proc/proc';
import { decodeControl } from '../../platform/wire/control';
import { encodeFrame, FRAME, isEndToEnd, isStateFrame, type ReceivedFrame } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { GuestRecord, SandboxRecord } from '../../platform/daemon/record-store';
import type { RelaySocket } from '../../cluster/rpc/relay-socket';

/** More end frames than any tree has channels and processes. */
const MAX_DEFERRED_FRAMES = 4096;
const SHIM_TIMEOUT_MS = 10_000;
/** The frames that the death of a tree causes. */
const END_FRAMES: ReadonlySet<number> = new Set([FRAME.eof, FRAME.hup, FRAME.exit]);

/** Returns which of a sandbox's helpers has died, if a guest cannot continue without that helper. */
export type HelperCheck = (sandbox: SandboxRecord, isRestartable: boolean) => string | undefined;

/** What a guest needs to tell a kill of a job from the job's exit; see job-kills.ts. */
export interface KillCheck {
  isRootRunning(): boolean;
  describeKill(record: GuestRecord, status: number): string | undefined;
}

interface GuestEvents {
  /** The tree is lost, because the shim exited or CRIU failed while resuming the tree. */
  lost: [why: string];
  /** The tree must be killed, because a helper on which the tree depends has died. */
  broken: [why: string];
  /** The root of a job was killed, as by the OOM killer. The rest of the tree must be killed too. */
  killed: [how: string];
  /** The home node has offered the first lease. The changed record must be stored. */
  restartable: [];
}

/** A migrated process tree that runs on this node. */
export class Guest extends EventEmitter<GuestEvents> {
  private relay: RelaySocket | undefined;
  private isClosing = false;
  /** True if krg kills the root at its user's request, so that the death ends a job. */
  isKillRequested = false;
  /** True if a deputy has ended since the relay was attached. */
  hasLostDeputy = false;
  /** The wait status of the root process, once the shim has reported the exit. */
  private rootStatus: number | undefined;
  /** The end frames that wait for `rootStatus`. */
  private deferredFrames: ReceivedFrame[] = [];
  /** The peak memory that wait4(2) has reported for the root process. 0 until that process exits. */
  exitPeakBytes = 0;
  /** True if the shim's frames are being dropped until post-copy has succeeded. */
  private isWithholding = false;
  /** The awakeMs() time since which no relay has been attached; undefined while a relay is attached. */
  detachedSinceMs: number | undefined = awakeMs();
  /** True if the tree is frozen because its home node is unreachable, and not for a migration. */
  get isSuspended(): boolean {
    return this.record.isSuspended === true;
  }

  /** See `GuestRecord.isRestartable`. */
  get isRestartable(): boolean {
    return this.record.isRestartable === true;
  }

  constructor(
    public record: GuestRecord,
    readonly shim: NativeLink,
    private readonly findHelperFailure: HelperCheck,
    private readonly killCheck?: KillCheck,
  ) {
    super();
    shim.on('frame', (frame) => {
      if (frame.type === FRAME.failed) this.emit('lost', 'CRIU failed to resume the process');
      else if (frame.type === FRAME.status) this.onStatus(frame);
      else this.onShimFrame(frame);
    });
    shim.on('close', () => {
      if (!this.isClosing) this.emit('lost', 'its shim exited');
    });
  }

  private onStatus({ payload }: ReceivedFrame): void {
    const status = attempt(() => decodeControl('ProcessStatus', payload));
    this.exitPeakBytes = Math.max(this.exitPeakBytes, 1024 * (status?.peakKib ?? 0));
    if (status !== undefined) this.onProcessExit(status.pid, status.waitStatus);
  }

  private onProcessExit(pid: number, status: number): void {
    if (pid !== this.record.pid) return;
    this.rootStatus = status;
    for (const frame of this.deferredFrames.splice(0)) this.onShimFrame(frame);
  }

  /** Attaches a relay from the home node, and drops any previous relay. */
  attach(relay: RelaySocket): void {
    this.detachRelay();
    if (!this.checkHelpers()) return relay.close();
    this.relay = relay;
    this.detachedSinceMs = undefined;
    this.hasLostDeputy = false;
    relay.on('frame', (frame) => {
      if (frame.type === FRAME.lease && !this.isRestartable) this.markRestartable();
      if (this.relay === relay && isEndToEnd(frame)) this.shim.forward(frame);
    });
    relay.on('drain', () => this.shim.resume());
    relay.on('close', () => this.onRelayClosed(relay));
    relay.send(FRAME.joined); // both ends may now start sending
    this.shim.send(FRAME.link);
  }

  /**
   * Makes the home node reconnect if a deputy has ended. The shim reports an exit only after all earlier output, and
   * a killed deputy accepts no output. On a new relay, the shim stops waiting for that deputy's channels.
   */
  relinkRemainingDeputies(): void {
    if (this.hasLostDeputy) this.detachRelay();
  }

  private markRestartable(): void {
    this.record = { ...this.record, isRestartable: true };
    this.emit('restartable');
  }

  private onRelayClosed(relay: RelaySocket): void {
    relay.close();
    if (this.relay !== relay) return;
    this.relay = undefined;
    this.detachedSinceMs = awakeMs();
    this.isWithholding = false;
    this.deferredFrames = []; // the shim repeats these frames on the next relay
    this.shim.resume();
    this.shim.send(FRAME.unlink);
  }

  private detachRelay(): void {
    if (this.relay !== undefined) this.onRelayClosed(this.relay);
  }

  private noteExit(frame: ReceivedFrame): void {
    const exit =
      frame.type === FRAME.exit ? attempt(() => decodeControl('ProcessStatus', frame.payload)) : undefined;
    if (exit !== undefined && this.rootStatus === undefined) this.onProcessExit(exit.pid, exit.waitStatus);
  }

  private onShimFrame(frame: ReceivedFrame): void {
    this.noteExit(frame);
    if (this.relay === undefined || !isEndToEnd(frame)) return;
    // The tree can notice a helper's death before the agent does. The home node must not take the resulting
    // exit for the program's own, and a job's error messages must not reach the output that a restart
    // continues.
    const mayShowFailure = END_FRAMES.has(frame.type) || (this.isRestartable && frame.type === FRAME.data);
    if (mayShowFailure && !this.checkHelpers()) return;
    if (this.awaitsPostcopy(frame)) this.isWithholding = true;
    else if (END_FRAMES.has(frame.type) && this.interceptKill(frame)) return;
    else if (!this.relay.forward(frame)) this.shim.pause();
  }

  // Returns true if the end frame may be the result of a kill, and must not reach the home node, where the frame
  // would close a stream that the restarted job needs. A dying process closes its streams before its status is
  // known, so the frame may have to wait for that status.
  private interceptKill(frame: ReceivedFrame): boolean {
    const { killCheck, record, rootStatus } = this;
    if (!killCheck || !this.isRestartable || this.isKillRequested || record.rootEnded === true) return false;
    if (rootStatus === undefined) {
      if (this.deferredFrames.length === 0 && killCheck.isRootRunning()) return false;
      if (this.deferredFrames.push(frame) > MAX_DEFERRED_FRAMES) this.detachRelay();
      return true;
    }
    const how = killCheck.describeKill(record, rootStatus);
    if (how === undefined) return false;
    this.isClosing = true;
    this.detachRelay();
    this.emit('killed', how);
    return true;
  }

  /**
   * Returns false if a helper on which the tree depends has died. The method then disconnects the home node
   * and emits `broken`, so that the home node finds the tree lost.
   */
  checkHelpers(): boolean {
    if (this.isClosing) return false;
    const { sandbox, rootEnded } = this.record;
    const failure = sandbox && rootEnded !== true && this.findHelperFailure(sandbox, this.isRestartable);
    if (typeof failure !== 'string') return true;
    this.isClosing = true;
    this.detachRelay();
    this.emit('broken', failure);
    return false;
  }

  // krg-pages kills the tree when post-copy fails, possibly before the agent learns of the failure. The home node
  // must not take that kill for the program's own end, because it would close a job's streams and delete the
  // job's checkpoints. Later frames are dropped too, so that the order is preserved.
  private awaitsPostcopy({ type }: ReceivedFrame): boolean {
    if (this.record.postcopySource === undefined || type === FRAME.lease) return false;
    return this.isWithholding || END_FRAMES.has(type);
  }

  /** Records that post-copy has succeeded. The shim repeats any withheld frames on the next relay. */
  completePostcopy(): void {
    const { postcopySource: _postcopySource, ...record } = this.record;
    this.record = record;
    if (this.isWithholding) this.detachRelay();
  }

  /**
   * Stops the streams of the frozen tree and returns their state as STATE frames. The streams can then
   * continue on another node, or on this node after resumeStreams().
   *
   * Until resumeStreams(), the shim does not enforce a job's lease, so that CRIU can run code in the job. The
   * caller must keep the tree frozen for that long.
   */
  async detachStreams(): Promise<Buffer> {
    this.detachRelay();
    const frames: Buffer[] = [];
    const answer = this.shim.until((frame) => {
      if (!isStateFrame(frame)) return false;
      frames.push(encodeFrame(frame.type, frame.payload));
      return frame.type === FRAME.stateEnd;
    }, SHIM_TIMEOUT_MS);
    this.shim.send(FRAME.detach);
    await answer;
    return Buffer.concat(frames);
  }

  /**
   * Lets the streams continue on this node after a dump, once the home node reattaches the relay. The tree may be
   * thawed when the promise resolves, because the shim has then frozen a job whose lease has expired.
   *
   * @throws if the shim does not reply
   */
  async resumeStreams(): Promise<void> {
    if (this.relay !== undefined) return; // The streams are not detached.
    const running = this.shim.expect([FRAME.running], SHIM_TIMEOUT_MS);
    this.shim.send(FRAME.reattach);
    // A tree whose shim has exited is killed.
    await running.catch((error: unknown) => {
      if (!this.shim.closed) throw error;
    });
  }

  /** Tells the shim to exit silently, because no process of the tree is left on this node. */
  dismissShim(): void {
    this.isClosing = true;
    this.detachRelay();
    this.shim.send(FRAME.quit);
  }

  close(): void {
    this.isClosing = true;
    this.detachRelay();
    this.shim.close();
  }
}
