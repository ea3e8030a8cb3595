// Keeps the krgview server's ClusterState up to date by subscribing to the change events of the agent (krgd).
// The subscription exists while a page is polling the feed (feed.ts) and for LINGER_MS afterwards, and is
// retried if the agent disconnects.
import { setTimeout as pause } from 'node:timers/promises';
import type { ViewAgent } from '../view-agent';
import { ClusterState } from './cluster-state';

const RETRY_DELAY_MS = 1_000;
/**
 * The subscription stays open this long after the last listener leaves, so that the state survives a page
 * reload.
 */
const LINGER_MS = 10_000;

export class Watcher {
  readonly state = new ClusterState();
  readonly #listeners = new Set<() => void>();
  #stop: AbortController | undefined;
  #lingering: NodeJS.Timeout | undefined;

  constructor(private readonly agent: ViewAgent) {}

  /** Calls `listener` after each event or error from the agent. Returns a function that unsubscribes. */
  listen(listener: () => void): () => void {
    this.#listeners.add(listener);
    clearTimeout(this.#lingering);
    if (this.#stop === undefined) {
      this.#stop = new AbortController();
      void this.#watch(this.#stop.signal);
    }
    return () => {
      const isLast = this.#listeners.delete(listener) && this.#listeners.size === 0;
      if (isLast) this.#lingering = setTimeout(() => this.close(), LINGER_MS).unref();
    };
  }

  close(): void {
    clearTimeout(this.#lingering);
    this.#stop?.abort();
    this.#stop = undefined;
  }

  async #watch(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const done = await this.agent.watch((change) => {
        this.state.apply(change);
        this.#notify();
      }, signal);
      if (signal.aborted) return;
      this.state.setAgentError(done.ok ? 'the agent closed the connection' : done.error.message);
      this.#notify();
      await pause(RETRY_DELAY_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }
}
