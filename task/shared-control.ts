// Shared memory between the main thread and the worker thread of a task's process. A busy task cannot receive
// messages, so the threads share three values: whether a checkpoint is requested, the signal that should end
// the task, and the task's progress.
const DUE_INDEX = 0;
const SIGNAL_INDEX = 1;

/** A view of the shared memory. Neither thread ever blocks on the other. */
export class SharedControl {
  private readonly flags: Int32Array;
  private readonly fraction: Float64Array;

  constructor(readonly buffer = new SharedArrayBuffer(16)) {
    this.flags = new Int32Array(buffer, 0, 2);
    this.fraction = new Float64Array(buffer, 8, 1);
  }

  /**
   * Returns whether the task should call ctx.checkpoint(). Meant for a task's innermost loop: the cost is one
   * atomic load, which the compiler cannot hoist out of the loop.
   */
  readonly due = (): boolean => Atomics.load(this.flags, DUE_INDEX) !== 0;

  setDue(due: boolean): void {
    Atomics.store(this.flags, DUE_INDEX, due || this.signal !== 0 ? 1 : 0);
  }

  /** The number of the signal that should end the task, or 0. */
  get signal(): number {
    return Atomics.load(this.flags, SIGNAL_INDEX);
  }

  /** Asks the task to end. due() returns true from now on. */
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
