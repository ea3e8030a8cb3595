// Answers to tools and peers about how the scheduler is set, on one node or on all.
import {
  legacyRefuse,
  type NodeScheduler__Output,
  type Result,
  type SchedulerReply,
  type SchedulerReply__Output,
  type SchedulerRequest__Output,
} from '../../proto';
import { failure } from '../../proto/errors';
import type { ClusterAgent } from '../membership/cluster-agent';
import type { Balancer } from './balancer';
import type { ClusterNode } from '../cluster/member-names';
import { toMessage } from '../cluster/peer-client';

const LIMIT_MS = 2000;
const ITS_OWN = 'this agent runs without root (krgd --user), and sets its own scheduler alone';

export class SettingsRequests {
  constructor(
    protected readonly member: Pick<ClusterAgent, 'peers' | 'journal'>,
    protected readonly balancer: Balancer,
  ) {}

  /** Shows or changes the settings of this node. */
  own({ settings }: Pick<SchedulerRequest__Output, 'settings'>): SchedulerReply {
    const { balancer, member } = this;
    if (settings.length > 0) {
      const changed = balancer.settings.check(settings);
      if (!changed.ok) return { refusal: toMessage(changed.error) };
      try {
        balancer.settings.keep(changed.value);
      } catch (error) {
        const what = `${member.peers.self.name} goes on as before, for it cannot write down what is set`;
        return { refusal: toMessage(failure(what, error)) };
      }
      balancer.configure();
      member.journal.add(
        'note',
        `the scheduler of ${member.peers.self.name} was set: ${settings.map(({ name, value }) => `${name}=${value}`).join(' ')}`,
      );
    }
    return { nodes: [balancer.settings.shown(balancer.view.balance)] };
  }

  /**
   * The same on all nodes, or the one named. What is wrong changes nothing anywhere: all nodes have the same
   * bounds.
   */
  async cluster({ node: named, settings }: SchedulerRequest__Output): Promise<SchedulerReply> {
    const { peers } = this.member;
    const { self } = peers;
    if (self.owner !== undefined)
      return ['', self.name, String(self.id)].includes(named)
        ? this.own({ settings })
        : { refusal: toMessage(legacyRefuse('not-permitted', ITS_OWN).error) };
    const one = named === '' ? undefined : peers.find(named);
    if (one !== undefined && !one.ok) return { refusal: toMessage(one.error) };
    const checked = this.balancer.settings.check(settings);
    if (!checked.ok) return { refusal: toMessage(checked.error) };
    const nodes = one === undefined ? peers.nodes : [one.value];
    const answers = await Promise.all(
      nodes.map(async (node) => ({ node, answer: await this.ask(node, { settings }) })),
    );
    const refused = answers.find(({ answer }) => answer.ok && answer.value.refusal !== null);
    if (refused?.answer.ok === true) return { refusal: refused.answer.value.refusal };
    return {
      nodes: answers.flatMap(({ answer }): NodeScheduler__Output[] => (answer.ok ? answer.value.nodes : [])),
      unreachable: answers.flatMap(({ node, answer }) => (answer.ok ? [] : [node.name])),
    };
  }

  private ask(
    node: ClusterNode,
    request: Pick<SchedulerRequest__Output, 'settings'>,
  ): Promise<Result<SchedulerReply__Output>> {
    return this.member.peers.ask(node.id, 'Scheduler', request, LIMIT_MS);
  }
}
