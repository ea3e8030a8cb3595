// Load reports as rows of figures, half the bytes of named figures, for peers that read them. A row has no
// epoch: it is that of the facts told on the same stream.
import type {
  GossipMessage__Output,
  LoadReport,
  LoadReport__Output,
  LoadWindow,
  LoadWindow__Output,
} from '../../../proto';
import { MAX_NODE_ID } from '../swim/config';

/**
 * What a row holds. Others read it by position: add at the end only, and nothing that must not be 0 where it
 * is missing.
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
] as const satisfies readonly (keyof LoadReport)[];
const MAX_ROWS = 1024; // more than any peer sends

/**
 * A window with its reports as rows. `epochOf`: that of the facts about a node which the peer was told, if
 * any; a report of another life of a node stays as it is.
 */
export function packRows(
  { wantsReply, reports = [] }: LoadWindow,
  epochOf: (node: number) => number | undefined,
): LoadWindow {
  const matchesSentEpoch = ({ node, epoch }: LoadReport): boolean =>
    node !== undefined && epochOf(node) === epoch;
  const rows = reports
    .filter(matchesSentEpoch)
    .flatMap((report) => COLUMNS.map((column) => report[column] ?? 0));
  return {
    wantsReply,
    reports: reports.filter((report) => !matchesSentEpoch(report)),
    rows,
    columns: COLUMNS.length,
  };
}

/**
 * A message with all its reports one by one. `epochs`: of the facts heard on its stream so far, by node, to
 * which those in the message are added.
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

// That nothing of a report is missing among the columns is what the type of the result says.
function parseRow(row: readonly number[]): Omit<LoadReport__Output, 'epoch'> {
  const fields = {} as Record<(typeof COLUMNS)[number], number>;
  COLUMNS.forEach((column, index) => {
    fields[column] = row[index] ?? 0;
  });
  return fields;
}
