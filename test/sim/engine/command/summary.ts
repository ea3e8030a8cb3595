// Formats the metrics of a simulation result as the table that `npm run sim` prints.
import type { Result } from '../api';

/** Returns the percentile given by `fraction` (0 to 1), or NaN if `values` is empty. */
export function percentile(values: readonly number[], fraction: number): number {
  if (values.length === 0) return NaN;
  const sorted = Float64Array.from(values).sort();
  return sorted[Math.min(sorted.length - 1, Math.floor(fraction * sorted.length))] as number;
}

/** Returns the arithmetic mean, or NaN if `values` is empty. */
export function mean(values: readonly number[]): number {
  return values.length === 0 ? NaN : values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** Returns the lines of the metrics table. The trace hash is not included. */
export function summaryLines(result: Result): string[] {
  const rows: [string, string][] = [
    ['nodes, seed, virtual seconds', `${result.nodes}, ${result.seed}, ${formatNumber(result.seconds)}`],
    ...processRows(result),
    ...migrationRows(result),
    ...gossipRows(result),
    ...memberRows(result),
    ['events, seconds of real time', `${result.counters.events}, ${formatNumber(result.wallMs / 1000)}`],
  ];
  const width = Math.max(...rows.map(([label]) => label.length));
  return rows.map(([label, value]) => `${label.padEnd(width)}  ${value}`);
}

function processRows({
  counters,
  ended,
  unfinished,
  makespanSeconds,
  boundSeconds,
}: Result): [string, string][] {
  const slowdowns = ended.map(({ slowdown }) => slowdown);
  const isBatch = unfinished === 0 && boundSeconds > 0 && boundSeconds !== Infinity;
  return [
    ['processes started, exited, lost', `${counters.started}, ${counters.ended}, ${counters.lost}`],
    [
      'slowdown, mean and p99',
      `${formatNumber(mean(slowdowns))}, ${formatNumber(percentile(slowdowns, 0.99))}`,
    ],
    [
      'makespan, bound, ratio',
      isBatch
        ? `${formatNumber(makespanSeconds)} s, ${formatNumber(boundSeconds)} s, ${formatNumber(makespanSeconds / boundSeconds)}`
        : 'some processes are unfinished',
    ],
  ];
}

function migrationRows({ counters, migrations, ended }: Result): [string, string][] {
  const completed = migrations.filter(({ outcome }) => outcome === 'moved');
  const repeated = completed.filter(({ residencyMs }) => residencyMs < 10_000).length;
  const maxPerProcess = Math.max(0, ...ended.map((process) => process.migrations));
  const perProcess = counters.started === 0 ? 0 : completed.length / counters.started;
  return [
    [
      'migrations completed, failed, refused',
      `${completed.length}, ${counters.failedMigrations}, ${migrations.filter(({ outcome }) => outcome === 'refused').length}`,
    ],
    ['migrations per process, mean and max', `${formatNumber(perProcess)}, ${maxPerProcess}`],
    [
      'migrated again within 10 s',
      completed.length === 0 ? 'no migrations' : formatPercent(repeated / completed.length),
    ],
    [
      'downtime per migration',
      completed.length === 0
        ? 'no migrations'
        : `${formatNumber(mean(completed.map(({ downtimeMs }) => downtimeMs)))} ms`,
    ],
    [
      'reservations, denied; steal requests',
      `${counters.reserves}, ${counters.denied}${counters.reserves === 0 ? '' : ` (${formatPercent(counters.denied / counters.reserves)})`}; ${counters.steals}`,
    ],
  ];
}

function gossipRows({ counters, nodes, seconds, reportAgesMs }: Result): [string, string][] {
  const ages =
    reportAgesMs.length === 0
      ? 'no decisions'
      : `${formatNumber(percentile(reportAgesMs, 0.5))} ms, ${formatNumber(percentile(reportAgesMs, 0.99))} ms`;
  return [
    ['report age at decisions, p50 and p99', ages],
    ['bytes sent per node per second', formatNumber(counters.bytes / nodes / Math.max(seconds, 1e-9))],
    ['messages lost', `${counters.messagesLost}`],
  ];
}

function memberRows({ counters, detections }: Result): [string, string][] {
  const formatPercentiles = (values: readonly number[]): string =>
    values.length === 0
      ? 'no crash'
      : `${formatNumber(percentile(values, 0.5))} ms, ${formatNumber(percentile(values, 0.99))} ms`;
  return [
    ['crash suspected after, p50 and p99', formatPercentiles(detections.map(({ suspectMs }) => suspectMs))],
    ['declared dead after, p50 and p99', formatPercentiles(detections.map(({ deadMs }) => deadMs))],
    [
      'crash known to all after, p50 and p99',
      formatPercentiles(detections.map(({ knownToAllMs }) => knownToAllMs)),
    ],
    ['false suspicions, false deaths', `${counters.falseSuspicions}, ${counters.falseDeaths}`],
  ];
}

function formatPercent(fraction: number): string {
  return `${(100 * fraction).toFixed(1)} %`;
}

function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return value === Infinity ? 'never' : '-';
  return value >= 100 || Number.isInteger(value) ? value.toFixed(0) : value.toPrecision(3);
}
