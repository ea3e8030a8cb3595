// Bytes, rates and times as a person reads them in a sentence.

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'] as const;

/** Such as `512 KiB`, `1.5 GiB`: two digits at least, no more than needed. */
export function formatBytes(bytes: number): string {
  const power = Math.min(UNITS.length - 1, Math.max(0, Math.floor(Math.log2(Math.max(1, bytes)) / 10)));
  return power === 0
    ? `${Math.round(bytes)} B`
    : `${formatNumber(bytes / 1024 ** power)} ${UNITS[power] ?? ''}`;
}

/** Such as `512 MiB/s`. */
export function formatRate(bytesPerS: number): string {
  return `${formatBytes(bytesPerS)}/s`;
}

/** Such as `41 ms`, `2.0 s`. */
export function formatMs(ms: number): string {
  return ms < 1000 ? `${ms < 9.95 ? ms.toFixed(1) : ms.toFixed(0)} ms` : `${formatNumber(ms / 1000)} s`;
}

/** Such as `1 CPU`, `4 CPUs`. */
export function formatCpus(cpus: number): string {
  return cpus === 1 ? '1 CPU' : `${cpus} CPUs`;
}

function formatNumber(value: number): string {
  return value < 9.95 ? value.toFixed(1) : value.toFixed(0);
}
