// Keeps the cgroup limits of migrated processes equal to the limits of their deputies, the processes that
// replace them on the home node. `systemctl set-property` sends no notification, so the home node polls the
// deputies' cgroups.
import type { SetLimitsRequest__Output, Outcome } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { limitLevels, limitTexts, type CgroupLimits } from '../../platform/linux/cgroup-limits';
import type { RemoteTree } from './remote-tree';
import type { AgentContext } from '../../context';

const RPC_TIMEOUT_MS = 2_000;

/** Sends changed limits from the home node, and applies received limits on the remote node. */
export class LimitSync {
  constructor(
    private readonly agent: Pick<AgentContext, 'remoteTrees' | 'guests' | 'cgroups' | 'peers'>,
    private readonly frozen: { containsProcess(process: { pid: number; outerPid: number }): boolean },
  ) {}

  /**
   * Sends the new limits for each deputy whose cgroup limits have changed. A failed call is retried by the
   * next poll.
   */
  async poll(): Promise<void> {
    const { remoteTrees, cgroups } = this.agent;
    // many processes of one service share a cgroup
    const limitsByCgroup = new Map<string, CgroupLimits | undefined>();
    const updates = remoteTrees.all().map(async (tree) => {
      const { pid, pids: processes, limits } = tree.record;
      const outerPid = tree.outerPid(pid);
      // Until the deputy is injected, the frozen process is in a freezer cgroup without the user's own limits.
      if (!processes.includes(pid) || this.frozen.containsProcess({ pid, outerPid })) return;
      const cgroup = cgroups.pathOf(outerPid);
      if (cgroup === undefined) return;
      if (!limitsByCgroup.has(cgroup)) limitsByCgroup.set(cgroup, cgroups.limitsAt(cgroup));
      const current = limitsByCgroup.get(cgroup);
      if (serializeLimits(current) !== serializeLimits(limits)) await this.sendLimits(tree, current);
    });
    await Promise.all(updates);
  }

  private async sendLimits(tree: RemoteTree, limits: CgroupLimits | undefined): Promise<void> {
    const { remoteTrees, peers } = this.agent;
    const { pid, generation, node } = tree.record;
    const request = { tree: { pid, generation }, limits: limits ?? {} };
    const answer = await peers.call(node, 'SetLimits', request, RPC_TIMEOUT_MS);
    const isCurrent = remoteTrees.get(pid) === tree && tree.record.generation === generation;
    if (answer.ok && answer.value.refusal === null && isCurrent)
      remoteTrees.update(tree, { ...tree.record, limits });
  }

  /** Handles a SetLimits request from the home node of a tree that runs on this node. */
  applyLimits({ tree, limits }: SetLimitsRequest__Output): Outcome {
    const isApplied = tree !== null && this.agent.guests.setLimits(tree, limits ?? {});
    return isApplied ? {} : { refusal: refusal('guest-not-found', { pid: tree?.pid ?? 0 }) };
  }
}

function serializeLimits(limits: CgroupLimits | undefined): string {
  const shared = limitLevels(limits ?? {}).map((level) => [level.cgroup, limitTexts(level, 0)]);
  return JSON.stringify([limitTexts(limits ?? {}, 0), shared]);
}
