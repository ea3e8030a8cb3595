// Serves the Progress RPC, which `migrate` and `checkpoint` poll for their progress line. The target node
// measures a migration, and the node that runs the tree measures a checkpoint. A request reaches that node
// through the process's home node.
import { homeNode, type ProgressReply, type ProgressRequest__Output } from '../../../proto';
import type { Checkpoints } from '../../checkpoint/checkpoints';
import type { Coordinator } from '../../migration/home/coordinator';
import type { IncomingMigrations } from '../../migration/target/incoming-migrations';
import { RequestCoalescer } from '../../platform/daemon/request-coalescer';
import type { RootAgentContext } from '../../root-context';

const RPC_TIMEOUT_MS = 2000;

/** The components that know about the operations in progress. */
export interface ProgressSources {
  readonly coordinator: Pick<Coordinator, 'listActive'>;
  readonly incomingMigrations: Pick<IncomingMigrations, 'progressOf'>;
  readonly checkpoints: Pick<Checkpoints, 'progressOf'>;
}

export class ProgressRequests {
  private readonly measurements = new RequestCoalescer<ProgressReply | undefined>();

  constructor(
    private readonly agent: Pick<RootAgentContext, 'peers' | 'remoteTrees'>,
    private readonly sources: ProgressSources,
  ) {}

  /** Returns the progress of a tree's migration or checkpoint. The reply is empty if nothing is known. */
  async query({ pid: requestedPid, localOnly }: ProgressRequest__Output): Promise<ProgressReply> {
    const { peers, remoteTrees } = this.agent;
    const pid = remoteTrees.findByProcess(requestedPid)?.record.pid ?? requestedPid;
    // A measurement fails if the operation has just ended and removed its files.
    const local = await this.measurements.run(String(pid), () => this.measure(pid)).catch(() => ({}));
    if (local !== undefined || localOnly) return local ?? {};
    const node = peers.otherNodes.find(({ id }) => id === this.nextNode(pid));
    if (node === undefined) return {};
    const request = { pid, localOnly: node.id !== homeNode(pid) };
    const answer = await peers.call(node.id, 'Progress', request, RPC_TIMEOUT_MS);
    return answer.ok ? answer.value : {};
  }

  private async measure(pid: number): Promise<ProgressReply | undefined> {
    const { incomingMigrations, checkpoints } = this.sources;
    return incomingMigrations.progressOf(pid) ?? (await checkpoints.progressOf(pid));
  }

  // Returns the home node or, on the home node, the migration's target or else the node that runs the tree.
  private nextNode(pid: number): number | undefined {
    const { peers, remoteTrees } = this.agent;
    if (homeNode(pid) !== peers.self.id) return homeNode(pid);
    const migration = this.sources.coordinator.listActive().find((active) => active.pid === pid);
    return migration?.target ?? remoteTrees.get(pid)?.record.node;
  }
}
