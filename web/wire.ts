// The JSON types and header names that krgview's page (web/page/) and server (web/server/) exchange. The
// fields `node`, `home`, `source` and `target` hold node IDs unless noted otherwise; `home` is the node where
// a process started. The feed is the stream of cluster updates that the page polls (web/server/feed.ts).

/** The status of a node. Memory is in MiB. */
export interface NodeRow {
  readonly id: number;
  readonly name: string;
  readonly address: string;
  /** One of: online, suspect (not responding), dead, left, unreachable. */
  readonly state: string;
  /** The average number of runnable threads. */
  readonly load: number;
  readonly cpus: number;
  readonly speed: number;
  readonly memTotal: number;
  readonly memUsed: number;
  readonly isBalancing: boolean;
  /**
   * Whether the node accepts processes from other nodes. One of: open, blocked, draining, quiet (does not
   * report its load), tasks (runs only the JavaScript tasks of one user).
   */
  readonly admission: string;
  /** Seconds since the node was last heard from; 0 for an online node. */
  readonly silentS: number;
  /** The number of idle processes, which the feed does not list individually. */
  readonly idle: number;
  /** The number of jobs that wait in the node's queue. */
  readonly queued: number;
}

/** A process. The feed lists only processes that are active, run on a remote node, or are migrating. */
export interface ProcessRow {
  readonly pid: number;
  readonly ppid: number;
  readonly node: number;
  readonly home: number;
  /** The number of CPUs that the process would use if enough CPUs were free. */
  readonly demand: number;
  readonly rssMib: number;
  readonly nmigs: number;
  readonly comm: string;
  readonly isLocked: boolean;
  readonly isMigrating: boolean;
}

/** An entry of the cluster's event log (the journal). */
export interface EntryRow {
  readonly timeMs: number;
  readonly node: number;
  readonly kind: string;
  readonly text: string;
  /** 0 if the entry is not about a process. */
  readonly pid: number;
  readonly migration?: MigrationRow;
}

export interface MigrationRow {
  readonly comm: string;
  readonly source: number;
  readonly target: number;
  readonly downtimeMs: number;
  readonly reason: string;
}

/** The changes since the last version that the page has seen. */
export interface FeedMessage {
  readonly version: number;
  /** True if the message replaces all earlier state. */
  readonly isSnapshot: boolean;
  readonly nowMs: number;
  /** The reason why the server gets no data from the agent (krgd); empty if the connection works. */
  readonly agentError: string;
  readonly nodes: readonly NodeRow[];
  readonly removedNodes: readonly number[];
  readonly processes: readonly ProcessRow[];
  readonly removedPids: readonly number[];
  readonly entries: readonly EntryRow[];
  /** The user who runs krgview. Sent only in snapshots. */
  readonly viewer?: ViewerRow;
}

export interface ViewerRow {
  readonly name: string;
  /** The node of the agent that krgview is connected to. */
  readonly node: number;
  /** The agent RPCs that this user may not call: the reason by RPC name. */
  readonly refused: Readonly<Record<string, string>>;
}

/** A successful result, or an error message for display. */
export type Reply<T> = ({ readonly ok: true } & T) | { readonly ok: false; readonly message: string };

/** The reasons why nodes would refuse a process, by node ID. Nodes without an objection are omitted. */
export interface DestinationsResponse {
  /** The reason why the process cannot migrate at all. If empty, `reasons` applies. */
  readonly cantmove: string;
  readonly reasons: Readonly<Record<number, string>>;
}

export interface ProcessResponse {
  readonly process: ProcessRow & {
    readonly args: readonly string[];
    readonly ageMs: number;
    readonly cantmove: string;
    /** The target of the link /proc/PID/fd/1 (standard output); '' if unknown. */
    readonly output: string;
  };
  readonly why: readonly string[];
  readonly spans: readonly SpanRow[];
}

export interface ProcessesResponse {
  readonly processes: readonly ProcessRow[];
}

/** The load history of each node, as samples at regular intervals. */
export interface LoadsResponse {
  readonly loads: readonly NodeLoads[];
}

/** The event log entries of the last hour, from all nodes. */
export interface JournalResponse {
  readonly entries: readonly EntryRow[];
}

export interface NodeLoads {
  readonly node: number;
  readonly startMs: number;
  readonly intervalMs: number;
  readonly load: readonly number[];
}

export interface SpansResponse {
  readonly spans: readonly SpanRow[];
}

/** A period during which a process was active on one node. */
export interface SpanRow {
  readonly pid: number;
  readonly node: number;
  readonly home: number;
  readonly comm: string;
  readonly startMs: number;
  /** 0 if the period has not ended. */
  readonly endMs: number;
  readonly demand: number;
  readonly rssMib: number;
}

export interface MigrateResponse {
  readonly node: number;
  readonly downtimeMs: number;
  readonly note: string;
}

/** One progress event of a drain, which migrates the automatically migratable processes off a node. */
export interface DrainProgress {
  readonly treeCount: number;
  /** 0 if the event is not about a process. */
  readonly pid: number;
  readonly comm: string;
  /** The name of the node to which the process migrated; empty if the process stays. */
  readonly target: string;
  readonly reason: string;
  /** The error message if the drain was refused or failed midway; otherwise empty. */
  readonly refused: string;
}

/**
 * The session keys. The page sends `page` in the PAGE_KEY header to authenticate itself. The server sends
 * `server` in the SERVER_KEY header to prove that no other program has taken over the port.
 */
export interface Keys {
  readonly page: string;
  readonly server: string;
}

export const PAGE_KEY = 'krg-page';
export const SERVER_KEY = 'krg-server';
