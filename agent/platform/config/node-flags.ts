// How Node.js is to run the agent.

/**
 * What an agent makes lives for a moment or for good: a small space for what is young keeps it from growing to tens
 * of megabytes before anybody looks, and collecting that needs no helpers, each of which would have to be woken. The
 * limit is far above what an agent ever needed; one that reaches it has a leak, ends, and is started again. Next to
 * nothing in an agent runs so often that optimized code earns what making it costs: V8's own threshold is 15 times lower.
 */
export const NODE_FLAGS: readonly string[] = [
  '--max-semi-space-size=2',
  '--max-old-space-size=512',
  '--optimize-for-size',
  '--single-threaded-gc',
  '--interrupt-budget=1000000',
];
