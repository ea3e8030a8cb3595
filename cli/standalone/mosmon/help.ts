// The help screen of mosmon, the terminal load monitor, which explains the keys and the chart's symbols.
import { line, type Line } from './line';
import { KEY_HELP, type View } from './view';
import type { Size } from './state';

const legendOf = ({ smooth }: View): ReadonlyArray<readonly [string, string]> => [
  [smooth ? '█  ▒' : '#  o', 'in a load bar: local processes, with guests on top'],
  ['^  v', 'on the axis: a process just left, a process just arrived'],
];
/** The number of help lines: the title, the keys, and two legend lines. */
const LINES = 1 + KEY_HELP.length + 2;

/** Returns the visible lines of the help. The help scrolls if the screen is too short. */
export function drawHelp(view: View, { rows }: Size): Line[] {
  const first = Math.min(view.helpFirst, maxScroll(rows));
  const entries = [...KEY_HELP, ...legendOf(view)];
  const text = [
    line('mosmon: cluster load monitor', 'title'),
    ...entries.map(([keys, meaning]): Line => [
      { text: `  ${keys.padEnd(12)}`, tone: 'title' },
      { text: meaning, tone: 'plain' },
    ]),
  ];
  const shown = text.slice(first, first + rows - 1);
  const more = maxScroll(rows) === 0 ? '' : 'up and down scroll; ';
  return [...shown, line(`${more}any other key closes the help`, 'faint')];
}

/** Handles a key on the help screen. Scroll keys scroll, and any other key closes the help. */
export function handleHelpKey(view: View, key: string, { rows }: Size): View {
  if (key === 'down' || key === 'pagedown')
    return { ...view, helpFirst: Math.min(view.helpFirst + 1, maxScroll(rows)) };
  if (key === 'up' || key === 'pageup') return { ...view, helpFirst: Math.max(0, view.helpFirst - 1) };
  return { ...view, help: false };
}

function maxScroll(rows: number): number {
  return Math.max(0, LINES + 1 - rows);
}
