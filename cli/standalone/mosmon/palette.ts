// How the tones of a picture look on this terminal: in the eight colours every terminal has, or without any.
import { textOf, type Line, type Tone } from './line';

/** What is sent before a piece of text of this tone, as parameters of SGR (ECMA-48); empty: nothing. */
export type Palette = Readonly<Record<Tone, string>>;

const COLORS: Palette = {
  plain: '',
  title: '1',
  faint: '2',
  idle: '32',
  busy: '33',
  heavy: '31',
  guest: '36',
  gone: '31',
  moved: '1;36',
  alert: '1;31',
  cursor: '7',
};
// Bold, faint and reverse are no colours: https://no-color.org leaves them, and terminals without colours
// have them.
const MONOCHROME: Palette = {
  plain: '',
  title: '1',
  faint: '',
  idle: '',
  busy: '',
  heavy: '',
  guest: '',
  gone: '',
  moved: '1',
  alert: '7',
  cursor: '7',
};

const MONOCHROME_TERMINALS = /^(vt\d|ansi-m|xterm-mono|screen-bw|.*-m$|.*-mono$)/;

/**
 * The palette for this environment: NO_COLOR that is not empty, and terminals that have none, mean no
 * colours.
 */
export function choosePalette(environment: NodeJS.ProcessEnv): Palette {
  const { NO_COLOR, TERM = '' } = environment;
  return (NO_COLOR ?? '') !== '' || MONOCHROME_TERMINALS.test(TERM) ? MONOCHROME : COLORS;
}

/** The line as a terminal wants it, ending in its usual colours. */
export function paint(spans: Line, palette: Palette): string {
  if (spans.every(({ tone }) => palette[tone] === '')) return textOf(spans);
  return spans
    .map(({ text, tone }) => (palette[tone] === '' ? text : `\x1b[${palette[tone]}m${text}\x1b[0m`))
    .join('');
}
