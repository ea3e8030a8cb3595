// Reads the monotonic and boot-time clocks that a process sees, including its time namespace offsets. These
// clocks must continue smoothly when the process migrates to a node that booted at a different time.
import type { Clocks__Output } from '../../../../proto';
import { attempt, readStat, readUptimeMs, TICK_MS } from './proc';
import { readProcFile } from './read-text';

/**
 * Values of CLOCK_MONOTONIC and CLOCK_BOOTTIME, or their offsets from the kernel's clocks, in microseconds.
 */
export type ClocksUs = Clocks__Output;

/** The fallback if the source node of a migration reports no clocks. */
export const NO_CLOCKS: ClocksUs = { monotonicUs: 0, boottimeUs: 0 };

/**
 * Returns the Unix time in milliseconds at which this node booted. Uses the start of PID 1, which is also
 * correct in a container.
 */
export function bootTimeMs(): number {
  return startedMs(readStat(1)?.startTicks ?? 0);
}

/** Converts the start time in /proc/PID/stat, in clock ticks since boot, to Unix time in milliseconds. */
export function startedMs(startTicks: number): number {
  return Date.now() - readUptimeMs() + startTicks * TICK_MS;
}

/**
 * Returns the current clocks of a process. The values may be slightly ahead but are never behind, because the
 * clocks must not go backward.
 */
export function clocksOf(outerPid: number): ClocksUs {
  const clocks = addClocks(kernelClocks(), offsetsOf(outerPid));
  return { ...clocks, boottimeUs: clocks.boottimeUs + 1000 * TICK_MS }; // /proc/uptime can lag by one tick
}

/** Returns the offsets from this node's kernel clocks with which a process would now see `clocks`. */
export function offsetsFrom(clocks: ClocksUs): ClocksUs {
  return addClocks(clocks, kernelClocks(), -1);
}

/**
 * Returns the offsets for a restart from a checkpoint that recorded `clocks`. As after a suspend,
 * CLOCK_MONOTONIC continues from the recorded value, but CLOCK_BOOTTIME is never behind this node's clock.
 * Setuid programs trust CLOCK_BOOTTIME: with a rewound clock, sudo would accept an expired ticket.
 */
export function restartOffsets(clocks: ClocksUs): ClocksUs {
  const boottimeUs = Math.max(clocks.boottimeUs, clocksOf(process.pid).boottimeUs);
  return offsetsFrom({ ...clocks, boottimeUs });
}

/** Returns `offsets`, unless either of its clocks would be behind `other`. In that case, returns `other`. */
export function laterOffsets(offsets: ClocksUs, other: ClocksUs): ClocksUs {
  const isBehind = offsets.monotonicUs < other.monotonicUs || offsets.boottimeUs < other.boottimeUs;
  return isBehind ? other : offsets;
}

// Subtracts the agent's own offsets, because the agent may run in a time namespace itself.
function kernelClocks(): ClocksUs {
  const monotonicUs = Number(process.hrtime.bigint() / 1000n);
  return addClocks({ monotonicUs, boottimeUs: Math.round(1000 * readUptimeMs()) }, offsetsOf('self'), -1);
}

function offsetsOf(pid: number | 'self'): ClocksUs {
  // the kernel may lack time namespaces
  const text = attempt(() => readProcFile(`/proc/${pid}/timens_offsets`)) ?? '';
  const offsetOf = (clock: string): number => {
    const [, seconds = 0, nanoseconds = 0] = new RegExp(`^${clock} +(-?\\d+) +(\\d+)`, 'm').exec(text) ?? [];
    return 1e6 * Number(seconds) + Math.round(Number(nanoseconds) / 1000);
  };
  return { monotonicUs: offsetOf('monotonic'), boottimeUs: offsetOf('boottime') };
}

function addClocks(one: ClocksUs, other: ClocksUs, sign: 1 | -1 = 1): ClocksUs {
  return {
    monotonicUs: one.monotonicUs + sign * other.monotonicUs,
    boottimeUs: one.boottimeUs + sign * other.boottimeUs,
  };
}
