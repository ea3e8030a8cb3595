// The immutable state of mosmon, the terminal load monitor, and the functions that apply updates from the
// agent to that state.
import type {
  LogEntry__Output as LogEntry,
  NodeStatus__Output as NodeStatus,
  Process__Output as Process,
} from '../../../proto';
import { appendEvents, type ClusterEvent } from './events';
import type { View } from './view';

/** The state of the detail view, which shows one node and its processes in place of the bar chart. */
export interface Detail {
  readonly nodeId: number;
  readonly processes: readonly Process[];
  /**
   * The state of the process list: the first request is pending (`asked`), the node has replied (`answered`),
   * or the last request got no reply (`silent`).
   */
  readonly source: 'asked' | 'answered' | 'silent';
  /** The PID of the process under the cursor. 0 means the first process. */
  readonly cursorPid: number;
  /**
   * The last index to which the user moved the cursor. The cursor falls back to this index if the process
   * exits.
   */
  readonly cursorIndex: number;
  /** The number of processes scrolled off the top. */
  readonly first: number;
}

/** The prompt in the status line that asks for the target node of a migration. */
export interface Prompt {
  readonly pid: number;
  readonly comm: string;
  /** The text typed so far. */
  readonly text: string;
}

export interface State {
  readonly view: View;
  readonly nodes: readonly NodeStatus[];
  /** The time of the last node update, in milliseconds on the monotonic clock. */
  readonly lastUpdateMs: number;
  /** Why the subscription to the agent ended. The next node update resets the field to an empty string. */
  readonly agentError: string;
  /** Recent events, oldest first. */
  readonly events: readonly ClusterEvent[];
  readonly detail: Detail | undefined;
  readonly prompt: Prompt | undefined;
  /** The progress or outcome of the user's last migration request. The next key press clears the message. */
  readonly statusMessage: string;
}

/** The size of the terminal. */
export interface Size {
  readonly rows: number;
  readonly columns: number;
}

/** Returns the initial state. */
export function createState(view: View, nodes: readonly NodeStatus[], nowMs: number): State {
  return {
    view,
    nodes,
    lastUpdateMs: nowMs,
    agentError: '',
    events: [],
    detail: undefined,
    prompt: undefined,
    statusMessage: '',
  };
}

/** Applies a new node list and clears the agent error. */
export function withNodes(state: State, nodes: readonly NodeStatus[], nowMs: number): State {
  return { ...state, nodes, lastUpdateMs: nowMs, agentError: '' };
}

/** Adds new log entries to the event list. */
export function withLogEntries(state: State, entries: readonly LogEntry[], nowMs: number): State {
  return { ...state, events: appendEvents(state.events, entries, nowMs) };
}

/**
 * Applies a node's process list; undefined means that the node did not respond. The list is ignored if the
 * detail view no longer shows that node.
 */
export function withProcesses(
  state: State,
  nodeId: number,
  processes: readonly Process[] | undefined,
): State {
  const { detail } = state;
  if (detail?.nodeId !== nodeId) return state;
  if (processes === undefined) return { ...state, detail: { ...detail, source: 'silent' } };
  return { ...state, detail: { ...detail, source: 'answered', processes: sortProcesses(processes) } };
}

/** Opens the detail view of a node and selects the node. */
export function withNodeDetail(state: State, nodeId: number): State {
  const detail: Detail = { nodeId, processes: [], source: 'asked', cursorPid: 0, cursorIndex: 0, first: 0 };
  return { ...state, view: { ...state.view, selected: nodeId }, detail };
}

/** Returns the index of the process under the cursor, or -1 if the list is empty. */
export function cursorOf({ processes, cursorPid, cursorIndex }: Detail): number {
  const index = processes.findIndex(({ pid }) => pid === cursorPid);
  return index >= 0 ? index : Math.min(cursorIndex, processes.length - 1);
}

const MIN_BUSY_LOAD = 0.05; // fraction of one CPU

// Sorts busy processes first, and then by total CPU time. Sorting by the load value would constantly reorder
// the list under the cursor.
function sortProcesses(processes: readonly Process[]): Process[] {
  const rank = ({ load }: Process): number => (load >= MIN_BUSY_LOAD ? 0 : 1);
  return processes.toSorted((a, b) => rank(a) - rank(b) || b.cpuMs - a.cpuMs || a.pid - b.pid);
}
