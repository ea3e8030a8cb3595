// Pure filters for data received from members that an attacker may control. A rootless agent may report only
// on itself and its owner's tasks. An untrusted node may report only on itself and the processes that run
// there. The filters drop or overwrite claims about other nodes.
import type {
  ClusterChange__Output,
  GossipMessage__Output,
  LogEntry__Output,
  NodeLoadHistory__Output,
  HistoryReply__Output,
  Process__Output,
} from '../../../proto';
import { validateMessage } from '../../../proto/validate';
import { homeOf } from '../../../proto/pid';
import type { MembershipMessage, MemberUpdate } from '../swim/messages';
import type { ClusterNode } from './member-names';

/**
 * The maximum JSON length of a process row or log entry sent to watching clients. Thousands of rows are kept
 * in memory.
 */
const MAX_ROW_LENGTH = 4000;

// Rumors about this node with a higher SWIM incarnation are dropped. To refute a rumor, this node must exceed
// the rumor's incarnation, which has only 32 bits on the wire.
const MAX_INCARNATION = 1 << 20;

/**
 * Filters a member's process listing. Keeps everything from a trusted node, and only the processes that run
 * there from an untrusted node. From a rootless agent, keeps only the tasks whose home is that agent, and
 * attributes those tasks to the agent's owner.
 *
 * @param requestedPids the PIDs in the query, or empty for all; keeps a rootless agent from answering with a
 *   different process
 */
export function filterProcesses(
  { id, owner, isUntrusted }: ClusterNode,
  processes: readonly Process__Output[],
  requestedPids: readonly number[],
): readonly Process__Output[] {
  if (isUntrusted === true) return processes.filter(({ node }) => node === id);
  if (owner === undefined) return processes;
  return processes
    .filter(({ pid }) => homeOf(pid) === id && (requestedPids.length === 0 || requestedPids.includes(pid)))
    .map((task) => ({ ...task, home: id, uid: owner.uid }));
}

/**
 * Attributes all log entries from an untrusted node or rootless agent to that member, which therefore cannot
 * forge another node's entries.
 */
export function filterLog(
  { id, owner, isUntrusted }: ClusterNode,
  entries: readonly LogEntry__Output[],
): readonly LogEntry__Output[] {
  return owner === undefined && isUntrusted !== true
    ? entries
    : entries.map((entry) => ({ ...entry, node: id }));
}

/**
 * Filters a member's load history of the last hour down to the member's own data. Returns an empty list for
 * an invalid reply.
 */
export function filterHistory(
  { id, owner }: ClusterNode,
  history: HistoryReply__Output,
): NodeLoadHistory__Output[] {
  if (validateMessage('HistoryReply', history) !== undefined) return [];
  const isAccepted = ({ pid }: { readonly pid: number }): boolean =>
    owner === undefined || homeOf(pid) === id;
  return history.nodes.slice(0, 1).map((node) => ({
    ...node,
    node: id,
    spans: node.spans.filter(isAccepted).map((span) => ({ ...span, uid: owner?.uid ?? span.uid })),
  }));
}

/**
 * Filters an update from a member's `Watch` stream. Applies `filterProcesses` and `filterLog`, and also drops
 * oversized rows, processes that neither run on the member nor have their home there, and the migrations of
 * processes with another home. Returns undefined for an invalid message.
 */
export function filterChange(
  node: ClusterNode,
  change: ClusterChange__Output,
): ClusterChange__Output | undefined {
  if (validateMessage('ClusterChange', change) !== undefined) return undefined;
  const isHome = ({ pid }: { readonly pid: number }): boolean => homeOf(pid) === node.id;
  return {
    ...change,
    processes: filterProcesses(node, change.processes, []).filter(
      (process) => (process.node === node.id || isHome(process)) && isShort(process),
    ),
    entries: filterLog(node, change.entries).filter(isShort),
    migrations: change.migrations.filter(isHome),
  };
}

function isShort(row: object): boolean {
  return JSON.stringify(row).length <= MAX_ROW_LENGTH;
}

/**
 * Filters a SWIM message from an untrusted node or rootless agent. Keeps only the rumors about the sender,
 * and the rumors about this node (`self`), which this node may need to refute.
 *
 * A suspected node considers itself degraded and stops receiving work. The sender must not be able to cause
 * that state, so an accusation against this node is rewritten to the status `left`.
 */
export function filterMembershipMessage(
  from: number,
  self: { readonly id: number; readonly epoch: number },
  message: MembershipMessage,
): MembershipMessage {
  const isAccepted = ({ nodeId, incarnation, bootEpoch }: MemberUpdate): boolean =>
    nodeId === from || (nodeId === self.id && bootEpoch <= self.epoch && incarnation <= MAX_INCARNATION);
  const filterUpdates = (updates: readonly MemberUpdate[]): MemberUpdate[] =>
    updates
      .filter(isAccepted)
      // This node also refutes `left`, but without considering itself degraded.
      .map((update) =>
        update.nodeId === from || update.status === 'alive' ? update : { ...update, status: 'left' },
      );
  return message.kind === 'sync'
    ? { ...message, members: filterUpdates(message.members) }
    : { ...message, updates: filterUpdates(message.updates) };
}

/**
 * Drops the load reports and node facts (CPU count, speed, memory) that describe nodes other than the sender.
 * The sender's own data stays, so that monitoring tools can still display the sender's load.
 */
export function filterLoadReports(
  from: number,
  { facts, window }: Pick<GossipMessage__Output, 'facts' | 'window'>,
): Pick<GossipMessage__Output, 'facts' | 'window'> {
  const isFromSender = ({ node }: { readonly node: number }): boolean => node === from;
  return {
    facts: facts.filter(isFromSender),
    window: window === null ? null : { ...window, reports: window.reports.filter(isFromSender) },
  };
}
