// Maps the tones (semantic styles) of mosmon, the terminal load monitor, to terminal attributes, using either
// the eight basic ANSI colors or no color.
import { textOf, type Line, type Tone } from './line';

/** The SGR parameters (ECMA-48) for each tone. An empty string means no escape sequence. */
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
// Bold and reverse video are not colors: https://no-color.org permits such attributes, and monochrome
// terminals support them.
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
 * Returns the monochrome palette if NO_COLOR is nonempty or TERM names a monochrome terminal, and otherwise
 * the color palette.
 */
export function choosePalette(environment: NodeJS.ProcessEnv): Palette {
  const { NO_COLOR, TERM = '' } = environment;
  return (NO_COLOR ?? '') !== '' || MONOCHROME_TERMINALS.test(TERM) ? MONOCHROME : COLORS;
}

/** Renders a line with SGR escape sequences. The attributes are reset after each styled span. */
export function paint(spans: Line, palette: Palette): string {
  if (spans.every(({ tone }) => palette[tone] === '')) return textOf(spans);
  return spans
    .map(({ text, tone }) => (palette[tone] === '' ? text : `\x1b[${palette[tone]}m${text}\x1b[0m`))
    .join('');
}
