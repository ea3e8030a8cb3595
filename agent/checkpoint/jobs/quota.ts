// The part of the disk that the saves of a user's jobs may take, with what he has saved himself: the oldest go first,
// but the last of each job stays.
import { ok, refuse, type Result } from '../../../proto';
import { formatBytes } from '../../../scheduler/state/format';
import { defaultCheckpointDirectory } from '../checkpoints';
import { readDiskCapacity, type DiskCapacity } from '../disk-capacity';
import { deleteCheckpoint, userCheckpointBytes } from '../store';
import type { AgentContext } from '../../context';
import type { JobRecord, JobStore } from './job-store';

const QUOTA_WARNING_FRACTION = 0.8;

export interface JobCapacity {
  /** Undefined: all that the disk has. */
  readonly capacity?: DiskCapacity;
  /** What its user should know: that his part is nearly full. */
  readonly note: string;
}

/** Sees to it that a job can be saved once more, which takes about `wantedBytes`. Refused when its user's part is full. */
export async function ensureQuota(
  { config }: Pick<AgentContext, 'config'>,
  store: JobStore,
  { uid }: Pick<JobRecord, 'uid'>,
  neededBytes: number,
): Promise<Result<JobCapacity>> {
  if (uid === 0) return ok({ note: '' });
  const manualBytes = await userCheckpointBytes(defaultCheckpointDirectory({ config }), uid);
  const percent = config.limits.checkpoint_disk_percent;
  for (;;) {
    const jobBytes = await store.bytesUsedBy(uid);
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
    const oldest = await findOldestSuperseded(store, uid);
    if (oldest === undefined)
      return refuse('checkpoint-too-large', { size: formatBytes(neededBytes), quota: limitReason });
    await deleteCheckpoint(oldest);
  }
}

// Of those that have a later one.
async function findOldestSuperseded(store: JobStore, uid: number): Promise<string | undefined> {
  const superseded = [];
  for (const record of store.readAll().filter((job) => job.uid === uid))
    superseded.push(...(await store.listCheckpoints(record)).slice(0, -1));
  return superseded.sort((left, right) => left.manifest.timeMs - right.manifest.timeMs)[0]?.directory;
}
