// What `krgadm jobs` says of programs that are saved while they run.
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

const COMMAND_WIDTH = 32; // what follows says more

/** One line a job, in order of PID, cut at `maxWidth` columns if there is one. */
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
