// Computes whether a node is short of memory, and by how much. The scheduler uses the result to send
// processes away (memory ushering) and to refuse incoming processes.
import type { PolicyConfig } from '../config/config';
import type { NodeSample } from './samples';

/**
 * Returns the number of bytes that a node keeps free: the greater of a fraction of total memory and a fixed
 * amount. For the sake of small machines, the fixed amount is capped at a quarter of total memory.
 */
export function memoryReserveBytes(totalBytes: number, config: PolicyConfig): number {
  return Math.max(totalBytes * config.minFreeShare, Math.min(config.minFreeBytes, totalBytes / 4));
}

/**
 * Returns the number of bytes that a node still needs to free after `leavingBytes` have left, or 0 if there
 * is no shortage.
 */
export function memoryDeficitBytes(sample: NodeSample, leavingBytes: number, config: PolicyConfig): number {
  const reserveBytes = memoryReserveBytes(sample.totalMemoryBytes, config);
  const free = sample.freeMemoryBytes + leavingBytes;
  if (free < reserveBytes) return reserveBytes - free;
  // If threads stall on memory although the reserve is free, aim to free the size of the reserve once more.
  const isUnderPressure = (sample.memoryPressure ?? 0) > config.maxMemoryPressure;
  return isUnderPressure && leavingBytes < reserveBytes ? reserveBytes : 0;
}
