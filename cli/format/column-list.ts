// Parses the `-o` and `--sort` options of krgps, which use the syntax of ps(1) to select the columns and the
// order of the processes.
import type { Process__Output as Process } from '../../proto';
import { ok, refuse, type Refused, type Result } from '../../proto/errors';
import type { NameResolver } from './name-resolver';
import { findColumn, PROCESS_COLUMNS, type ProcessColumn } from './process-columns';
import { psColumn } from './ps-columns';

export interface SortKey {
  readonly column: ProcessColumn;
  readonly descending: boolean;
}

export const DEFAULT_COLUMNS = 'pid,node,home,nmigs,cantmove,stat,time,args';

/**
 * Returns the columns named by all `-o` arguments, in order. Keys are separated by commas or whitespace.
 * `key=HEADER` renames one header; unlike in POSIX, the header ends at the next separator. `key=` leaves the
 * header empty.
 */
export function parseColumnList(lists: readonly string[]): Result<readonly ProcessColumn[]> {
  const columns: ProcessColumn[] = [];
  for (const item of lists.flatMap((list) => list.split(/[,\s]+/))) {
    const [key = '', ...header] = item.split('=');
    const column = findColumn(key) ?? psColumn(key);
    if (column === undefined) return unknownKey('column', key);
    columns.push(item.includes('=') ? { ...column, header: header.join('=') } : column);
  }
  return ok(columns);
}

/** Parses the `--sort` value, `[+|-]key,...`. The first key is the primary key, and `-` means descending. */
export function parseSortKeys(text: string): Result<readonly SortKey[]> {
  const keys: SortKey[] = [];
  for (const item of text.split(/[,\s]+/)) {
    const key = item.replace(/^[+-]/, '');
    const column = findColumn(key) ?? psColumn(key);
    if (column === undefined) return unknownKey('sort key', key);
    keys.push({ column, descending: item.startsWith('-') });
  }
  return ok(keys);
}

/** Returns the processes sorted by `keys`. Ties are broken by PID, so that the order is deterministic. */
export function sortProcesses(
  processes: readonly Process[],
  keys: readonly SortKey[],
  names: NameResolver,
): Process[] {
  return processes.toSorted((left, right) => {
    for (const { column, descending } of keys) {
      const order = compare(column.sortValue(left, names), column.sortValue(right, names));
      if (order !== 0) return descending ? -order : order;
    }
    return left.pid - right.pid;
  });
}

function compare(left: number | string, right: number | string): number {
  if (left === right) return 0;
  return left < right ? -1 : 1;
}

function unknownKey(kind: string, key: string): Refused {
  const validKeys = PROCESS_COLUMNS.map((column) => column.key).join(', ');
  return refuse('unknown-column', { usage: kind, key: JSON.stringify(key), validKeys });
}
