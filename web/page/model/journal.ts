// Selects the entries of the cluster's event log (the journal) that krgview's page shows in each tab.
import type { EntryRow } from '../../wire';

export const TABS = ['All', 'Migrations', 'Refused', 'Nodes'] as const;
export type Tab = (typeof TABS)[number];

const KINDS: Readonly<Record<Exclude<Tab, 'All'>, readonly string[]>> = {
  Migrations: ['migration'],
  Refused: ['refused', 'error'],
  Nodes: ['node', 'note'],
};
/** Entry kinds that are too minor for the "All" tab. */
const HIDDEN_KINDS = ['decision', 'launch', 'note'];
const MAX_SHOWN = 80;
const DEDUP_WINDOW_MS = 5_000;

/**
 * Returns the last MAX_SHOWN entries of a tab up to the time `untilMs`, newest first. Identical messages
 * within a few seconds appear once, because several nodes log the same event about another node.
 */
export function selectEntries(entries: readonly EntryRow[], tab: Tab, untilMs: number): EntryRow[] {
  const last = new Map<string, number>();
  return withDecisionReasons(entries)
    .filter(({ timeMs, kind }) => timeMs <= untilMs && belongsToTab(kind, tab))
    .filter(({ text, timeMs }) => {
      const before = last.get(text) ?? -Infinity;
      last.set(text, timeMs);
      return timeMs - before > DEDUP_WINDOW_MS;
    })
    .slice(-MAX_SHOWN)
    .reverse();
}

// Replaces the generic reason "balancing" of an automatic migration with the text of the scheduler's
// preceding decision about that process, which is more informative.
function withDecisionReasons(entries: readonly EntryRow[]): EntryRow[] {
  const decided = new Map<number, string>();
  return entries.map((entry) => {
    const { kind, pid, text, migration } = entry;
    if (kind === 'decision') decided.set(pid, text);
    const reason = migration?.reason === 'balancing' ? decided.get(pid) : undefined;
    return migration === undefined || reason === undefined
      ? entry
      : { ...entry, migration: { ...migration, reason } };
  });
}

function belongsToTab(kind: string, tab: Tab): boolean {
  return tab === 'All' ? !HIDDEN_KINDS.includes(kind) : KINDS[tab].includes(kind);
}

/**
 * Shortens the scheduler's explanation to the leading load comparison. The rest of the text names the process
 * and the nodes, which the log entry already shows.
 */
export function reasonOf(reason: string, pid: number): string {
  return reason.replace(new RegExp(`: [^:]*\\b${pid} \\(.*$`), '');
}
