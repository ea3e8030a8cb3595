// How much memory is on its way to this node, and the limit for it: while a program comes it takes twice what
// it will need, for its images lie in memory too.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { formatBytes } from '../../../scheduler/state/format';

interface IncomingSize {
  readonly pid: number;
  readonly rssBytes: number;
}

export class IncomingMemory {
  private readonly reservedBytes = new Map<number, number>();

  /**
   * Counts a unit from now on, before anything is waited for, so that of many that ask at once no more are
   * taken than there is room for. Returns why it has to wait instead, as `whyFull`.
   */
  claim(tree: IncomingSize, maxBytes: number, postcopyBytes: number): Refusal | undefined {
    const capacityError = this.whyFull(tree, maxBytes, postcopyBytes);
    if (capacityError === undefined) this.reservedBytes.set(tree.pid, tree.rssBytes);
    return capacityError;
  }

  /**
   * Why a unit would have to wait; one alone never has to. `followingBytes`: of programs that run here already
   * and miss memory yet.
   */
  whyFull(tree: IncomingSize, maxBytes: number, postcopyBytes: number): Refusal | undefined {
    const otherBytes = [...this.reservedBytes].reduce(
      (sum, [pid, bytes]) => sum + (pid === tree.pid ? 0 : bytes),
      postcopyBytes,
    );
    if (otherBytes > 0 && otherBytes + tree.rssBytes > maxBytes) {
      return refusal('incoming-memory-limit', {
        pending: formatBytes(otherBytes),
        needed: formatBytes(tree.rssBytes),
        maximum: formatBytes(maxBytes),
      });
    }
    return undefined;
  }

  /** It is here, or will not come. */
  release(pid: number): void {
    this.reservedBytes.delete(pid);
  }
}
