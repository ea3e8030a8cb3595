// A per-user limit on the agent memory that pending remote exec requests occupy. Each request holds a
// program's arguments, environment and descriptors.

// One request of the maximum size, or hundreds with an ordinary environment.
const MAX_BYTES_PER_USER = 32 << 20;

/** Charges bytes to a launch. Returns false, and charges nothing, if the user would exceed the limit. */
export type Reserve = (bytes: number) => boolean;

export class LaunchQuota {
  private readonly reservedBytes = new Map<number, number>(); // by UID

  /**
   * Runs `launch`, and releases its reservations when it settles. A launch can outlive its connection by
   * minutes, for example while the user keeps the file server stopped.
   */
  async during<Value>(uid: number, launch: (reserve: Reserve) => Promise<Value>): Promise<Value> {
    let ownBytes = 0;
    const reserve: Reserve = (bytes) => {
      const total = (this.reservedBytes.get(uid) ?? 0) + bytes;
      if (total > MAX_BYTES_PER_USER) return false;
      this.reservedBytes.set(uid, total);
      ownBytes += bytes;
      return true;
    };
    try {
      return await launch(reserve);
    } finally {
      reserve(-ownBytes);
    }
  }
}
