// The disk of one node in the migration protocol simulation, and the effect of a power loss on the disk's
// records. Home records, which commit migrations, are fsynced. The records of the node's frozen copies and
// guests are not.
import type { Disk, HomeRecord } from './model/messages';
import { UnsyncedMap } from './unsynced';

type RecordOf<T> = T extends ReadonlyMap<number, infer Value> ? Value : never;

/**
 * The probability that a power loss erases all records. Models the agent's default state directory in /run,
 * which is a tmpfs.
 */
const IN_MEMORY_PROBABILITY = 0.3;

export class NodeDisk implements Disk {
  readonly homes = new Map<number, HomeRecord>();
  readonly frozen: UnsyncedMap<RecordOf<Disk['frozen']>>;
  readonly guests: UnsyncedMap<RecordOf<Disk['guests']>>;

  constructor(now: () => number) {
    this.frozen = new UnsyncedMap(now);
    this.guests = new UnsyncedMap(now);
  }

  losePower(rng: () => number): void {
    const isInMemory = rng() < IN_MEMORY_PROBABILITY;
    for (const store of [this.frozen, this.guests]) store.losePower(rng);
    if (isInMemory) for (const store of [this.homes, this.frozen, this.guests]) store.clear();
  }
}
