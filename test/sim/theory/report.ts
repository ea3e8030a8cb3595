// A placeholder load report for the gossip theory tests, in which only the reporting node's identity matters.
import type { NodeReport } from '../../../scheduler/load-exchange/types';

export function reportOf(nodeId: number): NodeReport {
  return {
    nodeId,
    name: `n${nodeId}`,
    bootEpoch: 1,
    seq: 1,
    upperRunnable: 0,
    runnable: 0,
    reserved: 0,
    exportAgeMs: 0,
    totalMemoryBytes: 2 ** 30,
    degraded: false,
    interactive: false,
    freeMemoryBytes: 2 ** 30,
    cpus: 1,
    speed: 1,
    admission: 'open',
  };
}
