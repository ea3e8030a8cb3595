// An asynchronous mutex per numeric key. The key is usually a PID, to serialize operations on one process.

export class KeyedMutex {
  private readonly tails = new Map<number, Promise<unknown>>();

  /** Whether any operation is running or queued, for any PID. */
  get isBusy(): boolean {
    return this.tails.size > 0;
  }

  /** The PIDs for which an operation is running or queued. */
  get busyKeys(): number[] {
    return [...this.tails.keys()];
  }

  /**
   * Runs `act` after all earlier operations for this PID have succeeded or failed. Resolves or rejects with
   * the result of `act`.
   */
  async runExclusive<T>(pid: number, act: () => Promise<T>): Promise<T> {
    const result = (this.tails.get(pid) ?? Promise.resolve()).then(act);
    const settled = result
      .then(
        () => undefined,
        () => undefined,
      )
      .then(() => {
        if (this.tails.get(pid) === settled) this.tails.delete(pid);
      });
    this.tails.set(pid, settled);
    return result;
  }

  /** Like `runExclusive`, but `act` can let the next operation start early, by calling `release`. */
  runReleasable<T>(pid: number, act: (release: () => void) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const hold = (release: () => void): void => void act(release).then(resolve, reject).finally(release);
      void this.runExclusive(pid, () => new Promise<void>(hold));
    });
  }
}
