// Relays deadlock probes among the file servers of one user, on the home node. Each server knows only the lock
// requests of its own sandbox, and sends a probe when a chain of waiting processes leaves that sandbox; see
// native/sandbox/homefs/home/deadlock-probes.h.
import { FRAME } from '../../platform/wire/frames';
import type { NativeLink } from '../../platform/native/native-link';

const MAX_PROBE_BYTES = 128;

/** Passes each server's probes to the user's other servers. A lost probe is harmless, because probes repeat. */
export class DeadlockProbeRelay {
  private readonly links = new Map<NativeLink, { readonly uid: number; isCongested: boolean }>();

  /** Includes a server until its link closes. */
  add(link: NativeLink, uid: number): void {
    const state = { uid, isCongested: false };
    this.links.set(link, state);
    link.on('drain', () => (state.isCongested = false));
    link.on('close', () => this.links.delete(link));
    link.on('frame', (frame) => {
      if (frame.type !== FRAME.deadlockProbe || frame.payload.length > MAX_PROBE_BYTES) return;
      for (const [other, receiver] of this.links)
        if (other !== link && receiver.uid === uid && !receiver.isCongested)
          receiver.isCongested = !other.send(frame.type, frame.payload);
    });
  }
}
