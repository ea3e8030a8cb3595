// How much memory is on its way to this node, and the limit for it: while a program comes it takes twice what
// it will need, for its images lie in memory too.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { bytesText } from '../../../scheduler/state/quantities';

interface Arriving {
  readonly pid: number;
  readonly rssBytes: number;
}

export class ArrivalMemory {
  private readonly bytes = new Map<number, number>();

  /**
   * Counts a unit from now on, before anything is waited for, so that of many that ask at once no more are
   * taken than there is room for. Returns why it has to wait instead, as `whyFull`.
   */
  claim(unit: Arriving, mostBytes: number, followingBytes: number): Refusal | undefined {
    const full = this.whyFull(unit, mostBytes, followingBytes);
    if (full === undefined) this.bytes.set(unit.pid, unit.rssBytes);
    return full;
  }

  /**
   * Why a unit would have to wait; one alone never has to. `followingBytes`: of programs that run here already
   * and miss memory yet.
   */
  whyFull(unit: Arriving, mostBytes: number, followingBytes: number): Refusal | undefined {
    const others = [...this.bytes].reduce(
      (sum, [pid, bytes]) => sum + (pid === unit.pid ? 0 : bytes),
      followingBytes,
    );
    if (others > 0 && others + unit.rssBytes > mostBytes) {
      return refusal('incoming-memory-limit', {
        pending: bytesText(others),
        needed: bytesText(unit.rssBytes),
        maximum: bytesText(mostBytes),
      });
    }
    return undefined;
  }

  /** It is here, or will not come. */
  release(pid: number): void {
    this.bytes.delete(pid);
  }
}
