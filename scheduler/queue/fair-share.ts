// Tracks each user's recent CPU use, by which the queue orders waiting jobs. Use decays exponentially, as with
// Slurm's PriorityDecayHalfLife.

/** The decayed CPU time of each user. */
export class FairShare {
  private readonly users = new Map<number, { readonly cpuMs: number; readonly atMs: number }>();

  /** @param halfLifeMs returns the time after which past CPU use counts half */
  constructor(private readonly halfLifeMs: () => number) {}

  /** Returns the user's decayed CPU time in milliseconds. */
  usageOf(uid: number, now: number): number {
    const { cpuMs = 0, atMs = now } = this.users.get(uid) ?? {};
    return cpuMs * 2 ** ((atMs - now) / this.halfLifeMs());
  }

  charge(uid: number, cpuMs: number, now: number): void {
    this.users.set(uid, { cpuMs: this.usageOf(uid, now) + cpuMs, atMs: now });
  }
}
