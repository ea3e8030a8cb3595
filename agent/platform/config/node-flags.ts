// The flags with which Node.js runs the agent (krgd).
import { NO_INSPECTOR_FLAG } from '../../../proto/inspector-signal';

/**
 * The reasons for the flags:
 * - The agent's objects are either very short-lived or permanent. A small semi-space keeps the young
 *   generation from growing to tens of megabytes between collections. With only 1 MiB, the collections during a
 *   migration prolong its downtime.
 * - Collecting such a small heap needs no helper threads, each of which would have to be woken.
 * - The old-space limit is far above any observed need. An agent that reaches the limit has a leak, so the
 *   agent should crash and be restarted.
 *
 * Node.js exits on an unknown flag, so every flag must exist in all supported versions.
 */
export const NODE_FLAGS: readonly string[] = [
  '--max-semi-space-size=4',
  '--max-old-space-size=512',
  '--single-threaded-gc',
  NO_INSPECTOR_FLAG,
];

/** Set at run time. On the command line, this flag would override the size of the semi-space with 1 MiB. */
export const RUN_TIME_FLAG = '--optimize-for-size';
