// The few bytes that the two threads of a runner have in common, because a task that computes hears no
// message: whether it shall come to ctx.checkpoint(), by which signal it shall end, how far it is.
const DUE_INDEX = 0;
const SIGNAL_INDEX = 1;

/** One thread writes what the other reads; nobody waits. */
export class SharedControl {
  private readonly flags: Int32Array;
  private readonly fraction: Float64Array;

  constructor(readonly buffer = new SharedArrayBuffer(16)) {
    this.flags = new Int32Array(buffer, 0, 2);
    this.fraction = new Float64Array(buffer, 8, 1);
  }

  /**
   * For the innermost loop of a task: one load from memory, which the compiler may not take out of the loop.
   */
  readonly due = (): boolean => Atomics.load(this.flags, DUE_INDEX) !== 0;

  setDue(due: boolean): void {
    Atomics.store(this.flags, DUE_INDEX, due || this.signal !== 0 ? 1 : 0);
  }

  /** The number of the signal that shall end the task, or 0. */
  get signal(): number {
    return Atomics.load(this.flags, SIGNAL_INDEX);
  }

  /** The task is due from now on. */
  abort(signal: number): void {
    Atomics.store(this.flags, SIGNAL_INDEX, signal);
    this.setDue(true);
  }

  get progress(): number {
    return this.fraction[0] ?? 0;
  }

  set progress(fraction: number) {
    this.fraction[0] = fraction;
  }
}
