// The help of mosmon: what the keys and the marks mean.
import { line, type Line } from './line';
import { KEY_HELP, type View } from './view';
import type { Size } from './state';

const legendOf = ({ smooth }: View): ReadonlyArray<readonly [string, string]> => [
  [smooth ? '█  ▒' : '#  o', 'in a load bar: local processes, with guests on top'],
  ['^  v', 'on the axis: a process just left, a process just arrived'],
];
/** The title, the keys, and the marks. */
const LINES = 1 + KEY_HELP.length + 2;

/** The lines of the help that a screen of this size shows: all of it, where it fits. */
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

/** The view after a key in the help: any but those that scroll closes it. */
export function handleHelpKey(view: View, key: string, { rows }: Size): View {
  if (key === 'down' || key === 'pagedown')
    return { ...view, helpFirst: Math.min(view.helpFirst + 1, maxScroll(rows)) };
  if (key === 'up' || key === 'pageup') return { ...view, helpFirst: Math.max(0, view.helpFirst - 1) };
  return { ...view, help: false };
}

function maxScroll(rows: number): number {
  return Math.max(0, LINES + 1 - rows);
}
