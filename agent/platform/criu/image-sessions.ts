// Process groups and sessions in images, whose leaders may be outside the unit (pstree_entry of CRIU's images/pstree.proto).
import { changeEntries, changeImage, entriesOf, numberIn, withFields } from './image-format';

export const PSTREE_FIELD = { pid: 1, group: 3, session: 4 } as const;

/**
 * Puts a unit into group and session of its shim, as CRIU does by itself. But CRIU refuses where that has the number
 * of a leader at home, which the parent of a program often is.
 */
export function joinShimSession(directory: string, shimPid: number): void {
  changeImage(directory, 'pstree.img', (image) => withShimSession(image, shimPid));
}

/** The same on the bytes of the image. */
export function withShimSession(image: Buffer, shimPid: number): Buffer {
  const root = entriesOf(image)[0]?.message;
  if (root === undefined) return image;
  const rootPid = numberIn(root, PSTREE_FIELD.pid);
  const externalFields = [PSTREE_FIELD.group, PSTREE_FIELD.session].filter(
    (field) => numberIn(root, field) !== rootPid,
  );
  return changeEntries(image, (entry) =>
    withFields(
      entry,
      new Map(
        externalFields
          .filter((field) => numberIn(entry, field) === numberIn(root, field))
          .map((field) => [field, shimPid]),
      ),
    ),
  );
}
