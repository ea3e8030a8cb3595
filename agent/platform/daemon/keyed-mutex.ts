// An asynchronous mutex per key. The key is usually a PID, to serialize operations on one process.

export class KeyedMutex<Key = number> {
  private readonly tails = new Map<Key, Promise<unknown>>();

  /** Whether any operation is running or queued, for any key. */
  get isBusy(): boolean {
    return this.tails.size > 0;
  }

  /** The keys for which an operation is running or queued. */
  get busyKeys(): Key[] {
    return [...this.tails.keys()];
  }

  /**
   * Runs `act` after all earlier operations for this key have succeeded or failed. Resolves or rejects with
   * the result of `act`.
   */
  async runExclusive<T>(key: Key, act: () => Promise<T>): Promise<T> {
    const result = (this.tails.get(key) ?? Promise.resolve()).then(act);
    const settled = result
      .then(
        () => undefined,
        () => undefined,
      )
      .then(() => {
        if (this.tails.get(key) === settled) this.tails.delete(key);
      });
    this.tails.set(key, settled);
    return result;
  }

  /** Like `runExclusive`, but `act` can let the next operation start early, by calling `release`. */
  runReleasable<T>(key: Key, act: (release: () => void) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const hold = (release: () => void): void => void act(release).then(resolve, reject).finally(release);
      void this.runExclusive(key, () => new Promise<void>(hold));
    });
  }
}
