// `krgadm address`: shows this node's address, and resolves the two cases that the agents cannot resolve
// automatically: an ambiguous new address, and all nodes changing their addresses at the same time.
import type { Command } from 'commander';
import type { AddressRequest } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';
import { asDefault } from '../../in-agent/command-line';
import type { SelectVerb } from '../../in-agent/krgadm/query-verbs';
import { withAgent } from '../connection';

/** Registers `krgadm address`. */
export function addAddress(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const group = command
    .command('address')
    .description("show or set this node's address, or find moved nodes");
  asDefault(
    group.command('status').description("show this node's address, and the nodes that it cannot reach"),
  )
    .option('--json', 'print JSON')
    .action(({ json = false }: { json?: boolean }) => selectVerb(() => run({}, json, terminal)));
  group
    .command('set')
    .description('announce another address of this machine to the cluster')
    .argument('<address>', 'an IPv4 address or host name of this machine')
    .action((address: string) => selectVerb(() => run({ action: 'set', address }, false, terminal)));
  group
    .command('find')
    .description('contact a node at its new address, after all nodes have changed their addresses')
    .argument('<host[:port]>', "the other node's current address")
    .action((address: string) => selectVerb(() => run({ action: 'find', address }, false, terminal)));
}

// Returns exit status 1 if the machine lacks the announced address.
async function run(request: AddressRequest, json: boolean, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.address(request));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { address, isAssigned, candidates, unreachable } = reply.value;
  if (json) printJson({ address, assigned: isAssigned, candidates, unreachable }, terminal);
  if (!isAssigned)
    return reportRefusal(
      refusal('own-address-lost', { address, local: candidates.join(', ') || 'none' }),
      terminal,
    );
  if (json) return 0;
  terminal.print(`This node has the address ${address}.\n`);
  if (unreachable.length > 0)
    terminal.print(
      `Unreachable: ${unreachable.join(', ')}. If such a node has a new address, run \`krgadm address find ADDRESS\`.\n`,
    );
  return 0;
}
