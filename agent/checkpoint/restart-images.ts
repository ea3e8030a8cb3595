// Prepares a private copy of a checkpoint's images for one restart. A copy is needed because CRIU restores
// with the credentials of the program's user, who must be able to read the images, and because each restore
// needs new paths for the "ghosts", CRIU's term for open files that have been deleted.
import { readdirSync } from 'node:fs';
import { ok, refused, type Refusal, type Result, type UserCredentials__Output } from '../../proto';
import { PSTREE_FIELD } from '../platform/criu/image-sessions';
import { renameGhosts } from '../platform/criu/image-ghosts';
import { changeEntries, changeImage, entriesOf, numberIn, withFields } from '../platform/criu/image-format';
import { removeCopyOnError, removeCopy, makeDecompressedCopy } from '../platform/criu/compressed-memory';
import { NumberSet } from '../../proto/number-set';
import { prepareImagesForUser } from '../platform/criu/unprivileged-images';

const FIRST_EXTERNAL_ID = 2; // the first ID that `renumberExternalLeaders` assigns
const THREAD_IMAGE_PATTERN = /^core-(\d+)\.img$/;

/**
 * Creates the copy next to the checkpoint, below a directory that only root can enter, and returns its path.
 * krg-restart removes the copy. Throws on a disk error.
 *
 * @param verifySource is called after the copying, before anything is read from the copy or given to the user
 */
export async function copyImages(
  nativeDirectory: string,
  directory: string,
  user: UserCredentials__Output | 'root',
  verifySource: () => Promise<Refusal | undefined>,
): Promise<Result<string>> {
  const images = await makeDecompressedCopy(nativeDirectory, directory);
  const refusal = await removeCopyOnError(images, async (): Promise<Refusal | undefined> => {
    const replaced = await verifySource();
    if (replaced !== undefined) return replaced;
    changeImage(images, 'pstree.img', renumberExternalLeaders);
    const failureReason = await renameGhosts(images, user, 'local');
    if (failureReason === undefined && user !== 'root') prepareImagesForUser(images, user);
    return failureReason && { ...failureReason, kind: 'not-permitted' };
  });
  if (refusal === undefined) return ok(images);
  await removeCopy(images);
  return refused(refusal);
}

/** Returns the highest PID or thread ID in the images. */
export function highestPid(images: string): number {
  const pids = readdirSync(images).map((name) => Number(THREAD_IMAGE_PATTERN.exec(name)?.[1] ?? 0));
  return pids.reduce((highest, pid) => Math.max(highest, pid), 0);
}

/**
 * Rewrites pstree.img so that process groups and sessions whose leaders are outside the tree get small IDs.
 * CRIU replaces those IDs with its own anyway. But with the original IDs from the guest PID namespace, CRIU
 * would first try to raise pid_max, which fails when CRIU runs as a user.
 */
export function renumberExternalLeaders(image: Buffer): Buffer {
  const treePids = new NumberSet(
    entriesOf(image).map(({ message }) => numberIn(message, PSTREE_FIELD.pid) ?? -1),
  );
  const externalIds = new Map<string, number>(); // not numbers, for the same reason as NumberSet
  const mapLeaderId = (leader = 0): number => {
    if (treePids.has(leader)) return leader;
    const number = externalIds.get(`#${leader}`) ?? FIRST_EXTERNAL_ID + externalIds.size;
    externalIds.set(`#${leader}`, number);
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
