// Listens to the agent while somebody looks at the page, and begins anew when the agent has been away.
import { setTimeout as pause } from 'node:timers/promises';
import type { ViewAgent } from '../view-agent';
import { ClusterState } from './cluster-state';

const RETRY_DELAY_MS = 1_000;
/** A page that is loaded anew finds everything as it was. */
const LINGER_MS = 10_000;

export class Watcher {
  readonly state = new ClusterState();
  readonly #listeners = new Set<() => void>();
  #stop: AbortController | undefined;
  #lingering: NodeJS.Timeout | undefined;

  constructor(private readonly agent: ViewAgent) {}

  /** Calls `tell` whenever something is new, until the returned function is called. */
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
