// A copy of a checkpoint for one restart: CRIU restores with the rights of the program's user, whose it must be,
// and names in it are good for one time only.
import { readdirSync } from 'node:fs';
import { ok, refused, type Result, type UserCredentials__Output } from '../../proto';
import { PSTREE_FIELD } from '../platform/criu/image-sessions';
import { renameGhosts } from '../platform/criu/image-ghosts';
import { changeEntries, changeImage, entriesOf, numberIn, withFields } from '../platform/criu/image-format';
import { removeCopyOnError, removeCopy, makeDecompressedCopy } from '../platform/criu/compressed-memory';
import { prepareImagesForUser } from '../platform/criu/unprivileged-images';

const FIRST_EXTERNAL_ID = 2; // nobody's who is restored
const THREAD_IMAGE_PATTERN = /^core-(\d+)\.img$/;

/**
 * Makes it beside the checkpoint, below a directory that only root can enter, and returns its path; krg-restart
 * removes it. Throws when the disk refuses.
 */
export async function copyImages(
  directory: string,
  user: UserCredentials__Output | null,
): Promise<Result<string>> {
  const images = await makeDecompressedCopy(directory);
  const refusal = await removeCopyOnError(images, async () => {
    changeImage(images, 'pstree.img', renumberExternalLeaders);
    const failureReason = await renameGhosts(images, user);
    if (failureReason === undefined && user !== null) prepareImagesForUser(images, user);
    return failureReason;
  });
  if (refusal === undefined) return ok(images);
  await removeCopy(images);
  return refused({ ...refusal, kind: 'not-permitted' });
}

/** Of all threads that are in these images. */
export function highestPid(images: string): number {
  const pids = readdirSync(images).map((name) => Number(THREAD_IMAGE_PATTERN.exec(name)?.[1] ?? 0));
  return pids.reduce((highest, pid) => Math.max(highest, pid), 0);
}

/**
 * The image with small numbers for groups and sessions that are led from outside, which CRIU replaces by its own: it
 * would raise pid_max to what they had in the guest namespace, and a user's cannot.
 */
export function renumberExternalLeaders(image: Buffer): Buffer {
  const treePids = new Set(entriesOf(image).map(({ message }) => numberIn(message, PSTREE_FIELD.pid)));
  const externalIds = new Map<number, number>();
  const mapLeaderId = (leader = 0): number => {
    if (treePids.has(leader)) return leader;
    const number = externalIds.get(leader) ?? FIRST_EXTERNAL_ID + externalIds.size;
    externalIds.set(leader, number);
    return number;
  };
  return changeEntries(image, (entry) =>
    withFields(
      entry,
      new Map(
        [PSTREE_FIELD.session, PSTREE_FIELD.group].map((field) => [
          field,
          mapLeaderId(numberIn(entry, field)),
        ]),
      ),
    ),
  );
}
