// Tracks the subscribers of a watch stream, which reports changes to a versioned store of the cluster's
// state, and the version that each subscriber has received. Nothing is queued for a slow subscriber: once
// ready, the subscriber gets one update with the latest state of everything that changed.
import type { ServerDuplexStream } from '@grpc/grpc-js';
import type { ClusterChange, Viewer, WatchRequest__Output } from '../../../proto';
import type { VersionedStore, ClusterUpdate } from './versioned-store';

/** Delivers an update to a subscriber, and calls `ready` when the subscriber can take the next update. */
export type SendUpdate = (update: ClusterUpdate, ready: () => void) => void;
export type WatchStream = ServerDuplexStream<WatchRequest__Output, ClusterChange>;

interface Subscriber {
  readonly send: SendUpdate;
  sentVersion: number;
  isBusy: boolean;
}

export class Subscribers {
  private readonly subscribers = new Set<Subscriber>();

  /**
   * @param coalesceMs the pause after each update, during which further changes are collected into one update
   */
  constructor(
    private readonly store: VersionedStore,
    private readonly coalesceMs: number,
  ) {}

  get hasSubscribers(): boolean {
    return this.subscribers.size > 0;
  }

  /**
   * Adds a subscriber, who gets a full snapshot now and the changes on each `notifyAll`. Returns a function
   * that unsubscribes.
   */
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

/**
 * Returns a sender that writes updates to a gRPC stream and waits for the client to acknowledge each update.
 * Without acknowledgments, the transport's buffers could hold a minute of stale updates.
 */
export function streamSender(stream: WatchStream, viewer?: Viewer): SendUpdate {
  return (update, ready) => {
    // Read only one client message per update, so that a client cannot flood the agent. Read only once the update
    // has left the agent, because a client can send acknowledgments without reading anything.
    const awaitAck = (): void => void stream.once('data', () => (stream.pause(), ready())).resume();
    stream.write(update.isSnapshot && viewer !== undefined ? { ...update, viewer } : update, awaitAck);
  };
}

/** Resolves when the client has disconnected. */
export function whenDisconnected(stream: WatchStream): Promise<void> {
  return new Promise((resolve) => {
    stream.once('cancelled', resolve).once('close', resolve);
    stream.once('end', () => (stream.end(), resolve()));
  });
}
