// Formats and parses durations and timestamps for the command-line tools.

const SECONDS_PER_DAY = 86_400;

const pad = (value: number, digits = 2): string => String(value).padStart(digits, '0');

/** Formats CPU time like ps(1): `[D-]HH:MM:SS`, rounded down to whole seconds. */
export function formatCpuTime(durationMs: number): string {
  const seconds = Math.max(0, Math.floor(durationMs / 1000));
  const days = Math.floor(seconds / SECONDS_PER_DAY);
  const clock = [Math.floor(seconds / 3600) % 24, Math.floor(seconds / 60) % 60, seconds % 60].map((part) =>
    pad(part),
  );
  return `${days > 0 ? `${days}-` : ''}${clock.join(':')}`;
}

/** Formats a Unix time in milliseconds as `2026-11-21 09:08:07.006`, in the local time zone. */
export function formatTimestamp(timeMs: number): string {
  const at = new Date(timeMs);
  const date = [pad(at.getFullYear(), 4), pad(at.getMonth() + 1), pad(at.getDate())].join('-');
  const clock = [at.getHours(), at.getMinutes(), at.getSeconds()].map((part) => pad(part)).join(':');
  return `${date} ${clock}.${pad(at.getMilliseconds(), 3)}`;
}

/** Formats a Unix time in milliseconds as `2026-11-21 09:08 UTC`. */
export function formatUtc(timeMs: number): string {
  return `${new Date(timeMs).toISOString().slice(0, 16).replace('T', ' ')} UTC`;
}

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

/**
 * Parses a duration such as 10 (seconds), 500ms, 10s, 30min, 1.5h or 2d.
 *
 * @returns the duration in milliseconds, or undefined if the text is not a duration
 */
export function parseDuration(text: string): number | undefined {
  const [, amount, unit = 's'] = /^(\d+(?:\.\d+)?)(ms|min|[smhd])?$/.exec(text) ?? [];
  return amount === undefined ? undefined : Number(amount) * (UNIT_MS[unit] ?? 0);
}

/** Formats an elapsed or remaining time for a narrow column, such as `45s`, `12min`, `3.5h` or `2d`. */
export function formatAge(durationMs: number): string {
  const seconds = Math.max(0, Math.round(durationMs / 1000));
  if (seconds < 90) return `${seconds}s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)}min`;
  const hours = seconds / 3600;
  if (hours < 48) return `${hours < 9.95 ? hours.toFixed(1) : hours.toFixed(0)}h`;
  return `${Math.round(hours / 24)}d`;
}
