// Propagates renice from deputies to guests. A guest is a migrated process, and its deputy replaces the guest
// on the home node. renice(1) sends no notification, so the home node polls, at about 2 microseconds per
// deputy. A priority that a guest sets for itself is left alone.
import { getPriority, setPriority } from 'node:os';
import type { Outcome, ReniceRequest__Output } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import type { RemoteTree } from './remote-tree';
import { enclosingGuestOf } from './nested-trees';
import { attempt } from '../../platform/linux/proc/proc';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'peers' | 'remoteTrees' | 'table'>;

const RPC_TIMEOUT_MS = 2_000;
const UNKNOWN_PRIORITY = NaN; // differs from every priority, so that the next poll sends the current one

/** Sends changed priorities from the home node, and applies received priorities on the remote node. */
export class PrioritySync {
  private polling = Promise.resolve();

  constructor(private readonly agent: Dependencies) {}

  /**
   * Checks all deputies and sends each changed priority to the guest's node. A failed call is retried by the
   * next poll.
   */
  poll(): Promise<void> {
    const poll = this.polling.then(() => this.pollOnce());
    this.polling = poll.catch(() => undefined); // the caller gets the error, and later polls still run
    return poll;
  }

  private async pollOnce(): Promise<void> {
    const changed: Promise<void>[] = [];
    for (const tree of this.agent.remoteTrees.all()) {
      for (const processPid of tree.record.pids) {
        const outerPid = tree.recordedOuterPid(processPid);
        const current = attempt(() => getPriority(outerPid));
        if (current === undefined) continue;
        const before = tree.priorities.get(processPid);
        if (before === undefined) tree.priorities.set(processPid, current);
        else if (before !== current && tree.outerPid(processPid) === outerPid)
          changed.push(
            this.sendPriority(tree, processPid, current).then(
              (isApplied) => void tree.priorities.set(processPid, isApplied ? current : UNKNOWN_PRIORITY),
            ),
          );
      }
    }
    await Promise.all(changed);
  }

  // Returns false if the next poll must send the priority again. During a migration, the source may apply the
  // priority to a copy that has already been dumped.
  private async sendPriority(tree: RemoteTree, processPid: number, priority: number): Promise<boolean> {
    const { pid, generation, node } = tree.record;
    const request = { tree: { pid, generation, migrationId: 0 }, pid: processPid, priority };
    if (!(await this.callRenice(node, request))) return false;
    return tree.record.generation === generation && !this.agent.remoteTrees.locate(pid).migrating;
  }

  private async callRenice(node: number, request: ReniceRequest__Output): Promise<boolean> {
    if (node === this.agent.peers.self.id) return this.applyPriority(request).refusal === undefined;
    const answer = await this.agent.peers.call(node, 'Renice', request, RPC_TIMEOUT_MS);
    return answer.ok && answer.value.refusal === null;
  }

  /** Handles a Renice request from the home node of a guest that runs on this node. */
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
