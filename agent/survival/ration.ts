// The part of the disk that the saves of a user's jobs may take, with what he has saved himself: the oldest go first,
// but the last of each job stays.
import { ok, legacyRefuse, type Result } from '../../proto';
import { bytesText } from '../../scheduler/state/quantities';
import { ownDirectory } from '../checkpoint/checkpoints';
import { roomIn, type Room } from '../checkpoint/disk-room';
import { discard, savedBytes } from '../checkpoint/store';
import type { Machine } from '../units/machine';
import type { JobRecord, JobStore } from './job-store';

const NEARLY_FULL = 0.8;

export interface JobRoom {
  /** Undefined: all that the disk has. */
  readonly room?: Room;
  /** What its user should know: that his part is nearly full. */
  readonly note: string;
}

/** Sees to it that a job can be saved once more, which takes about `wantedBytes`. Refused when its user's part is full. */
export async function makeRoom(
  { config }: Pick<Machine, 'config'>,
  store: JobStore,
  { uid }: Pick<JobRecord, 'uid'>,
  wantedBytes: number,
): Promise<Result<JobRoom>> {
  if (uid === 0) return ok({ note: '' });
  const own = await savedBytes(ownDirectory({ config }), uid);
  const percent = config.limits.saved_percent;
  for (;;) {
    const jobs = await store.bytesOf(uid);
    const room = await roomIn(config.paths.lib, { savedBytes: own + jobs, percent });
    const { mostBytes, why } = room;
    const allBytes = own + jobs + mostBytes;
    if (wantedBytes <= mostBytes) {
      const part = (own + jobs + wantedBytes) / allBytes;
      const isFull = part >= NEARLY_FULL;
      const note = isFull ? `saves of its user take ${bytesText(own + jobs)} of ${bytesText(allBytes)}` : '';
      return ok({ room, note });
    }
    const oldest = await oldestSpare(store, uid);
    if (oldest === undefined)
      return legacyRefuse('no-room', `it takes ${bytesText(wantedBytes)}, and ${why}`);
    await discard(oldest);
  }
}

// Of those that have a later one.
async function oldestSpare(store: JobStore, uid: number): Promise<string | undefined> {
  const spare = [];
  for (const record of store.readAll().filter((each) => each.uid === uid))
    spare.push(...(await store.saves(record)).slice(0, -1));
  return spare.sort((one, other) => one.manifest.timeMs - other.manifest.timeMs)[0]?.directory;
}
