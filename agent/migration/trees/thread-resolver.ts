// Resolves IDs that are unknown to the node that assigned them. Such an ID can belong to a thread, or to a
// process or leaderless process group that a migrated tree created and then took to another node. Only the
// node that runs the owner knows the ID, so all nodes are queried.
import { isClusterPid, parseAlias, type ThreadsReply, type ThreadsRequest } from '../../../proto';
import { ok, type Result } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { clusterVisiblePid } from './process-relations';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { readGuestGroup, readThreadGroup } from '../../platform/linux/proc/proc';

const RPC_TIMEOUT_MS = 4000; // below the deadlines of the command-line client
const SHORT_RPC_TIMEOUT_MS = 1000; // for a dead node, which must not hold up every search

/** A process, and the node that runs the process. */
export interface ThreadOwner {
  readonly pid: number;
  readonly node: number;
}

/** Finds the process that owns a thread ID, on this node or anywhere in the cluster. */
export class ThreadResolver {
  constructor(
    private readonly agent: Pick<
      AgentContext,
      'cgroups' | 'gossip' | 'guestNamespace' | 'guests' | 'peers' | 'table'
    >,
  ) {}

  /**
   * Resolves each ID on this node. A thread ID yields the PID of its process. The ID of a guest process or of
   * a guest's process group yields itself. Any other ID, including the PID of a local process, yields 0.
   */
  async resolveLocally({ tids = [] }: ThreadsRequest): Promise<ThreadsReply> {
    const { table } = this.agent;
    table.refreshChanged();
    const guests = table.all().filter(({ kind }) => kind === 'guest');
    const groups = new Set(guests.map(({ outerPid }) => readGuestGroup(outerPid)?.inner));
    const groupOf = (tid: number): number => (isClusterPid(tid) && groups.has(tid) ? tid : 0);
    const pids: number[] = [];
    const timeSlice = new TimeSlice();
    for (const tid of tids) {
      pids.push(this.processOf(tid) || groupOf(tid));
      await timeSlice.yieldIfExpired();
    }
    return { pids };
  }

  /**
   * Resolves each ID on all nodes, as resolveLocally() does. A process or group with the ID takes precedence over a thread with the ID.
   *
   * @returns for each ID its owner, or undefined if the ID is unknown. If a living node has not answered,
   *   the owner may run there, so the result for an ID that was not found is that node's error.
   */
  async resolveInCluster(tids: readonly number[]): Promise<readonly Result<ThreadOwner | undefined>[]> {
    const { peers, gossip } = this.agent;
    const request = { tids: [...tids] };
    // Read at the same time as the other nodes, so that a migrating process is seen on at least one node.
    const local = this.resolveLocally(request);
    let notFound: Result<undefined> = ok(undefined);
    const remote = Promise.all(
      peers.otherNodes.map(async ({ id }) => {
        const isNeeded = gossip.failureDetector.isReachable(id);
        const answer = await peers.call(
          id,
          'ResolveThreads',
          request,
          isNeeded ? RPC_TIMEOUT_MS : SHORT_RPC_TIMEOUT_MS,
        );
        if (!answer.ok && isNeeded) notFound = answer;
        return { node: id, pids: answer.ok ? answer.value.pids : [] };
      }),
    );
    const [{ pids: localPids = [] }, peerReplies] = await Promise.all([local, remote]);
    const replies = [{ node: peers.self.id, pids: localPids }, ...peerReplies];
    return tids.map((tid, index) => {
      const rankOf = ({ pid }: ThreadOwner): number => Number(pid === tid);
      const [owner] = replies
        .map(({ node, pids }) => ({ node, pid: pids[index] ?? 0 }))
        .filter(({ pid }) => pid > 0)
        .sort((left, right) => rankOf(right) - rankOf(left));
      return owner === undefined ? notFound : ok(owner);
    });
  }

  private processOf(tid: number): number {
    const aliased = parseAlias(tid);
    if (aliased !== undefined)
      return aliased.node === this.agent.peers.self.id ? this.localProcessOf(aliased.pid) : 0;
    return isClusterPid(tid) ? this.localProcessOf(tid) || this.guestProcessOf(tid) : 0;
  }

  private localProcessOf(tid: number): number {
    const process = this.agent.table.byOuterPid(readThreadGroup('self', tid) ?? 0);
    return process?.kind === 'local' && process.outerPid !== tid ? clusterVisiblePid(this.agent, process) : 0;
  }

  private guestProcessOf(tid: number): number {
    const { guestNamespace, table } = this.agent;
    const pid = guestNamespace.initPid > 0 ? (readThreadGroup(guestNamespace.initPid, tid) ?? 0) : 0;
    return table.byPid(pid)?.kind === 'guest' ? pid : 0;
  }
}
