// Decides whether a tree's frozen copy on the source would conflict with the resumed tree. The copy keeps its
// locks and open files, so the program could get EAGAIN from its own old lock, or ETXTBSY from a program that it
// has just written. See docs/design/migration-protocol.md. No I/O.
import type { TreeFacts } from '../preflight/tree-facts';

const EXECUTE_BITS = 0o111;

export interface SourceConflicts {
  /** See `DumpReply.must_end_first`. */
  readonly mustEndFirst: boolean;
  /** Why the frozen copy must not stay for post-copy, or undefined if the copy may stay. */
  readonly noPostcopyReason: string | undefined;
}

export interface SourceRoute {
  /** A guest keeps its descriptors during post-copy. An original leaves a memory holder without descriptors. */
  readonly isGuest: boolean;
  readonly hasLocks: boolean;
  /** Whether the tree uses homefs on the source, and on the target. */
  readonly isSourceServed: boolean;
  readonly isTargetServed: boolean;
}

/** Returns what the frozen copy requires of the rest of the migration. */
export function findSourceConflicts(
  { listening, writtenFiles }: Pick<TreeFacts, 'listening' | 'writtenFiles'>,
  { isGuest, hasLocks, isSourceServed, isTargetServed }: SourceRoute,
): SourceConflicts {
  // When a tree returns to its home's own files, the former file server drops the locks at the commit.
  const sharesLocks = hasLocks && isTargetServed;
  // On homefs, `execve` briefly waits for a file's last writer.
  const leavesHomefs = isSourceServed && !isTargetServed;
  const writesProgram = writtenFiles.some(({ fd }) => (fd.mode & EXECUTE_BITS) !== 0);
  const blocksProgram = sharesLocks || writesProgram;
  const resource = sharesLocks ? 'a file locked' : 'an executable file open for writing';
  return {
    // A linker sets the execute bits last, so any written file may become a program.
    mustEndFirst: blocksProgram || listening.length > 0 || (leavesHomefs && writtenFiles.length > 0),
    noPostcopyReason: isGuest && blocksProgram ? `postcopy would keep ${resource} on the source` : undefined,
  };
}
