// A set of numbers that another machine chooses. V8 hashes numbers, BigInts and strings of digits without a
// secret, so a `Set` of 65,000 chosen numbers takes seconds to build. The hash of every other short string
// depends on a random seed.

export class NumberSet {
  private readonly keys: ReadonlySet<string>;

  constructor(numbers: readonly (number | undefined)[]) {
    this.keys = new Set(numbers.map((number) => `#${number}`));
  }

  get size(): number {
    return this.keys.size;
  }

  has(number: number | undefined): boolean {
    return this.keys.has(`#${number}`);
  }
}
