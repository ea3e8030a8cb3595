// krgadm cluster stop, poweroff and reboot: all processes of the cluster come home first, and until they are
// there an interrupt takes it back. The texts are Kerrighed's.
import { legacyRefuse } from '../../proto/errors';
import type { LocalAgent } from '../../commands/agent-client';
import { withAgent } from '../connection';
import { whileEmpty } from './emptying';
import { fail, succeed } from './cluster';
import { hostsTasksOnly } from '../../text/node-table';
import type { Terminal } from '../../commands/command';

/**
 * Has all processes come home and switches automatic migration off. Exit status 1 also when some are not
 * home.
 */
export async function stopCluster(terminal: Terminal): Promise<number> {
  const what = 'Stopping cluster... ';
  return whileAllHome(terminal, what, async (agent, away) => {
    const reply = await agent.balance(false);
    if (!reply.ok) return fail(what, reply.error, terminal);
    const status = succeed(what, reply.value.unreachable, terminal);
    if (away !== undefined) terminal.complain(`${away}: what is not home runs on where it is`);
    return away === undefined ? status : 1;
  });
}

/**
 * Has all processes come home and ends all nodes, this one last. `force`: also when some cannot come home,
 * which ends them.
 */
export async function endCluster(
  ending: 'poweroff' | 'reboot',
  force: boolean,
  terminal: Terminal,
): Promise<number> {
  const what = ending === 'poweroff' ? 'Shutting down cluster... ' : 'Rebooting cluster... ';
  return whileAllHome(terminal, what, async (agent, away) => {
    if (away !== undefined && !force)
      return fail(
        what,
        legacyRefuse(
          'failed',
          `${away}: the cluster runs on, and its nodes take processes again; --force ends it all the same`,
        ).error,
        terminal,
      );
    const reply = await agent.power(ending);
    if (!reply.ok) return fail(what, reply.error, terminal);
    terminal.print(`${what}done\n`);
    for (const name of reply.value.unreachable)
      terminal.complain(`node ${name} did not say that it ends; it is left as it is`);
    return reply.value.unreachable.length > 0 ? 1 : 0;
  });
}

// `away`: what is not home, in words. On an interrupt nothing is done and the nodes take processes again.
function whileAllHome(
  terminal: Terminal,
  what: string,
  then: (agent: LocalAgent, away: string | undefined) => Promise<number>,
): Promise<number> {
  return withAgent(async (agent) => {
    const known = await agent.nodes();
    if (!known.ok) return fail(what, known.error, terminal);
    for (const { name } of known.value.nodes.filter(hostsTasksOnly))
      terminal.print(`${name} hosts tasks only and is left alone\n`);
    const wishes = known.value.nodes
      .filter((node) => node.state === 'online' && !hostsTasksOnly(node))
      .map(({ id }) => ({ node: String(id), home: true }));
    return whileEmpty(agent, wishes, terminal, async ({ obstacle, forbidden, isInterrupted }) => {
      if (forbidden !== undefined) return fail(what, forbidden, terminal);
      if (isInterrupted)
        return fail(
          what,
          legacyRefuse('failed', 'interrupted: the cluster runs on, and its nodes take processes again')
            .error,
          terminal,
        );
      return then(agent, obstacle);
    });
  });
}
