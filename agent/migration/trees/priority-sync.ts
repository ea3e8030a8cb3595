// Keeps the priority of bodies what somebody at home has made that of their deputies: renice(1) tells nobody,
// so it is looked at, about 2 us a deputy. A priority that a program gives itself elsewhere is its own.
import { getPriority, setPriority } from 'node:os';
import type { Outcome, ReniceRequest__Output } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import type { RemoteTree } from './remote-tree';
import { enclosingGuestOf } from './nested-trees';
import { attempt } from '../../platform/linux/proc/proc';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'peers' | 'remoteTrees' | 'table'>;

const RPC_TIMEOUT_MS = 2_000;

export class PrioritySync {
  private polling = Promise.resolve();

  constructor(private readonly agent: Dependencies) {}

  /**
   * Looks at all deputies and has the bodies of those that were changed follow. A node that cannot be told
   * now is told at the next look.
   */
  poll(): Promise<void> {
    const poll = this.polling.then(() => this.pollOnce());
    this.polling = poll.catch(() => undefined); // whoever asked hears of it, and the next look takes place
    return poll;
  }

  private async pollOnce(): Promise<void> {
    const changed: Promise<void>[] = [];
    for (const tree of this.agent.remoteTrees.all()) {
      for (const processPid of tree.record.pids) {
        const current = attempt(() => getPriority(tree.outerPid(processPid)));
        if (current === undefined) continue;
        const before = tree.priorities.get(processPid);
        if (before === undefined) tree.priorities.set(processPid, current);
        else if (before !== current)
          changed.push(
            this.sendPriority(tree, processPid, current).then(
              (isApplied) => void (isApplied && tree.priorities.set(processPid, current)),
            ),
          );
      }
    }
    await Promise.all(changed);
  }

  private async sendPriority(tree: RemoteTree, processPid: number, priority: number): Promise<boolean> {
    const { pid, generation, node } = tree.record;
    const request = { tree: { pid, generation, migrationId: 0 }, pid: processPid, priority };
    if (node === this.agent.peers.self.id) return this.applyPriority(request).refusal === undefined;
    const answer = await this.agent.peers.call(node, 'Renice', request, RPC_TIMEOUT_MS);
    return answer.ok && answer.value.refusal === null;
  }

  /** The home of a body that runs here says that its deputy was given this priority. */
  applyPriority({ tree, pid: processPid, priority }: ReniceRequest__Output): Outcome {
    const guest = tree === null ? undefined : this.agent.guests.get(tree.pid);
    this.agent.table.refreshChanged();
    const found = this.agent.table.byPid(processPid);
    if (
      guest === undefined ||
      guest.record.generation !== tree?.generation ||
      found?.kind !== 'guest' ||
      enclosingGuestOf(this.agent, found) !== guest
    )
      return { refusal: refusal('guest-not-found', { pid: processPid }) };
    setPriority(found.outerPid, priority);
    return {};
  }
}
