// Compact wire encoding for gossiped load reports: rows of positional integers, half the size of protobuf
// messages with named fields. Rows go only to peers that set `acceptsRows` in their hello, the first message
// of a gossip stream.
//
// A row omits the epoch (the run number of the reporting agent). The receiver takes the epoch from the node
// facts (CPU count, speed, memory; see load-reports.ts) that arrived earlier on the same stream.
import type {
  GossipMessage__Output,
  LoadReport,
  LoadReport__Output,
  LoadWindow,
  LoadWindow__Output,
} from '../../../proto';
import { MAX_NODE_ID } from '../swim/config';

/**
 * The columns of a row. Peers read columns by position and treat a missing column as 0. Add new columns only
 * at the end, and only if 0 is a safe default.
 */
const COLUMNS = [
  'node',
  'seq',
  'ageMs',
  'upperCenti',
  'runnableCenti',
  'reservedCenti',
  'exportAgeDs',
  'memFreeMib',
  'guests',
  'remoteCount',
  'flags',
  'guestPercent',
  'usedPercent',
  'unusedPercent',
  'gpusInUse',
  'queuedJobs',
] as const satisfies readonly (keyof LoadReport)[];
const MAX_ROWS = 1024; // more than any peer sends

/**
 * Returns the window (a batch of load reports) with its reports packed as rows. A report whose epoch differs
 * from `epochOf` stays unpacked.
 *
 * @param epochOf returns the epoch of a node's facts as last sent to the peer, or undefined if no facts were
 *   sent
 */
export function packRows(
  { wantsReply, reports = [] }: LoadWindow,
  epochOf: (node: number) => number | undefined,
): LoadWindow {
  const matchesSentEpoch = ({ node, epoch }: LoadReport): boolean =>
    node !== undefined && epochOf(node) === epoch;
  // Omit the last columns while no job waits and no GPU is in use.
  const isUsed = (column: (typeof COLUMNS)[number]): boolean =>
    reports.some((report) => (report[column] ?? 0) > 0);
  const columns = COLUMNS.slice(0, isUsed('queuedJobs') ? undefined : isUsed('gpusInUse') ? -1 : -2);
  const rows = reports
    .filter(matchesSentEpoch)
    .flatMap((report) => columns.map((column) => report[column] ?? 0));
  return {
    wantsReply,
    reports: reports.filter((report) => !matchesSentEpoch(report)),
    rows,
    columns: columns.length,
  };
}

/**
 * Returns the message with its rows expanded to ordinary load reports.
 *
 * @param epochs the epochs of the facts received so far on this stream, by node ID; updated with the facts in
 *   this message
 */
export function unpackRows(
  message: GossipMessage__Output,
  epochs: Map<number, number>,
): GossipMessage__Output {
  const { facts, window } = message;
  for (const { node, epoch } of facts) if (node < MAX_NODE_ID) epochs.set(node, epoch);
  if (window === null || window.rows.length === 0) return message;
  return {
    ...message,
    window: { ...window, reports: [...window.reports, ...parseRows(window, epochs)], rows: [], columns: 0 },
  };
}

function parseRows(
  { rows, columns }: LoadWindow__Output,
  epochs: ReadonlyMap<number, number>,
): LoadReport__Output[] {
  const reports: LoadReport__Output[] = [];
  for (
    let offset = 0;
    columns > 0 && offset + columns <= rows.length && reports.length < MAX_ROWS;
    offset += columns
  ) {
    const fields = parseRow(rows.slice(offset, offset + columns));
    const epoch = epochs.get(fields.node);
    if (epoch !== undefined) reports.push({ epoch, ...fields });
  }
  return reports;
}

// The return type makes the compiler check that `COLUMNS` covers every field of a report.
function parseRow(row: readonly number[]): Omit<LoadReport__Output, 'epoch'> {
  const fields = {} as Record<(typeof COLUMNS)[number], number>;
  COLUMNS.forEach((column, index) => {
    fields[column] = row[index] ?? 0;
  });
  return fields;
}
