// The V8 flags with which Node.js runs the agent (krgd).

/**
 * The reasons for the flags:
 * - The agent's objects are either very short-lived or permanent. A small semi-space keeps the young
 *   generation from growing to tens of megabytes between collections.
 * - Collecting such a small heap needs no helper threads, each of which would have to be woken.
 * - The old-space limit is far above any observed need. An agent that reaches the limit has a leak, so the
 *   agent should crash and be restarted.
 *
 * Node.js exits on an unknown flag, so every flag must exist in all supported versions.
 */
export const NODE_FLAGS: readonly string[] = [
  '--max-semi-space-size=2',
  '--max-old-space-size=512',
  '--optimize-for-size',
  '--single-threaded-gc',
];
