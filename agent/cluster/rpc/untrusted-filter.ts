// Pure filters for valid messages from members that an attacker may control. A rootless agent may report only
// on itself and its owner's tasks. An untrusted node may report only on itself, its own processes, and the
// guests that their home nodes have confirmed (process-claims.ts). The filters drop or overwrite all other
// claims. `Peers.call` applies `filterReply` to every unary call.
import type {
  ClusterChange__Output,
  GossipMessage__Output,
  HistorySpan__Output,
  LogEntry__Output,
  Process__Output,
} from '../../../proto';
import { NumberSet } from '../../../proto/number-set';
import { homeOf } from '../../../proto/pid';
import type { MembershipMessage, MemberUpdate } from '../swim/messages';
import { isTrustedKind, type ClusterNode } from './member-names';
import type { PeerCallName, PeerReply, PeerRequest } from './peer-client';
import type { ConfirmedGuests } from './process-claims';

/**
 * The maximum JSON length of a process row or log entry sent to watching clients. Thousands of rows are kept
 * in memory.
 */
const MAX_ROW_LENGTH = 4000;

// Rumors about this node with a higher SWIM incarnation are dropped. To refute a rumor, this node must exceed
// the rumor's incarnation, which has only 32 bits on the wire.
const MAX_INCARNATION = 1 << 20;

interface ReplyContext<Name extends PeerCallName> {
  readonly sender: ClusterNode;
  readonly request: PeerRequest<Name>;
  readonly guests: ConfirmedGuests;
}

interface ReplyFilter<Name extends PeerCallName> {
  /** Returns the PIDs that the reply claims to run on the sender. `guests` has the confirmed PIDs. */
  readonly claimedPids?: (reply: PeerReply<Name>) => readonly number[];
  readonly apply: (reply: PeerReply<Name>, context: ReplyContext<Name>) => PeerReply<Name>;
}

const pidsOf = (rows: readonly { readonly pid: number }[]): number[] => rows.map(({ pid }) => pid);

// The calls whose replies can speak of other nodes or their processes. The rows in a `ProcView` reply are
// deltas, which agent/api/procfs/cluster-view.ts filters after merging them.
const REPLY_FILTERS: { readonly [Name in PeerCallName]?: ReplyFilter<Name> } = {
  ListProcesses: {
    claimedPids: ({ processes }) => pidsOf(processes),
    apply: ({ processes }, { sender, request: { pids = [], withRelatives }, guests }) => {
      const requested = new NumberSet(pids);
      const isRequested = ({ pid }: Process__Output): boolean =>
        requested.size === 0 || withRelatives === true || requested.has(pid);
      return { processes: filterProcesses(sender, processes.filter(isRequested), guests), unreachable: [] };
    },
  },
  ResolveThreads: {
    claimedPids: ({ pids }) => pids,
    apply: ({ pids }, { sender, request: { tids = [] }, guests }) => ({
      pids: tids.map((_tid, index) => {
        const pid = pids[index] ?? 0;
        return homeOf(pid) === sender.id || guests.has(pid) ? pid : 0;
      }),
    }),
  },
  History: {
    claimedPids: ({ nodes }) => pidsOf(nodes[0]?.spans ?? []),
    apply: ({ nodes }, { sender, guests }) => ({
      nodes: nodes
        .slice(0, 1)
        .map((node) => ({ ...node, node: sender.id, spans: filterSpans(sender, node.spans, guests) })),
    }),
  },
  Log: { apply: ({ entries }, { sender }) => ({ entries: filterLog(sender, entries), unreachable: [] }) },
  // The sender could attribute any job to any user.
  FinishedJobs: { apply: () => ({ jobs: [], hasMore: false, refusal: null }) },
  Jobs: {
    apply: ({ jobs }, { sender: { id } }) => ({
      jobs: jobs
        .filter(({ pid }) => homeOf(pid) === id)
        .map((job) => ({
          ...job,
          node: job.node === 0 ? 0 : id,
          treePids: job.treePids.filter((pid) => homeOf(pid) === id),
        })),
      unreachable: [],
    }),
  },
  Scheduler: {
    apply: (reply, { sender: { id, name } }) => ({
      ...reply,
      nodes: reply.nodes.slice(0, 1).map((node) => ({ ...node, id, name })),
      unreachable: [],
    }),
  },
  Reserve: {
    apply: (reply, { sender }) => ({
      ...reply,
      updates: reply.updates.filter(({ node }) => node === sender.id),
    }),
  },
  // An attacker may have forged the sender's account list.
  Inventory: { apply: (reply, { sender }) => ({ ...reply, node: sender.id, users: [] }) },
};

/** Returns the PIDs that a reply claims to run on its sender, which their home nodes must confirm. */
export function claimedPids<Name extends PeerCallName>(
  name: Name,
  reply: PeerReply<Name>,
): readonly number[] {
  return REPLY_FILTERS[name]?.claimedPids?.(reply) ?? [];
}

/** Filters the reply of an untrusted node or rootless agent to a unary call. */
export function filterReply<Name extends PeerCallName>(
  name: Name,
  reply: PeerReply<Name>,
  context: ReplyContext<Name>,
): PeerReply<Name> {
  return REPLY_FILTERS[name]?.apply(reply, context) ?? reply;
}

// A rootless agent's tasks belong to its owner, and may run anywhere. An untrusted node's rows count only for
// that node, and a guest's owner and tree are those that the guest's home node states.
function filterProcesses(
  { id, owner }: ClusterNode,
  processes: readonly Process__Output[],
  guests: ConfirmedGuests,
): Process__Output[] {
  return processes.flatMap((row) => {
    const home = homeOf(row.pid) ?? 0;
    // A root on another node would make the row count as a process of that node, and so block its reboot.
    const own = { ...row, home, treeRoot: homeOf(row.treeRoot) === id ? row.treeRoot : 0 };
    if (owner !== undefined) return home === id ? [{ ...own, uid: owner.uid }] : [];
    if (row.node !== id) return [];
    if (home === id) return [own];
    const guest = guests.get(row.pid);
    return guest === undefined
      ? []
      : [{ ...row, home, uid: guest.uid, treeRoot: guest.treeRoot, nmigs: guest.nmigs, isKrg: false }];
  });
}

// A home node keeps no record of where its processes ran earlier, so the spans of former guests are dropped.
function filterSpans(
  { id, owner }: ClusterNode,
  spans: readonly HistorySpan__Output[],
  guests: ConfirmedGuests,
): HistorySpan__Output[] {
  return spans.flatMap((span) => {
    const home = homeOf(span.pid) ?? 0;
    const uid = home === id ? (owner?.uid ?? span.uid) : guests.get(span.pid)?.uid;
    return uid === undefined ? [] : [{ ...span, home, uid }];
  });
}

// Attributes all entries to the sender. Only a process's home node records the process's migrations.
function filterLog({ id }: ClusterNode, entries: readonly LogEntry__Output[]): LogEntry__Output[] {
  return entries.map((entry) => ({
    ...entry,
    node: id,
    migration: homeOf(entry.migration?.pid ?? 0) === id ? entry.migration : null,
  }));
}

/**
 * Filters an update from any member's `Watch` stream. Drops oversized rows, processes that neither run on the
 * member nor have their home there, and the migrations of processes with another home. The processes and log
 * entries of an untrusted node or rootless agent are also filtered like those in its replies.
 */
export function filterChange(
  node: ClusterNode,
  change: ClusterChange__Output,
  guests: ConfirmedGuests,
): ClusterChange__Output {
  const isHome = ({ pid }: { readonly pid: number }): boolean => homeOf(pid) === node.id;
  const [processes, entries] = isTrustedKind(node)
    ? [change.processes, change.entries]
    : [filterProcesses(node, change.processes, guests), filterLog(node, change.entries)];
  const rows = processes.filter((row) => (row.node === node.id || isHome(row)) && isShort(row));
  return {
    ...change,
    processes: isTrustedKind(node) ? rows : rows.map(withShortLists),
    entries: entries.filter(isShort),
    migrations: change.migrations.filter(isHome),
  };
}

// A list's element takes far more memory than its JSON. No agent sends arguments in a watch update.
function withShortLists(row: Process__Output): Process__Output {
  return { ...row, args: [], allow: [...new Set(row.allow)], deny: [...new Set(row.deny)] };
}

function isShort(row: object): boolean {
  return JSON.stringify(row).length <= MAX_ROW_LENGTH;
}

/**
 * Filters a SWIM message from an untrusted node or rootless agent. Keeps only the rumors about the sender,
 * and the rumors about this node (`self`), which this node may need to refute. An ack counts only for the
 * sender itself. Only the last rumor about each of the two nodes is kept, and the sender counts as its origin,
 * so that one message causes at most two status changes and confirms no suspicion in another node's name.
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
    [...new Map(updates.filter(isAccepted).map((update) => [update.nodeId, update])).values()]
      .map((update) => ({ ...update, by: from }))
      // This node also refutes `left`, but without considering itself degraded.
      .map((update) =>
        update.nodeId === from || update.status === 'alive' ? update : { ...update, status: 'left' },
      );
  if (message.kind === 'ack')
    return { ...message, onlyTarget: from, updates: filterUpdates(message.updates) };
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
