// Lets concurrent identical requests to the agent share one computation.

interface InFlight<T> {
  readonly current: Promise<T>;
  /** The follow-up computation, shared by all callers that arrived after `current` started. */
  next: Promise<T> | undefined;
}

export class RequestCoalescer<T> {
  private readonly inFlight = new Map<string, InFlight<T>>();

  /**
   * Runs `compute`, or shares a run with other callers that use the same key. A result is never older than
   * the request: a caller that arrives during a run waits for the next run. Resolves or rejects with the
   * result of `compute`.
   */
  run(key: string, compute: () => Promise<T>): Promise<T> {
    const entry = this.inFlight.get(key);
    if (entry === undefined) return this.start(key, compute);
    const start = (): Promise<T> => this.start(key, compute);
    return (entry.next ??= entry.current.then(start, start));
  }

  private start(key: string, compute: () => Promise<T>): Promise<T> {
    const entry: InFlight<T> = { current: compute(), next: undefined };
    this.inFlight.set(key, entry);
    const end = (): void => {
      if (entry.next === undefined) this.inFlight.delete(key);
    };
    entry.current.then(end, end);
    return entry.current;
  }
}
