// Who listens to news, and what each has heard. A slow one is told the newest when he is ready for it: nothing is
// kept for him.
import type { ServerDuplexStream } from '@grpc/grpc-js';
import type { ClusterChange, Viewer, WatchRequest__Output } from '../../../proto';
import type { VersionedStore, ClusterUpdate } from './versioned-store';

/** Passes a change on; `ready` is to be called when there is room for another. */
export type SendUpdate = (update: ClusterUpdate, ready: () => void) => void;
export type WatchStream = ServerDuplexStream<WatchRequest__Output, ClusterChange>;

interface Subscriber {
  readonly send: SendUpdate;
  sentVersion: number;
  isBusy: boolean;
}

export class Subscribers {
  private readonly subscribers = new Set<Subscriber>();

  /** `pauseMs`: for how long what is new is gathered before a listener hears of it. */
  constructor(
    private readonly store: VersionedStore,
    private readonly coalesceMs: number,
  ) {}

  get hasSubscribers(): boolean {
    return this.subscribers.size > 0;
  }

  /** Tells him everything there is, and from then on what is new with each `tell`. Returns what ends that. */
  add(send: SendUpdate): () => void {
    const subscriber = { send, sentVersion: -1, isBusy: false };
    this.subscribers.add(subscriber);
    this.notify(subscriber);
    return () => void this.subscribers.delete(subscriber);
  }

  notifyAll(): void {
    for (const subscriber of this.subscribers) this.notify(subscriber);
  }

  private notify(subscriber: Subscriber): void {
    const { store, coalesceMs } = this;
    if (subscriber.isBusy || subscriber.sentVersion === store.version || !this.subscribers.has(subscriber))
      return;
    const update = store.changesSince(subscriber.sentVersion);
    subscriber.sentVersion = store.version;
    subscriber.isBusy = true;
    const sendNext = (): void => {
      subscriber.isBusy = false;
      this.notify(subscriber);
    };
    subscriber.send(update, () =>
      coalesceMs > 0 ? void setTimeout(sendNext, coalesceMs).unref() : sendNext(),
    );
  }
}

/** Says it to whoever called, who says when he has taken it: buffers on the way would hold a minute of old news. */
export function streamSender(stream: WatchStream, viewer?: Viewer): SendUpdate {
  return (update, ready) => {
    stream.write(update.isSnapshot && viewer !== undefined ? { ...update, viewer } : update);
    // no more than one word of his is read for each change
    stream.once('data', () => (stream.pause(), ready())).resume();
  };
}

/** Resolves when whoever called has hung up. */
export function whenDisconnected(stream: WatchStream): Promise<void> {
  return new Promise((resolve) => {
    stream.once('cancelled', resolve).once('close', resolve);
    stream.once('end', () => (stream.end(), resolve()));
  });
}
