// A line of mosmon's picture: pieces of text, each in a tone.
import { widthOf } from '../../format/printable';

/** What a piece of text means; how that looks is the palette's. */
export type Tone =
  | 'plain'
  | 'title'
  | 'faint' // words
  | 'idle'
  | 'busy'
  | 'heavy' // a node with room, one that is used, one with too much to do
  | 'guest' // what is here and was born elsewhere
  | 'gone' // a node that takes no part
  | 'moved'
  | 'alert'
  | 'cursor';

export interface Span {
  readonly text: string;
  readonly tone: Tone;
}

export type Line = readonly Span[];

/** A line in one tone. */
export function line(text: string, tone: Tone = 'plain'): Line {
  return text === '' ? [] : [{ text, tone }];
}

/** The line without tones. */
export function textOf(spans: Line): string {
  return spans.map((span) => span.text).join('');
}

/** The first columns of a line, without blanks at its end. The cursor's blanks stay: they are seen. */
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

/** A line with something at its right end, where there is room for that. */
export function withCorner(left: Line, corner: Line, columns: number): Line {
  const gap = columns - widthOf(textOf(left)) - widthOf(textOf(corner));
  return gap < 1 ? left : [...left, { text: ' '.repeat(gap), tone: 'plain' }, ...corner];
}

// Neighbours of one tone become one piece: fewer changes of colour to send.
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
