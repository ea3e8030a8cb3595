// Formats the one-line progress display of a long operation. cli/in-agent/progress.ts draws the line.
import { formatBytes, printable } from './printable';
import { formatAge } from './time';

/** The state of an operation at one moment. */
export interface Progress {
  /** The operation and its current phase, such as `migrating 65601 to n2: copying memory`. */
  readonly text: string;
  /** The bytes that the current phase has processed, if the phase can measure them. */
  readonly doneBytes?: number;
  /** The bytes that the current phase is expected to process; 0 or undefined if unknown. */
  readonly totalBytes?: number;
}

/** A `Progress` with the time since the start of the operation. */
export interface ProgressSample extends Progress {
  readonly elapsedMs: number;
}

/** The period over which the rate is averaged. */
const RATE_WINDOW_MS = 5000;

/** Appends a sample, and drops the samples that belong to an earlier phase or are too old for the rate. */
export function addSample(samples: readonly ProgressSample[], sample: ProgressSample): ProgressSample[] {
  const isCurrent = ({ text, elapsedMs, doneBytes = 0 }: ProgressSample): boolean =>
    text === sample.text &&
    sample.elapsedMs - elapsedMs <= RATE_WINDOW_MS &&
    doneBytes <= (sample.doneBytes ?? 0);
  return [...samples.filter(isCurrent), sample];
}

/**
 * Formats the newest sample, for example as `copying memory, 312M of 1.0G (30%), 95M/s [4s]`. The rate needs
 * two samples. The total is omitted once it is exceeded, because a total may be an estimate.
 */
export function formatProgress(samples: readonly ProgressSample[]): string {
  const [oldest, newest] = [samples[0], samples.at(-1)];
  if (oldest === undefined || newest === undefined) return '';
  const parts = [printable(newest.text), ...amountOf(newest), ...rateBetween(oldest, newest)];
  return `${parts.join(', ')} [${formatAge(newest.elapsedMs)}]`;
}

function amountOf({ doneBytes = 0, totalBytes = 0 }: Progress): string[] {
  if (doneBytes === 0) return [];
  if (totalBytes < doneBytes) return [formatBytes(doneBytes)];
  const percent = Math.floor((100 * doneBytes) / totalBytes);
  return [`${formatBytes(doneBytes)} of ${formatBytes(totalBytes)} (${percent}%)`];
}

function rateBetween(oldest: ProgressSample, newest: ProgressSample): string[] {
  const seconds = (newest.elapsedMs - oldest.elapsedMs) / 1000;
  const { doneBytes = 0 } = newest;
  return doneBytes === 0 || seconds <= 0
    ? []
    : [`${formatBytes((doneBytes - (oldest.doneBytes ?? 0)) / seconds)}/s`];
}
