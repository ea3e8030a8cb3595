// krgadm nodes add and cluster wait_start: wait until nodes are there, as Kerrighed's did. Nodes come by
// krgadm join.
import { setTimeout as pause } from 'node:timers/promises';
import { legacyRefuse } from '../../proto/errors';
import type { LocalAgent } from '../../commands/agent-client';
import { withAgent } from '../connection';
import {
  choiceObstacle,
  chooseAwaited,
  type Awaited,
  type ChoosableNode,
  type NodeChoice,
} from './node-choice';
import { report, type Terminal } from '../../commands/command';

const LOOK_MS = 1000; // as Kerrighed's

/** Waits as long as it takes. */
export async function addNodes(options: NodeChoice, terminal: Terminal): Promise<number> {
  const obstacle = choiceObstacle(options);
  if (obstacle !== undefined) return report(legacyRefuse('failed', obstacle).error, terminal);
  return withAgent(async (agent) => {
    const known = await agent.nodes();
    if (!known.ok) return report(known.error, terminal);
    const awaited = chooseAwaited(options, known.value.nodes);
    if (!awaited.ok) return report(awaited.error, terminal);
    if (awaited.value === undefined) {
      terminal.print('No present node to add.\n');
      return 0;
    }
    const before = new Set(known.value.nodes.filter(isOnline).map(({ id }) => id));
    const there = await awaitNodes(agent, awaited.value, terminal);
    const added = 'ids' in awaited.value ? awaited.value.ids : there.filter((id) => !before.has(id));
    terminal.print(
      added.length === 0 ? 'No present node to add.\n' : `Adding nodes [${added.join()}]... done\n`,
    );
    return 0;
  });
}

/** Waits until the agent of this machine serves. */
export async function waitStart(terminal: Terminal): Promise<number> {
  terminal.print('Waiting for cluster to start... ');
  while (!(await withAgent((agent) => agent.nodes())).ok) await pause(LOOK_MS);
  terminal.print('done\n');
  return 0;
}

/**
 * Waits as long as it takes; what has been written is written over, once a second, where somebody watches.
 * Resolves with the ids that are online.
 */
export async function awaitNodes(
  agent: LocalAgent,
  awaited: NonNullable<Awaited>,
  terminal: Terminal,
): Promise<number[]> {
  terminal.print(`Waiting for ${'ids' in awaited ? '' : `${awaited.online} `}nodes to join...`);
  for (let written = 0; ; await pause(LOOK_MS)) {
    const nodes = await agent.nodes(); // an agent that is started anew is awaited as well
    const online = nodes.ok ? nodes.value.nodes.filter(isOnline).map(({ id }) => id) : [];
    const isDone =
      'ids' in awaited ? awaited.ids.every((id) => online.includes(id)) : online.length >= awaited.online;
    const shown = `    ${'ids' in awaited ? awaited.ids.map((id) => `${id}:${online.includes(id) ? 1 : 0}`).join('   ') : `${online.length}/${awaited.online}`}`;
    if (terminal.columns !== undefined || isDone) terminal.print(`${'\b'.repeat(written)}${shown}`);
    written = terminal.columns === undefined ? 0 : shown.length;
    if (!isDone) continue;
    terminal.print('    done\n');
    return online;
  }
}

function isOnline({ state }: Pick<ChoosableNode, 'state'>): boolean {
  return state === 'online';
}
