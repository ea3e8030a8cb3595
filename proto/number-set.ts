// A set of numbers, and a map from numbers, that another machine or a user's CRIU chooses. V8 hashes numbers,
// BigInts and strings of digits without a secret, so a `Set` of 65,000 chosen numbers takes seconds to build.
// The hash of every other short string depends on a random seed.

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

/** As with `Map`, the last entry with a key replaces the earlier entries. */
export class NumberMap<Value> {
  private readonly entries: ReadonlyMap<string, readonly [number, Value]>;

  constructor(entries: readonly (readonly [number, Value])[]) {
    this.entries = new Map(entries.map((entry) => [`#${entry[0]}`, entry]));
  }

  get size(): number {
    return this.entries.size;
  }

  get(key: number): Value | undefined {
    return this.entries.get(`#${key}`)?.[1];
  }

  [Symbol.iterator](): Iterator<readonly [number, Value]> {
    return this.entries.values();
  }
}
