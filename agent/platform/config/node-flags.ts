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
  NO_INSPECTOR_FLAG,
];

/**
 * Returns the flags that the agent sets at run time. On the command line, `--optimize-for-size` would override the
 * size of the semi-space with 1 MiB, and a flag that this version of V8 does not know would be fatal.
 *
 * Almost no code in the agent is hot enough to repay the cost of optimizing compilation, which competes with
 * CRIU for the CPU. V8 11.3 (Node.js 20) therefore gets 15 times its default interrupt budget.
 */
export function runTimeFlags(v8Version: string): string[] {
  return ['--optimize-for-size', ...(v8Version.startsWith('11.3.') ? ['--interrupt-budget=1000000'] : [])];
}
