// Who has a number that the node which gave it out does not know any more: a thread, or what was born in a guest there and
// went on with that, such as a group without its leader. Only the node where it runs knows, so all are asked.
import { isClusterPid, parseAlias, type ThreadsReply, type ThreadsRequest } from '../../../proto';
import type { AgentContext } from '../../context';
import { clusterVisiblePid } from './process-relations';
import { readInnerGroup, readThreadGroup } from '../../platform/linux/proc/proc';

const RPC_TIMEOUT_MS = 1000;

/** A process, and the node where it runs. */
export interface ThreadOwner {
  readonly pid: number;
  readonly node: number;
}

export class ThreadResolver {
  constructor(private readonly agent: Pick<AgentContext, 'table' | 'peers' | 'guestNamespace'>) {}

  /** The processes of this node that these are threads of, or guests or their groups here; 0 where there is none. */
  resolveLocally({ tids = [] }: ThreadsRequest): ThreadsReply {
    const { table } = this.agent;
    table.refreshChanged();
    const guests = table.all().filter(({ kind }) => kind === 'guest');
    const groups = new Set(guests.map(({ outerPid }) => readInnerGroup(outerPid)));
    const groupOf = (tid: number): number => (isClusterPid(tid) && groups.has(tid) ? tid : 0);
    return { pids: tids.map((tid) => this.processOf(tid) || groupOf(tid)) };
  }

  /** The same for all nodes that answer; undefined where there is none. */
  async resolveInCluster(tids: readonly number[]): Promise<readonly (ThreadOwner | undefined)[]> {
    const { peers } = this.agent;
    const request = { tids: [...tids] };
    const peerReplies = await Promise.all(
      peers.otherNodes.map(async ({ id }) => {
        const answer = await peers.call(id, 'ResolveThreads', request, RPC_TIMEOUT_MS);
        return { node: id, pids: answer.ok ? answer.value.pids : [] };
      }),
    );
    const replies = [{ node: peers.self.id, pids: this.resolveLocally(request).pids ?? [] }, ...peerReplies];
    return tids.map((_tid, index) =>
      replies.map(({ node, pids }) => ({ node, pid: pids[index] ?? 0 })).find(({ pid }) => pid > 0),
    );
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
