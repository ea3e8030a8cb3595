// What the page and its server tell each other. Types alone.

/** A node. Memory in MiB. */
export interface NodeRow {
  readonly id: number;
  readonly name: string;
  readonly address: string;
  /** online, suspect, dead, left or unreachable */
  readonly state: string;
  /** Threads that want a CPU. */
  readonly load: number;
  readonly cpus: number;
  readonly speed: number;
  readonly memTotal: number;
  readonly memUsed: number;
  readonly isBalancing: boolean;
  /** open, blocked, draining, quiet or tasks */
  readonly admission: string;
  /** How long it has said nothing, of one that is not online. */
  readonly silentS: number;
  /** Processes that are not told one by one. */
  readonly idle: number;
}

/** A process that computes, is away from home or is moving. */
export interface ProcessRow {
  readonly pid: number;
  readonly ppid: number;
  readonly node: number;
  readonly home: number;
  /** CPUs that it would use if it had them. */
  readonly demand: number;
  readonly rssMib: number;
  readonly nmigs: number;
  readonly comm: string;
  readonly isLocked: boolean;
  readonly isMigrating: boolean;
}

export interface EntryRow {
  readonly timeMs: number;
  readonly node: number;
  readonly kind: string;
  readonly text: string;
  /** 0: about no process. */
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

/** What is new since the version that the page has seen. */
export interface FeedMessage {
  readonly version: number;
  /** What was told before is void. */
  readonly isSnapshot: boolean;
  readonly nowMs: number;
  /** Why the agent tells nothing; empty: it does. */
  readonly agentError: string;
  readonly nodes: readonly NodeRow[];
  readonly removedNodes: readonly number[];
  readonly processes: readonly ProcessRow[];
  readonly removedPids: readonly number[];
  readonly entries: readonly EntryRow[];
  /** Who looks. */
  readonly viewer?: ViewerRow;
}

export interface ViewerRow {
  readonly name: string;
  /** The node whose agent tells. */
  readonly node: number;
  /** Why he may not make a call of the agent, by its name. */
  readonly refused: Readonly<Record<string, string>>;
}

/** An answer, or why there is none, in a sentence of the agent's. */
export type Reply<T> = ({ readonly ok: true } & T) | { readonly ok: false; readonly message: string };

/** Why a process cannot go to a node; a node that is not named can have it. */
export interface DestinationsResponse {
  /** Why it can go nowhere; empty: see `reasons`. */
  readonly cantmove: string;
  readonly reasons: Readonly<Record<number, string>>;
}

export interface ProcessResponse {
  readonly process: ProcessRow & {
    readonly args: readonly string[];
    readonly ageMs: number;
    readonly cantmove: string;
    /** The file or stream that its output goes to; '': not known. */
    readonly output: string;
  };
  readonly why: readonly string[];
  readonly spans: readonly SpanRow[];
}

export interface ProcessesResponse {
  readonly processes: readonly ProcessRow[];
}

/** The load of each node, sample by sample. */
export interface LoadsResponse {
  readonly loads: readonly NodeLoads[];
}

/** What the journals say of the last hour. */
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

/** A process computed on a node for a while. */
export interface SpanRow {
  readonly pid: number;
  readonly node: number;
  readonly home: number;
  readonly comm: string;
  readonly startMs: number;
  /** 0: it still does. */
  readonly endMs: number;
  readonly demand: number;
  readonly rssMib: number;
}

export interface MigrateResponse {
  readonly node: number;
  readonly downtimeMs: number;
  readonly note: string;
}

/** What becomes of a node that is emptied, one for each event. */
export interface DrainProgress {
  readonly treeCount: number;
  /** 0: nothing new about a process. */
  readonly pid: number;
  readonly comm: string;
  /** The name of the node it runs on now; empty: it stays. */
  readonly target: string;
  readonly reason: string;
  /** Nothing was begun, or it broke off. */
  readonly refused: string;
}

/** With these a page proves whose it is, and its server that it is still the same. */
export interface Keys {
  readonly page: string;
  readonly server: string;
}

export const PAGE_KEY = 'krg-page';
export const SERVER_KEY = 'krg-server';
