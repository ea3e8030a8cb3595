// What is believed of members that others can have say anything: of the agent of a user what it says of itself and of
// his tasks, of a host what runs there, and nothing of anybody else. Pure.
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

/** Characters of a process or an entry that who watches is told: some are kept of each, by the thousand. */
const MAX_ROW_LENGTH = 4000;

// whoever is said to be at a higher one would have to go there to object, and the wire has 32 bits
const MAX_INCARNATION = 1 << 20;

/**
 * Of the processes that a member has listed: all of a machine, else the tasks of its user whose home it is.
 * `asked`: the PIDs that it was asked about, none for all; who looks for one process must not be told another.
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

/** The journal of a member: it writes no other one's. */
export function filterLog(
  { id, owner, isUntrusted }: ClusterNode,
  entries: readonly LogEntry__Output[],
): readonly LogEntry__Output[] {
  return owner === undefined && isUntrusted !== true
    ? entries
    : entries.map((entry) => ({ ...entry, node: id }));
}

/** The last hour of a member, as it tells of itself. */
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

/** Of what a member tells who watches: what runs there or has its home there, and its own journal. Undefined: nonsense. */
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
 * Of the failure detector's message: what it says of its sender, and of who hears it (`self`), who may have
 * to object. Machines that are suspected doubt themselves, and take in nothing: not on his word.
 */
export function filterMembershipMessage(
  from: number,
  self: { readonly id: number; readonly epoch: number },
  message: MembershipMessage,
): MembershipMessage {
  const isAccepted = ({ nodeId, generation, bootEpoch }: MemberUpdate): boolean =>
    nodeId === from || (nodeId === self.id && bootEpoch <= self.epoch && generation <= MAX_INCARNATION);
  const filterUpdates = (updates: readonly MemberUpdate[]): MemberUpdate[] =>
    updates
      .filter(isAccepted)
      // to which it objects as well
      .map((update) =>
        update.nodeId === from || update.status === 'alive' ? update : { ...update, status: 'left' },
      );
  return message.kind === 'sync'
    ? { ...message, members: filterUpdates(message.members) }
    : { ...message, updates: filterUpdates(message.updates) };
}

/** Of loads: its own, for people to see. */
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
