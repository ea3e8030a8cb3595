// Figures as people read them. Pure.
const GIB = 1024;

/** Memory, of MiB. */
export function formatMemory(mib: number): string {
  if (mib < 1) return 'under 1 MB';
  return mib >= 1000 ? `${(mib / GIB).toFixed(1)} GB` : `${Math.round(mib)} MB`;
}

export function formatDuration(ms: number): string {
  if (ms < 60_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 3_600_000) return `${Math.round(ms / 60_000)} min`;
  return ms < 86_400_000 ? `${(ms / 3_600_000).toFixed(1)} h` : `${Math.round(ms / 86_400_000)} days`;
}

export function formatClock(ms: number): string {
  return new Date(ms).toTimeString().slice(0, 8);
}

export function pluralize(number: number, singular: string, plural = `${singular}s`): string {
  return `${number} ${number === 1 ? singular : plural}`;
}

export function capitalize(phrase: string): string {
  return phrase.charAt(0).toUpperCase() + phrase.slice(1);
}

/** Where output goes, of what /proc calls it. */
export function describeOutput(link: string): string {
  if (link.startsWith('pipe:')) return 'pipe to another program';
  if (link.startsWith('socket:')) return 'socket to another program';
  return link === '/dev/null' ? 'discarded (/dev/null)' : link;
}

const CAPITALIZABLE_START =
  /^(?:it|its|the|there|this|they|no|cannot|another|lost|a|an|process|only|invalid|permission|timed) /;

/** The agent's words as a sentence. What it begins with may be a name, which stays as it is. */
export function formatSentence(phrase: string): string {
  const text = phrase.replace(/`/g, '');
  if (text === '') return '';
  const first = CAPITALIZABLE_START.test(text) ? text.charAt(0).toUpperCase() : text.charAt(0);
  return `${first}${text.slice(1)}${/[.!?]$/.test(text) ? '' : '.'}`;
}
