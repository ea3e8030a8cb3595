// A copy of a checkpoint for one restart: CRIU restores with the rights of the program's user, whose it must be,
// and names in it are good for one time only.
import { readdirSync } from 'node:fs';
import { ok, legacyRefuse, type Result, type UserRights__Output } from '../../proto';
import { MEMBER } from '../criu/image-families';
import { renameGhosts } from '../criu/image-ghosts';
import { changeEntries, changeImage, entriesOf, numberIn, withFields } from '../criu/image-format';
import { orRemoveCopy, removeCopy, unpackedCopy } from '../criu/packed-memory';
import { giveImages } from '../criu/user-images';

const FIRST_OUTSIDE = 2; // nobody's who is restored
const THREAD = /^core-(\d+)\.img$/;

/**
 * Makes it beside the checkpoint, below a directory that only root can enter, and returns its path; krg-restart
 * removes it. Throws when the disk refuses.
 */
export async function copyImages(
  directory: string,
  user: UserRights__Output | null,
): Promise<Result<string>> {
  const images = await unpackedCopy(directory);
  const refusal = await orRemoveCopy(images, async () => {
    changeImage(images, 'pstree.img', withoutOutsiders);
    const why = (await renameGhosts(images, user))?.sentence;
    if (why === undefined && user !== null) giveImages(images, user);
    return why;
  });
  if (refusal === undefined) return ok(images);
  await removeCopy(images);
  return legacyRefuse('not-permitted', refusal);
}

/** Of all threads that are in these images. */
export function highestPid(images: string): number {
  const pids = readdirSync(images).map((name) => Number(THREAD.exec(name)?.[1] ?? 0));
  return pids.reduce((most, pid) => Math.max(most, pid), 0);
}

/**
 * The image with small numbers for groups and sessions that are led from outside, which CRIU replaces by its own: it
 * would raise pid_max to what they had in the guest namespace, and a user's cannot.
 */
export function withoutOutsiders(image: Buffer): Buffer {
  const members = new Set(entriesOf(image).map(({ message }) => numberIn(message, MEMBER.pid)));
  const outside = new Map<number, number>();
  const numberFor = (leader = 0): number => {
    if (members.has(leader)) return leader;
    const number = outside.get(leader) ?? FIRST_OUTSIDE + outside.size;
    outside.set(leader, number);
    return number;
  };
  return changeEntries(image, (entry) =>
    withFields(
      entry,
      new Map([MEMBER.session, MEMBER.group].map((field) => [field, numberFor(numberIn(entry, field))])),
    ),
  );
}
