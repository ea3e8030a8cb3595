// The simulator's trace hash: a variant of FNV-1a with two 32-bit lanes, over the time, node and content of
// each recorded event. Two runs with the same hash are considered identical.

const PRIME = 0x01000193;
const OFFSETS = [0x811c9dc5, 0x050c5d1f] as const;

export class TraceHash {
  private low: number = OFFSETS[0];
  private high: number = OFFSETS[1];

  /**
   * Adds a number to the hash. A finite number with a fractional part is first rounded to six decimals.
   */
  number(value: number): void {
    const whole = Number.isInteger(value)
      ? value
      : Number.isFinite(value)
        ? Math.round(value * 1e6)
        : 0x7fffffff;
    this.word(whole | 0);
    const rest = Math.floor(whole / 2 ** 32);
    if (rest !== 0 && rest !== -1) this.word(rest | 0);
  }

  text(value: string): void {
    for (let at = 0; at < value.length; at += 1) this.word(value.charCodeAt(at));
  }

  /** Returns the hash as 16 hexadecimal digits. */
  digest(): string {
    return [this.high, this.low].map((lane) => (lane >>> 0).toString(16).padStart(8, '0')).join('');
  }

  // Mixes in four bytes at a time, which takes a quarter of the work of FNV's byte-wise loop.
  private word(value: number): void {
    this.low = Math.imul(this.low ^ value, PRIME);
    this.low ^= this.low >>> 15;
    this.high = Math.imul(this.high ^ this.low ^ value, PRIME);
  }
}
