// The monotonic clock of a simulated node. The clock starts at an arbitrary value, drifts slightly, and can
// jump ahead, as it does in a virtual machine that was paused.

export class NodeClock {
  private baseUs: number;
  private sinceUs = 0;

  /** @param rate clock seconds per true second, such as 1.0002 */
  constructor(
    startMs: number,
    private readonly rate: number,
  ) {
    this.baseUs = startMs * 1000;
  }

  /** Returns the clock's reading at true time `trueUs`, in milliseconds with microsecond resolution. */
  nowMs(trueUs: number): number {
    return Math.round(this.baseUs + (trueUs - this.sinceUs) * this.rate) / 1000;
  }

  /**
   * Returns the true time at which the clock reads `localMs`, in microseconds since the start of the
   * simulation.
   */
  whenUs(localMs: number): number {
    return this.sinceUs + Math.ceil((localMs * 1000 - this.baseUs) / this.rate);
  }

  /** Advances the clock by `byMs` at true time `trueUs`. A negative jump is ignored. */
  jump(trueUs: number, byMs: number): void {
    this.baseUs += (trueUs - this.sinceUs) * this.rate + Math.max(0, byMs) * 1000;
    this.sinceUs = trueUs;
  }
}
