// Edits the process groups and sessions in CRIU's pstree image before a restore. A group or session leader
// can be outside the migrating process tree. The field numbers are those of pstree_entry in CRIU's
// images/pstree.proto. Also finds the PIDs that a restore of the image would occupy.
import { changeEntries, changeImage, entriesOf, numberIn, withFields } from './image-format';

export const PSTREE_FIELD = { pid: 1, group: 3, session: 4 } as const;

/**
 * Moves the tree from its external process group and session into those of the shim on the
 * target node. CRIU normally makes this substitution itself, but refuses if the shim has the same PID as the
 * original leader. That case is common, because each shim takes the PID of the previous shim.
 */
export function joinShimSession(directory: string, shimPid: number): void {
  changeImage(directory, 'pstree.img', (image) => withShimSession(image, shimPid));
}

/**
 * Returns pstree.img with the root process's group and session replaced by `shimPid` wherever they occur. A
 * group or session that the root process itself leads is left unchanged.
 */
export function withShimSession(image: Buffer, shimPid: number): Buffer {
  const root = entriesOf(image)[0]?.message;
  if (root === undefined) return image;
  const rootPid = numberIn(root, PSTREE_FIELD.pid);
  const externalIds = [PSTREE_FIELD.group, PSTREE_FIELD.session]
    .map((field) => ({ field, id: numberIn(root, field) }))
    .filter(({ id }) => id !== rootPid);
  return changeEntries(image, (entry) => {
    const matches = externalIds.filter(({ field, id }) => numberIn(entry, field) === id);
    return withFields(entry, new Map(matches.map(({ field }) => [field, shimPid])));
  });
}
