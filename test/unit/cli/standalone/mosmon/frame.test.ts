// Tests the frames that mosmon, the terminal load monitor, renders: a bar chart with one bar per node. A
// guest is a process that started on another node.
import * as fc from 'fast-check';
import { renderFrame } from '../../../../../cli/standalone/mosmon/frame';
import type { Tone } from '../../../../../cli/standalone/mosmon/line';
import { withNodeDetail, withLogEntries } from '../../../../../cli/standalone/mosmon/state';
import type { View } from '../../../../../cli/standalone/mosmon/view';
import { NOW_MS, renderLines, stateOf } from './mosmon-frames';
import { sampleEntry, sampleNode, sampleProcess } from '../samples';

const NODES = [
  sampleNode({ id: 3, load: 1, memFreeBytes: 2 ** 30 }),
  sampleNode({ id: 1, load: 2.5, guestLoad: 1, guests: 1 }),
  sampleNode({ id: 2, load: 3, cpus: 4, speed: 1.5, usedCpus: 2 }),
  sampleNode({ id: 4, load: 7, state: 'unreachable' }),
];

const frame = (view: Partial<View>, rows: number, columns: number, nodes = NODES): string[] =>
  renderLines(stateOf(nodes, view), rows, columns);

test('draws one bar of normalized load per online node, with guests stacked above local processes', () => {
  expect(frame({}, 14, 60)).toEqual([
    'LOAD  runnable threads per standard processor',
    '       |',
    '  3.00 |     2.50',
    '       |   oooooooo',
    '       |   oooooooo',
    '  2.00 |   oooooooo',
    '       |   ########',
    '       |   ########                      1.00',
    '  1.00 |   ########        0.50        ########',
    '       |   ########      ########      ########',
    '       |   ########      ########      ########',
    '       +------------------------------------------',
    '            node1         node2         node3',
    'q quit  h help  l load  m memory  s speed  u use  t totals',
  ]);
});

test('shows the waiting jobs of all online nodes in the title, and those of the selected node below', () => {
  const nodes = NODES.map((node) => ({ ...node, queuedJobs: 10 * node.id }));
  const lines = frame({ selected: 2 }, 14, 100, nodes);
  expect(lines[0]).toBe('LOAD  runnable threads per standard processor; 60 jobs queued');
  expect(lines.at(-2)).toMatch(/remote 0, queued 20$/);
});

test('uses eighth-height block characters when the terminal supports them', () => {
  const lines = frame({ smooth: true }, 14, 60, [sampleNode({ load: 2.5 })]);
  expect(lines.slice(2, 5)).toEqual(['  3.00 |     2.50', '       |   ▄▄▄▄▄▄▄▄', '       |   ████████']);
  expect(frame({ smooth: true }, 14, 60).slice(3, 7)).toEqual([
    '       |   ▒▒▒▒▒▒▒▒',
    '       |   ▒▒▒▒▒▒▒▒',
    '  2.00 |   ▒▒▒▒▒▒▒▒',
    '       |   ████████',
  ]);
});

test('draws used and free memory, with totals and dead nodes', () => {
  expect(frame({ metric: 'memory', dead: true, totals: true }, 12, 64)).toEqual([
    'MEMORY  used (solid) of total (+)',
    '       |  2.0G/8.0G     2.0G/8.0G     7.0G/8.0G',
    '  8.0G |   ++++++++      ++++++++      ++++++++',
    '       |   ++++++++      ++++++++      ########',
    '       |   ++++++++      ++++++++      ########         D',
    '  4.0G |   ++++++++      ++++++++      ########         O',
    '       |   ########      ########      ########         W',
    '       |   ########      ########      ########         N',
    '       +--------------------------------------------------------',
    '            node1         node2         node3         node4',
    'Total: 3 nodes (1 not online), 6 CPUs, load 6.50, memory 11G/24G',
    'q quit  h help  l load  m memory  s speed  u use  t totals  d de',
  ]);
});

test('counts caches as used in the raw memory view, and shows "?" for a missing value', () => {
  const nodes = [sampleNode({ memUnusedBytes: 2 ** 30 }), sampleNode({ id: 2, memUnusedBytes: 0 })];
  const lines = frame({ metric: 'raw' }, 12, 60, nodes);
  expect(lines[0]).toBe('RAW MEMORY  used including caches (solid) of total (+)');
  expect(lines.join('\n')).toContain('7.0G/8.0G');
  expect(lines[8]).toBe('       |   ########         ?');
});

test('shows the CPU count beside the speed, and the utilization in percent', () => {
  expect(frame({ metric: 'speed' }, 12, 60).join('\n')).toContain('1.50x4');
  const lines = frame({ metric: 'utilization' }, 14, 60);
  expect(lines[2]).toBe('  100% |');
  expect(lines.join('\n')).toMatch(/ 50%\n.* {4}########/); // 2 of 4 CPUs
});

test('fits loads that differ a hundredfold on a logarithmic scale, and labels the baseline', () => {
  const lines = frame({ logarithmic: true }, 20, 60, [
    sampleNode({ load: 0.5 }),
    sampleNode({ id: 2, load: 50 }),
    sampleNode({ id: 3, load: 0.05 }),
  ]);
  expect(lines[0]).toBe('LOAD  runnable threads per standard processor, logarithmic');
  expect(lines[17]).toMatch(/^ {2}0\.10 \+-/);
  const heights = [0, 1, 2].map(
    (bar) => lines.filter((line) => line.slice(8 + 14 * bar, 22 + 14 * bar).includes('#')).length,
  );
  expect(heights).toEqual([4, 15, 0]);
});

const manyNodes = (count: number): typeof NODES =>
  Array.from({ length: count }, (_, index) =>
    sampleNode({ id: index + 1, name: `n${index + 1}`, load: index % 5 }),
  );

test('labels many nodes with vertically written IDs', () => {
  expect(frame({}, 24, 80, manyNodes(63)).slice(-3, -1)).toEqual([
    '                 111111111122222222223333333333444444444455555555556666',
    '        123456789012345678901234567890123456789012345678901234567890123',
  ]);
});

test.each<[View['labels'], number, string]>([
  ['auto', 12, '          n1   n2   n3   n4   n5   n6   n7   n8   n9  n10   n11   n12'],
  ['wide', 12, '          1     2     3     4     5     6     7     8     9    10    11    12'],
])('writes labels horizontally in mode %s with %d nodes', (labels, count, expected) => {
  expect(frame({ labels }, 24, 80, manyNodes(count)).at(-2)?.replace(/ +/g, ' ')).toBe(
    expected.replace(/ +/g, ' '),
  );
});

test('shows as many of 200 nodes as the label mode allows at 80x24, and the visible range', () => {
  const tight = frame({}, 24, 80, manyNodes(200));
  expect(tight[0]).toMatch(/^LOAD .* 1-72 of 200$/);
  expect(tight.slice(-3, -1).map((line) => line.slice(-5))).toEqual(['66777', '89012']);
  expect(frame({ first: 150 }, 24, 80, manyNodes(200))[0]).toMatch(/ 129-200 of 200$/);
  expect(frame({ labels: 'vertical' }, 24, 80, manyNodes(200))[0]).toMatch(/ 1-36 of 200$/);
  expect(frame({ labels: 'wide' }, 24, 80, manyNodes(200))[0]).toMatch(/ 1-18 of 200$/);
  expect(frame({ labels: 'wide', first: 100 }, 24, 80, manyNodes(200)).at(-2)).toMatch(
    /^ {8}101 102 103 .* 118$/,
  );
  expect(frame({ labels: 'wide', selected: 199 }, 24, 80, manyNodes(200))[0]).toMatch(/ 182-199 of 200$/);
});

test('keeps the same scale when scrolled', () => {
  const nodes = manyNodes(200).map((node) => ({ ...node, load: node.id === 1 ? 40 : 1 }));
  expect(frame({ first: 100 }, 24, 80, nodes).slice(1, 3)).toEqual(['       |', ' 40.00 |']);
});

test('200 nodes fit on a screen that is wide enough', () => {
  expect(frame({}, 24, 208, manyNodes(200))[0]).toBe('LOAD  runnable threads per standard processor');
});

test('does not scroll past the last node', () => {
  expect(frame({ first: 1000 }, 24, 28, manyNodes(63)).slice(-3, -1)).toEqual([
    '        44444455555555556666',
    '        45678901234567890123',
  ]);
});

test('shows bars, labels, the last event and key hints on a 40x10 terminal', () => {
  const state = withLogEntries(
    stateOf(NODES),
    [sampleEntry({ kind: 'node', text: 'node4 is gone' })],
    NOW_MS,
  );
  expect(renderLines(state, 10, 40)).toEqual([
    'LOAD  runnable threads per standard proc',
    '       |',
    '  3.00 |   2.50',
    '  2.00 |  oooooo',
    '       |  ######     0.50      1.00',
    '  1.00 |  ######    ######    ######',
    '       +------------------------------',
    '          node1     node2     node3',
    expect.stringMatching(/^\d\d:\d\d:\d\d node4 is gone$/),
    'q quit  h help  l load  m memory  s spee',
  ]);
});

test('shows a migration as an event line, and as axis markers for three seconds', () => {
  const migration = { pid: 65602, comm: 'awk', source: 1, target: 3, downtimeMs: 48.4, reason: 'balancing' };
  const state = withLogEntries(
    stateOf(NODES),
    [sampleEntry({ kind: 'migration', text: 'x', migration }), sampleEntry({ kind: 'decision' })],
    NOW_MS,
  );
  const lines = renderLines(state, 16, 70);
  expect(lines.at(-2)).toMatch(/^\d\d:\d\d:\d\d 65602 awk node1 > node3 48 ms, balancing$/);
  expect(lines.at(-4)).toBe('       +------^---------------------------v-------');
  expect(renderLines(state, 16, 70, NOW_MS + 3_000).at(-4)).toBe(
    '       +------------------------------------------',
  );
  const afterReturn = withLogEntries(
    state,
    [
      sampleEntry({ kind: 'migration', migration: { ...migration, source: 3, target: 1 } }),
      sampleEntry({ kind: 'refused', text: '7 was not moved' }),
    ],
    NOW_MS,
  );
  expect(renderLines(afterReturn, 16, 70).join('\n')).toMatch(
    /-x-+x-+\n[^]*node3 > node1[^]*7 was not moved\n/,
  );
});

test('shows an unknown node state by its name', () => {
  const lines = frame({}, 16, 60, [
    ...NODES.slice(0, 3),
    sampleNode({ id: 5, state: 'suspect' }),
    sampleNode({ id: 6, state: 'dead' }),
    sampleNode({ id: 7, state: 'left' }),
  ]);
  const column = lines
    .slice(1, -3)
    .map((line) => line.slice(8 + 13 * 3).trim())
    .join('');
  expect(column).toBe('SUSPECT');
  expect(
    frame({ dead: true }, 8, 60, [sampleNode({ state: 'reticulating' })])
      .slice(1, 5)
      .map((line) => line.trim().slice(-1))
      .join(''),
  ).toBe('RETI');
});

const tonesOf = (view: Partial<View>, node: Partial<(typeof NODES)[number]>): readonly Tone[] =>
  renderFrame(stateOf([sampleNode(node)], view), { rows: 20, columns: 60 }, NOW_MS)
    .flat()
    .filter(({ text }) => /[#o+?]{4}|DOWN/.test(text))
    .map(({ tone }) => tone);

test.each<[Partial<View>, Partial<(typeof NODES)[number]>, Tone]>([
  [{}, { load: 0.5 }, 'idle'],
  [{}, { load: 1.2 }, 'busy'],
  [{}, { load: 4 }, 'heavy'],
  [{}, { load: 4, cpus: 8 }, 'idle'],
  [{}, { load: 2, guestLoad: 2 }, 'guest'],
  [{ metric: 'memory' }, { memFreeBytes: 2 ** 28 }, 'heavy'],
  [{ metric: 'utilization' }, { usedCpus: 1 }, 'busy'],
])('colors the bar in view %j of node %j as %s', (view, node, tone) => {
  expect(tonesOf(view, node)).toContain(tone);
});

test('shows a one-line summary of the selected node and highlights its label', () => {
  const lines = frame({ selected: 2 }, 16, 80);
  expect(lines.at(-2)).toBe('node2 (2) online, load 0.50, 4x1.50, memory 2.0G/8.0G, guests 0, remote 0');
  const cursor = renderFrame(stateOf(NODES, { selected: 2 }), { rows: 16, columns: 80 }, NOW_MS)
    .flat()
    .filter(({ tone }) => tone === 'cursor');
  expect(cursor.map(({ text }) => text.trim())).toEqual(['node2', lines.at(-2)]);
});

test('reports an unreachable agent and the age of the metrics', () => {
  const lines = renderLines(
    stateOf(NODES, {}, { agentError: 'cannot reach\x1b the agent' }),
    12,
    80,
    NOW_MS + 12_000,
  );
  expect(lines[0]).toMatch(/ data 12 s old$/);
  expect(lines.at(-1)).toBe('agent unreachable, retrying (cannot reach? the agent)');
});

test('shows a message when there is nothing to draw or the terminal is too small', () => {
  expect(frame({}, 10, 60, []).join('\n')).toContain('no nodes yet');
  expect(frame({}, 10, 60, NODES.slice(3)).join('\n')).toContain(
    'no node is online; press d to show dead nodes',
  );
  expect(frame({}, 7, 60)[0]).toBe('mosmon needs 24x8');
});

test('shows the whole help at 80x24, and scrolls the help on a smaller terminal', () => {
  const fullHelp = frame({ help: true }, 24, 80);
  expect(fullHelp).toContain('  q           quit; Ctrl-Z suspends');
  expect(fullHelp.filter((line) => line !== '').at(-1)).toBe('any other key closes the help');
  expect(frame({ help: true }, 10, 40).at(-1)).toBe('up and down scroll; any other key closes');
  expect(frame({ help: true, helpFirst: 99 }, 10, 60).slice(-2)).toEqual([
    '  ^  v        on the axis: a process just left, a process ju',
    'up and down scroll; any other key closes the help',
  ]);
});

test('renders exactly the terminal height, with no overlong lines or control characters', async () => {
  const node = fc.record({
    id: fc.integer({ min: 1, max: 200 }),
    name: fc.string({ maxLength: 20 }),
    state: fc.oneof(fc.constantFrom('online', 'unreachable', 'suspect'), fc.string()),
    load: fc.double({ min: 0, max: 1e6, noNaN: true }),
    cpus: fc.nat(256),
    speed: fc.double({ min: 0, max: 100, noNaN: true }),
    guestLoad: fc.double({ min: 0, max: 1e6, noNaN: true }),
    usedCpus: fc.double({ min: 0, max: 300, noNaN: true }),
    memTotalBytes: fc.nat(2 ** 31 - 1),
    memFreeBytes: fc.nat(2 ** 31 - 1),
    memUnusedBytes: fc.nat(2 ** 31 - 1),
  });
  const view = fc.record({
    metric: fc.constantFrom<View['metric']>('load', 'memory', 'raw', 'speed', 'utilization'),
    logarithmic: fc.boolean(),
    labels: fc.constantFrom<View['labels']>('auto', 'wide', 'vertical', 'tight'),
    totals: fc.boolean(),
    dead: fc.boolean(),
    help: fc.boolean(),
    helpFirst: fc.nat(50),
    first: fc.nat(300),
    selected: fc.nat(200),
    smooth: fc.boolean(),
  });
  const logEntries = fc.array(
    fc.record({
      kind: fc.constantFrom('migration', 'refused', 'node'),
      text: fc.string(),
      node: fc.nat(200),
    }),
    { maxLength: 6 },
  );
  const size = fc.record({
    rows: fc.integer({ min: 1, max: 60 }),
    columns: fc.integer({ min: 1, max: 220 }),
  });
  await fc.assert(
    fc.property(
      fc.array(node, { maxLength: 210 }),
      view,
      logEntries,
      size,
      fc.boolean(),
      (nodes, fields, entries, { rows, columns }, inDetail) => {
        const bars = withLogEntries(
          stateOf(
            nodes.map((partial) => sampleNode(partial)),
            fields,
          ),
          entries.map((entry) => sampleEntry(entry)),
          NOW_MS,
        );
        const state = inDetail ? withNodeDetail(bars, nodes[0]?.id ?? 1) : bars;
        const processes = nodes.map(({ id, name }) => sampleProcess({ pid: id, comm: name, cantmove: name }));
        const lines = renderLines(
          state.detail === undefined
            ? state
            : { ...state, detail: { ...state.detail, processes, source: 'answered' } },
          rows,
          columns,
        );
        expect(lines).toHaveLength(rows);
        expect(lines.every((line) => [...line].length <= columns && !/[\x00-\x1f]/.test(line))).toBe(true);
      },
    ),
    { numRuns: 300, seed: 1 },
  );
});
