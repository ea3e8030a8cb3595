// How large a saved program may be: as the disk has room, and a user some left of his part of it.
import { statfs } from 'node:fs/promises';
import { bytesText } from '../../scheduler/state/quantities';

/** What a user's saved programs take already, and which part of the disk they may. */
export interface Share {
  readonly savedBytes: number;
  readonly percent: number;
}

export interface Room {
  readonly mostBytes: number;
  /** Why not more. */
  readonly why: string;
  /** Of a job: temporary files that were made since then (Unix time) are in its save as well. */
  readonly temporarySinceMs?: number;
}

/** `share`: of a user whose part is bounded. */
export async function roomIn(directory: string, share: Share | undefined): Promise<Room> {
  const { bsize, blocks, bavail } = await statfs(directory);
  return roomOf({ totalBytes: bsize * blocks, freeBytes: bsize * bavail }, share);
}

/** The same by the figures of the disk. Pure. */
export function roomOf(
  { totalBytes, freeBytes }: { readonly totalBytes: number; readonly freeBytes: number },
  share: Share | undefined,
): Room {
  const isFull = { mostBytes: freeBytes, why: `the disk has ${bytesText(freeBytes)} left` };
  if (share === undefined) return isFull;
  const { savedBytes, percent } = share;
  const allBytes = (percent / 100) * totalBytes;
  const mostBytes = Math.max(0, allBytes - savedBytes);
  return mostBytes >= freeBytes
    ? isFull
    : {
        mostBytes,
        why: `what its user has saved takes ${bytesText(savedBytes)} of the ${bytesText(allBytes)} that it may (limits.saved_percent)${savedBytes > 0 ? '; checkpoint --remove makes room' : ''}`,
      };
}
