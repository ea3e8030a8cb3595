// Types that all parts of a hand-off share.

/** A unit in one incarnation, and the attempt to move it that is spoken of. */
export interface TreeRef {
  readonly pid: number;
  readonly generation: number;
  /** Number of the attempt; later ones of the same home are higher. 0: whichever. */
  readonly migrationId: number;
}

/** One incarnation of a unit on one node. */
export interface TreeCopy {
  readonly node: number;
  readonly generation: number;
}

/**
 * What the home says of a unit, as in `Location`: the node and incarnation of the last commit (0: it knows no
 * such unit).
 */
export interface HomeAnswer extends TreeCopy {
  /** A move is under way and not decided. */
  readonly migrating: boolean;
}
