// The temporary files of a job, open or not: when its home has died it may have removed them since its save, and a machine
// that starts empties /tmp. So its home copies them while it stands still, with the rights of its user.
import { mkdir, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { FileUser } from '../linux/proc/user-rights';
import { userText } from '../migration/home/open-files';
import { TEMPORARY_DIRECTORIES } from '../rooms/lent-paths';
import type { Machine } from '../units/machine';
import type { Room } from './disk-room';
import { newBytes, TEMPORARY, temporaryPlace, type Place } from './store';

const ARCHIVE = 'files'; // in a directory, which is sent to no other node
const SEARCH_LIMIT_MS = 120_000; // all of its memory is read

/** The copies for one save. They lie beside it until its images are whole; `tidy` removes those that stay there. */
export class TemporaryCopies {
  private isTaken = false;

  constructor(
    private readonly agent: Pick<Machine, 'files'>,
    private readonly place: Place,
    private readonly room: Room,
  ) {}

  /** Copies those of the job with this PID here, which stands still. A save without them is better than none. */
  async take(user: FileUser, pid: number): Promise<void> {
    const { temporarySinceMs } = this.room;
    if (temporarySinceMs === undefined) return;
    const words = [temporaryPlace(this.place), String(pid), String(Math.floor(temporarySinceMs))];
    this.isTaken = await this.agent.files
      .run(['save-temporary', userText(user), ...words, ...TEMPORARY_DIRECTORIES])
      .then(
        () => true,
        () => false,
      );
  }

  /** Makes them a part of the complete images, if there are any, and room for both. */
  async add(): Promise<void> {
    const { place, room } = this;
    const { size } = this.isTaken ? await stat(temporaryPlace(place)) : { size: 0 };
    if (size === 0 || size + (await newBytes(place.complete)) > room.mostBytes) return;
    await mkdir(join(place.complete, TEMPORARY), { mode: 0o700 });
    await rename(temporaryPlace(place), join(place.complete, TEMPORARY, ARCHIVE));
  }
}

/**
 * Makes those again that are gone, by a copy of its `images` that is this user's. Resolves with why the job has to wait;
 * undefined: it need not.
 */
export async function restoreTemporaryFiles(
  { files }: Pick<Machine, 'files'>,
  images: string,
  user: FileUser,
): Promise<string | undefined> {
  const archive = join(images, TEMPORARY, ARCHIVE);
  if ((await stat(archive).catch(() => undefined)) === undefined) return undefined;
  return files.run(['restore-temporary', userText(user), archive, images], SEARCH_LIMIT_MS).then(
    () => undefined,
    (error: unknown) => (error instanceof Error ? error.message : String(error)),
  );
}
