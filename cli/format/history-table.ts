// Formats the output of `krgadm history`: finished jobs, and totals per user. A dash marks an unknown value, and
// `>` marks a lower bound. In JSON, an unknown value is null.
import type { FinishedJob__Output as FinishedJob } from '../../proto';
import type { NameResolver } from './name-resolver';
import { formatBytes } from './printable';
import { layoutTable, type TableColumn } from './table';
import { formatCpuTime, formatTimestamp } from './time';

/** One job in `krgadm history --json`. Times are in milliseconds, and dates are Unix times. */
export interface JobSummary {
  readonly pid: number;
  readonly uid: number;
  readonly user: string;
  readonly command: string;
  readonly arguments: string;
  /** At most one of `exitCode` and `signal` is set. */
  readonly exitCode: number | null;
  readonly signal: number | null;
  readonly waitMs: number;
  readonly startedMs: number;
  readonly endedMs: number | null;
  readonly cpuMs: number | null;
  /** The part of the CPU time that is known. */
  readonly minCpuMs: number;
  readonly peakBytes: number | null;
  readonly nodes: readonly string[];
}

/** One user in `krgadm history --totals --json`. */
export interface UserTotals extends Pick<
  JobSummary,
  'uid' | 'user' | 'waitMs' | 'cpuMs' | 'minCpuMs' | 'peakBytes'
> {
  readonly jobs: number;
  readonly failed: number;
}

const left = (header: string): TableColumn => ({ header, align: 'left' });
const right = (header: string): TableColumn => ({ header, align: 'right' });

const JOB_COLUMNS = [
  ...[right('PID'), left('USER'), left('ENDED'), ...['STATUS', 'WAIT', 'ELAPSED', 'CPU', 'PEAK'].map(right)],
  ...[{ ...left('NODES'), shrinks: true }, left('COMMAND')],
];
const TOTAL_COLUMNS = [left('USER'), ...['JOBS', 'FAILED', 'WAIT', 'CPU', 'PEAK'].map(right)];

export function summarizeJob(job: FinishedJob, names: NameResolver): JobSummary {
  const { pid, uid, command, status, waitMs, startedMs, usage } = job;
  const signal = status < 0 ? 0 : status & 0x7f;
  const minCpuMs = usage === null ? 0 : usage.userMs + usage.systemMs;
  return {
    ...{ pid, uid, user: names.userName(uid), command, arguments: job.arguments },
    exitCode: status < 0 || signal > 0 ? null : (status >> 8) & 0xff,
    signal: signal || null,
    ...{ waitMs, startedMs, endedMs: job.isEndLate ? null : job.endedMs },
    cpuMs: usage?.isPartial === false ? minCpuMs : null,
    minCpuMs,
    peakBytes: usage?.peakBytes || null,
    nodes: job.nodes.map((id) => names.nodeName(id)),
  };
}

/** Returns the totals of each user, with the highest CPU time first. */
export function totalsByUser(jobs: readonly JobSummary[]): UserTotals[] {
  const totals = new Map<number, UserTotals>();
  for (const { uid, user, exitCode, signal, waitMs, cpuMs, minCpuMs, peakBytes } of jobs) {
    const sum = totals.get(uid) ?? { jobs: 0, failed: 0, waitMs: 0, cpuMs: 0, minCpuMs: 0, peakBytes: null };
    totals.set(uid, {
      ...{ uid, user, jobs: sum.jobs + 1, failed: sum.failed + ((exitCode ?? signal ?? 0) > 0 ? 1 : 0) },
      waitMs: sum.waitMs + waitMs,
      cpuMs: sum.cpuMs === null || cpuMs === null ? null : sum.cpuMs + cpuMs,
      minCpuMs: sum.minCpuMs + minCpuMs,
      peakBytes: Math.max(sum.peakBytes ?? 0, peakBytes ?? 0) || null,
    });
  }
  return [...totals.values()].sort((first, second) => second.minCpuMs - first.minCpuMs);
}

/** Returns a table with one line per job. Lines are truncated to `maxWidth` columns, if given. */
export function historyLines(jobs: readonly JobSummary[], maxWidth?: number): string[] {
  const rows = jobs.map((job) => [
    String(job.pid),
    job.user,
    job.endedMs === null ? '-' : formatTimestamp(job.endedMs).slice('2026-'.length, -'.000'.length),
    job.signal === null ? String(job.exitCode ?? '-') : `sig ${job.signal}`,
    formatDuration(job.waitMs),
    job.endedMs === null ? '-' : formatDuration(job.endedMs - job.startedMs),
    formatCpu(job),
    formatPeak(job),
    job.nodes.join(',') || '-',
    `${job.command} ${job.arguments}`,
  ]);
  return layoutTable(JOB_COLUMNS, rows, maxWidth === undefined ? {} : { maxWidth });
}

/** Returns a table with one line per user. */
export function totalsLines(totals: readonly UserTotals[]): string[] {
  const rows = totals.map((sum) => [
    ...[sum.user, String(sum.jobs), String(sum.failed)],
    ...[formatDuration(sum.waitMs), formatCpu(sum), formatPeak(sum)],
  ]);
  return layoutTable(TOTAL_COLUMNS, rows);
}

function formatDuration(durationMs: number): string {
  return durationMs < 60_000 ? `${(Math.max(0, durationMs) / 1000).toFixed(2)}s` : formatCpuTime(durationMs);
}

function formatCpu({ cpuMs, minCpuMs }: Pick<JobSummary, 'cpuMs' | 'minCpuMs'>): string {
  return `${cpuMs === null ? '>' : ''}${formatDuration(minCpuMs)}`;
}

function formatPeak({ peakBytes }: Pick<JobSummary, 'peakBytes'>): string {
  return peakBytes === null ? '-' : formatBytes(peakBytes);
}
