// Broadcasts a DHCPDISCOVER as a PXE client would, to find the DHCP and PXE servers on a network.
// The probe runs before netboot starts, and repeatedly while krg assigns addresses. See RFC 2131 for DHCP and
// RFC 4578 for the PXE options. Any host can send to the probe, which runs on the agent's main thread, so the
// size and the number of the datagrams are limited.
import { randomInt } from 'node:crypto';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import type { BootInterface } from './boot-files';

const [CLIENT_PORT, SERVER_PORT] = [68, 67];
const BROADCAST_ADDRESS = '255.255.255.255';
const OPTIONS_OFFSET = 240;
const MAGIC = 0x63825363;
const FILE_OFFSET = 108;
const MAX_MESSAGE_BYTES = 1500; // the Ethernet MTU; the probe's request permits only 576 bytes
// Far above the DHCP traffic of a few hundred machines that boot during one probe.
const MAX_DATAGRAMS = 5000;
const MAX_OFFERS = 32;
const OPTION = {
  type: 53,
  server: 54,
  wanted: 55,
  vendor: 60,
  file: 67,
  firmware: 93,
  card: 94,
  machine: 97,
};
const [DISCOVER, OFFER] = [1, 2];
const FIRMWARES = [0, 7]; // BIOS and UEFI; some servers answer only one type
// The attempts must span more than three seconds, which a server may spend checking that the offered address
// is free.
const [MAX_ATTEMPTS, RETRY_INTERVAL_MS, POLL_INTERVAL_MS, LINGER_MS] = [3, 1500, 100, 1000];

/** A summary of one server's DHCPOFFER. */
export interface DhcpOffer {
  readonly server: string;
  readonly givesAddress: boolean;
  readonly offersBootFile: boolean;
}

/**
 * Returns the offers of all other servers that respond, without duplicates. Takes longer, because of
 * retries, if no server offers an address.
 */
export async function probeDhcp({ address, mac }: BootInterface): Promise<DhcpOffer[]> {
  const transactionId = randomInt(2 ** 32 - FIRMWARES.length);
  const offers = new Map<string, DhcpOffer>();
  // Two sockets are needed. A socket bound to a unicast address receives no broadcasts, but the sender must
  // be bound to that address to select the outgoing interface.
  const [receiver, sender] = [newSocket(), newSocket()];
  let received = 0;
  try {
    receiver.on('message', (message, { address: from }) => {
      received += 1;
      if (received === MAX_DATAGRAMS) receiver.close();
      const offer = readOffer(message, from, (id) => id - transactionId in FIRMWARES);
      if (offer !== undefined && offer.server !== address && offers.size < MAX_OFFERS)
        offers.set(`${offer.server} ${offer.offersBootFile}`, offer);
    });
    await Promise.all([bind(receiver), bind(sender, address)]);
    sender.setBroadcast(true);
    for (let attempt = 0; attempt < MAX_ATTEMPTS && !hasAddress(offers); attempt += 1) {
      for (const [index, firmware] of FIRMWARES.entries())
        sender.send(discoverMessage(transactionId + index, mac, firmware), SERVER_PORT, BROADCAST_ADDRESS);
      for (let waited = 0; waited < RETRY_INTERVAL_MS && !hasAddress(offers); waited += POLL_INTERVAL_MS)
        await pause(POLL_INTERVAL_MS);
    }
    if (offers.size > 0) await pause(LINGER_MS); // wait for slower servers
    return [...offers.values()];
  } finally {
    if (received < MAX_DATAGRAMS) receiver.close();
    sender.close();
  }
}

function hasAddress(offers: ReadonlyMap<string, DhcpOffer>): boolean {
  return [...offers.values()].some(({ givesAddress }) => givesAddress);
}

function newSocket(): Socket {
  return createSocket({ type: 'udp4', reuseAddr: true }).on('error', () => undefined);
}

async function bind(socket: Socket, address?: string): Promise<void> {
  socket.bind({ port: CLIENT_PORT, ...(address === undefined ? {} : { address }) });
  await once(socket, 'listening');
}

/**
 * Builds the DHCPDISCOVER of a PXE client. `firmware` is the client architecture code from RFC 4578. Replies
 * carry the same `transactionId`.
 */
export function discoverMessage(transactionId: number, mac: string, firmware: number): Buffer {
  const head = Buffer.alloc(OPTIONS_OFFSET);
  head.set([1, 1, 6]); // BOOTREQUEST, Ethernet, 6-byte address
  head.writeUInt32BE(transactionId, 4);
  head.writeUInt16BE(0x8000, 10); // request broadcast replies
  head.write(mac.replaceAll(':', ''), 28, 'hex');
  head.writeUInt32BE(MAGIC, OPTIONS_OFFSET - 4);
  const vendor = `PXEClient:Arch:${String(firmware).padStart(5, '0')}:UNDI:002001`;
  const options: readonly (readonly [number, Buffer])[] = [
    [OPTION.type, Buffer.of(DISCOVER)],
    [OPTION.vendor, Buffer.from(vendor)],
    [OPTION.firmware, Buffer.of(0, firmware)],
    [OPTION.card, Buffer.of(1, 2, 1)],
    [OPTION.machine, Buffer.alloc(17)],
    [OPTION.wanted, Buffer.of(1, 3, 43, OPTION.vendor, 66, OPTION.file)],
  ];
  const encodedOptions = options.flatMap(([option, value]) => [Buffer.of(option, value.length), value]);
  return Buffer.concat([head, ...encodedOptions, Buffer.of(255)]);
}

/**
 * Parses a DHCP message. Returns undefined unless the message is a DHCPOFFER for one of the probe's
 * transactions.
 */
export function readOffer(
  message: Buffer,
  from: string,
  isOurTransaction: (transactionId: number) => boolean,
): DhcpOffer | undefined {
  if (!isReply(message) || !isOurTransaction(message.readUInt32BE(4))) return undefined;
  const options = readOptions(message.subarray(OPTIONS_OFFSET));
  if (options.get(OPTION.type)?.[0] !== OFFER) return undefined;
  const server = options.get(OPTION.server);
  const isPxe = options.get(OPTION.vendor)?.toString('latin1').startsWith('PXEClient') === true;
  const hasFile = message[FILE_OFFSET] !== 0 || options.has(OPTION.file);
  return {
    server: server?.length === 4 ? server.join('.') : from,
    givesAddress: message.readUInt32BE(16) !== 0,
    offersBootFile: isPxe || hasFile,
  };
}

function isReply(message: Buffer): boolean {
  if (message.length < OPTIONS_OFFSET || message.length > MAX_MESSAGE_BYTES) return false;
  return message[0] === 2 && message.readUInt32BE(OPTIONS_OFFSET - 4) === MAGIC; // 2: BOOTREPLY
}

function readOptions(bytes: Buffer): Map<number, Buffer> {
  const options = new Map<number, Buffer>();
  for (let at = 0; at + 1 < bytes.length && bytes[at] !== 255;) {
    const option = bytes.readUInt8(at);
    const size = bytes.readUInt8(at + 1);
    if (option !== 0) options.set(option, bytes.subarray(at + 2, at + 2 + size));
    at += option === 0 ? 1 : 2 + size;
  }
  return options;
}
