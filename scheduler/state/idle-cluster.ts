// Whether news is in no hurry: where everybody has a CPU to spare nothing is moved, pulled or born elsewhere,
// so that nobody decides by it.
import type { NodeReport } from '../load-exchange/types';
import { SortedLoadTable } from '../load-exchange/sorted-load-table';
import { reservedRunnable } from './reservation-ledger';
import type { SchedulerState } from './state';

const MAX_REPORT_AGE_MS = 5_000; // older news are no news
const SPARE_CPUS = 0.5; // runnable tasks below the number of CPUs: one more finds a CPU for itself

/**
 * True while this node and all it has heard of lately could take in one more task without anybody having to
 * wait. The first that cannot tells so at once, which puts all who hear it in a hurry again. `now` in ms.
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
