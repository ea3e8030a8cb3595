// `krgadm cluster status`, `start` and `stop --stay`: report whether the cluster is up, and turn automatic
// migration on or off. The text output follows Kerrighed's.
import { refusal, type Refusal } from '../../../proto/errors';
import { withAgent } from '../connection';
import { awaitNodes } from './add';
import { selectAwaitedNodes, validateSelection } from './node-selection';
import { countOnline } from '../../format/node-table';
import { reportRefusal, type Terminal } from '../../in-agent/command';

/**
 * Prints `status: up on N nodes`, `status: down` (no local agent; exit status 0) or `status: error` (exit
 * status 1). With `json`, prints `{ up, online, nodes }`.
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
    // Scripts poll this command while an agent starts, and expect no error message then.
    if (reply.error.code !== 'agent-not-running' || terminal.columns !== undefined)
      reportRefusal(reply.error, terminal);
    return 0;
  }
  if (json !== true) terminal.print('status: error\n');
  return reportRefusal(reply.error, terminal);
}

/** The condition for which `krgadm cluster start` waits: a list of nodes, or a number of nodes. */
export interface StartOptions {
  readonly nodes?: string;
  readonly await?: string;
}

/** Waits for the requested nodes, if any, and then enables automatic migration on all nodes. */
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
      // Fail immediately if there is no local agent, because the wait would never end.
      const nodes = await agent.nodes();
      if (nodes.ok && value !== undefined) await awaitNodes(agent, value, terminal);
      return nodes;
    });
    if (!reply.ok) return reportFailed('Starting cluster... ', reply.error, terminal);
  }
  return setBalance(true, terminal);
}

/**
 * Turns automatic migration on or off on every node, without migrating any process. Returns exit status 1 if
 * a node could not be reached.
 */
export async function setBalance(on: boolean, terminal: Terminal): Promise<number> {
  const label = on ? 'Starting cluster... ' : 'Stopping cluster... ';
  const reply = await withAgent((agent) => agent.balance(on));
  return reply.ok
    ? reportDone(label, reply.value.unreachable, terminal)
    : reportFailed(label, reply.error, terminal);
}

/** Prints `label` followed by "done", and an error for each unreachable node. Returns the exit status. */
export function reportDone(label: string, unreachable: readonly string[], terminal: Terminal): number {
  terminal.print(`${label}done\n`);
  for (const name of unreachable)
    terminal.printError(
      `node ${name} did not answer; its setting is unchanged, so repeat this command when it is online`,
    );
  return unreachable.length > 0 ? 1 : 0;
}

/** Prints `label` followed by "fail", and then the refusal. Returns the exit status. */
export function reportFailed(label: string, refusal: Refusal, terminal: Terminal): number {
  terminal.print(`${label}${refusal.kind === 'unreachable' ? 'fail (cluster not running)' : 'fail'}\n`);
  return reportRefusal(refusal, terminal);
}
