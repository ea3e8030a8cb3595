// The host's side of a unit from elsewhere: its shim, and the relay to its home. Carries frames between the
// two.
import { EventEmitter } from 'node:events';
import { awakeMs } from '../../platform/daemon/awake-clock';
import {
  encodeFrame,
  FRAME,
  isEndToEnd,
  STATE_CONTINUES,
  type ReceivedFrame,
} from '../../platform/native/frames';
import type { NativeLink } from '../../platform/native/native-link';
import type { GuestRecord } from '../../platform/daemon/record-store';
import type { RelaySocket } from '../../cluster/rpc/relay-socket';

interface GuestEvents {
  /** The shim is gone, or CRIU failed after it was told to let the body run: there is no body any more. */
  lost: [why: string];
}

export class Guest extends EventEmitter<GuestEvents> {
  private relay: RelaySocket | undefined;
  private isClosing = false;
  /** Since when no relay has joined it to its home; undefined while one does. As awake-clock.ts counts. */
  detachedSinceMs: number | undefined = awakeMs();
  /** It is frozen, and no move is the reason: its home is silent. */
  get isSuspended(): boolean {
    return this.record.isSuspended === true;
  }

  constructor(
    public record: GuestRecord,
    readonly shim: NativeLink,
  ) {
    super();
    shim.on('frame', (frame) => {
      if (frame.type === FRAME.failed) this.emit('lost', 'CRIU failed to resume the process');
      else this.onShimFrame(frame);
    });
    shim.on('close', () => {
      if (!this.isClosing) this.emit('lost', 'its shim exited');
    });
  }

  /** Joins a relay from the home; an older one is dropped. */
  attach(relay: RelaySocket): void {
    this.detachRelay();
    this.relay = relay;
    this.detachedSinceMs = undefined;
    relay.on('frame', (frame) => {
      // a slow shim bounds it by its windows
      if (this.relay === relay && isEndToEnd(frame)) this.shim.forward(frame);
    });
    relay.on('drain', () => this.shim.resume());
    relay.on('close', () => this.onRelayClosed(relay));
    relay.send(FRAME.joined); // both ends may begin
    this.shim.send(FRAME.link);
  }

  private onRelayClosed(relay: RelaySocket): void {
    relay.close();
    if (this.relay !== relay) return;
    this.relay = undefined;
    this.detachedSinceMs = awakeMs();
    this.shim.resume();
    this.shim.send(FRAME.unlink);
  }

  private detachRelay(): void {
    if (this.relay !== undefined) this.onRelayClosed(this.relay);
  }

  private onShimFrame(frame: ReceivedFrame): void {
    if (this.relay === undefined || !isEndToEnd(frame)) return;
    if (!this.relay.forward(frame)) this.shim.pause();
  }

  /**
   * The body is frozen: stops its streams and returns them as they stand (STATE frames), to go on elsewhere
   * or here again.
   */
  async detachStreams(timeoutMs: number): Promise<Buffer> {
    this.detachRelay();
    const frames: Buffer[] = [];
    const answer = this.shim.until((frame) => {
      if (frame.type !== FRAME.state) return false;
      frames.push(encodeFrame(FRAME.state, frame.payload));
      return frame.payload.readUInt32LE(0) !== STATE_CONTINUES;
    }, timeoutMs);
    this.shim.send(FRAME.detach);
    await answer;
    return Buffer.concat(frames);
  }

  /** The move failed: the streams go on from here as soon as the home attaches again. */
  resumeStreams(): void {
    this.shim.send(FRAME.reattach);
  }

  /** Nothing of the body is left here: the shim exits without a word. */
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
