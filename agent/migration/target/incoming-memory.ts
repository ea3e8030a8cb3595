// Limits the total memory of the process trees that are migrating to this node at the same time. During its
// migration, a tree takes twice its eventual memory, because the images are in tmpfs too.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { formatBytes } from '../../../scheduler/state/format';
import type { PagesLink } from '../../platform/native/pages-link';

interface IncomingSize {
  readonly pid: number;
  readonly rssBytes: number;
}

/**
 * Estimates the bytes that a post-copy has yet to install. The missing ranges are only an upper bound: they include
 * address space that was never touched, and every fork duplicates them.
 *
 * A transfer can exceed the announced size, because of swapped pages or a fork. Such a transfer is assumed to be
 * half done.
 *
 * @param announcedBytes the tree's resident memory, according to the source
 * @param progress the last report of this node's krg-pages
 */
export function estimatePendingBytes(
  announcedBytes: number,
  progress: Pick<PagesLink, 'missingBytes' | 'installedBytes'>,
): number {
  const { missingBytes = 0, installedBytes = 0 } = progress;
  const expectedBytes = installedBytes <= announcedBytes ? announcedBytes - installedBytes : installedBytes;
  return Math.min(missingBytes, expectedBytes);
}

/** Tracks the memory reservation of each incoming tree. */
export class IncomingMemory {
  private readonly reservations = new Map<number, IncomingSize>();

  /**
   * Reserves memory for a tree. The method is synchronous, so that concurrent requests cannot exceed the
   * limit together.
   *
   * @returns undefined on success, or the refusal from `whyFull`
   */
  claim(tree: IncomingSize, maxBytes: number, postcopyBytes: number): Refusal | undefined {
    const capacityError = this.whyFull(tree, maxBytes, postcopyBytes);
    if (capacityError === undefined) this.reservations.set(tree.pid, tree);
    return capacityError;
  }

  /**
   * Returns a refusal if the tree must wait for other migrations to finish. A tree is never refused if no
   * other memory is incoming.
   *
   * @param postcopyBytes the memory that trees already running here have yet to fetch
   */
  whyFull(tree: IncomingSize, maxBytes: number, postcopyBytes: number): Refusal | undefined {
    const otherBytes = this.reservations
      .values()
      .reduce((sum, { pid, rssBytes }) => (pid === tree.pid ? sum : sum + rssBytes), postcopyBytes);
    if (otherBytes > 0 && otherBytes + tree.rssBytes > maxBytes) {
      return refusal('incoming-memory-limit', {
        pending: formatBytes(otherBytes),
        needed: formatBytes(tree.rssBytes),
        maximum: formatBytes(maxBytes),
      });
    }
    return undefined;
  }

  /** Releases a reservation after the tree has arrived or the migration was aborted. */
  release(pid: number): void {
    this.reservations.delete(pid);
  }
}
