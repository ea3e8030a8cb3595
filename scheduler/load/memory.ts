// When a node is short of memory, and by how much.
import type { PolicyConfig } from '../config/config';
import type { NodeSample } from './samples';

/**
 * The memory a node keeps free, in bytes: the greater of a part of all and a fixed amount, which on a small
 * machine is a quarter of all at most.
 */
export function memoryReserveBytes(totalBytes: number, config: PolicyConfig): number {
  return Math.max(totalBytes * config.minFreeShare, Math.min(config.minFreeBytes, totalBytes / 4));
}

/** How much memory a node lacks, in bytes, once `going` bytes have left it; 0: none. */
export function memoryDeficitBytes(sample: NodeSample, leavingBytes: number, config: PolicyConfig): number {
  const reserveBytes = memoryReserveBytes(sample.totalMemoryBytes, config);
  const free = sample.freeMemoryBytes + leavingBytes;
  if (free < reserveBytes) return reserveBytes - free;
  // Tasks wait for memory though some is free: as much again shall be.
  const isUnderPressure = (sample.memoryPressure ?? 0) > config.maxMemoryPressure;
  return isUnderPressure && leavingBytes < reserveBytes ? reserveBytes : 0;
}
