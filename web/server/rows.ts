// Converts the protobuf messages of the agent (krgd) to the compact rows that the krgview server sends to the
// page (web/wire.ts).
import type {
  LogEntry__Output,
  NodeLoadHistory__Output,
  NodeStatus__Output,
  Process__Output,
  Viewer__Output,
} from '../../proto';
import type { EntryRow, NodeLoads, NodeRow, ProcessRow, SpanRow, ViewerRow } from '../wire';

const MIB = 2 ** 20;

/** Converts a node's status. `idle` is the number of its idle processes, which the feed (feed.ts) omits. */
export function nodeRow(node: NodeStatus__Output, idle: number): NodeRow {
  const { id, name, address, state, cpus, admission, memTotalBytes, memFreeBytes } = node;
  return {
    ...{ id, name, address, state, cpus, admission, idle },
    load: round(node.load, 20),
    speed: round(node.speed, 100),
    memTotal: Math.round(memTotalBytes / MIB),
    memUsed: Math.round((memTotalBytes - memFreeBytes) / MIB),
    queued: node.queuedJobs,
    isBalancing: node.balance,
    silentS: state === 'online' ? 0 : Math.round(node.ageMs / 1000),
  };
}

export function processRow(process: Process__Output, isMigrating = false): ProcessRow {
  const { pid, ppid, node, home, nmigs, comm, locked } = process;
  return {
    ...{ pid, ppid, node, home, nmigs, comm, isMigrating },
    demand: round(Math.max(process.demand, process.load), 100),
    rssMib: Math.round(process.rssBytes / MIB),
    isLocked: locked,
  };
}

export function entryRow({ timeMs, node, kind, text, pid, migration }: LogEntry__Output): EntryRow {
  if (migration === null) return { timeMs, node, kind, text, pid };
  const { comm, source, target, downtimeMs, reason } = migration;
  return {
    ...{ timeMs, node, kind, text, pid: migration.pid },
    migration: { comm, source, target, downtimeMs: Math.round(downtimeMs), reason },
  };
}

export function viewerRow({ name, node, refused }: Viewer__Output): ViewerRow {
  return { name, node, refused: Object.fromEntries(refused.map(({ call, message }) => [call, message])) };
}

export function loadsOf({ node, startMs, intervalMs, loadCenti }: NodeLoadHistory__Output): NodeLoads {
  return { node, startMs, intervalMs, load: loadCenti.map((centi) => round(centi / 100, 10)) };
}

export function spansOf({ node, spans }: NodeLoadHistory__Output): SpanRow[] {
  return spans.map(({ pid, comm, home, startMs, endMs, demandCenti, usedCenti, rssBytes }) => ({
    ...{ pid, node, home, comm, startMs, endMs },
    demand: Math.max(demandCenti, usedCenti) / 100,
    rssMib: Math.round(rssBytes / MIB),
  }));
}

function round(value: number, steps: number): number {
  return Math.round(value * steps) / steps;
}
