// The clocks that a process sees. They count on where it goes, on a node that was started at another time.
import type { Clocks__Output } from '../../../../proto';
import { attempt, readStat, readUptimeMs, TICK_MS } from './proc';
import { readProcFile } from './read-text';

/** Clocks, or how far they are from those of the kernel, in microseconds. */
export type ClocksUs = Clocks__Output;

/** Of a unit whose source does not tell. */
export const NO_CLOCKS: ClocksUs = { monotonicUs: 0, boottimeUs: 0 };

/** When this node was started, in ms since 1970. A container is when its first process is. */
export function bootTimeMs(): number {
  return startedMs(readStat(1)?.startTicks ?? 0);
}

/** When a process was started, in ms since 1970, by the ticks that /proc/PID/stat has. */
export function startedMs(startTicks: number): number {
  return Date.now() - readUptimeMs() + startTicks * TICK_MS;
}

/** Those of a process now, or a moment later: they must never go back. */
export function clocksOf(outerPid: number): ClocksUs {
  const clocks = addClocks(kernelClocks(), offsetsOf(outerPid));
  return { ...clocks, boottimeUs: clocks.boottimeUs + 1000 * TICK_MS }; // the kernel's text is as old as that
}

/** How far clocks that stand like this now are from those of this node's kernel. */
export function offsetsFrom(clocks: ClocksUs): ClocksUs {
  return addClocks(clocks, kernelClocks(), -1);
}

/** Those offsets with which neither clock is behind. */
export function laterOffsets(offsets: ClocksUs, other: ClocksUs): ClocksUs {
  const isBehind = offsets.monotonicUs < other.monotonicUs || offsets.boottimeUs < other.boottimeUs;
  return isBehind ? other : offsets;
}

// The agent may itself have clocks of its own.
function kernelClocks(): ClocksUs {
  const monotonicUs = Number(process.hrtime.bigint() / 1000n);
  return addClocks({ monotonicUs, boottimeUs: Math.round(1000 * readUptimeMs()) }, offsetsOf('self'), -1);
}

function offsetsOf(pid: number | 'self'): ClocksUs {
  const text = attempt(() => readProcFile(`/proc/${pid}/timens_offsets`)) ?? ''; // the kernel may not have any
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
