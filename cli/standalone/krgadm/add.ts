// `krgadm nodes add` and `krgadm cluster wait_start`: wait until nodes are online, like Kerrighed's commands.
// These commands add no node themselves; machines join with `krgadm join`.
import { setTimeout as pause } from 'node:timers/promises';
import type { LocalAgent } from '../../in-agent/agent-client';
import { withAgent } from '../connection';
import {
  validateSelection,
  selectAwaitedNodes,
  type AwaitedNodes,
  type SelectableNode,
  type NodeSelection,
} from './node-selection';
import { reportRefusal, type Terminal } from '../../in-agent/command';

const POLL_INTERVAL_MS = 1000; // the same interval as in Kerrighed

/** Waits, without a timeout, until the selected nodes are online. Returns the exit status. */
export async function addNodes(options: NodeSelection, terminal: Terminal): Promise<number> {
  const obstacle = validateSelection(options);
  if (obstacle !== undefined) return reportRefusal(obstacle, terminal);
  return withAgent(async (agent) => {
    const reply = await agent.nodes();
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    const awaited = selectAwaitedNodes(options, reply.value.nodes);
    if (!awaited.ok) return reportRefusal(awaited.error, terminal);
    if (awaited.value === undefined) {
      terminal.print('No present node to add.\n');
      return 0;
    }
    const onlineBefore = new Set(reply.value.nodes.filter(isOnline).map(({ id }) => id));
    const onlineIds = await awaitNodes(agent, awaited.value, terminal);
    const added =
      'ids' in awaited.value ? awaited.value.ids : onlineIds.filter((id) => !onlineBefore.has(id));
    terminal.print(
      added.length === 0 ? 'No present node to add.\n' : `Adding nodes [${added.join()}]... done\n`,
    );
    return 0;
  });
}

/** Waits until the local agent responds. */
export async function waitStart(terminal: Terminal): Promise<number> {
  terminal.print('Waiting for cluster to start... ');
  while (!(await withAgent((agent) => agent.nodes())).ok) await pause(POLL_INTERVAL_MS);
  terminal.print('done\n');
  return 0;
}

/**
 * Waits, without a timeout, until the awaited nodes are online. On a terminal, the progress display is
 * updated in place once per second.
 *
 * @returns the IDs of all online nodes
 */
export async function awaitNodes(
  agent: LocalAgent,
  awaited: NonNullable<AwaitedNodes>,
  terminal: Terminal,
): Promise<number[]> {
  terminal.print(`Waiting for ${'ids' in awaited ? '' : `${awaited.online} `}nodes to join...`);
  for (let written = 0; ; await pause(POLL_INTERVAL_MS)) {
    const nodes = await agent.nodes(); // Errors are ignored, so the wait continues across an agent restart.
    const online = nodes.ok ? nodes.value.nodes.filter(isOnline).map(({ id }) => id) : [];
    const isDone =
      'ids' in awaited ? awaited.ids.every((id) => online.includes(id)) : online.length >= awaited.online;
    const progress = `    ${'ids' in awaited ? awaited.ids.map((id) => `${id}:${online.includes(id) ? 1 : 0}`).join('   ') : `${online.length}/${awaited.online}`}`;
    if (terminal.columns !== undefined || isDone) terminal.print(`${'\b'.repeat(written)}${progress}`);
    written = terminal.columns === undefined ? 0 : progress.length;
    if (!isDone) continue;
    terminal.print('    done\n');
    return online;
  }
}

function isOnline({ state }: Pick<SelectableNode, 'state'>): boolean {
  return state === 'online';
}
