// krgadm nodes del: nodes leave the cluster for good, one after the other, each emptied first. Until a node
// is removed everything is taken back by an interrupt.
import { exitCodeOf, legacyRefuse, type Result } from '../../proto/errors';
import type { LocalAgent } from '../../commands/agent-client';
import { withAgent } from '../connection';
import { whileEmpty } from './emptying';
import { choiceObstacle, chooseRemoved, type NodeChoice } from './node-choice';
import { hostsTasksOnly } from '../../text/node-table';
import { report, type Terminal } from '../../commands/command';

export interface DelOptions extends NodeChoice {
  /** Also a node that cannot be emptied. */
  readonly force?: boolean;
}

const AUTHORITY = 1; // the first node has it, and only there a node can be removed

/** Exit status 0 when all were removed, 1 when one was not: it and those after it go on as before. */
export async function removeNodes(options: DelOptions, terminal: Terminal): Promise<number> {
  const obstacle = choiceObstacle(options);
  if (obstacle !== undefined) return report(legacyRefuse('failed', obstacle).error, terminal);
  return withAgent(async (agent) => {
    const [all, may] = [await agent.nodes(), await agent.listTokens()];
    if (!all.ok) return report(all.error, terminal);
    if (!may.ok) return report(may.error, terminal);
    const chosen = chooseRemoved(options, all.value.nodes, AUTHORITY, options.force === true);
    if (!chosen.ok) return report(chosen.error, terminal);
    for (const { id, name, state, admission } of chosen.value) {
      const gone = await removeOne(
        agent,
        {
          id,
          name,
          isOnline: state === 'online' && !hostsTasksOnly({ admission }),
          force: options.force === true,
        },
        terminal,
      );
      if (!gone.ok) {
        terminal.complain(gone.error.sentence);
        return exitCodeOf(gone.error);
      }
    }
    terminal.print(
      `Removing nodes [${chosen.value
        .map(({ id }) => id)
        .sort((left, right) => left - right)
        .join()}]... done\n`,
    );
    return 0;
  });
}

interface Leaving {
  readonly id: number;
  readonly name: string;
  readonly isOnline: boolean;
  readonly force: boolean;
}

function removeOne(
  agent: LocalAgent,
  { id, name, isOnline, force }: Leaving,
  terminal: Terminal,
): Promise<Result<undefined>> {
  const wishes = isOnline ? [{ node: name, leave: true }] : [];
  return whileEmpty(agent, wishes, terminal, async ({ obstacle, isInterrupted }) => {
    if (isInterrupted)
      return legacyRefuse('failed', `interrupted: ${name} stays in the cluster, and takes processes again`);
    if (obstacle !== undefined && !force)
      return legacyRefuse('failed', `${name} stays in the cluster, and takes processes again: ${obstacle}`);
    const removed = await agent.remove(id);
    if (!removed.ok) return removed;
    for (const other of removed.value.unreachable.filter((told) => told !== name))
      terminal.complain(`node ${other} did not answer; it hears of this when it is back`);
    return { ok: true, value: undefined };
  });
}
