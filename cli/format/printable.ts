// Text helpers for command output: sanitizes other people's text (see proto/printable.ts) for a
// terminal, truncates text, and formats sizes in bytes.

export { printable } from '../../proto/printable';

/** Returns the width of a text in terminal columns, counting every code point as one column. */
export function widthOf(text: string): number {
  return text.replace(/[\u{10000}-\u{10ffff}]/gu, ' ').length;
}

/** Truncates a text to at most `columns` code points. */
export function truncate(text: string, columns: number): string {
  const count = Math.max(0, columns);
  return text.length <= count ? text : [...text.slice(0, 2 * count)].slice(0, count).join('');
}

const UNITS = ['', 'K', 'M', 'G', 'T', 'P'] as const;

/** Formats a number of bytes in at most five columns: `512`, `1.5K`, `12M`, `3.1G` (powers of 1024). */
export function formatBytes(sizeBytes: number): string {
  let value = Math.max(0, sizeBytes);
  let unit = 0;
  // Switch to the next unit at 1023.5, which would otherwise be rounded to 1024.
  while (value >= 1023.5 && unit < UNITS.length - 1) {
    value /= 1024;
    unit += 1;
  }
  const digits = unit > 0 && value < 9.95 ? 1 : 0;
  return `${value.toFixed(digits)}${UNITS[unit] ?? ''}`;
}
