// One answer for many who ask the same at once.

interface InFlight<T> {
  readonly current: Promise<T>;
  /** For all who came after it had begun. */
  next: Promise<T> | undefined;
}

export class RequestCoalescer<T> {
  private readonly inFlight = new Map<string, InFlight<T>>();

  /**
   * Works an answer out, or shares one with others. None is of before the question: who comes while one is worked
   * out gets the next. Resolves or rejects as `workOut` does.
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
