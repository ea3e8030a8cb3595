// Enforces a user's disk quota before a job's periodic checkpoint. The quota covers both the user's job
// checkpoints and manual checkpoints. To free space, the oldest job checkpoints are deleted, but never a
// checkpoint from which a job would restart.
import { ok, refuse, type Result } from '../../../proto';
import { formatBytes } from '../../../scheduler/state/format';
import { defaultCheckpointDirectory } from '../checkpoints';
import { readDiskCapacity, type DiskCapacity } from '../disk-capacity';
import { deleteCheckpoint, userCheckpointBytes } from '../store';
import type { AgentContext } from '../../context';
import type { JobRecord, JobStore } from './job-store';

const QUOTA_WARNING_FRACTION = 0.8;

export interface JobCapacity {
  /** Undefined if no quota applies and all free disk space may be used. */
  readonly capacity?: DiskCapacity;
  /** A warning that the quota is nearly used up, or empty. */
  readonly note: string;
}

/**
 * Frees enough quota for a checkpoint of about `neededBytes`. Refuses if the quota cannot be met. Root has no
 * quota.
 */
export async function ensureQuota(
  { config, departureImages, remoteTrees }: Pick<AgentContext, 'config' | 'departureImages' | 'remoteTrees'>,
  store: JobStore,
  { uid }: Pick<JobRecord, 'uid'>,
  neededBytes: number,
): Promise<Result<JobCapacity>> {
  if (uid === 0) return ok({ note: '' });
  const manualBytes = await userCheckpointBytes(defaultCheckpointDirectory({ config }), uid);
  const percent = config.limits.checkpoint_disk_percent;
  for (;;) {
    const jobBytes =
      (await store.bytesUsedBy(uid)) + departureImages.bytesUsedBy(uid) + remoteTrees.suspendedBytesOf(uid);
    const capacity = await readDiskCapacity(config.paths.lib, { usedBytes: manualBytes + jobBytes, percent });
    const { maxBytes, limitReason } = capacity;
    const quotaBytes = manualBytes + jobBytes + maxBytes;
    if (neededBytes <= maxBytes) {
      const usedFraction = (manualBytes + jobBytes + neededBytes) / quotaBytes;
      const isNearlyFull = usedFraction >= QUOTA_WARNING_FRACTION;
      const note = isNearlyFull
        ? `the user's checkpoints use ${formatBytes(manualBytes + jobBytes)} of ${formatBytes(quotaBytes)}`
        : '';
      return ok({ capacity, note });
    }
    const oldest = await findOldestSuperseded(store, remoteTrees, uid);
    if (oldest === undefined)
      return refuse('checkpoint-too-large', { size: formatBytes(neededBytes), quota: limitReason });
    await deleteCheckpoint(oldest);
  }
}

// Returns the directory of the user's oldest job checkpoint that no restart needs.
async function findOldestSuperseded(
  store: JobStore,
  remoteTrees: AgentContext['remoteTrees'],
  uid: number,
): Promise<string | undefined> {
  const superseded = [];
  for (const record of store.readAll().filter((job) => job.uid === uid))
    superseded.push(
      ...(await store.findSuperseded(record, await store.listCheckpoints(record), remoteTrees)),
    );
  return superseded.sort((left, right) => left.manifest.timeMs - right.manifest.timeMs)[0]?.directory;
}
