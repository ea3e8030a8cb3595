// What one node has on disk, as a loss of power leaves it: the homes' records are fsynced, those of this
// node's own copies are not.
import type { Disk, HomeRecord } from './model/messages';
import { UnsyncedMap } from './unsynced';

type RecordOf<T> = T extends ReadonlyMap<number, infer Value> ? Value : never;

/** Chance that all of it is kept in memory: the agent's default, /run. */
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
