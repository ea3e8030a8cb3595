// Types shared by the home, source and target sides of the migration protocol. A process tree has
// generation 0 until its first commit, which creates a random generation. Each later commit adds one. See
// docs/design/migration-protocol.md.

/** Identifies one generation of a process tree, and the migration attempt that a message belongs to. */
export interface TreeRef {
  readonly pid: number;
  readonly generation: number;
  /**
   * ID of the attempt. Later attempts by the same home node have higher IDs. On the target, 0 matches any
   * attempt.
   */
  readonly migrationId: number;
}

/** One generation of a process tree on one node. */
export interface TreeCopy {
  readonly node: number;
  readonly generation: number;
}

/**
 * The home node's reply to `Locate` (the `Location` message): the node and generation of the last commit.
 * Both are 0 if the home node has no record of the tree.
 */
export interface HomeAnswer extends TreeCopy {
  /** True while a migration is in progress and undecided. */
  readonly migrating: boolean;
}
