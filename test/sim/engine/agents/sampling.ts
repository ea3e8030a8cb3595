// Measures a simulated machine and its processes as a real agent would, and builds the periodic `sample`
// events for the node's scheduler.
import type { SampleEvent } from '../../../../scheduler/state/events';
import type { ProcessSample } from '../../../../scheduler/load/samples';
import type { NodeClock } from '../machines/clock';
import type { Machine } from '../machines/machine';
import type { Process } from '../machines/process';

/**
 * Returns the measurements since the previous sample, and starts the next sampling period. Processes that
 * exited during the period are not counted, as in agent/scheduling/balancing/sampler.ts.
 *
 * @param fixedCostMs the cost of a migration, excluding the transfer of memory
 */
export function takeSample(
  node: number,
  machine: Machine,
  clock: NodeClock,
  nowUs: number,
  fixedCostMs: number,
): SampleEvent {
  const sinceUs = machine.startSample(nowUs);
  const processes: ProcessSample[] = [];
  let guests = 0;
  let runnable = 0;
  for (const process of machine.processes) {
    if (process.home !== node) guests += 1;
    machine.updateAccounting(process);
    const sample = processSample(process, machine, clock, nowUs, sinceUs, fixedCostMs);
    if (process.state !== 'running' && process.state !== 'sleeping') continue;
    processes.push(sample);
    runnable += sample.runnable ?? 0;
  }
  return {
    kind: 'sample',
    node: {
      runnable,
      guests,
      cpus: machine.cpus,
      speed: machine.speed,
      freeMemoryBytes: machine.freeBytes(),
      totalMemoryBytes: machine.memoryBytes,
      memoryPressure: machine.pressure(),
      hasInteractiveUser: machine.hasInteractiveUser,
      maxGuests: Infinity,
    },
    processes,
  };
}

function processSample(
  process: Process,
  machine: Machine,
  clock: NodeClock,
  nowUs: number,
  sinceUs: number,
  fixedCostMs: number,
): ProcessSample {
  const { spec } = process;
  const nowMs = clock.nowMs(nowUs);
  // A process that arrived during this period is not counted yet: the infinite period makes its load zero.
  const periodUs = process.arrivedUs > sinceUs ? Infinity : Math.max(1, nowUs - sinceUs);
  const load = (1e6 * (process.used - process.usedAtSample)) / periodUs;
  if (process.state === 'running') process.ranUs += nowUs - process.runsFromUs;
  const runnable = (process.threads * process.ranUs) / periodUs;
  process.usedAtSample = process.used;
  process.ranUs = 0;
  process.runsFromUs = nowUs;
  return {
    pid: process.pid,
    name: process.name,
    load,
    runnable,
    migratable: process.migratable,
    blockedReason: process.migratable ? undefined : 'holds a device open',
    rssBytes: process.rssBytes,
    arrivedAtMs: nowMs - (nowUs - process.arrivedUs) / 1000,
    lastMigratedAtMs:
      process.migratedUs === undefined ? undefined : nowMs - (nowUs - process.migratedUs) / 1000,
    startedAtMs: nowMs - (nowUs - process.startedUs) / 1000,
    cpuMs: process.used * 1000,
    migrationCount: process.migrations,
    migrationCostMs: fixedCostMs + (1000 * process.rssBytes) / machine.nicBytesPerS,
    allow: spec.allow,
    deny: spec.deny,
    priority: spec.priority,
  };
}
