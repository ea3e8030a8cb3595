// Draws the detail view of mosmon, the terminal load monitor: the status of one node, and a scrollable list
// of the node's processes with a cursor.
import type { NodeStatus__Output as NodeStatus, Process__Output as Process } from '../../../proto';
import { isDown, isOnline } from './layout';
import { line, type Line, type Tone } from './line';
import { cursorOf, type Detail, type Size, type State } from './state';
import { firstShown } from './view';
import { toneOf } from './measurement';
import { createNameResolver } from '../../format/name-resolver';
import { readUsers } from '../standalone-features';
import type { NameResolver } from '../../format/name-resolver';
import { findColumn, stayReason, type ProcessColumn } from '../../format/process-columns';
import { layoutTable } from '../../format/table';
import { formatBytes, printable } from '../../format/printable';

const columnsOf = (keys: string): readonly ProcessColumn[] =>
  keys.split(' ').flatMap((key) => findColumn(key) ?? []);
const WIDE_COLUMNS = columnsOf('pid home nmigs load rss stat time cantmove comm');
/** The columns shown on a terminal narrower than `MIN_WIDE_WIDTH`. */
const NARROW_COLUMNS = columnsOf('pid home load comm');
const MIN_WIDE_WIDTH = 64;
/** The minimum terminal height at which four lines of node status and a few processes fit. */
const MIN_TALL_ROWS = 14;
const KEYS = 'up down process  M migrate  [ ] node  Esc back  h help  q quit';

/** Returns the number of processes that fit on a screen of this size. */
export function listCapacity({ rows }: Size): number {
  // Subtract the node status, the table header, the note about the selected process, and the status line.
  return Math.max(1, rows - headRows(rows) - 3);
}

/** Returns all lines of the screen except the last, which is the status line for key hints and prompts. */
export function drawDetail(state: State, detail: Detail, size: Size): Line[] {
  const node = state.nodes.find(({ id }) => id === detail.nodeId);
  const names = createNameResolver(state.nodes, readUsers);
  const head =
    node === undefined
      ? [line(`node ${detail.nodeId} is no longer in the cluster`, 'alert')]
      : describe(node);
  const lines = [...head.slice(0, headRows(size.rows)), ...table(detail, names, size)].slice(
    0,
    size.rows - 2,
  );
  while (lines.length < size.rows - 2) lines.push([]);
  return [...lines, footerLine(detail)];
}

/** Returns the key hints, which fill the status line when there is no prompt or message. */
export function detailKeys(): Line {
  return line(KEYS, 'faint');
}

function headRows(rows: number): number {
  return rows >= MIN_TALL_ROWS ? 4 : 1;
}

function describe(node: NodeStatus): Line[] {
  const age = isDown(node) ? `last seen ${seconds(node.ageMs)} ago; ` : '';
  const stateTone: Tone = isOnline(node) ? 'idle' : 'alert';
  const used = (freeBytes: number): string => formatBytes(Math.max(0, node.memTotalBytes - freeBytes));
  return [
    [
      { text: printable(node.name), tone: 'title' },
      { text: `  node ${node.id}  ${printable(node.address)}  `, tone: 'plain' },
      { text: printable(node.state), tone: stateTone },
    ],
    [
      { text: `load ${node.load.toFixed(2)}`, tone: toneOf(node) },
      { text: `, ${node.guestLoad.toFixed(2)} from guests`, tone: 'guest' },
      {
        text: `; ${node.cpus} CPU${node.cpus === 1 ? '' : 's'} of speed ${node.speed.toFixed(2)}, ${node.usedCpus.toFixed(2)} busy`,
        tone: 'plain',
      },
    ],
    line(
      `memory ${used(node.memFreeBytes)} of ${formatBytes(node.memTotalBytes)}, ${used(node.memUnusedBytes)} with caches; guests ${node.guests}, remote ${node.remoteCount}${node.queuedJobs > 0 ? `, queued ${node.queuedJobs}` : ''}`,
    ),
    line(
      `${age}automatic migration ${node.balance ? 'on' : 'off'}; krg ${printable(node.version)}, boot ${printable(node.bootId.slice(0, 8))}`,
      'faint',
    ),
  ];
}

function seconds(ageMs: number): string {
  return `${(ageMs / 1000).toFixed(1)} s`;
}

function table(detail: Detail, names: NameResolver, size: Size): Line[] {
  const { processes } = detail;
  if (processes.length === 0)
    return [line(EMPTY[detail.source], detail.source === 'silent' ? 'alert' : 'faint')];
  const cursor = cursorOf(detail);
  const first = firstShown(detail.first, cursor, listCapacity(size), processes.length);
  const shown = processes.slice(first, first + listCapacity(size));
  const columns = size.columns >= MIN_WIDE_WIDTH ? WIDE_COLUMNS : NARROW_COLUMNS;
  const [header = '', ...rows] = layoutTable(
    columns,
    shown.map((process) => columns.map((column) => column.text(process, names))),
    { maxWidth: size.columns },
  );
  const position =
    processes.length > shown.length ? `  ${first + 1}-${first + shown.length} of ${processes.length}` : '';
  return [
    line(header + position, 'title'),
    ...rows.map((row, index) =>
      drawProcess(row, shown[index], detail, { isCursor: first + index === cursor, columns: size.columns }),
    ),
  ];
}

const EMPTY: Readonly<Record<Detail['source'], string>> = {
  asked: 'loading processes ...',
  answered: 'no processes',
  silent: 'cannot list processes: the node did not answer',
};

function drawProcess(
  row: string,
  process: Process | undefined,
  detail: Detail,
  { isCursor, columns }: { isCursor: boolean; columns: number },
): Line {
  if (isCursor) return line(row.padEnd(columns), 'cursor');
  return line(row, process !== undefined && process.home !== detail.nodeId ? 'guest' : 'plain');
}

// Returns the line below the list: a warning if the list is stale, otherwise the full reason why the selected
// process does not migrate. The table column may truncate that reason.
function footerLine(detail: Detail): Line {
  if (detail.source === 'silent' && detail.processes.length > 0)
    return line('the node did not answer; this list is stale', 'alert');
  const process = detail.processes[cursorOf(detail)];
  const reason = process === undefined ? '' : stayReason(process);
  return reason === '' ? [] : line(printable(`${process?.pid}: ${reason}`), 'faint');
}

/** Returns the PIDs of the processes that are visible on a screen of this size. */
export function pidsOnScreen(detail: Detail, size: Size): number[] {
  const { processes } = detail;
  const first = firstShown(detail.first, cursorOf(detail), listCapacity(size), processes.length);
  return processes.slice(first, first + listCapacity(size)).map(({ pid }) => pid);
}
