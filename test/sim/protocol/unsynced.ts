// Models the effect of a power loss on records that were written without fsync. Independently of the other
// records, each record keeps its latest value, reverts to a recent value, or disappears. A deleted record can
// reappear.

/**
 * The time after which the kernel has written back a change without fsync. Dirty pages expire after 30 s, and
 * the kernel checks for expired pages every 5 s.
 */
const WRITEBACK_MS = 35_000;

interface Version<T> {
  readonly atMs: number;
  readonly record: T | undefined;
}

/** A Map whose recent writes and deletions `losePower` can randomly revert. */
export class UnsyncedMap<T> extends Map<number, T> {
  /**
   * For each key, the values that were replaced by writes that may not be on disk yet. The oldest value comes
   * first, and each value has the time of its replacement.
   */
  private readonly previousVersions = new Map<number, Version<T>[]>();

  constructor(private readonly now: () => number) {
    super();
  }

  override set(key: number, record: T): this {
    this.recordVersion(key);
    return super.set(key, record);
  }

  override delete(key: number): boolean {
    this.recordVersion(key);
    return super.delete(key);
  }

  /** Randomly reverts recent changes. `rng` returns numbers in [0, 1). */
  losePower(rng: () => number): void {
    for (const [key, versions] of this.previousVersions) {
      const recent = this.recent(versions);
      // an index past the end keeps the current value
      const survivor = recent[Math.floor(rng() * (recent.length + 1))];
      if (survivor?.record !== undefined) super.set(key, survivor.record);
      else if (survivor !== undefined) super.delete(key);
    }
    this.previousVersions.clear();
  }

  private recordVersion(key: number): void {
    this.previousVersions.set(key, [
      ...this.recent(this.previousVersions.get(key) ?? []),
      { atMs: this.now(), record: this.get(key) },
    ]);
  }

  private recent(versions: readonly Version<T>[]): Version<T>[] {
    return versions.filter(({ atMs }) => this.now() - atMs <= WRITEBACK_MS);
  }
}
