// The styled text model of mosmon, the terminal load monitor. A line is a list of spans, and each span has a
// tone (a semantic style).
import { widthOf } from '../../format/printable';

/** The meaning of a span. palette.ts maps each tone to terminal attributes. */
export type Tone =
  | 'plain'
  | 'title'
  | 'faint' // plain, title, faint: ordinary text
  | 'idle'
  | 'busy'
  | 'heavy' // idle, busy, heavy: a node with spare capacity, a fully used node, an overloaded node
  | 'guest' // processes that migrated from another home node
  | 'gone' // a label, such as DOWN or QUIET, that replaces a node's bar
  | 'moved'
  | 'alert'
  | 'cursor';

export interface Span {
  readonly text: string;
  readonly tone: Tone;
}

export type Line = readonly Span[];

/** Returns a line with a single tone. */
export function line(text: string, tone: Tone = 'plain'): Line {
  return text === '' ? [] : [{ text, tone }];
}

/** Returns the plain text of a line. */
export function textOf(spans: Line): string {
  return spans.map((span) => span.text).join('');
}

/**
 * Truncates a line to `columns` and removes trailing spaces. Trailing spaces in the cursor tone are kept,
 * because the highlight makes them visible.
 */
export function truncateLine(spans: Line, columns: number): Line {
  let remaining = columns;
  const truncated = spans.map(({ text, tone }) => {
    const shown = [...text].slice(0, Math.max(0, remaining)).join('');
    remaining -= widthOf(text);
    return { text: shown, tone };
  });
  while (truncated.length > 0) {
    const last = truncated.pop();
    if (last === undefined) break;
    const text = last.tone === 'cursor' ? last.text : last.text.trimEnd();
    if (text !== '') return mergeSpans([...truncated, { text, tone: last.tone }]);
  }
  return [];
}

/** Appends `corner`, right-aligned, to a line. The corner is omitted if there is not enough space. */
export function withCorner(left: Line, corner: Line, columns: number): Line {
  const gap = columns - widthOf(textOf(left)) - widthOf(textOf(corner));
  return gap < 1 ? left : [...left, { text: ' '.repeat(gap), tone: 'plain' }, ...corner];
}

// Merges adjacent spans with the same tone, so that fewer escape sequences are sent.
function mergeSpans(spans: Line): Line {
  const all: Span[] = [];
  for (const span of spans) {
    const last = all.at(-1);
    if (span.text === '') continue;
    if (last?.tone === span.tone) all[all.length - 1] = { text: last.text + span.text, tone: span.tone };
    else all.push(span);
  }
  return all;
}
