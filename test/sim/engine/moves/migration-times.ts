// Default durations of the phases of a simulated migration, measured on real krg migrations
// (docs/reference/performance.md). The time to transfer memory is additional, and depends on network
// bandwidth (flows.ts).

/** Downtime of a migration with no memory to transfer: the median from `npm run bench gap`. */
export const FREEZE_MS = 60;
/** Time spent before the freeze, on preflight checks and on starting CRIU on both nodes. */
export const PREPARE_MS = 120;
/** Time for the home node to write and fsync the commit record. */
export const COMMIT_MS = 1;
/**
 * Extra startup time of a program that is launched on another node. A launch needs no CRIU, but must start a
 * shim (the program's parent on that node). For comparison, remote execution in the Sprite operating system
 * took 40 to 50 ms.
 */
export const LAUNCH_MS = 50;
