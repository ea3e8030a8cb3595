// Fuzzes the credentials that a joining machine or a member presents: signing requests, which arrive before any
// authentication, certificates, signed roster entries, member names and join tokens. No parser may throw, and
// no forgery may pass. The corpus has a genuine request, and a genuine certificate of the CA below.
//
// Covers: agent/cluster/rpc/member-certificate.ts agent/cluster/rpc/member-names.ts
// Covers: agent/cluster/rpc/roster-entries.ts agent/cluster/membership/token-format.ts
// Explores: agent/cluster/rpc/certificates.ts node_modules/asn1js/build/index.js
// Explores: node_modules/@peculiar/asn1-schema/build/parser.js
import assert from 'node:assert/strict';
import { createPublicKey, X509Certificate } from 'node:crypto';
import { validateClaim } from '../../../agent/cluster/membership/authority';
import { formatToken, parseToken, verifyProof } from '../../../agent/cluster/membership/token-format';
import { parseSigningRequest } from '../../../agent/cluster/rpc/certificates';
import { parseMemberCertificate } from '../../../agent/cluster/rpc/member-certificate';
import { commonNameOf, memberOf } from '../../../agent/cluster/rpc/member-names';
import { verifyAddress, verifyAuthority, verifyRemoval } from '../../../agent/cluster/rpc/roster-entries';
import type { Roster__Output } from '../../../proto';
import { assertPrintable, FuzzInput, gatedMessage, ROOTLESS, type FuzzTarget } from '../input';

// The private key no longer exists.
const AUTHORITY_PEM = `-----BEGIN CERTIFICATE-----
MIIBYTCCAQigAwIBAgIRAKn+QrmborvDee+olrrqD9UwCgYIKoZIzj0EAwIwDzEN
MAsGA1UEAxMEZnV6ejAeFw0yNjEyMjYxNDQ4MzFaFw0zNjEyMjYxNTQ4MzFaMA8x
DTALBgNVBAMTBGZ1enowWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAASvL2jSJIRJ
XB4Vf2XMYMGj1GoS4cqasoEtVB2R/3xgGuL4p0IVjBc9GggSgSPE3o8kKfGZPU1n
VuafNnqkOWtUo0UwQzASBgNVHRMBAf8ECDAGAQH/AgEAMA4GA1UdDwEB/wQEAwIB
BjAdBgNVHQ4EFgQU/d3pvok/6jlQEgOHbrfrvL/z38swCgYIKoZIzj0EAwIDRwAw
RAIgX8rhoHWJLlPWvaQMex1AtpKQKqELyHKeS/eo+D6G2NcCIHxmNfSRartdcWDQ
Ja3OHzyamioDnc4FlpMW/qsQQ0bg
-----END CERTIFICATE-----`;
const AUTHORITY = new X509Certificate(AUTHORITY_PEM);
const WORDS = [
  ...[
    'krg-node-',
    'krg-worker-',
    'krg-tasks-',
    '1',
    '0',
    '-1',
    '.1',
    '\n',
    'krg1.AAAAAAAA.',
    'A'.repeat(21),
    '.',
  ],
  ...[
    '-----BEGIN CERTIFICATE REQUEST-----\n',
    '-----END CERTIFICATE REQUEST-----',
    '-----BEGIN ',
    'A: ',
    ' ',
  ],
];
const MAX_TEXT_LENGTH = 131_072; // the gate's limit

const pemOf = (label: string, der: Buffer): string =>
  `-----BEGIN ${label}-----\n${der.toString('base64')}\n-----END ${label}-----\n`;

async function checkRequest(pem: string): Promise<void> {
  const request = await parseSigningRequest(pem);
  if (request === undefined) return;
  const key = createPublicKey({ key: request.spki, format: 'der', type: 'spki' });
  assert.equal(key.asymmetricKeyDetails?.namedCurve, 'prime256v1');
}

function playCertificate(input: FuzzInput): void {
  const member = parseMemberCertificate(pemOf('CERTIFICATE', input.rest()), AUTHORITY);
  // The CA has signed only one certificate, which has the retired name `krg-host-2`.
  assert.equal(member, undefined);
}

function playRoster(input: FuzzInput): void {
  const roster = gatedMessage<Roster__Output>(input, 'Peer/Roster', 'request', ROOTLESS);
  if (roster === undefined) return;
  assert(!roster.certificates.some((pem) => parseMemberCertificate(pem, AUTHORITY)));
  assert(!roster.removals.some((removal) => verifyRemoval(removal, AUTHORITY)));
  assert(!roster.addresses.some((address) => verifyAddress(address, AUTHORITY_PEM)));
  assert(roster.authority === null || !verifyAuthority(roster.authority, AUTHORITY));
}

function playNames(input: FuzzInput): void {
  const text = input.longText(MAX_TEXT_LENGTH);
  const [member, token] = [memberOf(text), parseToken(text)];
  if (member !== undefined) assert.equal(commonNameOf(member), text);
  if (token !== undefined) assert.deepEqual(parseToken(formatToken(token)), token);
  const claim = { requestPem: '', name: text, address: input.text(), port: input.number() };
  if (validateClaim(claim) === undefined) assertPrintable(claim.name + claim.address);
  assert(!verifyProof(input.rest(), Buffer.alloc(32), Buffer.alloc(32), claim));
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, WORDS);
  return input.pick<(input: FuzzInput) => void | Promise<void>>([
    () => checkRequest(pemOf('CERTIFICATE REQUEST', input.rest())),
    playCertificate,
    () => checkRequest(input.longText(MAX_TEXT_LENGTH)),
    playRoster,
    playNames,
  ])(input);
};
