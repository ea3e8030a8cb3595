// Answers `krgadm history`. The command asks for one page of one home node at a time, and merges the pages
// itself, so that no agent does work that grows with the cluster.
import type { Actor__Output, FinishedJobsReply, FinishedJobsRequest__Output } from '../../../proto';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';
import type { Peers } from '../../cluster/rpc/peers';
import type { Config } from '../../platform/config/config';
import { userNameOf } from '../../platform/linux/visiting-users';
import type { JobHistory } from './job-history';

const RPC_TIMEOUT_MS = 5000;

export class HistoryRequests {
  constructor(
    private readonly config: Config,
    private readonly peers: Peers,
    private readonly history: JobHistory,
  ) {}

  /** Returns a page from the node `request.home`, or a refusal if that node is unknown or does not answer. */
  async query(request: FinishedJobsRequest__Output, reader: Actor__Output): Promise<FinishedJobsReply> {
    const home = this.peers.find(String(request.home));
    const reply = home.ok
      ? await this.peers.call(home.value.id, 'FinishedJobs', { ...request, reader }, RPC_TIMEOUT_MS)
      : home;
    return reply.ok ? reply.value : { refusal: toRefusalMessage(reply.error) };
  }

  /** Returns a page of this node's jobs. Arguments can hold secrets, and so are only for their user and root. */
  async queryLocal({ reader, ...filter }: FinishedJobsRequest__Output): Promise<FinishedJobsReply> {
    const { jobs, hasMore } = this.history.query(filter);
    const hasJobs = reader !== null && jobs.some(({ uid }) => uid === reader.uid);
    const ownUid =
      hasJobs && reader.userName === (await userNameOf(this.config, reader.uid)) ? reader.uid : undefined;
    const mayRead = (uid: number): boolean => reader?.uid === 0 || uid === ownUid;
    return { jobs: jobs.map((job) => (mayRead(job.uid) ? job : { ...job, arguments: '' })), hasMore };
  }
}
