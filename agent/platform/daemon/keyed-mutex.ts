// What must not be done twice at once for the same process: each waits for the one before it.

export class KeyedMutex {
  private readonly tails = new Map<number, Promise<unknown>>();

  /** Whether something is being done, or waits for it. */
  get isBusy(): boolean {
    return this.tails.size > 0;
  }

  /**
   * Does `act` when everything begun earlier for this PID has ended, well or not; resolves or rejects as it
   * does.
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
}
