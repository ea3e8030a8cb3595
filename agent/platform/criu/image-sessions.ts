// Edits the process groups and sessions in CRIU's pstree image before a restore. A group or session leader
// can be outside the migrating process tree. The field numbers are those of pstree_entry in CRIU's
// images/pstree.proto. Also finds the PIDs that a restore of the image would occupy.
import {
  changeEntries,
  changeImage,
  eachEntry,
  entriesOf,
  fieldsOf,
  numberIn,
  withFields,
} from './image-format';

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

/**
 * Returns one of `pids` that pstree.img uses for a process, zombie, thread, process group or session. The
 * root's group and session do not count if the session is external, because CRIU then substitutes its own.
 *
 * @throws if a field is not a plain number. CRIU writes no packed list of threads, but would accept one.
 */
export function findClaimedPid(image: Buffer, pids: ReadonlySet<number>): number | undefined {
  const { pid, group, session } = PSTREE_FIELD;
  let root: ReadonlyMap<number, number> | undefined;
  for (const { message } of eachEntry(image)) {
    // Like CRIU, use the low 32 bits of a number, and the last value of a duplicated field.
    const ids = fieldsOf(message).map(({ number, value }) => {
      if (typeof value !== 'bigint') throw new Error(`field ${number} of pstree.img is not a number`);
      return [number, Number(BigInt.asUintN(32, value))] as const;
    });
    root ??= new Map(ids);
    const externalFields: number[] = root.get(session) === root.get(pid) ? [] : [group, session];
    for (const [field, id] of ids)
      if (pids.has(id) && !(externalFields.includes(field) && id === root.get(field))) return id;
  }
  return undefined;
}
