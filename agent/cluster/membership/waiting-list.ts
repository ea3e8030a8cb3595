// The bounded list of machines that await approval to join the cluster (see join-requests.ts), indexed by the
// four-digit code that each machine displays. A per-address limit keeps one client from crowding out the
// others. The random source and the clock are injected.

/**
 * With 10,000 possible codes, a mistyped code matches another machine in at most 6 of 1000 cases. Must stay
 * below the join server's connection limit.
 */
const MAX_WAITING = 60;
const MAX_PER_ADDRESS = 4;
const CODE_COUNT = 10_000;
/**
 * How long the code of an ended request is not reissued. Root may still type that code, and an attacker could
 * otherwise repeat requests until the attacker draws the code.
 */
const RESERVATION_MS = 15 * 60_000;
/** Exhausting the codes takes more addresses than filling the list does. */
const MAX_RESERVED_PER_ADDRESS = 100;
const MAX_RESERVED = 9000;

/** The result of adding a machine. */
export interface WaitingSlot<Entry> {
  readonly approvalCode: string;
  /** The machine that was evicted to make space, if any. */
  readonly evicted: Entry | undefined;
}

export class WaitingList<Entry extends { readonly address: string }> {
  private readonly machines = new Map<string, Entry>(); // by approval code, oldest first
  /** The codes of ended requests, oldest first. */
  private readonly reserved = new Map<string, { readonly address: string; readonly endedMs: number }>();

  /**
   * @param random returns a random integer from 0 up to, but excluding, `below`
   * @param now returns a monotonic time in milliseconds
   */
  constructor(
    private readonly random: (below: number) => number,
    private readonly now = (): number => performance.now(),
  ) {}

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
   * @returns undefined if the list is full and every entry has a different address, or if too many requests have
   *   ended recently
   */
  add(machine: Entry): WaitingSlot<Entry> | undefined {
    if (!this.hasCodeFor(machine.address)) return undefined;
    const sameAddress = this.entriesFrom(machine.address);
    const evictable =
      sameAddress.length >= MAX_PER_ADDRESS
        ? sameAddress
        : this.machines.size >= MAX_WAITING
          ? this.entriesOfBusiestAddress()
          : [];
    if (evictable.length === 1) return undefined;
    const [, evicted] = evictable[0] ?? [];
    if (evicted !== undefined) this.remove(evicted);
    let approvalCode: string;
    do approvalCode = String(this.random(CODE_COUNT)).padStart(4, '0');
    while (this.machines.has(approvalCode) || this.reserved.has(approvalCode));
    this.machines.set(approvalCode, machine);
    return { approvalCode, evicted };
  }

  remove(machine: Entry): void {
    const [code] = this.all.find(([, other]) => other === machine) ?? [];
    if (code === undefined) return;
    this.machines.delete(code);
    this.reserved.set(code, { address: machine.address, endedMs: this.now() });
  }

  // Also releases the expired reservations.
  private hasCodeFor(address: string): boolean {
    const expiredMs = this.now() - RESERVATION_MS;
    let count = 0;
    for (const [code, reservation] of this.reserved) {
      if (reservation.endedMs <= expiredMs) this.reserved.delete(code);
      else if (reservation.address === address) count++;
    }
    return count < MAX_RESERVED_PER_ADDRESS && this.reserved.size < MAX_RESERVED;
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
