// `krgadm nodes wake`: powers on nodes with Wake-on-LAN, which must be enabled on their network cards.
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { parseNodeList } from '../../../proto/node-list';
import { refusal } from '../../../proto/errors';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { withAgent } from '../connection';

const BROADCAST_ADDRESS = '255.255.255.255';
const PORT = 9; // The discard port. No listener is needed, because the network card inspects the packet.
const MAC_REPETITIONS = 16;

/**
 * Sends a Wake-on-LAN packet to each listed node that is not online, without waiting for the boot. A node
 * whose MAC address is unknown is skipped, and the exit status is then 1.
 */
export async function wakeNodes(nodes: string | undefined, terminal: Terminal): Promise<number> {
  if (nodes === undefined) return reportRefusal(refusal('wake-needs-node'), terminal);
  const reply = await withAgent((agent) => agent.nodes());
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const selected = parseNodeList(nodes, reply.value.nodes);
  if (!selected.ok) return reportRefusal(selected.error, terminal);
  let status = 0;
  for (const { name, mac, state } of selected.value) {
    if (state === 'online') terminal.print(`${name} is already online\n`);
    else if (mac === '') {
      terminal.printError(`cannot wake ${name}: its MAC address is unknown`);
      status = 1;
    } else {
      await broadcast(magicPacket(mac));
      terminal.print(`sent a Wake-on-LAN packet to ${name} (${mac})\n`);
    }
  }
  return status;
}

/** Builds a Wake-on-LAN magic packet: six 0xff bytes, followed by the MAC address sixteen times. */
export function magicPacket(mac: string): Buffer {
  const address = Buffer.from(mac.replaceAll(':', ''), 'hex');
  return Buffer.concat([Buffer.alloc(address.length, 0xff), ...Array<Buffer>(MAC_REPETITIONS).fill(address)]);
}

// Broadcasts on every IPv4 network of this machine. A broadcast leaves only through the interface of its
// source address, so each address needs its own socket.
async function broadcast(packet: Buffer): Promise<void> {
  const localAddresses = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  for (const { address } of localAddresses.filter(({ family, internal }) => family === 'IPv4' && !internal)) {
    const socket = createSocket('udp4').on('error', () => undefined);
    socket.bind({ address });
    await once(socket, 'listening');
    socket.setBroadcast(true);
    await new Promise((resolve) => socket.send(packet, PORT, BROADCAST_ADDRESS, resolve));
    socket.close();
  }
}
