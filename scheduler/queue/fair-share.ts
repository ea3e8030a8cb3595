// Tracks each user's recent CPU use, by which the queue orders waiting jobs. Use decays exponentially, as with
// Slurm's PriorityDecayHalfLife.

/** The decayed CPU time of each user. */
export class FairShare {
  private readonly users = new Map<number, { readonly cpuMs: number; readonly atMs: number }>();

  /** @param halfLifeMs returns the time after which past CPU use counts half */
  constructor(private readonly halfLifeMs: () => number) {}

  /** Returns the user's decayed CPU time in milliseconds. */
  usageOf(uid: number, now: number): number {
    const user = this.users.get(uid);
    return user === undefined ? 0 : this.decay(user.cpuMs, now - user.atMs);
  }

  /** Adds CPU time that was used at `usedAtMs`. A negative value takes back an earlier charge. */
  charge(uid: number, cpuMs: number, now: number, usedAtMs = now): void {
    const total = this.usageOf(uid, now) + this.decay(cpuMs, now - usedAtMs);
    if (total < 1) this.users.delete(uid);
    else this.users.set(uid, { cpuMs: total, atMs: now });
  }

  /** Returns the `count` users with the most use. */
  heaviest(count: number, now: number): { uid: number; cpuMs: number }[] {
    return [...this.users.keys()]
      .map((uid) => ({ uid, cpuMs: Math.round(this.usageOf(uid, now)) }))
      .sort((left, right) => right.cpuMs - left.cpuMs)
      .slice(0, count);
  }

  private decay(cpuMs: number, ageMs: number): number {
    return ageMs <= 0 ? cpuMs : cpuMs * 2 ** (-ageMs / this.halfLifeMs());
  }
}
