// Removes other users' processes from the agent's replies, for a user from whom the node's `hidepid` option hides
// them (agent/platform/linux/proc/hidepid.ts). The user is a local caller, or the owner of a rootless agent. The calls
// that act on a process need no filter, because they first refuse a user who may not signal the process.
import type { handleUnaryCall, ServerUnaryCall } from '@grpc/grpc-js';
import type { ClusterChange, LocalHandlers, PeerHandlers } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { callerNodeId } from '../../cluster/rpc/handlers';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { AgentContext } from '../../context';
import { seesOnlyOwnProcesses } from '../../platform/linux/proc/hidepid';
import type { Caller } from '../../platform/native/peer-credentials';
import type { ClusterRequests } from '../processes/cluster-requests';

type Queries = Pick<
  LocalHandlers,
  'ListProcesses' | 'Jobs' | 'Log' | 'History' | 'FinishedJobs' | 'Why' | 'Watch'
>;
type Call = Pick<ServerUnaryCall<unknown, unknown>, 'getAuthContext'>;

function ownRows<Row extends { readonly uid?: number }>(uid: number, rows: readonly Row[] = []): Row[] {
  return rows.filter((row) => row.uid === uid);
}

// The text of a log entry can name files. Entries about nodes name none.
function ownEntries(uid: number, entries: ClusterChange['entries'] = []): typeof entries {
  return entries.filter((entry) => entry.kind === 'node' || entry.uid === uid);
}

/**
 * Wraps the queries of the Local or the Peer service. Replies are copied, because concurrent callers can share one.
 *
 * @param readerOf returns the user who reads the reply, or undefined for a root agent, which filters for its users
 */
export function hideOtherUsers<Handlers extends Queries>(
  handlers: Handlers,
  readerOf: (call: Call) => Pick<Caller, 'uid' | 'pid'> | undefined,
  requests: Pick<ClusterRequests, 'clusterProcesses'>,
): Handlers {
  const restrictedUid = (call: Call): number | undefined => {
    const reader = readerOf(call);
    return reader !== undefined && seesOnlyOwnProcesses(reader) ? reader.uid : undefined;
  };
  const filtered =
    <Request, Reply>(
      handle: handleUnaryCall<Request, Reply>,
      filter: (reply: Reply, uid: number) => Reply,
    ): handleUnaryCall<Request, Reply> =>
    (call, respond) => {
      const uid = restrictedUid(call);
      if (uid === undefined) return handle(call, respond);
      handle(call, (error, reply) => respond(error, reply && filter(reply, uid)));
    };
  const queries: Queries = {
    ListProcesses: filtered(handlers.ListProcesses, (list, uid) => ({
      ...list,
      processes: ownRows(uid, list.processes),
    })),
    Jobs: filtered(handlers.Jobs, (list, uid) => ({ ...list, jobs: ownRows(uid, list.jobs) })),
    Log: filtered(handlers.Log, (log, uid) => ({ ...log, entries: ownEntries(uid, log.entries) })),
    History: filtered(handlers.History, ({ nodes = [] }, uid) => ({
      nodes: nodes.map((node) => ({ ...node, spans: ownRows(uid, node.spans) })),
    })),
    FinishedJobs: narrowFinishedJobs(handlers.FinishedJobs, restrictedUid),
    Why: guardWhy(handlers.Why, restrictedUid, requests),
    Watch: filterWatch(handlers.Watch, restrictedUid),
  };
  return { ...handlers, ...queries };
}

/** Wraps the Peer service, because the owner of a rootless agent reads whatever that agent receives. */
export function hideFromRootless(
  handlers: PeerHandlers,
  { agent, requests }: { readonly agent: Pick<AgentContext, 'peers'>; readonly requests: ClusterRequests },
): PeerHandlers {
  const ownerOf = (call: Call): Pick<Caller, 'uid' | 'pid'> | undefined => {
    const node = callerNodeId(call);
    const owner = agent.peers.members.find(({ id }) => id === node)?.owner;
    return owner && { uid: owner.uid, pid: 0 };
  };
  return hideOtherUsers(handlers, ownerOf, requests);
}

/** Returns the UID whose processes alone the caller may see, or undefined if the caller may see all. */
type RestrictedUid = (call: Call) => number | undefined;

// Narrows the request instead of the reply, so that every page is full.
function narrowFinishedJobs(
  handle: Queries['FinishedJobs'],
  restrictedUid: RestrictedUid,
): Queries['FinishedJobs'] {
  return (call, respond) => {
    const uid = restrictedUid(call);
    if (uid === undefined) return handle(call, respond);
    const { uids } = call.request;
    if (uids.length > 0 && !uids.includes(uid)) return respond(null, {});
    call.request.uids = [uid];
    handle(call, respond);
  };
}

function guardWhy(
  handle: Queries['Why'],
  restrictedUid: RestrictedUid,
  requests: Pick<ClusterRequests, 'clusterProcesses'>,
): Queries['Why'] {
  return (call, respond) => {
    const uid = restrictedUid(call);
    if (uid === undefined) return handle(call, respond);
    const { pid } = call.request;
    requests
      .clusterProcesses({ pids: [pid], withReasons: false, node: 0, withRelatives: false })
      .then(({ processes = [] }) =>
        processes.length > 0 && processes.every((process) => process.uid === uid)
          ? handle(call, respond)
          : respond(null, { refusal: toRefusalMessage(refusal('process-hidden', { pid })) }),
      )
      .catch((error: Error) => respond(error));
  };
}

// Decides for each update, because a stream can outlast a remount of /proc.
function filterWatch(handle: Queries['Watch'], restrictedUid: RestrictedUid): Queries['Watch'] {
  return (stream) => {
    const write = stream.write.bind(stream) as (change: ClusterChange, done?: unknown) => boolean;
    stream.write = (change: ClusterChange, done?: unknown): boolean => {
      const uid = restrictedUid(stream);
      if (uid === undefined) return write(change, done);
      const { processes, entries } = change;
      return write(
        { ...change, processes: ownRows(uid, processes), entries: ownEntries(uid, entries) },
        done,
      );
    };
    handle(stream);
  };
}
