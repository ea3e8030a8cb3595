// The display options of the bar chart in mosmon, the terminal load monitor, and the keys that change those
// options.

export type Metric = 'load' | 'memory' | 'raw' | 'speed' | 'utilization';

/**
 * The style of the labels under the bars: `auto` picks names or IDs to fit, `wide` writes IDs horizontally,
 * `vertical` writes IDs from top to bottom, and `tight` is vertical with no gap between bars.
 */
export type LabelStyle = 'auto' | 'wide' | 'vertical' | 'tight';

export interface View {
  readonly metric: Metric;
  /** Whether the load axis is logarithmic. */
  readonly logarithmic: boolean;
  readonly labels: LabelStyle;
  readonly totals: boolean;
  /** Whether nodes that are down are shown. */
  readonly dead: boolean;
  readonly help: boolean;
  /** The number of help lines scrolled off the top. */
  readonly helpFirst: number;
  /** The number of nodes scrolled off to the left. */
  readonly first: number;
  /** The ID of the selected node, or 0 for none. */
  readonly selected: number;
  /**
   * Whether bars are drawn with UTF-8 block characters, which show heights in eighths of a line.
   */
  readonly smooth: boolean;
}

export const INITIAL_VIEW: View = {
  metric: 'load',
  logarithmic: false,
  labels: 'auto',
  totals: false,
  dead: false,
  help: false,
  helpFirst: 0,
  first: 0,
  selected: 0,
  smooth: false,
};

export const KEY_HELP: ReadonlyArray<readonly [keys: string, meaning: string]> = [
  ['l  L', 'load per standard processor, L on a logarithmic axis'],
  ['m  r', 'memory: used (solid) of total (+); r includes caches'],
  ['s', 'speed: 1.00 is the standard node, x4 four CPUs'],
  ['u', 'CPU utilization'],
  ['t', 'show or hide the totals line'],
  ['d', 'show or hide dead nodes'],
  ['a', 'label nodes by name or number, whichever fits'],
  ['w  v  V', 'label nodes by number: wide, vertical, tight vertical'],
  ['left right', 'select the previous or next node (also [ and ])'],
  ['up down', 'scroll by one screen (also PgUp, PgDn, Home, End)'],
  ['Enter', 'show the details and processes of a node; Esc goes back'],
  ['M  m', 'in the details: migrate the selected process'],
  ['h  ?', 'show or hide this help; Ctrl-L redraws the screen'],
  ['q', 'quit; Ctrl-Z suspends'],
];

/** The part of the current layout that the navigation keys need. */
export interface Window {
  /** The IDs of all nodes in the chart, including those scrolled off the screen, from left to right. */
  readonly ids: readonly number[];
  /** The number of nodes scrolled off to the left. */
  readonly first: number;
  /** The number of nodes that fit on the screen. */
  readonly capacity: number;
}

type Change = (view: View, window: Window) => Partial<View>;

const CHANGES: Readonly<Record<string, Change>> = {
  l: () => ({ metric: 'load', logarithmic: false }),
  L: () => ({ metric: 'load', logarithmic: true }),
  m: () => ({ metric: 'memory' }),
  r: () => ({ metric: 'raw' }),
  s: () => ({ metric: 'speed' }),
  u: () => ({ metric: 'utilization' }),
  t: (view) => ({ totals: !view.totals }),
  d: (view) => ({ dead: !view.dead }),
  a: () => ({ labels: 'auto' }),
  w: () => ({ labels: 'wide' }),
  v: () => ({ labels: 'vertical' }),
  V: () => ({ labels: 'tight' }),
  left: (view, window) => select(view, window, -1),
  right: (view, window) => select(view, window, 1),
  '[': (view, window) => select(view, window, -1),
  ']': (view, window) => select(view, window, 1),
  up: (view, window) => scroll(view, window, -window.capacity),
  down: (view, window) => scroll(view, window, window.capacity),
  pageup: (view, window) => scroll(view, window, -window.capacity),
  pagedown: (view, window) => scroll(view, window, window.capacity),
  home: (view, window) => scroll(view, window, -window.ids.length),
  end: (view, window) => scroll(view, window, window.ids.length),
  escape: () => ({ selected: 0 }),
};

/**
 * Returns the view after a key press. `window` is the layout before the key press. Unknown keys are ignored.
 */
export function changeView(view: View, key: string, window: Window): View {
  const change = Object.hasOwn(CHANGES, key) ? CHANGES[key] : undefined;
  return { ...view, ...change?.(view, window) };
}

/**
 * Returns the scroll offset closest to `first` at which the item at `index` is visible. An `index` of -1
 * means that no item needs to be visible. The list has `count` items, of which `capacity` fit on the screen.
 */
export function firstShown(first: number, index: number, capacity: number, count: number): number {
  const near = index < 0 ? first : Math.min(index, Math.max(first, index - capacity + 1));
  return Math.max(0, Math.min(near, count - capacity));
}

// Moves the selection by `by` nodes. If no node is selected, moving right selects the first visible node, and
// moving left selects the last.
function select(view: View, { ids, first, capacity }: Window, by: number): Partial<View> {
  const before = ids.indexOf(view.selected);
  const onScreen = by > 0 ? first : Math.min(first + capacity, ids.length) - 1;
  const index = before < 0 ? onScreen : Math.max(0, Math.min(before + by, ids.length - 1));
  return { selected: ids[index] ?? 0, first: firstShown(first, index, capacity, ids.length) };
}

function scroll(view: View, { ids, first, capacity }: Window, by: number): Partial<View> {
  const before = ids.indexOf(view.selected);
  const index = before < 0 ? -1 : Math.max(0, Math.min(before + by, ids.length - 1));
  return { selected: ids[index] ?? 0, first: firstShown(first + by, index, capacity, ids.length) };
}
