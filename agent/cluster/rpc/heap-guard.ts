// Keeps messages from other machines from exhausting the agent's memory. The budgets charge a sender only for
// the memory that the gate knows about, but any code behind the gate may keep a part of a message. The guard
// therefore measures the memory that is really in use, and makes the gate (gate.ts) and the relays refuse
// input while memory is scarce. The guard refuses only messages; connection-quota.ts limits the connections
// and streams that carry them.
import { getHeapStatistics } from 'node:v8';
import { collectGarbage } from '../../platform/daemon/garbage-collector';

const LARGE_MESSAGE_BYTES = 128 << 10;
const SHORT_QUEUE_BYTES = 32 << 10;
// The fractions of the memory above which messages are refused. The remainder is for decoding and handling the
// last admitted message, and for the agent's own work.
const FIRST_THRESHOLD = 0.5;
const SECOND_THRESHOLD = 0.7;
/** V8 has no limit for buffers. They count as full at this multiple of the heap's limit. */
const BUFFERS_PER_HEAP_LIMIT = 4;
/** A full collection stalls the agent, so a sender must not be able to cause one for each message. */
const MIN_COLLECTION_INTERVAL_MS = 5_000;

let collectedAtMs = -Infinity;

/**
 * Returns whether a message of `wireBytes` may be decoded now. Large messages of restricted senders are refused
 * first. Their small messages and the large messages of trusted nodes, which may forward a restricted sender's
 * data, are refused next. A trusted node's small messages are never refused.
 */
export function hasMemoryFor(wireBytes: number, isRestricted: boolean): boolean {
  const isLarge = wireBytes > LARGE_MESSAGE_BYTES;
  if (!isLarge && !isRestricted) return true;
  return isUsageWithin(isLarge && isRestricted ? FIRST_THRESHOLD : SECOND_THRESHOLD);
}

/**
 * Returns whether a queue of relayed frames may grow beyond `queuedBytes`. Each queue has a limit of its own,
 * but a node can fill a queue for each of its guests. A short queue may always grow, so that every relay whose
 * receiver keeps up makes progress.
 */
export function mayQueueGrow(queuedBytes: number): boolean {
  return queuedBytes <= SHORT_QUEUE_BYTES || isUsageWithin(FIRST_THRESHOLD);
}

/** Returns whether the agent must drop a local user's data instead of keeping the data for a long operation. */
export function isMemoryScarce(): boolean {
  return !isUsageWithin(SECOND_THRESHOLD);
}

function isUsageWithin(threshold: number): boolean {
  if (usedFraction() <= threshold) return true;
  if (performance.now() - collectedAtMs < MIN_COLLECTION_INTERVAL_MS) return false;
  collectGarbage('full');
  collectedAtMs = performance.now();
  return usedFraction() <= threshold;
}

function usedFraction(): number {
  const { used_heap_size: heap, external_memory: buffers, heap_size_limit: limit } = getHeapStatistics();
  return Math.max(heap, buffers / BUFFERS_PER_HEAP_LIMIT) / limit;
}
