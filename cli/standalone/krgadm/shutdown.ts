// `krgadm cluster stop` (without `--stay`), `poweroff` and `reboot`. Each command first migrates all
// processes back to their home nodes; Ctrl-C during that phase cancels the command. The status lines are
// Kerrighed's.
import { refusal } from '../../../proto/errors';
import type { LocalAgent } from '../../in-agent/agent-client';
import { withAgent } from '../connection';
import { whileDrained } from './drain';
import { reportFailed, reportDone } from './cluster';
import { isRootlessNode } from '../../format/node-table';
import type { Terminal } from '../../in-agent/command';

/**
 * Brings all processes home and disables automatic migration. Returns exit status 1 on failure, including
 * when some processes could not return home.
 */
export async function stopCluster(terminal: Terminal): Promise<number> {
  const label = 'Stopping cluster... ';
  return whileAllHome(terminal, label, async (agent, obstacleText) => {
    const reply = await agent.balance(false);
    if (!reply.ok) return reportFailed(label, reply.error, terminal);
    const status = reportDone(label, reply.value.unreachable, terminal);
    if (obstacleText !== undefined)
      terminal.printError(
        `${obstacleText}; processes that did not return home keep running on their current nodes`,
      );
    return obstacleText === undefined ? status : 1;
  });
}

/**
 * Brings all processes home, then powers off or reboots the nodes, the local node last. With `force`, the
 * shutdown proceeds even if some processes cannot return home, which kills those processes.
 */
export async function shutDownCluster(
  action: 'poweroff' | 'reboot',
  force: boolean,
  terminal: Terminal,
): Promise<number> {
  const label = action === 'poweroff' ? 'Shutting down cluster... ' : 'Rebooting cluster... ';
  return whileAllHome(terminal, label, async (agent, obstacleText) => {
    if (obstacleText !== undefined && !force)
      return reportFailed(label, refusal('shutdown-drain-incomplete', { obstacle: obstacleText }), terminal);
    const reply = await agent.power(action);
    if (!reply.ok) return reportFailed(label, reply.error, terminal);
    terminal.print(`${label}done\n`);
    for (const name of reply.value.unreachable)
      terminal.printError(`node ${name} did not acknowledge the ${action} request and may still be running`);
    return reply.value.unreachable.length > 0 ? 1 : 0;
  });
}

// Brings all processes home, then calls `callback` while the nodes admit no guests. `obstacleText` explains
// why some processes are not home, or is undefined. After Ctrl-C, `callback` is skipped and the nodes admit
// guests again.
function whileAllHome(
  terminal: Terminal,
  label: string,
  callback: (agent: LocalAgent, obstacleText: string | undefined) => Promise<number>,
): Promise<number> {
  return withAgent(async (agent) => {
    const reply = await agent.nodes();
    if (!reply.ok) return reportFailed(label, reply.error, terminal);
    for (const { name } of reply.value.nodes.filter(isRootlessNode))
      terminal.print(`${name} skipped: rootless agent\n`);
    const requests = reply.value.nodes
      .filter((node) => node.state === 'online' && !isRootlessNode(node))
      .map(({ id }) => ({ node: String(id), allGoHome: true }));
    return whileDrained(agent, requests, terminal, async ({ obstacle, forbidden, isInterrupted }) => {
      if (forbidden !== undefined) return reportFailed(label, forbidden, terminal);
      if (isInterrupted) return reportFailed(label, refusal('shutdown-interrupted'), terminal);
      return callback(agent, obstacle);
    });
  });
}
