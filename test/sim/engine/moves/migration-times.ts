// How long the parts of a move take, as measured on this project's own moves (docs/performance.md); memory
// comes on top, by the network cards. Constants only.

/** A move without any memory stops a program about so long, in ms: the median gap of `npm run bench gap`. */
export const FREEZE_MS = 60;
/** What is done before the freeze: checks, CRIU's two starts, in ms. */
export const PREPARE_MS = 120;
/** The home's record is written and synced, in ms. */
export const COMMIT_MS = 1;
/**
 * A program that is born on another node starts so much later, in ms: a start of CRIU is not needed, a shim
 * is (Sprite took 40 to 50).
 */
export const LAUNCH_MS = 50;
