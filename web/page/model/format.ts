// Formats sizes, durations and messages for display on krgview's page.
const GIB = 1024;

/** Formats an amount of memory given in MiB. */
export function formatMemory(mib: number): string {
  if (mib < 1) return 'under 1 MB';
  return mib >= 1000 ? `${(mib / GIB).toFixed(1)} GB` : `${Math.round(mib)} MB`;
}

export function formatDuration(ms: number): string {
  if (ms < 60_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 3_600_000) return `${Math.round(ms / 60_000)} min`;
  return ms < 86_400_000 ? `${(ms / 3_600_000).toFixed(1)} h` : `${Math.round(ms / 86_400_000)} days`;
}

/** Formats a Unix time in milliseconds as HH:MM:SS in the local time zone. */
export function formatClock(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}

/** Returns the number followed by the matching form of the noun, such as "2 guests". */
export function pluralize(number: number, singular: string, plural = `${singular}s`): string {
  return `${number} ${number === 1 ? singular : plural}`;
}

export function capitalize(phrase: string): string {
  return phrase.charAt(0).toUpperCase() + phrase.slice(1);
}

/** Describes where a process's standard output goes, given the target of the link /proc/PID/fd/1. */
export function describeOutput(link: string): string {
  if (link.startsWith('pipe:')) return 'pipe to another program';
  if (link.startsWith('socket:')) return 'socket to another program';
  return link === '/dev/null' ? 'discarded (/dev/null)' : link;
}

const CAPITALIZABLE_START =
  /^(?:it|its|the|there|this|they|no|cannot|another|lost|a|an|process|only|invalid|permission|timed) /;

/**
 * Turns a message from the agent into a sentence: removes backticks and adds a period. Capitalizes only known
 * first words, because a message may start with the name of a node or program.
 */
export function formatSentence(phrase: string): string {
  const text = phrase.replace(/`/g, '');
  if (text === '') return '';
  const first = CAPITALIZABLE_START.test(text) ? text.charAt(0).toUpperCase() : text.charAt(0);
  return `${first}${text.slice(1)}${/[.!?]$/.test(text) ? '' : '.'}`;
}
