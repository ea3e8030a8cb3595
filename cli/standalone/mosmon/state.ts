// Everything mosmon knows and shows, and how answers of the agent change it.
import type {
  LogEntry__Output as LogEntry,
  NodeStatus__Output as NodeStatus,
  Process__Output as Process,
} from '../../../proto';
import { appendEvents, type ClusterEvent } from './events';
import type { View } from './view';

/** A node that is shown with its processes in place of the bars. */
export interface Detail {
  readonly nodeId: number;
  readonly processes: readonly Process[];
  /** How its processes are known: they have been asked for, it answered, or not when it was asked last. */
  readonly source: 'asked' | 'answered' | 'silent';
  /** The process under the cursor; 0: the first. */
  readonly cursorPid: number;
  /** Where it was in the list when it was there last: where the cursor goes when it has ended. */
  readonly cursorIndex: number;
  /** How many processes are scrolled off. */
  readonly first: number;
}

/** A question on the last line: where shall this process go? */
export interface Prompt {
  readonly pid: number;
  readonly comm: string;
  /** What has been typed. */
  readonly text: string;
}

export interface State {
  readonly view: View;
  readonly nodes: readonly NodeStatus[];
  /** When the nodes were heard of last, on the monotonic clock, in milliseconds. */
  readonly lastUpdateMs: number;
  /** Why the agent gave no answer when it was asked last; empty: it did. */
  readonly agentError: string;
  /** In order of time, the newest last. */
  readonly events: readonly ClusterEvent[];
  readonly detail: Detail | undefined;
  readonly prompt: Prompt | undefined;
  /** What became of the last request; the next key takes it away. */
  readonly statusMessage: string;
}

/** Of the terminal. */
export interface Size {
  readonly rows: number;
  readonly columns: number;
}

/** What mosmon knows at first. */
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

/** The nodes answered. */
export function withNodes(state: State, nodes: readonly NodeStatus[], nowMs: number): State {
  return { ...state, nodes, lastUpdateMs: nowMs, agentError: '' };
}

/** The log has something new. */
export function withLogEntries(state: State, entries: readonly LogEntry[], nowMs: number): State {
  return { ...state, events: appendEvents(state.events, entries, nowMs) };
}

/**
 * The processes of a node, or undefined when it did not answer. They are for nobody when the user looks
 * elsewhere by now.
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

/** The state with this node in detail; it is the selected one then. */
export function withNodeDetail(state: State, nodeId: number): State {
  const detail: Detail = { nodeId, processes: [], source: 'asked', cursorPid: 0, cursorIndex: 0, first: 0 };
  return { ...state, view: { ...state.view, selected: nodeId }, detail };
}

/** Which process of a node the cursor is on: its place in the list; -1 when there is none. */
export function cursorOf({ processes, cursorPid, cursorIndex }: Detail): number {
  const index = processes.findIndex(({ pid }) => pid === cursorPid);
  return index >= 0 ? index : Math.min(cursorIndex, processes.length - 1);
}

const MIN_BUSY_LOAD = 0.05; // of a CPU

// Whoever computes comes first, then whoever used most: by load itself the list would never stand still under
// the cursor.
function sortProcesses(processes: readonly Process[]): Process[] {
  const rank = ({ load }: Process): number => (load >= MIN_BUSY_LOAD ? 0 : 1);
  return [...processes].sort((a, b) => rank(a) - rank(b) || b.cpuMs - a.cpuMs || a.pid - b.pid);
}
