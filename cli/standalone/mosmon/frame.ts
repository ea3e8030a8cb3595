// Renders one frame of mosmon, the terminal load monitor, as a list of lines. Depending on the state, the
// frame shows the bar chart of all nodes, the detail view of one node, or the help.
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { drawBars, type Bar } from './bars';
import { detailKeys, drawDetail } from './detail';
import { eventLine, markersAt } from './events';
import { measureNode, formatTick, scaleOf, standardLoad, TITLES } from './measurement';
import { drawHelp } from './help';
import { drawLabels } from './labels';
import { AXIS_WIDTH, isDown, isOnline, layoutOf, type Layout } from './layout';
import { truncateLine, line, withCorner, type Line } from './line';
import type { Size, State } from './state';
import { createNameResolver } from '../../format/name-resolver';
import { readUsers } from '../standalone-features';
import { hidesLoad } from '../../format/node-table';
import { formatBytes, printable } from '../../format/printable';

const MIN_ROWS = 8;
const MIN_COLUMNS = 24;
const ROWS_PER_TICK = 3;
/**
 * The smallest step count to request for the Y axis, height permitting. Round tick values are so far apart
 * that fewer steps could leave half of a short chart empty.
 */
const MIN_STEPS = 3;
const KEYS = 'q quit  h help  l load  m memory  s speed  u use  t totals  d dead  Enter node';

/** Returns exactly `size.rows` lines, none wider than `size.columns`. `nowMs` is on the monotonic clock. */
export function renderFrame(state: State, size: Size, nowMs: number): Line[] {
  const lines = draw(state, size, nowMs).slice(0, size.rows);
  while (lines.length < size.rows) lines.push([]);
  return lines.map((item) => truncateLine(item, size.columns));
}

/** Returns the layout of the bar chart, even if the help or the detail view currently hides the chart. */
export function drawnLayout(state: State, { columns }: Size): Layout {
  return layoutOf(state.nodes, state.view, columns);
}

function draw(state: State, size: Size, nowMs: number): Line[] {
  const { rows, columns } = size;
  if (rows < MIN_ROWS || columns < MIN_COLUMNS) return [line(`mosmon needs ${MIN_COLUMNS}x${MIN_ROWS}`)];
  if (state.view.help) return drawHelp(state.view, size);
  if (state.detail !== undefined)
    return [...drawDetail(state, state.detail, size), lastLine(state, detailKeys())];
  const layout = drawnLayout(state, size);
  const below = [...drawFooter(state, size), lastLine(state, line(KEYS, 'faint'))];
  const availableRows = rows - 1 - below.length;
  const picture =
    layout.visible.length > 0
      ? drawNodes(state, layout, availableRows, nowMs)
      : blank(
          availableRows,
          state.nodes.length > 0 ? 'no node is online; press d to show dead nodes' : 'no nodes yet',
        );
  return [withCorner(title(state), corner(state, layout, nowMs), columns), ...picture, ...below];
}

function title({ view, nodes }: State): Line {
  const queued = nodes.filter(isOnline).reduce((sum, { queuedJobs }) => sum + queuedJobs, 0);
  return line(
    TITLES[view.metric] +
      (view.metric === 'load' && view.logarithmic ? ', logarithmic' : '') +
      (queued === 0 ? '' : `; ${queued} job${queued === 1 ? '' : 's'} queued`),
    'title',
  );
}

function corner(state: State, { ids, first, visible }: Layout, nowMs: number): Line {
  if (state.agentError !== '')
    return line(`data ${Math.round((nowMs - state.lastUpdateMs) / 1000)} s old`, 'alert');
  return ids.length > visible.length
    ? line(`${first + 1}-${first + visible.length} of ${ids.length}`, 'title')
    : [];
}

function drawNodes(state: State, layout: Layout, rows: number, nowMs: number): Line[] {
  const { view } = state;
  const labels = drawLabels(layout, view.selected);
  // The X axis takes one line, and the bars get the rest.
  const height = rows - labels.length - 1;
  const bars: Bar[] = layout.visible.map((node) => ({
    stateLabel: stateLabelOf(node),
    measurement: measureNode(node, view.metric),
  }));
  const steps = Math.max(1, Math.min(MIN_STEPS, height - 1), Math.floor((height - 1) / ROWS_PER_TICK));
  // Compute the scale from all online nodes, including those off the screen, so that scrolling does not
  // change the scale.
  const scale = scaleOf(
    state.nodes.filter(isOnline).map((node) => measureNode(node, view.metric)),
    view,
    steps,
  );
  const bottom = scale.bottom === undefined ? '' : formatTick(scale.bottom, view.metric);
  const plot = {
    metric: view.metric,
    smooth: view.smooth,
    scale,
    height,
    width: layout.width,
    axisWidth: AXIS_WIDTH,
  };
  return [...drawBars(bars, plot), axis(layout, bottom, markersAt(state.events, nowMs)), ...labels];
}

function axis({ visible, width }: Layout, bottom: string, markers: ReadonlyMap<number, string>): Line {
  const middle = Math.floor((width - 1) / 2);
  return [
    { text: `${bottom.padStart(AXIS_WIDTH - 2)} +`, tone: 'plain' },
    ...visible.map(({ id }) => {
      const marker = markers.get(id);
      return {
        text: '-'.repeat(middle) + (marker ?? '-') + '-'.repeat(width - middle - 1),
        tone: marker === undefined ? ('plain' as const) : ('moved' as const),
      };
    }),
  ];
}

// Returns the label that replaces a node's bar, or an empty string to draw the bar. The label DOWN comes from
// openMosix.
function stateLabelOf(node: NodeStatus): string {
  if (isOnline(node)) return hidesLoad(node) ? 'QUIET' : '';
  return node.state === 'unreachable' ? 'DOWN' : printable(node.state.toUpperCase()) || '?';
}

function drawFooter(state: State, { rows }: Size): Line[] {
  const { view, nodes } = state;
  const selected = nodes.find((node) => node.id === view.selected && (view.dead || !isDown(node)));
  const names = createNameResolver(nodes, readUsers);
  const newest = state.events
    .slice(-eventRows(rows))
    .map((item) => eventLine(item, (id) => names.nodeName(id)));
  return [
    ...(selected === undefined ? [] : [line(summary(selected), 'cursor')]),
    ...(view.totals ? [line(totals(nodes))] : []),
    ...(eventRows(rows) === 0 ? [] : newest),
  ];
}

function eventRows(rows: number): number {
  if (rows < 10) return 0;
  return rows < 16 ? 1 : rows < 30 ? 3 : 5;
}

/**
 * Returns the status line. In order of priority, the line shows a prompt, a status message, an agent error,
 * or the key hints.
 */
function lastLine({ prompt, statusMessage, agentError }: State, keys: Line): Line {
  if (prompt !== undefined)
    return line(
      printable(
        `migrate ${prompt.pid} (${prompt.comm}) to: ${prompt.text}_  node, b best, h home, Esc cancel`,
      ),
      'title',
    );
  if (statusMessage !== '') return line(printable(statusMessage), 'title');
  return agentError === '' ? keys : line(printable(`agent unreachable, retrying (${agentError})`), 'alert');
}

function blank(rows: number, message: string): Line[] {
  return Array.from({ length: rows }, (_, row) => (row === Math.floor(rows / 2) ? line(`  ${message}`) : []));
}

function summary(node: NodeStatus): string {
  if (isDown(node)) return printable(`${node.name} (${node.id}) is ${node.state}`);
  const memory = `${formatBytes(Math.max(0, node.memTotalBytes - node.memFreeBytes))}/${formatBytes(node.memTotalBytes)}`;
  const load = `load ${standardLoad(node).toFixed(2)}`;
  return printable(
    `${node.name} (${node.id}) ${node.state}, ${load}, ${node.cpus}x${node.speed.toFixed(2)}, memory ${memory}, guests ${node.guests}, remote ${node.remoteCount}${node.queuedJobs > 0 ? `, queued ${node.queuedJobs}` : ''}`,
  );
}

function totals(nodes: readonly NodeStatus[]): string {
  const online = nodes.filter(isOnline);
  const sum = (of: (node: NodeStatus) => number): number => online.reduce((all, node) => all + of(node), 0);
  const offlineCount = nodes.length - online.length;
  const usedBytes = sum((node) => node.memTotalBytes - node.memFreeBytes);
  return [
    `Total: ${online.length} node${online.length === 1 ? '' : 's'}${offlineCount > 0 ? ` (${offlineCount} not online)` : ''}`,
    `${sum((node) => node.cpus)} CPUs`,
    `load ${sum((node) => node.load).toFixed(2)}`,
    `memory ${formatBytes(usedBytes)}/${formatBytes(sum((node) => node.memTotalBytes))}`,
    `${sum((node) => node.guests)} guests`,
  ].join(', ');
}
