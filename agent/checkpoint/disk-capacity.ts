// How large a saved program may be: as the disk has room, and a user some left of his part of it.
import { statfs } from 'node:fs/promises';
import { formatBytes } from '../../scheduler/state/format';

/** What a user's saved programs take already, and which part of the disk they may. */
export interface UserQuota {
  readonly usedBytes: number;
  readonly percent: number;
}

export interface DiskCapacity {
  readonly maxBytes: number;
  /** Why not more. */
  readonly limitReason: string;
  /** Of a job: temporary files that were made since then (Unix time) are in its save as well. */
  readonly temporarySinceMs?: number;
}

/** `share`: of a user whose part is bounded. */
export async function readDiskCapacity(
  directory: string,
  quota: UserQuota | undefined,
): Promise<DiskCapacity> {
  const { bsize, blocks, bavail } = await statfs(directory);
  return computeDiskCapacity({ totalBytes: bsize * blocks, freeBytes: bsize * bavail }, quota);
}

/** The same by the figures of the disk. Pure. */
export function computeDiskCapacity(
  { totalBytes, freeBytes }: { readonly totalBytes: number; readonly freeBytes: number },
  quota: UserQuota | undefined,
): DiskCapacity {
  const diskLimit = { maxBytes: freeBytes, limitReason: `the disk has ${formatBytes(freeBytes)} left` };
  if (quota === undefined) return diskLimit;
  const { usedBytes, percent } = quota;
  const quotaBytes = (percent / 100) * totalBytes;
  const maxBytes = Math.max(0, quotaBytes - usedBytes);
  return maxBytes >= freeBytes
    ? diskLimit
    : {
        maxBytes,
        limitReason: `the user's checkpoints use ${formatBytes(usedBytes)} of the ${formatBytes(quotaBytes)} quota (limits.checkpoint_disk_percent)${usedBytes > 0 ? '; checkpoint --remove frees space' : ''}`,
      };
}
