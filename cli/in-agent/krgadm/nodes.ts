// `krgadm nodes status`: lists the cluster's nodes and their states.
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { parseNodeList } from '../../../proto/node-list';
import { ok } from '../../../proto/errors';
import type { LocalAgent } from '../agent-client';
import { userMismatchWarnings, inventoryLines } from '../../format/inventory-table';
import { longStatus, shortStatus } from '../../format/node-table';
import { printJson, reportRefusal, type Terminal } from '../command';

export interface NodesOptions {
  readonly nodes?: string;
  readonly long?: boolean;
  readonly headers?: boolean;
  readonly json?: boolean;
}

/**
 * Prints the state of all nodes, or of the nodes in `options.nodes`. The JSON output is an array of
 * `NodeStatus` messages as defined in proto/common.proto.
 */
export async function nodesStatus(options: NodesOptions, terminal: Terminal): Promise<number> {
  return terminal.withAgent((agent) => printNodes(agent, options, terminal));
}

async function printNodes(agent: LocalAgent, options: NodesOptions, terminal: Terminal): Promise<number> {
  const reply = await agent.nodes();
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const all = reply.value.nodes;
  const selected = options.nodes === undefined ? ok(all) : parseNodeList(options.nodes, all);
  if (!selected.ok) return reportRefusal(selected.error, terminal);
  const { criuProblem } = reply.value;
  if (criuProblem !== '')
    terminal.printError(`this node neither sends nor accepts migrations: ${criuProblem}`);
  if (options.json === true) {
    printJson(selected.value, terminal);
    return 0;
  }
  const lines = (options.long === true ? longStatus : shortStatus)(selected.value, {
    headers: options.headers !== false,
  });
  if (lines.length > 0) terminal.print(`${lines.join('\n')}\n`);
  if (options.long === true) await printInventories(agent, selected.value, terminal);
  return 0;
}

// Prints the nodes' hardware and software inventories. These are fetched after the status table has been
// printed, because the nodes may need time to collect the data.
async function printInventories(
  agent: LocalAgent,
  nodes: readonly NodeStatus[],
  terminal: Terminal,
): Promise<void> {
  const reply = await agent.inventories();
  if (!reply.ok) return terminal.printError(`cannot get the hardware inventory: ${reply.error.message}`);
  const names = new Map(nodes.map(({ id, name }) => [id, name]));
  const selected = reply.value.nodes.filter(({ node }) => names.has(node));
  const lines = inventoryLines(selected, (id) => names.get(id) ?? String(id));
  if (lines.length > 0) terminal.print(`\n${lines.join('\n')}\n`);
  for (const line of userMismatchWarnings(selected, (id) => names.get(id) ?? String(id)))
    terminal.printError(line);
  for (const name of reply.value.unreachable)
    terminal.printError(`node ${name} did not report its hardware in time; try again`);
}
