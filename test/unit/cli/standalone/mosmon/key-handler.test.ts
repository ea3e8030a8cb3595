// Tests how mosmon, the terminal load monitor, handles keys in the bar chart, the help, the node detail view
// and the migration prompt.
import { handleKey, type KeyResult } from '../../../../../cli/standalone/mosmon/key-handler';
import { withProcesses, type Size, type State } from '../../../../../cli/standalone/mosmon/state';
import { INITIAL_VIEW } from '../../../../../cli/standalone/mosmon/view';
import { renderLines as untrimmed, stateOf } from './mosmon-frames';
import { sampleNode, sampleProcess } from '../samples';

// The cursor line is padded to the full width. These tests compare only the text, so trim the padding.
const trimmedLines = (state: State, rows: number, columns: number): string[] =>
  untrimmed(state, rows, columns).map((text) => text.trimEnd());

const SIZE: Size = { rows: 24, columns: 80 };
const NODES = Array.from({ length: 200 }, (_, index) => sampleNode({ id: index + 1, name: `n${index + 1}` }));

function pressKeys(state: State, ...keys: readonly string[]): KeyResult {
  return keys.reduce<KeyResult>((before, key) => handleKey(before.state, key, SIZE), { state });
}

test('changes the view for known keys and ignores unknown keys', () => {
  const { state } = pressKeys(stateOf(NODES), 'r', 't', 'd', 'V', '?', 'x', 'toString', '__proto__');
  expect(state.view).toEqual({ ...INITIAL_VIEW, metric: 'raw', totals: true, dead: true, labels: 'tight' });
  const metrics = ['l', 'L', 'm', 'r', 's', 'u'].map((key) => pressKeys(stateOf(NODES), key).state.view);
  expect(metrics.map(({ metric, logarithmic }) => metric + (logarithmic ? ' log' : ''))).toEqual([
    'load',
    'load log',
    'memory',
    'raw',
    'speed',
    'utilization',
  ]);
  expect(['a', 'w', 'v', 'V'].map((key) => pressKeys(stateOf(NODES), key).state.view.labels)).toEqual([
    'auto',
    'wide',
    'vertical',
    'tight',
  ]);
});

test.each([
  ['q', { kind: 'quit' }],
  ['Q', { kind: 'quit' }],
  ['interrupt', { kind: 'interrupt', signal: 'SIGINT' }],
  ['quit-signal', { kind: 'interrupt', signal: 'SIGQUIT' }],
  ['suspend', { kind: 'suspend' }],
  ['redraw', { kind: 'redraw' }],
  ['l', undefined],
])('returns the expected effect for the key %s', (key, effect) => {
  expect(pressKeys(stateOf(NODES), key).effect).toEqual(effect);
});

const viewportAfter = (...keys: readonly string[]): string => {
  const { state } = pressKeys(stateOf(NODES), ...keys);
  return `${trimmedLines(state, 24, 80)[0]?.split(' ').slice(-3)[0] ?? ''} ${state.view.selected}`;
};
const repeatKey = (count: number, key: string): string[] => Array.from({ length: count }, () => key);

test('selects a node with left and right, and scrolls to keep the node visible', () => {
  expect(viewportAfter('right')).toBe('1-72 1');
  expect(viewportAfter(...repeatKey(72, 'right'))).toBe('1-72 72');
  expect(viewportAfter(...repeatKey(73, ']'))).toBe('2-73 73');
  expect(viewportAfter(...repeatKey(300, 'right'))).toBe('129-200 200');
  expect(viewportAfter(...repeatKey(300, 'right'), ...repeatKey(72, 'left'))).toBe('128-199 128');
  expect(viewportAfter('right', 'left', '[')).toBe('1-72 1');
  expect(viewportAfter('left')).toBe('1-72 72');
  expect(viewportAfter('right', 'escape')).toBe('1-72 0');
});

test('scrolls with up, down, Page Up, Page Down, Home and End, and moves the selection along', () => {
  expect(viewportAfter('down')).toBe('73-144 0');
  expect(viewportAfter('pagedown', 'pagedown', 'pagedown', 'pageup')).toBe('57-128 0');
  expect(viewportAfter('end')).toBe('129-200 0');
  expect(viewportAfter('end', 'home')).toBe('1-72 0');
  expect(viewportAfter('right', 'down')).toBe('73-144 73');
});

test('skips dead nodes with the arrow keys unless dead nodes are shown', () => {
  const nodes = [sampleNode(), sampleNode({ id: 2, state: 'dead' }), sampleNode({ id: 3 })];
  expect(pressKeys(stateOf(nodes), 'right', 'right').state.view.selected).toBe(3);
  expect(pressKeys(stateOf(nodes), 'd', 'right', 'right').state.view.selected).toBe(2);
});

test('closes the help on any key except the scroll keys, and quits on q', () => {
  const help = pressKeys(stateOf(NODES), 'h').state;
  expect(help.view.help).toBe(true);
  expect(pressKeys(help, 'h').state.view).toEqual(INITIAL_VIEW);
  expect(pressKeys(help, 'm').state.view).toEqual(INITIAL_VIEW);
  expect(pressKeys(help, 'q').effect).toEqual({ kind: 'quit' });
  const pressOnSmallScreen = (state: State, key: string): State =>
    handleKey(state, key, { rows: 10, columns: 40 }).state;
  expect(repeatKey(50, 'down').reduce(pressOnSmallScreen, help).view.helpFirst).toBe(8);
  expect(
    repeatKey(2, 'up').reduce(pressOnSmallScreen, repeatKey(50, 'down').reduce(pressOnSmallScreen, help)).view
      .helpFirst,
  ).toBe(6);
});

const PROCESSES = [
  sampleProcess({ pid: 65601, comm: 'bash', cpuMs: 900, cantmove: 'it is a session leader' }),
  sampleProcess({ pid: 131073, comm: 'awk', cpuMs: 10, load: 1, home: 2, nmigs: 3 }),
  sampleProcess({ pid: 65602, comm: 'make', cpuMs: 20, load: 0.5 }),
];
const detailState = withProcesses(pressKeys(stateOf(NODES), 'right', 'enter').state, 1, PROCESSES);

test('Enter shows the selected node and its processes, active first, then by CPU time', () => {
  expect(pressKeys(stateOf(NODES), 'enter')).toMatchObject({
    effect: { kind: 'look' },
    state: { detail: { nodeId: 1, source: 'asked' } },
  });
  expect(trimmedLines(pressKeys(stateOf(NODES), 'enter').state, 24, 80)[4]).toBe('loading processes ...');
  const lines = trimmedLines(detailState, 24, 80);
  expect(lines.slice(0, 8)).toEqual([
    'n1  node 1  10.77.0.1:7077  online',
    'load 0.00, 0.00 from guests; 1 CPU of speed 1.00, 0.00 busy',
    'memory 2.0G of 8.0G, 4.0G with caches; guests 0, remote 0',
    'automatic migration on; krg 0.1.0, boot b',
    '   PID HOME NMIGS LOAD  RSS STAT     TIME CANTMOVE               COMMAND',
    ' 65602 n1       0 0.50 1024 S    00:00:00 -                      make',
    '131073 n2       3 1.00 1024 S    00:00:00 -                      awk',
    ' 65601 n1       0 0.00 1024 S    00:00:00 it is a session leader bash',
  ]);
  expect(lines[23]).toBe('up down process  M migrate  [ ] node  Esc back  h help  q quit');
});

test('reduces the node summary to one line and drops columns on a small terminal', () => {
  const lines = trimmedLines(detailState, 10, 40);
  expect(lines.slice(0, 3)).toEqual([
    'n1  node 1  10.77.0.1:7077  online',
    '   PID HOME LOAD COMMAND',
    ' 65602 n1   0.50 make',
  ]);
});

test('keeps the cursor on its process when the list changes, and shows why the process cannot migrate', () => {
  const { state } = pressKeys(detailState, 'down', 'down');
  expect(trimmedLines(state, 24, 80)[22]).toBe('65601: it is a session leader');
  const later = withProcesses(state, 1, [...PROCESSES, sampleProcess({ pid: 65700, cpuMs: 5000 })]);
  expect(trimmedLines(later, 24, 80)[22]).toBe('65601: it is a session leader');
  const ended = withProcesses(later, 1, PROCESSES.slice(1));
  expect(pressKeys(ended, 'm').state.prompt).toMatchObject({ pid: 131073 });
});

test('scrolls a long process list with the cursor', () => {
  const long = withProcesses(
    detailState,
    1,
    Array.from({ length: 100 }, (_, index) => sampleProcess({ pid: 65600 + index })),
  );
  expect(trimmedLines(long, 24, 80)[4]).toMatch(/ 1-17 of 100$/);
  expect(trimmedLines(pressKeys(long, 'end').state, 24, 80)[4]).toMatch(/ 84-100 of 100$/);
  expect(trimmedLines(pressKeys(long, 'pagedown', 'pagedown', 'up').state, 24, 80)[4]).toMatch(
    / 19-35 of 100$/,
  );
  expect(pressKeys(long, 'end', 'home', 'm').state.prompt?.pid).toBe(65600);
});

test('keeps the last process list of an unreachable node and marks the list as stale', () => {
  expect(trimmedLines(withProcesses(detailState, 1, undefined), 24, 80).slice(5, 23)).toEqual(
    expect.arrayContaining([
      ' 65602 n1       0 0.50 1024 S    00:00:00 -                      make',
      'the node did not answer; this list is stale',
    ]),
  );
  expect(trimmedLines(withProcesses(pressKeys(stateOf(NODES), 'enter').state, 1, undefined), 24, 80)[4]).toBe(
    'cannot list processes: the node did not answer',
  );
});

test('ignores the process list of a node that is no longer displayed', () => {
  expect(withProcesses(detailState, 2, [])).toBe(detailState);
  expect(withProcesses(stateOf(NODES), 1, PROCESSES).detail).toBeUndefined();
});

test('switches to the adjacent node with brackets and arrows, and to the chart with Escape', () => {
  expect(pressKeys(detailState, ']').state).toMatchObject({
    detail: { nodeId: 2, source: 'asked' },
    view: { selected: 2 },
  });
  expect(pressKeys(detailState, '[')).toEqual({ state: detailState });
  expect(pressKeys(detailState, ']', 'left').state.detail?.nodeId).toBe(1);
  expect(pressKeys(detailState, 'escape').state).toMatchObject({ detail: undefined, view: { selected: 1 } });
});

const lastLine = (state: State): string => trimmedLines(state, 24, 80).at(-1) ?? '';

test.each<[string, readonly string[], string]>([
  ['a name', ['n', '2', 'x', 'backspace'], 'n2'],
  ['a number', ['2', '0'], '20'],
  ['best', ['b'], 'balance'],
  ['best, in full', [...'best'], 'balance'],
  ['home', ['h'], 'home'],
  ['home, in full', [...'home'], 'home'],
  ['a name that starts with h', [...'host1'], 'host1'],
  ['retyped input', ['x', 'y', 'kill-line', 'b'], 'balance'],
])('M prompts for a target and migrates the process: %s', (_label, typedKeys, target) => {
  const prompted = pressKeys(detailState, 'M');
  expect(lastLine(prompted.state)).toBe('migrate 65602 (make) to: _  node, b best, h home, Esc cancel');
  const { state, effect } = pressKeys(prompted.state, ...typedKeys, 'enter');
  expect(effect).toEqual({ kind: 'move', pid: 65602, target });
  expect(lastLine(state)).toBe('migrating 65602 (make) ...');
});

test('prefers a node named b or h to the shortcuts for best and home', () => {
  const nodes = [sampleNode({ name: 'h' }), sampleNode({ id: 2, name: 'b' })];
  const state = withProcesses(pressKeys(stateOf(nodes), 'enter').state, 1, PROCESSES);
  expect(pressKeys(state, 'm', 'b', 'enter').effect).toMatchObject({ target: 'b' });
  expect(pressKeys(state, 'm', 'h', 'enter').effect).toMatchObject({ target: 'h' });
});

test('cancels the prompt on empty input or Escape, treats letters as text and ignores unprintable keys', () => {
  expect(pressKeys(detailState, 'm', 'enter')).toEqual({ state: detailState });
  expect(pressKeys(detailState, 'm', 'n', '2', 'escape')).toEqual({ state: detailState });
  expect(lastLine(pressKeys(detailState, 'm', 'q', '\x1b[1;5A', '\u202e', 'up').state)).toContain('to: q_ ');
  expect(pressKeys(detailState, 'm', ...repeatKey(100, 'x')).state.prompt?.text).toHaveLength(64);
  expect(pressKeys(withProcesses(detailState, 1, []), 'm').state.prompt).toBeUndefined();
});

test('shows the result of a migration until the next key press', () => {
  const withStatus = { ...detailState, statusMessage: '65602 runs on n2' };
  expect(lastLine(withStatus)).toBe('65602 runs on n2');
  expect(lastLine(pressKeys(withStatus, 'down').state)).toBe(
    'up down process  M migrate  [ ] node  Esc back  h help  q quit',
  );
});
