// Tests the parser of DHCP offers, with which the netboot service detects other DHCP and PXE servers. Anyone
// on the network can send arbitrary bytes to this parser.
import { randomBytes } from 'node:crypto';
import { discoverMessage, readOffer } from '../../../../../agent/cluster/netboot/dhcp-probe';

const TRANSACTION_ID = 0xfedc0123;
const isOurTransaction = (number: number): boolean => number === TRANSACTION_ID;

function offer({ address = '0.0.0.0', file = '', options = [] as number[] }): Buffer {
  const message = Buffer.alloc(240);
  message[0] = 2;
  message.writeUInt32BE(TRANSACTION_ID, 4);
  message.set(address.split('.').map(Number), 16);
  message.write(file, 108);
  message.writeUInt32BE(0x63825363, 236);
  return Buffer.concat([message, Buffer.of(53, 1, 2, 54, 4, 10, 0, 0, 1, ...options, 255)]);
}

test('distinguishes address offers from boot file offers', () => {
  const server = '10.0.0.1';
  expect(readOffer(offer({ address: '10.0.0.50' }), '10.0.0.3', isOurTransaction)).toEqual({
    server,
    givesAddress: true,
    offersBootFile: false,
  });
  const bootOffer = { server, givesAddress: false, offersBootFile: true };
  expect(readOffer(offer({ file: 'pxelinux.0' }), '', isOurTransaction)).toEqual(bootOffer);
  expect(readOffer(offer({ options: [60, 9, ...Buffer.from('PXEClient')] }), '', isOurTransaction)).toEqual(
    bootOffer,
  );
  expect(readOffer(offer({ options: [67, 1, 65] }), '', isOurTransaction)).toEqual(bootOffer);
});

test('ignores requests and foreign transactions, and survives malformed packets', () => {
  expect(
    readOffer(discoverMessage(TRANSACTION_ID, '02:00:00:00:00:01', 7), '', isOurTransaction),
  ).toBeUndefined();
  expect(readOffer(offer({}), '', () => false)).toBeUndefined();
  const fullMessage = offer({ options: [60, 200, 1] }); // option length exceeds the packet
  for (let size = 0; size <= fullMessage.length; size++)
    readOffer(fullMessage.subarray(0, size), '', isOurTransaction);
  for (let iteration = 0; iteration < 1000; iteration++)
    readOffer(Buffer.concat([fullMessage.subarray(0, 240), randomBytes(60)]), '', isOurTransaction);
});

test('ignores an offer that is larger than an Ethernet frame', () => {
  const padded = (bytes: number): Buffer => offer({ options: new Array<number>(bytes).fill(0) });
  expect(readOffer(padded(1000), '', isOurTransaction)).toBeDefined();
  expect(readOffer(padded(60_000), '', isOurTransaction)).toBeUndefined();
});
