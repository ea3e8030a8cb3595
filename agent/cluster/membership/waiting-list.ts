// Machines that wait to be let in, by the numbers on their screens: so many at a time and few of an address, so
// that nobody keeps the others out. Pure but for chance, which is passed in.

/** Of 10,000 numbers: who mistypes one hits a stranger's in 6 of 1000 cases. Fewer than the port has connections. */
const MAX_WAITING = 60;
const MAX_PER_ADDRESS = 4;
const CODE_COUNT = 10_000;

/** The place of a machine in the list. */
export interface WaitingSlot<Entry> {
  readonly number: string;
  /** Who had to go for it. */
  readonly evicted: Entry | undefined;
}

export class WaitingList<Entry extends { readonly address: string }> {
  private readonly machines = new Map<string, Entry>(); // the oldest first

  /** `random`: a whole number below the one that it is given. */
  constructor(private readonly random: (below: number) => number) {}

  /** Those that wait, the oldest first, each with its number. */
  get all(): readonly (readonly [number: string, machine: Entry])[] {
    return [...this.machines];
  }

  find(number: string): Entry | undefined {
    return this.machines.get(number);
  }

  /** Undefined: as many wait as may, each from an address of its own. */
  add(machine: Entry): WaitingSlot<Entry> | undefined {
    const sameAddress = this.entriesFrom(machine.address);
    const evictable =
      sameAddress.length >= MAX_PER_ADDRESS
        ? sameAddress
        : this.machines.size >= MAX_WAITING
          ? this.entriesOfBusiestAddress()
          : [];
    if (evictable.length === 1) return undefined;
    const [oldest, evicted] = evictable[0] ?? [];
    if (oldest !== undefined) this.machines.delete(oldest);
    let number: string;
    do number = String(this.random(CODE_COUNT)).padStart(4, '0');
    while (this.machines.has(number));
    this.machines.set(number, machine);
    return { number, evicted };
  }

  remove(machine: Entry): void {
    for (const [number, other] of this.machines) if (other === machine) this.machines.delete(number);
  }

  private entriesFrom(address: string): (readonly [string, Entry])[] {
    return this.all.filter(([, machine]) => machine.address === address);
  }

  // The machines of the address that has most.
  private entriesOfBusiestAddress(): (readonly [string, Entry])[] {
    return this.all
      .map(([, { address }]) => this.entriesFrom(address))
      .reduce((one, other) => (other.length > one.length ? other : one));
  }
}
