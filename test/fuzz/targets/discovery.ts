// Fuzzes the datagrams that any machine on the local network can send: multicast DNS and DHCP offers. The
// DNS library may reject a message, but a discovered cluster must be safe to print and to dial.
//
// Covers: proto/discovery.ts
// Explores: agent/cluster/netboot/dhcp-probe.ts agent/cluster/membership/mdns-announcement.ts
// Explores: node_modules/dns-packet/index.js
import assert from 'node:assert/strict';
import { decode, encode } from 'dns-packet';
import { isSmallQuery } from '../../../agent/cluster/membership/mdns-announcement';
import { readOffer } from '../../../agent/cluster/netboot/dhcp-probe';
import { buildRecords, parseClusters } from '../../../proto/discovery';
import { assertPrintable, FuzzInput, unlessRejected, type FuzzTarget } from '../input';

const CLUSTER = { name: 'krg n1', at: 'n1:7701', authority: 'a'.repeat(43) };
const ANNOUNCEMENT = encode({ type: 'response', answers: buildRecords(CLUSTER, '10.0.0.1') });
const OFFER_HEADER = Buffer.concat([Buffer.of(2), Buffer.alloc(235), Buffer.from('63825363', 'hex')]);

// Overwrites some bytes of a valid message, and appends the rest of the input.
function mutate(valid: Buffer, input: FuzzInput): Buffer {
  const message = Buffer.from(valid);
  for (const [offset, byte] of input.list(() => [input.byte(), input.byte()] as const))
    message[offset] = byte;
  return Buffer.concat([message, input.bytes(), input.rest()]);
}

function checkDns(message: Buffer): void {
  // multicast-dns turns every error of the decoder into a warning.
  const {
    questions = [],
    answers = [],
    additionals = [],
  } = unlessRejected(/Error/, () => decode(message)) ?? {};
  if (isSmallQuery(message))
    assert(questions.length <= 4 && questions.every(({ name }) => name.length < 1024));
  for (const { name, at, authority } of parseClusters([...answers, ...additionals])) {
    assertPrintable(name + at + authority);
    assert.match(at, /^[^-\s/][^\s/]*:\d+$/);
  }
}

function checkOffer(message: Buffer): void {
  const offer = readOffer(message, '10.0.0.1', (transaction) => transaction === 0);
  if (offer !== undefined) assert.match(offer.server, /^\d+\.\d+\.\d+\.\d+$/);
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, ['\x35\x01\x02', '\x36\x04', '\x3c\x09PXEClient', '\xc0\x0c']);
  input.pick([
    () => checkDns(input.rest()),
    () => checkDns(mutate(ANNOUNCEMENT, input)),
    () => checkOffer(mutate(OFFER_HEADER, input)),
  ])();
};
