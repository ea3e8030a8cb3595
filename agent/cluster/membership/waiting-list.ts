// The bounded list of machines that await approval to join the cluster (see join-requests.ts), indexed by the
// four-digit code that each machine displays. A per-address limit keeps one client from crowding out the
// others. The random source is injected.

/**
 * With 10,000 possible codes, a mistyped code matches another machine in at most 6 of 1000 cases. Must stay
 * below the join server's connection limit.
 */
const MAX_WAITING = 60;
const MAX_PER_ADDRESS = 4;
const CODE_COUNT = 10_000;

/** The result of adding a machine. */
export interface WaitingSlot<Entry> {
  readonly approvalCode: string;
  /** The machine that was evicted to make space, if any. */
  readonly evicted: Entry | undefined;
}

export class WaitingList<Entry extends { readonly address: string }> {
  private readonly machines = new Map<string, Entry>(); // by approval code, oldest first

  /** @param random returns a random integer from 0 up to, but excluding, `below` */
  constructor(private readonly random: (below: number) => number) {}

  /** The waiting machines with their approval codes, oldest first. */
  get all(): readonly (readonly [number: string, machine: Entry])[] {
    return [...this.machines];
  }

  find(number: string): Entry | undefined {
    return this.machines.get(number);
  }

  /**
   * Adds a machine under a new random code. If the machine's address is at its limit, evicts the oldest entry
   * of that address. If the list is full, evicts the oldest entry of the address with the most entries.
   *
   * @returns undefined if the list is full and every entry has a different address
   */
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
    let approvalCode: string;
    do approvalCode = String(this.random(CODE_COUNT)).padStart(4, '0');
    while (this.machines.has(approvalCode));
    this.machines.set(approvalCode, machine);
    return { approvalCode, evicted };
  }

  remove(machine: Entry): void {
    for (const [number, other] of this.machines) if (other === machine) this.machines.delete(number);
  }

  private entriesFrom(address: string): (readonly [string, Entry])[] {
    return this.all.filter(([, machine]) => machine.address === address);
  }

  private entriesOfBusiestAddress(): (readonly [string, Entry])[] {
    return this.all
      .map(([, { address }]) => this.entriesFrom(address))
      .reduce((one, other) => (other.length > one.length ? other : one));
  }
}
