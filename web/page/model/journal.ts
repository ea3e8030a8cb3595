// Which entries of the journal are shown. Pure.
import type { EntryRow } from '../../wire';

export const TABS = ['All', 'Migrations', 'Refused', 'Nodes'] as const;
export type Tab = (typeof TABS)[number];

const KINDS: Readonly<Record<Exclude<Tab, 'All'>, readonly string[]>> = {
  Migrations: ['migration'],
  Refused: ['refused', 'error'],
  Nodes: ['node', 'note'],
};
/** Kinds that are not worth a line among all. */
const HIDDEN_KINDS = ['decision', 'launch', 'note'];
const MAX_SHOWN = 80;
const DEDUP_WINDOW_MS = 5_000;

/** The newest first. What several nodes write down of another within some seconds is said once. */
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

// Of a move that the scheduler has made its decision says more.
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

/** The scheduler's sentence begins with the comparison and ends with names that stand above already. */
export function reasonOf(reason: string, pid: number): string {
  return reason.replace(new RegExp(`: [^:]*\\b${pid} \\(.*$`), '');
}
