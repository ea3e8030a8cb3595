// Handles `krgadm scheduler` requests from tools and peers, which show or change the scheduler settings on
// one node or on all nodes.
import {
  type NodeScheduler__Output,
  type Result,
  type SchedulerReply,
  type SchedulerReply__Output,
  type SchedulerRequest__Output,
} from '../../../proto';
import { failure, refusal } from '../../../proto/errors';
import type { ClusterContext } from '../../cluster/membership/cluster-context';
import type { Balancer } from './balancer';
import type { ClusterNode } from '../../cluster/rpc/member-names';
import { toRefusalMessage } from '../../cluster/rpc/peer-client';

const RPC_TIMEOUT_MS = 2000;

export class SettingsRequests {
  constructor(
    protected readonly context: Pick<ClusterContext, 'peers' | 'journal'>,
    protected readonly balancer: Balancer,
  ) {}

  /** Shows or changes the settings of this node. */
  handleLocal({ settings }: Pick<SchedulerRequest__Output, 'settings'>): SchedulerReply {
    const { balancer, context } = this;
    if (settings.length > 0) {
      const changed = balancer.settings.validate(settings);
      if (!changed.ok) return { refusal: toRefusalMessage(changed.error) };
      try {
        balancer.settings.save(changed.value);
      } catch (error) {
        const failureMessage = `${context.peers.self.name} cannot save the scheduler settings, so they remain unchanged`;
        return { refusal: toRefusalMessage(failure(failureMessage, error)) };
      }
      balancer.configure();
      context.journal.add(
        'note',
        `scheduler settings changed on ${context.peers.self.name}: ${settings.map(({ name, value }) => `${name}=${value}`).join(' ')}`,
      );
    }
    return { nodes: [balancer.settings.describe(balancer.schedulerState.balance)] };
  }

  /**
   * Shows or changes the settings on all nodes, or on the named node. Changes are validated locally first.
   * All nodes enforce the same limits, so an invalid change is applied nowhere. A rootless agent in a
   * cluster of root agents handles only its own settings.
   */
  async handleCluster({ node: nodeName, settings }: SchedulerRequest__Output): Promise<SchedulerReply> {
    const { peers } = this.context;
    const { self } = peers;
    if (self.owner !== undefined)
      return ['', self.name, String(self.id)].includes(nodeName)
        ? this.handleLocal({ settings })
        : { refusal: toRefusalMessage(refusal('rootless-scheduler-scope', { node: nodeName })) };
    const selected = nodeName === '' ? undefined : peers.find(nodeName);
    if (selected !== undefined && !selected.ok) return { refusal: toRefusalMessage(selected.error) };
    const checked = this.balancer.settings.validate(settings);
    if (!checked.ok) return { refusal: toRefusalMessage(checked.error) };
    const nodes = selected === undefined ? peers.nodes : [selected.value];
    const responses = await Promise.all(
      nodes.map(async (node) => ({ node, response: await this.callNode(node, { settings }) })),
    );
    const refused = responses.find(({ response }) => response.ok && response.value.refusal !== null);
    if (refused?.response.ok === true) return { refusal: refused.response.value.refusal };
    return {
      nodes: responses.flatMap(({ response }): NodeScheduler__Output[] =>
        response.ok ? response.value.nodes : [],
      ),
      unreachable: responses.flatMap(({ node, response }) => (response.ok ? [] : [node.name])),
    };
  }

  private callNode(
    node: ClusterNode,
    request: Pick<SchedulerRequest__Output, 'settings'>,
  ): Promise<Result<SchedulerReply__Output>> {
    return this.context.peers.call(node.id, 'Scheduler', request, RPC_TIMEOUT_MS);
  }
}
