// krgadm cluster: is it up, and may processes move by themselves. The texts are Kerrighed's, to the letter.
import { refusal, type Refusal } from '../../../proto/errors';
import { withAgent } from '../connection';
import { awaitNodes } from './add';
import { selectAwaitedNodes, validateSelection } from './node-selection';
import { countOnline } from '../../format/node-table';
import { reportRefusal, type Terminal } from '../../in-agent/command';

/**
 * Prints `status: up on N nodes`, `status: down` (no agent here: exit status 0) or `status: error` (1); with
 * `json` { up, online, nodes }.
 */
export async function clusterStatus(
  terminal: Terminal,
  { json }: { readonly json?: boolean } = {},
): Promise<number> {
  const reply = await withAgent((agent) => agent.nodes());
  if (json === true && (reply.ok || reply.error.kind === 'unreachable')) {
    const nodes = reply.ok ? reply.value.nodes : [];
    terminal.print(`${JSON.stringify({ up: reply.ok, online: countOnline(nodes), nodes: nodes.length })}\n`);
    return 0;
  }
  if (reply.ok) {
    terminal.print(`status: up on ${countOnline(reply.value.nodes)} nodes\n`);
    return 0;
  }
  if (reply.error.kind === 'unreachable') {
    terminal.print('status: down\n');
    return 0;
  }
  terminal.print('status: error\n');
  return reportRefusal(reply.error, terminal);
}

/** What `krgadm cluster start` waits for: these nodes, or so many. */
export interface StartOptions {
  readonly nodes?: string;
  readonly await?: string;
}

/** Switches automatic migration on, on all nodes, when those that are waited for are there. */
export async function startCluster(
  { nodes, await: count }: StartOptions,
  terminal: Terminal,
): Promise<number> {
  if (nodes !== undefined || count !== undefined) {
    const choice = {
      ...(nodes === undefined ? {} : { nodes }),
      ...(count === undefined ? {} : { total: count }),
    };
    if (nodes !== undefined && count !== undefined)
      return reportRefusal(refusal('nodes-and-await'), terminal);
    if (validateSelection(choice) !== undefined)
      return reportRefusal(refusal('invalid-await-count', { count: JSON.stringify(count) }), terminal);
    const awaited = selectAwaitedNodes(choice, []);
    if (!awaited.ok) return reportRefusal(awaited.error, terminal);
    const { value } = awaited;
    const reply = await withAgent(async (agent) => {
      const nodes = await agent.nodes(); // without an agent here nobody would ever come
      if (nodes.ok && value !== undefined) await awaitNodes(agent, value, terminal);
      return nodes;
    });
    if (!reply.ok) return reportFailed('Starting cluster... ', reply.error, terminal);
  }
  return setBalance(true, terminal);
}

/**
 * Switches automatic migration on or off on every node; processes stay where they are. Exit status 1 when
 * some node could not be told.
 */
export async function setBalance(on: boolean, terminal: Terminal): Promise<number> {
  const label = on ? 'Starting cluster... ' : 'Stopping cluster... ';
  const reply = await withAgent((agent) => agent.balance(on));
  return reply.ok
    ? reportDone(label, reply.value.unreachable, terminal)
    : reportFailed(label, reply.error, terminal);
}

/** The end of the line `what`: done, and who could not be told. */
export function reportDone(label: string, unreachable: readonly string[], terminal: Terminal): number {
  terminal.print(`${label}done\n`);
  for (const name of unreachable)
    terminal.printError(
      `node ${name} did not answer; its setting is unchanged, so repeat this command when it is online`,
    );
  return unreachable.length > 0 ? 1 : 0;
}

/** The same when it was refused. */
export function reportFailed(label: string, refusal: Refusal, terminal: Terminal): number {
  terminal.print(`${label}${refusal.kind === 'unreachable' ? 'fail (cluster not running)' : 'fail'}\n`);
  return reportRefusal(refusal, terminal);
}
