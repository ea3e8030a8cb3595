// Formats the findings of `krgadm doctor` as text.
import type { Finding, Level } from '../../proto/doctor-report';
import { printable } from './printable';

const LABELS: Readonly<Record<Level, string>> = {
  ok: 'ok',
  warning: 'warning',
  failure: 'FAILED',
  skipped: 'skipped',
};
const LABEL_WIDTH = 9;
const CHECK_WIDTH = 14;

/** Returns one line per finding, each followed by the lines of its fix. */
export function findingLines(findings: readonly Finding[]): string[] {
  const indent = ' '.repeat(LABEL_WIDTH);
  return findings
    .flatMap(({ level, check, message, fix }) => [
      `${LABELS[level].padEnd(LABEL_WIDTH)}${check.padEnd(CHECK_WIDTH)}${message}`,
      ...(fix?.split('\n') ?? []).map(
        (line, index) => `${indent}${index === 0 ? 'Fix: ' : '       '}${line}`,
      ),
    ])
    .map(printable);
}

/** Counts the findings of one level. */
export function countFindings(findings: readonly Finding[], wanted: Level): number {
  return findings.filter(({ level }) => level === wanted).length;
}

/** Returns a summary such as `1 failure, 2 warnings` or `no problems found`. */
export function summarizeFindings(findings: readonly Finding[]): string {
  const parts = (['failure', 'warning'] as const).flatMap((level) => {
    const count = countFindings(findings, level);
    return count === 0 ? [] : [`${count} ${level}${count === 1 ? '' : 's'}`];
  });
  return parts.length === 0 ? 'no problems found' : parts.join(', ');
}
