// Formats sizes, rates and durations for human-readable messages. The scheduler and several parts of the
// agent use these functions.

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'] as const;

/** Formats a size such as `512 KiB` or `1.5 GiB`. Values below 10 get one decimal, except in plain bytes. */
export function formatBytes(bytes: number): string {
  const power = Math.min(UNITS.length - 1, Math.max(0, Math.floor(Math.log2(Math.max(1, bytes)) / 10)));
  return power === 0
    ? `${Math.round(bytes)} B`
    : `${formatNumber(bytes / 1024 ** power)} ${UNITS[power] ?? ''}`;
}

/** Formats a rate such as `512 MiB/s`. */
export function formatRate(bytesPerS: number): string {
  return `${formatBytes(bytesPerS)}/s`;
}

/** Formats a duration such as `41 ms` or `2.0 s`. */
export function formatMs(ms: number): string {
  return ms < 1000 ? `${ms < 9.95 ? ms.toFixed(1) : ms.toFixed(0)} ms` : `${formatNumber(ms / 1000)} s`;
}

/** Formats a count such as `1 CPU` or `4 CPUs`. */
export function formatCpus(cpus: number): string {
  return cpus === 1 ? '1 CPU' : `${cpus} CPUs`;
}

function formatNumber(value: number): string {
  return value < 9.95 ? value.toFixed(1) : value.toFixed(0);
}
