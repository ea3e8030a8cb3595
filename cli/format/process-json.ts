// Converts processes to the JSON objects of `krgps --json` and related commands. docs/reference/json.md
// documents the keys.
import type { Process__Output as Process } from '../../proto';
import type { NameResolver } from './name-resolver';
import { PROCESS_COLUMNS, type ProcessColumn } from './process-columns';

type Fields = (process: Process, names: NameResolver) => object;

/** The keys of each column that is not simply its sort value under its own name. */
const FIELDS: Readonly<Record<string, Fields>> = {
  node: ({ node }, names) => ({ node, nodeName: names.nodeName(node) }),
  home: ({ home }, names) => ({ home, homeName: names.nodeName(home) }),
  cantmove: ({ cantmove, noAutoReason }) => ({
    cantmove: cantmove || null,
    noAutoReason: noAutoReason || null,
  }),
  time: ({ cpuMs }) => ({ cpuMs }),
  args: ({ args }) => ({ args }),
  rss: ({ rssBytes }) => ({ rssBytes }),
  lock: ({ locked }) => ({ locked }),
  allow: ({ allow }) => ({ allow }),
  deny: ({ deny }) => ({ deny }),
  ckpt: ({ checkpointAgeMs }) => ({ checkpointAgeMs: checkpointAgeMs || null }),
  etime: ({ ageMs }) => ({ ageMs }),
  tty: ({ tty }) => ({ tty: tty || null }),
  tree: ({ treeRoot }) => ({ treeRoot: treeRoot || null }),
};

/** Returns the JSON object of a process, with the keys of `columns`. */
export function processJson(
  process: Process,
  names: NameResolver,
  columns: readonly ProcessColumn[] = PROCESS_COLUMNS,
): object {
  return Object.fromEntries(
    columns.flatMap((column) =>
      Object.entries(
        FIELDS[column.key]?.(process, names) ?? { [column.key]: column.sortValue(process, names) },
      ),
    ),
  );
}
