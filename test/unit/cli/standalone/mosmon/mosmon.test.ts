// Tests mosmon, the terminal load monitor: options and non-interactive output against a fake agent (krgd),
// key decoding, screen updates, colors and chart scales.
import { mosmon } from '../../../../../cli/standalone/mosmon/mosmon';
import { KeyReader } from '../../../../../cli/standalone/mosmon/keys';
import { truncateLine, line, textOf } from '../../../../../cli/standalone/mosmon/line';
import { choosePalette, paint } from '../../../../../cli/standalone/mosmon/palette';
import { diffRows, type Row } from '../../../../../cli/standalone/mosmon/screen';
import {
  binaryScale,
  decimalScale,
  logarithmicScale,
  relativeHeight,
} from '../../../../../cli/standalone/mosmon/scale';
import { runTool } from '../captured-terminal';
import { startFakeAgent, type FakeAgent } from '../fake-agent';
import { sampleNode } from '../samples';

let agent: FakeAgent;
beforeAll(async () => {
  const nodes = [
    sampleNode({ load: 2 }),
    sampleNode({ id: 2, state: 'unreachable' }),
    ...Array.from({ length: 198 }, (_, index) => sampleNode({ id: index + 3 })),
  ];
  agent = await startFakeAgent({ nodes: () => ({ nodes }) });
});
afterAll(() => agent.stop());

test.each([[['--once', '-t', '-d']], [['-t', '-d']]])(
  'prints one plain 80x24 frame when stdout is not a terminal: %j',
  async (argv) => {
    const { status, out, err } = await runTool(mosmon, argv);
    expect({ status, err }).toEqual({ status: 0, err: '' });
    expect(out.split('\n')).toHaveLength(25);
    expect(out).not.toContain('\x1b');
    expect(out).toContain(
      'Total: 199 nodes (1 not online), 199 CPUs, load 2.00, memory 398G/1.6T, 0 guests\n',
    );
    expect(out).toMatch(/0\.50 \|#D\n/);
  },
);

test('prints a plain frame on a dumb terminal', async () => {
  const before = process.env['TERM'];
  process.env['TERM'] = 'dumb';
  const { status, out } = await runTool(mosmon, [], 80);
  if (before === undefined) delete process.env['TERM'];
  else process.env['TERM'] = before;
  expect(status).toBe(0);
  expect(out).not.toContain('\x1b');
});

test.each([
  ['-l', /^LOAD .*standard processor +1-72 of 199\n/],
  ['-L', /^LOAD .*logarithmic/],
  ['-m', /^MEMORY/],
  ['-r', /^RAW MEMORY/],
  ['-s', /^SPEED/],
  ['-u', /^UTILIZATION/],
  ['-w', / 1-18 of 199\n/],
  ['-v', / 1-36 of 199\n/],
  ['-V', / 1-72 of 199\n/],
  ['-a', / 1-72 of 199\n/],
  ['+100', / 99-170 of 199\n/],
  ['-dw', / 1-18 of 200\n/],
])('accepts the option %s', async (option, first) => {
  expect((await runTool(mosmon, [option])).out).toMatch(first);
});

test('starts the chart at the node given as +N', async () => {
  expect((await runTool(mosmon, ['-w', '+100'])).out).toMatch(/\n {8}100 101 102 /);
});

test.each([
  [['-i', '0'], 'mosmon: invalid interval "0"; use 0.1 to 3600 seconds\n'],
  [['--once', '-i', 'x'], 'mosmon: invalid interval "x"; use 0.1 to 3600 seconds\n'],
  [['5'], 'mosmon: invalid first node "5"; use + and a node ID, such as +5\n'],
  [['+n1'], 'mosmon: invalid first node "+n1"; use + and a node ID, such as +5\n'],
])('rejects %j', async (argv, err) => {
  expect(await runTool(mosmon, argv)).toEqual({ status: 2, out: '', err });
});

test('decodes characters, control keys and escape sequences', () => {
  const keys = new KeyReader();
  expect(keys.feed('lm\x1b[C\x1bOD\x1b[5~\x1b[1;5A€q\x03\r\x7f\x1a')).toEqual([
    'l',
    'm',
    'right',
    'left',
    'pageup',
    '\x1b[1;5A',
    '€',
    'q',
    'interrupt',
    'enter',
    'backspace',
    'suspend',
  ]);
  expect(keys.feed('')).toEqual([]);
  expect(keys.hasPending).toBe(false);
});

test('joins an escape sequence split across reads, and decodes a lone ESC as Escape', () => {
  const keys = new KeyReader();
  expect(keys.feed('a\x1b')).toEqual(['a']);
  expect(keys.hasPending).toBe(true);
  expect(keys.feed('[')).toEqual([]);
  expect(keys.feed('Bb')).toEqual(['down', 'b']);
  expect(keys.feed('\x1b')).toEqual([]);
  expect(keys.flush()).toEqual(['escape']);
  expect(keys.flush()).toEqual([]);
  expect(keys.feed('\x1b\x1b[A')).toEqual(['escape', 'up']);
});

const rows = (...texts: readonly string[]): Row[] => texts.map((text) => ({ text, width: text.length }));

test('redraws only the changed lines, in one synchronized update', () => {
  expect(diffRows(rows('aa', 'bb', 'cc'), rows('aa', 'x', 'cc'))).toBe(
    '\x1b[?2026h\x1b[2;1Hx\x1b[K\x1b[?2026l',
  );
  expect(diffRows(rows('a'), rows('a'))).toBe('');
  expect(diffRows(rows('a', 'b'), rows('a'))).toBe('\x1b[?2026h\x1b[2;1H\x1b[K\x1b[?2026l');
});

test('skips erase-to-end-of-line at an unchanged width, to keep the last column of a full line', () => {
  expect(diffRows(rows('ab'), rows('xy'))).toBe('\x1b[?2026h\x1b[1;1Hxy\x1b[?2026l');
});

test('omits colors with NO_COLOR and on monochrome terminals', () => {
  const spans = [...line('n1 ', 'plain'), ...line('####', 'heavy'), ...line('sel', 'cursor')];
  expect(paint(spans, choosePalette({ TERM: 'xterm-256color' }))).toBe(
    'n1 \x1b[31m####\x1b[0m\x1b[7msel\x1b[0m',
  );
  for (const environment of [
    { TERM: 'xterm', NO_COLOR: '1' },
    { TERM: 'vt100' },
    { TERM: 'screen.linux-m' },
  ]) {
    expect(paint(spans, choosePalette(environment))).toBe('n1 ####\x1b[7msel\x1b[0m');
  }
  expect(paint(spans, choosePalette({ TERM: 'xterm', NO_COLOR: '' }))).toContain('\x1b[31m');
});

test('truncates and trims a line across spans, but keeps the trailing spaces of the cursor', () => {
  const spans = [...line('ab  ', 'title'), ...line('cd', 'plain'), ...line('  ', 'plain')];
  expect(truncateLine(spans, 80)).toEqual([...line('ab  ', 'title'), ...line('cd', 'plain')]);
  expect(truncateLine(spans, 3)).toEqual(line('ab', 'title'));
  expect(textOf(truncateLine(line('ab  ', 'cursor'), 3))).toBe('ab ');
});

test.each([
  [1, 5, 1, 0.2],
  [2.5, 3, 3, 1],
  [3, 6, 3, 0.5],
  [7, 4, 8, 2],
  [101, 5, 150, 50],
  [1e6, 4, 1e6, 5e5],
  [0.3, 3, 0.3, 0.1],
])('a scale up to %d in at most %d steps ends at %d', (largest, count, top, step) => {
  const scale = decimalScale(largest, count);
  expect(scale.top).toBeCloseTo(top, 9);
  expect(scale.ticks[1]).toBeCloseTo(step, 9);
  expect(scale.ticks.at(-1)).toBe(scale.top);
  expect(scale.ticks.length).toBeLessThanOrEqual(count + 1);
});

test('uses power-of-two steps for a byte scale', () => {
  expect(binaryScale(3 * 2 ** 30, 4)).toEqual({
    top: 3 * 2 ** 30,
    ticks: [0, 2 ** 30, 2 * 2 ** 30, 3 * 2 ** 30],
  });
  expect(binaryScale(8.3e9, 4).top).toBe(8 * 2 ** 30);
});

test.each([
  [1, 5, [0.1, 0.2, 0.5, 1]],
  [1.1, 9, [0.1, 0.2, 0.5, 1, 2]],
  [80, 5, [0.1, 1, 10, 100]],
  [80, 9, [0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100]],
  [80, 2, [0.1, 100]],
])('chooses ticks for a logarithmic scale up to %d in at most %d steps', (largest, count, ticks) => {
  const scale = logarithmicScale(largest, count);
  expect(scale.ticks.map((tick) => Number(tick.toFixed(9)))).toEqual(ticks);
  expect(relativeHeight(scale.top, scale)).toBe(1);
});

test('gives each factor of ten the same height on a logarithmic scale, and clamps at both ends', () => {
  const scale = logarithmicScale(100, 3);
  expect([0, 0.1, 1, 10, 100, 1000].map((value) => relativeHeight(value, scale))).toEqual([
    0,
    0,
    expect.closeTo(1 / 3),
    expect.closeTo(2 / 3),
    1,
    1,
  ]);
});
