// Formats the output of `krgadm jobs`. A job is a process tree that krg checkpoints periodically and restarts
// after a node failure.
import type { Job__Output as Job } from '../../proto';
import type { NameResolver } from './name-resolver';
import { truncate, formatBytes } from './printable';
import { layoutTable, type TableColumn } from './table';
import { formatAge } from './time';

const COLUMNS: readonly TableColumn[] = [
  { header: 'PID', align: 'right' },
  { header: 'USER', align: 'left' },
  { header: 'NODE', align: 'left' },
  { header: 'CKPT', align: 'right' },
  { header: 'SIZE', align: 'right' },
  { header: 'NEXT', align: 'right' },
  { header: 'COMMAND', align: 'left', shrinks: true },
  { header: 'STATE', align: 'left' },
  { header: 'REASON', align: 'left' },
];

// The command is truncated to leave space for the state and the reason, which are more informative.
const COMMAND_WIDTH = 32;

/**
 * Returns a table with one line per job, sorted by PID. Lines are truncated to `maxWidth` columns, if given.
 */
export function jobLines(jobs: readonly Job[], names: NameResolver, maxWidth?: number): string[] {
  const rows = [...jobs]
    .sort((a, b) => a.pid - b.pid)
    .map(({ pid, uid, command, node, checkpointAgeMs, sizeBytes, nextCheckpointMs, state, reason }) => [
      String(pid),
      names.userName(uid),
      node === 0 ? '-' : names.nodeName(node),
      checkpointAgeMs === 0 ? '-' : formatAge(checkpointAgeMs),
      sizeBytes === 0 ? '-' : formatBytes(sizeBytes),
      formatAge(nextCheckpointMs),
      truncate(command, COMMAND_WIDTH),
      state,
      reason,
    ]);
  return layoutTable(COLUMNS, rows, maxWidth === undefined ? {} : { maxWidth });
}
