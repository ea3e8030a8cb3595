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
import { withProgress } from '../../in-agent/progress';
import type { NodeStatus__Output as NodeStatus } from '../../../proto';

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
    const { value } = awaited;
    const added = (await awaitNodes(agent, value, terminal))
      .filter(({ id }) => ('ids' in value ? value.ids.includes(id) : !onlineBefore.has(id)))
      .sort((left, right) => left.id - right.id)
      .map(({ name }) => name);
    terminal.print(
      added.length === 0 ? 'No present node to add.\n' : `Adding nodes [${added.join()}]... done\n`,
    );
    return 0;
  });
}

/** Waits until the local agent responds. */
export async function waitStart(terminal: Terminal): Promise<number> {
  const poll = async (): Promise<void> => {
    while (!(await withAgent((agent) => agent.nodes())).ok) await pause(POLL_INTERVAL_MS);
  };
  await withProgress(terminal, () => ({ text: 'waiting for the local agent' }), poll());
  terminal.print('Waiting for cluster to start... done\n');
  return 0;
}

/**
 * Waits, without a timeout, until the awaited nodes are online.
 *
 * @returns all online nodes
 */
export async function awaitNodes(
  agent: LocalAgent,
  awaited: NonNullable<AwaitedNodes>,
  terminal: Terminal,
): Promise<readonly NodeStatus[]> {
  let nodes: readonly NodeStatus[] = [];
  const poll = async (): Promise<void> => {
    for (; ; await pause(POLL_INTERVAL_MS)) {
      const reply = await agent.nodes(); // Errors are ignored, so the wait continues across an agent restart.
      nodes = reply.ok ? reply.value.nodes : [];
      if (stateOfWait(awaited, nodes).isDone) return;
    }
  };
  await withProgress(
    terminal,
    () => ({ text: `waiting for nodes: ${stateOfWait(awaited, nodes).text}` }),
    poll(),
  );
  terminal.print(`Waiting for nodes to join... done, ${stateOfWait(awaited, nodes).text}\n`);
  return nodes.filter(isOnline);
}

// Counts the awaited nodes that are online, and names the missing ones. A node that has not joined yet has
// only an ID.
function stateOfWait(
  awaited: NonNullable<AwaitedNodes>,
  nodes: readonly NodeStatus[],
): { isDone: boolean; text: string } {
  const online = nodes.filter(isOnline).map(({ id }) => id);
  if (!('ids' in awaited))
    return {
      isDone: online.length >= awaited.online,
      text: `${online.length} online, ${awaited.online} required`,
    };
  const missing = awaited.ids
    .filter((id) => !online.includes(id))
    .map((id) => nodes.find((node) => node.id === id)?.name ?? `node ${id}`);
  const count = `${awaited.ids.length - missing.length} of ${awaited.ids.length} online`;
  return {
    isDone: missing.length === 0,
    text: missing.length === 0 ? count : `${count}, missing ${missing.join(', ')}`,
  };
}

function isOnline({ state }: Pick<SelectableNode, 'state'>): boolean {
  return state === 'online';
}
