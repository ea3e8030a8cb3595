// What the picture of the cluster shows, and the keys that change it.

export type Metric = 'load' | 'memory' | 'raw' | 'speed' | 'utilization';

/**
 * Labels under the bars: names or numbers as they fit, numbers side by side, from top to bottom, or so with
 * no room between the bars.
 */
export type LabelStyle = 'auto' | 'wide' | 'vertical' | 'tight';

export interface View {
  readonly metric: Metric;
  /** The axis of the load is logarithmic. */
  readonly logarithmic: boolean;
  readonly labels: LabelStyle;
  readonly totals: boolean;
  /** Nodes that are gone are shown too. */
  readonly dead: boolean;
  readonly help: boolean;
  /** How many lines of the help, which may not fit, are scrolled off. */
  readonly helpFirst: number;
  /** How many nodes are scrolled off to the left. */
  readonly first: number;
  /** Id of the node that the user looks at; 0: none. */
  readonly selected: number;
  /** The terminal understands UTF-8: bars end in eighths of a line instead of whole ones. */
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

/** What is on the screen now, as far as keys refer to it. */
export interface Window {
  /** Ids of the nodes that are shown or scrolled off, from left to right. */
  readonly ids: readonly number[];
  /** How many of them are to the left of the screen. */
  readonly first: number;
  /** How many the screen holds. */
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

/** The view after a key; unknown keys change nothing. `window` is what the view shows before it. */
export function changeView(view: View, key: string, window: Window): View {
  const change = Object.hasOwn(CHANGES, key) ? CHANGES[key] : undefined;
  return { ...view, ...change?.(view, window) };
}

/**
 * The first thing shown of `count`, of which `room` fit, so that the one at `index` (-1: none) is among them.
 */
export function firstShown(first: number, index: number, capacity: number, count: number): number {
  const near = index < 0 ? first : Math.min(index, Math.max(first, index - capacity + 1));
  return Math.max(0, Math.min(near, count - capacity));
}

// The first press chooses the first node on the screen, or from the right the last one.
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
