// Computes the maximum size of a new checkpoint, from the free disk space and the user's remaining quota.
import { statfs } from 'node:fs/promises';
import { formatBytes } from '../../scheduler/state/format';

/** The bytes that a user's checkpoints already use, and the percentage of the disk that they may use. */
export interface UserQuota {
  readonly usedBytes: number;
  readonly percent: number;
}

export interface DiskCapacity {
  readonly maxBytes: number;
  /** A message that explains which limit determines `maxBytes`. */
  readonly limitReason: string;
}

/**
 * Returns the space available for a new checkpoint in `directory`. `quota` is undefined if no quota applies.
 */
export async function readDiskCapacity(
  directory: string,
  quota: UserQuota | undefined,
): Promise<DiskCapacity> {
  const { bsize, blocks, bavail } = await statfs(directory);
  return computeDiskCapacity({ totalBytes: bsize * blocks, freeBytes: bsize * bavail }, quota);
}

/** Returns the smaller of the free space and the remaining quota. Pure. */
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
