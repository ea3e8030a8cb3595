// Simulates a machine that boots from the network, for the netboot tests. Usage: node pxe-client.cjs FIRMWARE
// [--ipxe]
//
// FIRMWARE is a client architecture number from RFC 4578. The script asks for a boot file with raw DHCP
// messages, downloads every file that the boot chain names over TFTP and HTTP, and prints the result as JSON.
'use strict';
const { createHash, randomBytes } = require('node:crypto');
const { createSocket } = require('node:dgram');
const { connect } = require('node:net');
const { networkInterfaces } = require('node:os');

const [firmware, isIpxe] = [Number(process.argv[2]), process.argv[3] === '--ipxe'];
const OWN_ADDRESS = networkInterfaces().eth0[0].address;
const [DISCOVER, REQUEST] = [1, 3];
const [MENU, BOOT_ITEM] = [9, 71]; // PXE suboptions of DHCP option 43
const BLOCK = 1408;
const TRANSACTION_ID = randomBytes(4); // distinguishes this client's replies from late replies to an earlier client
const [WAIT_MS, POLL_INTERVAL_MS] = [8000, 20]; // real firmware retransmits sooner, and waits longer in total
const IDLE_TIMEOUT_MS = 10_000;

const option = (number, ...bytes) => Buffer.of(number, bytes.length, ...bytes);
const textOf = (bytes) => bytes.toString('latin1').split('\0')[0];

function dhcpMessage(kind, ...more) {
  const head = Buffer.alloc(240);
  head.set([1, 1, 6, 0, ...TRANSACTION_ID]);
  head.writeUInt16BE(0x8000, 10); // the broadcast flag
  // ciaddr: a client has its address by the time of the request
  if (kind === REQUEST) head.set(OWN_ADDRESS.split('.').map(Number), 12);
  head.set([2, 0, 0, 0, 0, 66], 28);
  head.writeUInt32BE(0x63825363, 236);
  const vendor = `PXEClient:Arch:${String(firmware).padStart(5, '0')}:UNDI:003016`;
  // the feature flags of an iPXE build with HTTP support
  const features = [19, 1, 1, firmware === 0 ? 24 : 36, 1, 1, 33, 1, 1];
  return Buffer.concat([
    ...[
      head,
      option(53, kind),
      option(60, ...Buffer.from(vendor)),
      option(93, 0, firmware),
      option(94, 1, 3, 16),
    ],
    ...[option(97, 0, ...Buffer.alloc(16, 7)), option(55, 1, 3, 43, 60, 66, 67)],
    ...[...(isIpxe ? [option(175, ...features)] : []), ...more, Buffer.of(255)],
  ]);
}

function optionsIn(bytes) {
  const options = new Map();
  for (let offset = 0; offset < bytes.length && bytes[offset] !== 255; offset += 2 + bytes[offset + 1])
    options.set(bytes[offset], bytes.subarray(offset + 2, offset + 2 + bytes[offset + 1]));
  return options;
}

/** Sends a DHCP packet, and collects replies until `isEnough` returns true or WAIT_MS has passed. */
async function sendAndCollect(packet, port, to, isEnough) {
  const answers = [];
  const sockets = [undefined, OWN_ADDRESS].map((address) =>
    createSocket({ type: 'udp4', reuseAddr: true })
      .on('message', (answer, { address: from }) => {
        if (!answer.subarray(4, 8).equals(TRANSACTION_ID)) return;
        answers.push({
          from,
          address: answer.subarray(16, 20).join('.'),
          file: textOf(answer.subarray(108, 236)),
          options: optionsIn(answer.subarray(240)),
        });
      })
      .bind({ port: 68, address }),
  );
  await Promise.all(sockets.map((socket) => new Promise((resolve) => socket.once('listening', resolve))));
  sockets[1].setBroadcast(true);
  sockets[1].send(packet, port, to);
  for (let waitedMs = 0; waitedMs < WAIT_MS && !isEnough(answers); waitedMs += POLL_INTERVAL_MS)
    await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  for (const socket of sockets) socket.close();
  return answers;
}

const fetchByTftp = (server, name) =>
  new Promise((resolve, reject) => {
    const socket = createSocket('udp4');
    const blocks = [];
    const timer = setTimeout(() => reject(new Error(`${name}: silence`)), IDLE_TIMEOUT_MS);
    const end = (result) => (clearTimeout(timer), socket.close(), result());
    socket.on('message', (packet, { port }) => {
      timer.refresh();
      const kind = packet.readUInt16BE(0);
      if (kind === 5) return end(() => reject(new Error(`${name}: ${textOf(packet.subarray(4))}`)));
      const number = kind === 6 ? 0 : packet.readUInt16BE(2);
      if (kind === 3 && number === ((blocks.length + 1) & 0xffff)) blocks.push(packet.subarray(4));
      socket.send(Buffer.of(0, 4, number >> 8, number & 255), port, server);
      if (kind === 3 && packet.length - 4 < BLOCK) end(() => resolve(Buffer.concat(blocks)));
    });
    socket.send(Buffer.from(`\0\x01${name}\0octet\0blksize\0${BLOCK}\0`), 69, server);
  });

/**
 * Downloads a file the way GRUB does. GRUB recognizes the length header only with the exact spelling
 * `Content-Length`.
 */
const fetchByHttp = (host, port, name) =>
  new Promise((resolve, reject) => {
    const chunks = [];
    const socket = connect(port, host, () =>
      socket.write(`GET /${name} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`),
    );
    socket.on('error', reject).on('data', (chunk) => chunks.push(chunk));
    socket.on('end', () => {
      const all = Buffer.concat(chunks);
      const body = all.subarray(all.indexOf('\r\n\r\n') + 4);
      const size = /\r\nContent-Length: (\d+)\r\n/.exec(
        all.toString('latin1', 0, all.length - body.length),
      )?.[1];
      if (Number(size) === body.length) resolve(body);
      else reject(new Error(`${name}: ${all.toString('latin1', 0, 200)}`));
    });
  });

async function main() {
  const addressIn = (offers) => offers.find((offer) => offer.address !== '0.0.0.0')?.address;
  const pxeIn = (offers) =>
    offers.find(
      ({ file, options }) => file !== '' || textOf(options.get(60) ?? Buffer.alloc(0)) === 'PXEClient',
    );
  const isComplete = (offers) => addressIn(offers) !== undefined && pxeIn(offers) !== undefined;
  const offers = await sendAndCollect(dhcpMessage(DISCOVER), 67, '255.255.255.255', isComplete);
  const [address, pxe] = [addressIn(offers), pxeIn(offers)];
  if (pxe === undefined) return { address };
  const item = optionsIn(pxe.options.get(43) ?? Buffer.alloc(0))
    .get(MENU)
    ?.subarray(0, 2);
  const chosen = item === undefined ? [] : [option(43, BOOT_ITEM, 4, ...item, 0, 0, 255)];
  // A server that assigns the address names the boot file in its offer. A proxy needs a second request.
  const [answer] =
    pxe.address !== '0.0.0.0'
      ? [pxe]
      : await sendAndCollect(dhcpMessage(REQUEST, ...chosen), 4011, pxe.from, ({ length }) => length > 0);
  const fetched = {};
  const recordChecksum = (name, bytes) => (fetched[name] = createHash('sha256').update(bytes).digest('hex'));
  const byTftp = async (name) => {
    const bytes = await fetchByTftp(pxe.from, name);
    recordChecksum(name, bytes);
    return bytes.toString('latin1');
  };
  let script = await byTftp(answer.file);
  // The Secure Boot loader (shimx64.efi) fetches GRUB, and GRUB then fetches its configuration.
  if (answer.file === 'shimx64.efi') {
    await byTftp('grubx64.efi');
    script = await byTftp('grub/grub.cfg');
  }
  if (answer.file.endsWith('.kpxe')) return { address, boots: answer.file, fetched };
  for (const [, host, port, name] of script.matchAll(/(?:http:\/\/|\(http,)([\d.]+):(\d+)\)?\/(\S+)/g))
    recordChecksum(name, await fetchByHttp(host, Number(port), name));
  return { address, boots: answer.file, fetched, words: script.match(/krg\.\S+/g) };
}

main().then(
  (result) => console.log(JSON.stringify(result)),
  (error) => {
    console.error(error);
    process.exitCode = 1;
  },
);
