// Detects an idle cluster, in which the agent can sample and gossip less often. While every node has a spare
// CPU, no process is migrated, stolen or launched remotely for load reasons, so no decision depends on fresh
// load reports.
import type { NodeReport } from '../load-exchange/types';
import { SortedLoadTable } from '../load-exchange/sorted-load-table';
import { reservedRunnable } from './reservation-ledger';
import type { SchedulerState } from './state';

const MAX_REPORT_AGE_MS = 5_000; // older reports are ignored
const SPARE_CPUS = 0.5; // A node has a spare CPU if its load is at least this far below its CPU count.

/**
 * Returns whether this node and every node with a recent report have a spare CPU. A node that loses its last
 * free CPU announces the change immediately, which ends the idle state on the recipients. `now` is in ms.
 */
export function isClusterIdle(state: SchedulerState, now: number): boolean {
  const { sample, upperRunnable } = state.localLoad;
  if (
    sample === undefined ||
    !hasSpareCpu({ upperRunnable, reserved: reservedRunnable(state.reservations), cpus: sample.cpus })
  )
    return false;
  return !SortedLoadTable.of(state.loadTable).some(
    (report, sampledAtMs) => now - sampledAtMs <= MAX_REPORT_AGE_MS && !hasSpareCpu(report),
  );
}

function hasSpareCpu({
  upperRunnable,
  reserved,
  cpus,
}: Pick<NodeReport, 'upperRunnable' | 'reserved' | 'cpus'>): boolean {
  return upperRunnable + reserved <= cpus - SPARE_CPUS;
}
