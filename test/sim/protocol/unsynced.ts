// Records written without fsync, as a loss of power leaves them: each as it is, as it was some writes ago, or
// not there, whatever became of the others; a deleted one may be back.

/**
 * The kernel has written back by then what nobody asked it to: its dirty pages expire after 30 s and are
 * looked for every 5 s.
 */
const WRITEBACK_MS = 35_000;

interface Version<T> {
  readonly atMs: number;
  readonly record: T | undefined;
}

export class UnsyncedMap<T> extends Map<number, T> {
  /**
   * What each was before the writes that may not be on disk yet, oldest first, with the time at which it was
   * replaced.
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

  /** Power is lost; `chance` returns numbers in [0, 1). */
  losePower(rng: () => number): void {
    for (const [key, versions] of this.previousVersions) {
      const recent = this.recent(versions);
      const survivor = recent[Math.floor(rng() * (recent.length + 1))]; // beyond them: as it is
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
