// Filters the messages of a rootless agent, whose owner is an ordinary user and can make the agent say anything. Such an
// agent may report only on itself and on its owner's tasks. A forged row could otherwise make root's `krgpkill` signal
// any process of the cluster. Pure functions; `Peers.call` applies `filterReply`.
import type {
  ClusterChange__Output,
  GossipMessage__Output,
  LogEntry__Output,
  Process__Output,
} from '../../../proto';
import { homeOf } from '../../../proto/pid';
import type { MembershipMessage, MemberUpdate } from '../swim/messages';
import type { Owner } from './member-names';
import type { PeerCallName, PeerReply, PeerRequest } from './peer-client';

interface RootlessAgent {
  readonly id: number;
  readonly name: string;
  readonly owner: Owner;
}

type ReplyFilter<Name extends PeerCallName> = (
  reply: PeerReply<Name>,
  sender: RootlessAgent,
  request: PeerRequest<Name>,
) => PeerReply<Name>;

// Rumors about this node with a higher SWIM incarnation are dropped. To refute a rumor, this node must exceed
// the rumor's incarnation, which has only 32 bits on the wire.
const MAX_INCARNATION = 1 << 20;

// The calls whose replies can speak of other nodes or of other users.
const REPLY_FILTERS: { readonly [Name in PeerCallName]?: ReplyFilter<Name> } = {
  ListProcesses: ({ processes }, sender, { pids = [], withRelatives }) => {
    const requested = new Set(pids);
    const rows = processes.filter(({ pid }) => requested.size === 0 || withRelatives || requested.has(pid));
    return { processes: filterProcesses(sender, rows), unreachable: [] };
  },
  ResolveThreads: ({ pids }, { id }) => ({ pids: pids.map((pid) => (homeOf(pid) === id ? pid : 0)) }),
  History: ({ nodes }, { id, owner: { uid } }) => ({
    nodes: nodes.slice(0, 1).map((node) => ({
      ...node,
      node: id,
      spans: node.spans.flatMap((span) => (homeOf(span.pid) === id ? { ...span, home: id, uid } : [])),
    })),
  }),
  Log: ({ entries }, { id }) => ({ entries: filterLog(id, entries), unreachable: [] }),
  FinishedJobs: () => ({ jobs: [], hasMore: false, refusal: null }),
  Jobs: () => ({ jobs: [], unreachable: [] }),
  Scheduler: (reply, { id, name }) => ({
    ...reply,
    nodes: reply.nodes.slice(0, 1).map((node) => ({ ...node, id, name })),
    unreachable: [],
  }),
  Reserve: (reply, { id }) => ({ ...reply, updates: reply.updates.filter(({ node }) => node === id) }),
  Inventory: (reply, { id }) => ({ ...reply, node: id, users: [] }),
};

/** Filters the reply of a rootless agent to a unary call. */
export function filterReply<Name extends PeerCallName>(
  name: Name,
  reply: PeerReply<Name>,
  sender: RootlessAgent,
  request: PeerRequest<Name>,
): PeerReply<Name> {
  return REPLY_FILTERS[name]?.(reply, sender, request) ?? reply;
}

/** Filters an update from the `Watch` stream of a rootless agent. */
export function filterChange(sender: RootlessAgent, change: ClusterChange__Output): ClusterChange__Output {
  return {
    ...change,
    processes: filterProcesses(sender, change.processes),
    entries: filterLog(sender.id, change.entries),
    migrations: change.migrations.filter(({ pid }) => homeOf(pid) === sender.id),
  };
}

// A tree root on another node would make the row count as a process of that node, and so block its reboot.
function filterProcesses({ id, owner }: RootlessAgent, rows: readonly Process__Output[]): Process__Output[] {
  return rows
    .filter(({ pid }) => homeOf(pid) === id)
    .map((row) => ({
      ...row,
      home: id,
      uid: owner.uid,
      treeRoot: homeOf(row.treeRoot) === id ? row.treeRoot : 0,
    }));
}

// Attributes all entries to the sender. Only a process's home node records the process's migrations.
function filterLog(sender: number, entries: readonly LogEntry__Output[]): LogEntry__Output[] {
  return entries.map((entry) => ({
    ...entry,
    node: sender,
    migration: homeOf(entry.migration?.pid ?? 0) === sender ? entry.migration : null,
  }));
}

/**
 * Filters a SWIM message from the rootless agent `from`. Keeps only the rumors about the sender, and the rumors about
 * this node (`self`), which this node may need to refute. An ack counts only for the sender itself, and the sender
 * counts as the origin of every rumor. The sender therefore cannot have another node declared dead.
 *
 * A suspected node considers itself degraded and stops receiving work. An accusation against this node is therefore
 * rewritten to the status `left`, which this node refutes without considering itself degraded.
 */
export function filterMembershipMessage(
  from: number,
  self: { readonly id: number; readonly epoch: number },
  message: MembershipMessage,
): MembershipMessage {
  const isAccepted = ({ nodeId, incarnation, bootEpoch }: MemberUpdate): boolean =>
    nodeId === from || (nodeId === self.id && bootEpoch <= self.epoch && incarnation <= MAX_INCARNATION);
  const filterUpdates = (updates: readonly MemberUpdate[]): MemberUpdate[] =>
    updates.filter(isAccepted).map((update) => ({
      ...update,
      by: from,
      status: update.nodeId === from || update.status === 'alive' ? update.status : 'left',
    }));
  if (message.kind === 'ack')
    return { ...message, onlyTarget: from, updates: filterUpdates(message.updates) };
  return message.kind === 'sync'
    ? { ...message, members: filterUpdates(message.members) }
    : { ...message, updates: filterUpdates(message.updates) };
}

/** Drops the load reports and node facts (CPU count, speed, memory) that describe nodes other than the sender. */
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
