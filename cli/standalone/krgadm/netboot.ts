// `krgadm netboot start`, `stop` and `status`: control the service with which this node boots diskless
// machines over the network (PXE).
import type { NetbootReply__Output } from '../../../proto';
import { printJson, reportRefusal, type JsonOption, type Terminal } from '../../in-agent/command';
import { withAgent } from '../connection';

export type NetbootVerb = 'status' | 'start' | 'stop';

export interface NetbootOptions extends JsonOption {
  readonly interface?: string;
  readonly dhcp?: boolean;
  readonly dhcpRange?: string;
}

/**
 * Runs the verb and prints the state of the service. If the agent refuses, prints the reason and returns a
 * nonzero exit status.
 */
export async function netboot(
  verb: NetbootVerb,
  options: NetbootOptions,
  terminal: Terminal,
): Promise<number> {
  const reply = await withAgent((agent) =>
    agent.netboot({
      action: verb === 'status' ? '' : verb,
      interface: options.interface ?? '',
      dhcp: options.dhcp === true || options.dhcpRange !== undefined,
      dhcpRange: options.dhcpRange ?? '',
    }),
  );
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { on, interface: name, problem, version } = reply.value;
  if (options.json === true)
    printJson({ on, interface: name || null, problem: problem || null, version: version || null }, terminal);
  else terminal.print(`${statusText(reply.value)}\n`);
  return 0;
}

function statusText({ on, interface: name, problem, version, dhcpRange }: NetbootReply__Output): string {
  if (!on) return 'network boot is off';
  if (problem !== '') return `network boot on ${name} has failed and will be retried: ${problem}`;
  const addresses = dhcpRange === '' ? '' : ` and assigning the addresses ${dhcpRange}`;
  return `network boot is serving krg ${version} on ${name}${addresses}; run \`krgadm netboot list\` to see join requests`;
}
