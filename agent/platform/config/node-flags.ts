// The flags with which Node.js runs the agent (krgd).
import { NO_INSPECTOR_FLAG } from '../../../proto/inspector-signal';

/**
 * The reasons for the flags:
 * - The agent's objects are either very short-lived or permanent. A small semi-space keeps the young
 *   generation from growing to tens of megabytes between collections. With only 1 MiB, the collections during a
 *   migration prolong its downtime.
 * - Collecting such a small heap needs no helper threads, each of which would have to be woken.
 * - A garbage collection waits for V8's compiler threads, which lack the main thread's real-time policy
 *   (agent-priority.ts). On an overloaded node, that wait has stalled the agent for 25 s.
 * - The old-space limit is far above any observed need. An agent that reaches the limit has a leak, so the
 *   agent should crash and be restarted.
 *
 * Node.js exits on an unknown flag, so every flag must exist in all supported versions.
 */
export const NODE_FLAGS: readonly string[] = [
  '--max-semi-space-size=4',
  '--max-old-space-size=512',
  '--single-threaded-gc',
  '--no-concurrent-recompilation',
  '--no-concurrent-sparkplug',
  NO_INSPECTOR_FLAG,
];

/**
 * The flags that the agent sets at run time. On the command line, `--optimize-for-size` would override the size of
 * the semi-space with 1 MiB, and a flag that a later version of V8 does not know would be fatal.
 *
 * With `--optimize-for-size` alone, V8 starts a full collection, which takes about 30 ms, whenever the heap and the
 * buffers have grown by 8 MiB. That happened in every second migration, and several times per second while the agent
 * relayed a pipe. The heap may therefore double between two full collections.
 */
export const RUN_TIME_FLAGS: readonly string[] = ['--optimize-for-size', '--heap-growing-percent=100'];
