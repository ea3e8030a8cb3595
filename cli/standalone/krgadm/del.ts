// `krgadm nodes del`: permanently removes nodes from the cluster, one at a time. An online node, unless
// rootless, is first drained (its processes migrate away). Ctrl-C during the drain cancels the removal of
// that node.
import { refuse, type Result } from '../../../proto/errors';
import type { LocalAgent } from '../../in-agent/agent-client';
import { withAgent } from '../connection';
import { whileDrained } from './drain';
import { validateSelection, selectNodesToRemove, type NodeSelection } from './node-selection';
import { isRootlessNode } from '../../format/node-table';
import { reportRefusal, type Terminal } from '../../in-agent/command';

export interface DelOptions extends NodeSelection {
  /** Remove a node even if the node cannot be drained. */
  readonly force?: boolean;
}

/**
 * Removes the selected nodes. Returns exit status 0 if all were removed, or 1 if a removal failed. The failed
 * node and all later nodes then stay in the cluster.
 */
export async function removeNodes(options: DelOptions, terminal: Terminal): Promise<number> {
  const obstacle = validateSelection(options);
  if (obstacle !== undefined) return reportRefusal(obstacle, terminal);
  return withAgent(async (agent) => {
    // Only root may list tokens, so `listTokens` checks the caller's permission before any node is drained.
    const [all, permission] = [await agent.nodes(), await agent.listTokens()];
    if (!all.ok) return reportRefusal(all.error, terminal);
    if (!permission.ok) return reportRefusal(permission.error, terminal);
    const authority = await agent.authority({});
    if (!authority.ok) return reportRefusal(authority.error, terminal);
    const chosen = selectNodesToRemove(
      options,
      all.value.nodes,
      authority.value.node,
      options.force === true,
    );
    if (!chosen.ok) return reportRefusal(chosen.error, terminal);
    const force = options.force === true;
    for (const { id, name, state, admission } of chosen.value) {
      const needsDrain = state === 'online' && !isRootlessNode({ admission });
      const removal = await removeNode(agent, { id, name, needsDrain, force }, terminal);
      if (!removal.ok) {
        return reportRefusal(removal.error, terminal);
      }
    }
    const removed = chosen.value.toSorted((left, right) => left.id - right.id);
    terminal.print(`Removing nodes [${removed.map(({ name }) => name).join()}]... done\n`);
    return 0;
  });
}

interface NodeToRemove {
  readonly id: number;
  readonly name: string;
  readonly needsDrain: boolean;
  readonly force: boolean;
}

function removeNode(
  agent: LocalAgent,
  { id, name, needsDrain, force }: NodeToRemove,
  terminal: Terminal,
): Promise<Result<undefined>> {
  const requests = needsDrain ? [{ node: name, leavingCluster: true }] : [];
  return whileDrained(agent, requests, terminal, async ({ obstacle, isInterrupted }) => {
    if (isInterrupted) return refuse('removal-interrupted', { node: name });
    if (obstacle !== undefined && !force) return refuse('removal-drain-incomplete', { node: name, obstacle });
    const removed = await agent.remove(id);
    if (!removed.ok) return removed;
    for (const peer of removed.value.unreachable.filter((unreachableName) => unreachableName !== name))
      terminal.printError(`node ${peer} did not answer; it will learn of the removal when it reconnects`);
    return { ok: true, value: undefined };
  });
}
