// Powers off or reboots one drained node or the whole cluster. For the whole cluster, a dry run first checks
// every node, and no node shuts down if a node refuses. The node that received the request shuts down
// last.
import { setTimeout as pause } from 'node:timers/promises';
import {
  type BalanceReply,
  type Outcome,
  type Outcome__Output,
  type PowerRequest__Output,
  type Refusal,
  type Result,
} from '../../../proto';
import { refusal, withContext } from '../../../proto/errors';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { DrainService } from './drain-service';
import { shutDownNode, POWER_ACTIONS, detectShutdownMethod, type PowerAction } from './shutdown';
import { loadBootImage, checkBootImage } from './kexec-image';
import { refusalIn, toRefusalMessage } from '../../cluster/rpc/peer-client';

type Dependencies = Pick<ClusterContext, 'journal' | 'log' | 'peers'>;

const RPC_TIMEOUT_MS = 3000;
const REPLY_FLUSH_MS = 300; // time for the reply to leave before shutdown
// A tool that never disconnects, such as a stopped process, must not prevent the shutdown.
const CLIENT_EXIT_TIMEOUT_MS = 5000;

export class PowerControl {
  constructor(
    private readonly agent: Dependencies,
    private readonly drainService: DrainService,
    /** Takes a final checkpoint of the fault-tolerant jobs whose home is this node. Never rejects. */
    private readonly checkpointJobs: () => Promise<void>,
  ) {}

  /**
   * Handles the `Power` RPC for this node. With `dryRun`, only checks that the node can shut down or boot
   * `image`. Otherwise the shutdown starts after the reply.
   */
  shutDownLocal({ action, dryRun, image }: PowerRequest__Output): Outcome {
    const imageRefusal = image === '' ? undefined : checkBootImage(image, this.agent.peers.self.name);
    const obstacle = imageRefusal ?? (dryRun && image !== '' ? undefined : this.findObstacle(action));
    if (obstacle === undefined && !dryRun)
      void this.shutDown(action as PowerAction, pause(REPLY_FLUSH_MS), image);
    return { refusal: toRefusalMessage(obstacle) };
  }

  /** Shuts down the named node, which the caller must have drained. */
  async shutDownNode({ action, node: nodeName, image, dryRun }: PowerRequest__Output): Promise<BalanceReply> {
    const { peers } = this.agent;
    const node = peers.find(nodeName);
    if (!node.ok) return { refusal: toRefusalMessage(node.error) };
    const answer = await this.callPower(node.value.id, action, dryRun, image);
    return answer.ok ? { refusal: answer.value.refusal } : { refusal: toRefusalMessage(answer.error) };
  }

  /**
   * Shuts down all nodes. This node shuts down last, after `disconnected` resolves or a timeout expires.
   *
   * @returns the names of the nodes that keep running, such as unreachable nodes
   */
  async shutDownCluster(action: string, disconnected: Promise<void>): Promise<BalanceReply> {
    const { otherNodes } = this.agent.peers;
    const localObstacle = this.findObstacle(action);
    if (localObstacle !== undefined) return { refusal: toRefusalMessage(localObstacle) };
    const dryRuns = await Promise.all(
      otherNodes.map(async (node) => ({ node, answer: await this.callPower(node.id, action, true) })),
    );
    for (const { answer } of dryRuns)
      if (answer.ok && refusalIn(answer.value) !== undefined) return { refusal: answer.value.refusal };
    const results = await Promise.all(
      dryRuns.map(async ({ node, answer }) => ({
        node,
        done: isAccepted(answer) && isAccepted(await this.callPower(node.id, action, false)),
      })),
    );
    void this.shutDown(
      action as PowerAction,
      Promise.race([disconnected, pause(CLIENT_EXIT_TIMEOUT_MS)]).then(() => pause(REPLY_FLUSH_MS)),
    );
    return { unreachable: results.filter(({ done }) => !done).map(({ node }) => node.name) };
  }

  private findObstacle(action: string): Refusal | undefined {
    if (!POWER_ACTIONS.some((validAction) => validAction === action))
      return refusal('invalid-power-action', { action });
    const { name } = this.agent.peers.self;
    if (!this.drainService.isDraining) return refusal('node-not-drained', { node: name });
    const method = detectShutdownMethod();
    return method.ok ? undefined : withContext(name, method.error);
  }

  private callPower(
    node: number,
    action: string,
    dryRun: boolean,
    image = '',
  ): Promise<Result<Outcome__Output>> {
    const { peers } = this.agent;
    return peers.call(node, 'Power', { action, dryRun, image }, RPC_TIMEOUT_MS);
  }

  // Waits for `lastReply`, a delay that lets this node's final response leave, and then checkpoints jobs and
  // shuts down.
  private async shutDown(action: PowerAction, lastReply: Promise<unknown>, image = ''): Promise<void> {
    const {
      journal,
      log,
      peers: { self },
    } = this.agent;
    journal.add('node', `${self.name} is shutting down: krgadm ${action}`);
    this.drainService.setShuttingDown(true);
    await lastReply;
    await this.checkpointJobs();
    try {
      if (image !== '') await loadBootImage(image);
      await shutDownNode(action);
    } catch (error) {
      log.error({ error: String(error) }, `${action} failed`);
      journal.add('error', `${action} of ${self.name} failed: ${String(error)}`);
      this.drainService.setShuttingDown(false);
    }
  }
}

function isAccepted(answer: Result<Outcome__Output>): boolean {
  return answer.ok && refusalIn(answer.value) === undefined;
}
