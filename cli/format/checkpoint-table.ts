// Formats the output of the `checkpoint` command: the report of a new checkpoint, and the table of existing
// checkpoints.
import type { Checkpoint__Output as Checkpoint } from '../../proto';
import { formatBytes, printable } from './printable';
import { layoutTable, type TableColumn } from './table';
import { formatTimestamp } from './time';

const COLUMNS: readonly TableColumn[] = [
  { header: 'ID', align: 'right' },
  { header: 'VERSION', align: 'right' },
  { header: 'DATE', align: 'left' },
  { header: 'SIZE', align: 'right' },
  { header: 'COMMAND', align: 'left' },
];

/**
 * Describes a new checkpoint in the format of Kerrighed's `checkpoint` command. Scripts parse this format.
 */
export function checkpointText({ pid, version, timeMs, directory, node }: Checkpoint): string {
  return `Identifier: ${pid}\nVersion: ${version}\nDate: ${dateOf(timeMs)}\nDirectory: ${printable(directory)}\nNode: ${node}\n`;
}

/** Returns a table with one line per checkpoint. Lines are truncated to `maxWidth` columns, if given. */
export function checkpointLines(checkpoints: readonly Checkpoint[], maxWidth?: number): string[] {
  const rows = checkpoints.map(({ pid, version, timeMs, sizeBytes, command, incompatible }) => [
    String(pid),
    String(version),
    dateOf(timeMs),
    formatBytes(sizeBytes),
    incompatible ? `[incompatible] ${command}` : command,
  ]);
  return layoutTable(COLUMNS, rows, maxWidth === undefined ? {} : { maxWidth });
}

const dateOf = (timeMs: number): string => formatTimestamp(timeMs).slice(0, 19);
