// The simulator's event queue: a binary heap ordered by time and then by insertion order. Events are stored
// in parallel typed arrays instead of objects, because ten thousand nodes produce tens of millions of events.

const FIRST_CAPACITY = 1 << 12;

/**
 * A priority queue of events. `pop` stores the removed event in the public fields instead of returning an
 * object. Times are whole microseconds, and simultaneous events are returned in insertion order.
 */
export class EventQueue {
  timeUs = 0;
  kind = 0;
  node = 0;
  /**
   * A number whose meaning depends on `kind` (see event-kinds.ts), such as the sender, a PID or a version.
   */
  arg = 0;
  payload: unknown = undefined;
  /** The total number of events pushed, which also serves as the sequence number. */
  pushed = 0;
  size = 0;

  private times = new Float64Array(FIRST_CAPACITY);
  private seqs = new Float64Array(FIRST_CAPACITY);
  private slots = new Int32Array(FIRST_CAPACITY);
  private kinds = new Int32Array(FIRST_CAPACITY);
  private nodes = new Int32Array(FIRST_CAPACITY);
  private args = new Float64Array(FIRST_CAPACITY);
  private readonly payloads: unknown[] = [];
  private readonly free: number[] = [];

  push(timeUs: number, kind: number, node: number, arg: number, payload: unknown): void {
    if (this.size === this.times.length) this.grow();
    const slot = this.free.pop() ?? this.size;
    this.kinds[slot] = kind;
    this.nodes[slot] = node;
    this.args[slot] = arg;
    this.payloads[slot] = payload;
    this.pushed += 1;
    this.size += 1;
    this.siftUp(this.size - 1, timeUs, this.pushed, slot);
  }

  /** Removes the earliest event and stores it in the public fields. Returns false if the queue is empty. */
  pop(): boolean {
    if (this.size === 0) return false;
    const slot = this.slots[0] as number;
    this.timeUs = this.times[0] as number;
    this.kind = this.kinds[slot] as number;
    this.node = this.nodes[slot] as number;
    this.arg = this.args[slot] as number;
    this.payload = this.payloads[slot];
    this.payloads[slot] = undefined;
    this.free.push(slot);
    this.size -= 1;
    if (this.size > 0)
      this.siftDown(
        this.times[this.size] as number,
        this.seqs[this.size] as number,
        this.slots[this.size] as number,
      );
    return true;
  }

  /** Returns the time of the earliest event, or Infinity if the queue is empty. */
  nextUs(): number {
    return this.size === 0 ? Infinity : (this.times[0] as number);
  }

  private siftUp(from: number, time: number, seq: number, slot: number): void {
    const { times, seqs, slots } = this;
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const parentTime = times[parent] as number;
      // The new event has the highest sequence number, so a parent with an equal time stays above the new
      // event.
      if (parentTime <= time) break;
      times[at] = parentTime;
      seqs[at] = seqs[parent] as number;
      slots[at] = slots[parent] as number;
      at = parent;
    }
    times[at] = time;
    seqs[at] = seq;
    slots[at] = slot;
  }

  private siftDown(time: number, seq: number, slot: number): void {
    const { times, seqs, slots, size } = this;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= size) break;
      const right = child + 1;
      if (
        right < size &&
        isBefore(times[right] as number, seqs[right] as number, times[child] as number, seqs[child] as number)
      )
        child = right;
      const childTime = times[child] as number;
      const childSeq = seqs[child] as number;
      if (isBefore(time, seq, childTime, childSeq)) break;
      times[at] = childTime;
      seqs[at] = childSeq;
      slots[at] = slots[child] as number;
      at = child;
    }
    times[at] = time;
    seqs[at] = seq;
    slots[at] = slot;
  }

  private grow(): void {
    const length = this.times.length * 2;
    this.times = widen(this.times, new Float64Array(length));
    this.seqs = widen(this.seqs, new Float64Array(length));
    this.args = widen(this.args, new Float64Array(length));
    this.slots = widen(this.slots, new Int32Array(length));
    this.kinds = widen(this.kinds, new Int32Array(length));
    this.nodes = widen(this.nodes, new Int32Array(length));
  }
}

function isBefore(time: number, seq: number, otherTime: number, otherSeq: number): boolean {
  return time < otherTime || (time === otherTime && seq < otherSeq);
}

function widen<T extends Float64Array | Int32Array>(old: T, wider: T): T {
  wider.set(old);
  return wider;
}
