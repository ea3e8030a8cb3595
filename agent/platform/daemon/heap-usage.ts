// Tells long operations whether the agent's heap is nearly full, so that they fail instead of ending the agent.
import { getHeapStatistics } from 'node:v8';
import { collectGarbage } from './garbage-collector';

/** The remainder of the heap is for the agent's other work. */
const MAX_USED_FRACTION = 0.7;
/** A full collection stalls the agent. */
const MIN_COLLECTION_INTERVAL_MS = 5_000;

let collectedAtMs = -Infinity;

/** Returns whether the heap is nearly full, even after a recent garbage collection. */
export function isMemoryScarce(): boolean {
  if (isNearlyFull() && performance.now() - collectedAtMs >= MIN_COLLECTION_INTERVAL_MS) {
    collectGarbage('full');
    collectedAtMs = performance.now();
  }
  return isNearlyFull();
}

function isNearlyFull(): boolean {
  const { used_heap_size: used, heap_size_limit: limit } = getHeapStatistics();
  return used > MAX_USED_FRACTION * limit;
}
