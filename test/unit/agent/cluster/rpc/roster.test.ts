// Tests the roster (the cluster's member list) and join tokens. The roster consists of certificates and
// removals signed by the cluster's certificate authority; each node stores a copy and merges the copies of
// its peers. A joining machine proves knowledge of a token without sending the token's secret. The last test
// covers the initial configuration file of a node.
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  certifyNode,
  createAuthority,
  issueNodeCertificate,
  parseSigningRequest,
  createSigningRequest,
  type KeyedCertificate,
} from '../../../../../agent/cluster/rpc/certificates';
import { parseConfig } from '../../../../../agent/platform/config/config';
import { renderInitialConfig } from '../../../../../agent/platform/config/template';
import { JoinTokens } from '../../../../../agent/cluster/membership/join-tokens';
import { parseMemberCertificate } from '../../../../../agent/cluster/rpc/member-certificate';
import { verifyRemoval, signRemoval } from '../../../../../agent/cluster/rpc/roster-entries';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import {
  verifyProof,
  deriveTokenKey,
  newToken,
  computeProof,
  parseToken,
  formatToken,
} from '../../../../../agent/cluster/membership/token-format';
import type { Roster__Output } from '../../../../../proto';

const now = new Date();
const HOUR_MS = 3_600_000;
let clusterCa: KeyedCertificate, foreignCa: KeyedCertificate;
let directory: string;
const certOf = async (authority: KeyedCertificate, nodeId: number, issuedAt = now): Promise<string> =>
  (
    await issueNodeCertificate(
      authority,
      { nodeId, nodeName: `n${nodeId}`, address: `10.0.0.${nodeId}`, port: 7700 },
      issuedAt,
    )
  ).certPem;
const snapshotOf = (roster: Roster): Roster__Output => roster.toMessage();
let count = 0;
const newRoster = (path = join(directory, String(++count))): Roster => new Roster(path, clusterCa.certPem);

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'krg-roster-'));
  [clusterCa, foreignCa] = [await createAuthority('ours', now), await createAuthority('theirs', now)];
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

describe('a member certificate', () => {
  test('contains the ID, name, address and port of the node', async () => {
    const authority = new X509Certificate(clusterCa.certPem);
    expect(parseMemberCertificate(await certOf(clusterCa, 3), authority)).toMatchObject({
      id: 3,
      name: 'n3',
      address: '10.0.0.3',
      port: 7700,
    });
  });

  test('is rejected if it is malformed, or has a foreign issuer, an invalid address or no port', async () => {
    const authority = new X509Certificate(clusterCa.certPem);
    const badAddress = await issueNodeCertificate(
      clusterCa,
      { nodeId: 4, nodeName: 'n4', address: '10.0.0.4@evil', port: 7700 },
      now,
    );
    const withoutPort = await issueNodeCertificate(
      clusterCa,
      { nodeId: 4, nodeName: 'n4', address: '10.0.0.4' },
      now,
    );
    for (const pem of [
      await certOf(foreignCa, 3),
      badAddress.certPem,
      withoutPort.certPem,
      clusterCa.certPem,
      'garbage',
      'x'.repeat(10_000),
    ])
      expect(parseMemberCertificate(pem, authority)).toBeUndefined();
  });

  test('certifies the key in the signing request, and a malformed request is rejected', async () => {
    const { requestPem, keyPem } = await createSigningRequest();
    expect((await createSigningRequest(keyPem)).keyPem).toBe(keyPem);
    const request = await parseSigningRequest(requestPem);
    const certPem = await certifyNode(
      clusterCa,
      { nodeId: 5, nodeName: 'n5', address: '10.0.0.5', port: 7700 },
      request?.key as never,
      now,
    );
    expect(new X509Certificate(certPem).publicKey.export({ type: 'spki', format: 'der' })).toEqual(
      request?.spki,
    );
    expect(
      await parseSigningRequest(
        requestPem.replace(/\n(.)/, (_, letter: string) => `\n${letter === 'M' ? 'N' : 'M'}`),
      ),
    ).toBeUndefined();
    expect(await parseSigningRequest('')).toBeUndefined();
  });
});

describe('the roster', () => {
  test('adds members and removals idempotently, emits events, and survives a restart', async () => {
    const path = join(directory, 'kept');
    const roster = newRoster(path);
    const events: string[] = [];
    roster.on('changed', () => events.push('changed'));
    roster.on('removed', (node) => events.push(`removed ${node}`));
    const [firstPem, secondPem] = [await certOf(clusterCa, 1), await certOf(clusterCa, 2)];
    expect([
      roster.addCertificate(firstPem),
      roster.addCertificate(firstPem),
      roster.addCertificate(secondPem),
      roster.addCertificate(await certOf(foreignCa, 3)),
    ]).toEqual([true, false, true, false]);
    const removal = signRemoval(
      { node: 2, tenure: 0, removedMs: 1 },
      new X509Certificate(clusterCa.certPem),
      clusterCa.keyPem,
    );
    expect([roster.remove(removal), roster.remove(removal)]).toEqual([true, false]);
    expect(events).toEqual(['changed', 'changed', 'changed', 'removed 2']);
    for (const instance of [roster, newRoster(path)]) {
      expect(instance.nodes.map(({ id }) => id)).toEqual([1]);
      expect(instance.removedNodes.map(({ name }) => name)).toEqual(['n2']);
      expect([instance.isRemoved(2), instance.isRemoved(1), instance.lastId]).toEqual([true, false, 2]);
    }
    expect(readdirSync(join(path, 'members'))).toEqual(['1.json', '2.json']);
  });

  test('converges after a mutual merge, and never readmits a removed node', async () => {
    const [left, right] = [newRoster(), newRoster()];
    for (const id of [1, 2]) left.addCertificate(await certOf(clusterCa, id));
    right.addCertificate(await certOf(clusterCa, 3));
    right.remove(
      signRemoval(
        { node: 2, tenure: 0, removedMs: 1 },
        new X509Certificate(clusterCa.certPem),
        clusterCa.keyPem,
      ),
    );
    expect(left.digest().equals(right.digest())).toBe(false);
    left.merge(snapshotOf(right));
    right.merge(snapshotOf(left));
    expect(left.digest().equals(right.digest())).toBe(true);
    expect([left.nodes.map(({ id }) => id), right.nodes.map(({ id }) => id)]).toEqual([
      [1, 3],
      [1, 3],
    ]);
    left.addCertificate(await certOf(clusterCa, 2, new Date(now.getTime() + HOUR_MS)));
    expect(left.nodes.map(({ id }) => id)).toEqual([1, 3]);
  });

  test('keeps the newer certificate of a node even if the older one arrives last', async () => {
    const [early, late] = [
      await certOf(clusterCa, 1),
      await certOf(clusterCa, 1, new Date(now.getTime() + HOUR_MS)),
    ];
    const roster = newRoster();
    expect([roster.addCertificate(late), roster.addCertificate(early)]).toEqual([true, false]);
  });

  test("stops verifying a peer's entries after a few invalid ones", async () => {
    const [forged, valid] = [await certOf(foreignCa, 1), await certOf(clusterCa, 2)];
    const removal = { node: 2, tenure: 0, removedMs: 1, signature: Buffer.alloc(64) };
    const address = { node: 2, sequence: 1, address: '10.0.0.9', signature: Buffer.alloc(64) };
    const roster = newRoster();
    expect(roster.merge({ certificates: [forged, valid] })).toBe(true);
    const verify = jest.spyOn(X509Certificate.prototype, 'publicKey', 'get');
    for (const entries of [
      { certificates: Array(200).fill(forged) },
      { removals: Array(200).fill(removal) },
      { addresses: Array(200).fill(address) },
    ]) {
      verify.mockClear();
      expect(roster.merge(entries)).toBe(false);
      expect(verify.mock.calls.length).toBeGreaterThan(0);
      expect(verify.mock.calls.length).toBeLessThan(50);
    }
    verify.mockRestore();
  });

  test('converges even if each of two rosters has many outdated certificates', async () => {
    const [left, right] = [newRoster(), newRoster()];
    const later = new Date(now.getTime() + HOUR_MS);
    // Each roster learns its outdated certificates first.
    for (let id = 1; id <= 40; id++) (id <= 20 ? left : right).addCertificate(await certOf(clusterCa, id));
    for (let id = 1; id <= 40; id++)
      (id <= 20 ? right : left).addCertificate(await certOf(clusterCa, id, later));
    left.merge(snapshotOf(right));
    right.merge(snapshotOf(left));
    expect(left.digest()).toEqual(right.digest());
  });

  test('accepts only removals signed by the authority of this cluster', () => {
    const authority = new X509Certificate(clusterCa.certPem);
    const removal = signRemoval({ node: 2, tenure: 0, removedMs: 1 }, authority, clusterCa.keyPem);
    expect(verifyRemoval(removal, authority)).toBe(true);
    expect(verifyRemoval({ ...removal, node: 3 }, authority)).toBe(false);
    expect(verifyRemoval(removal, new X509Certificate(foreignCa.certPem))).toBe(false);
    expect(
      newRoster().remove(signRemoval({ node: 2, tenure: 0, removedMs: 1 }, authority, foreignCa.keyPem)),
    ).toBe(false);
    expect(verifyRemoval({ ...removal, node: 2, signature: Buffer.alloc(0) }, authority)).toBe(false);
    expect(verifyRemoval({ ...removal, node: 99, signature: removal.signature }, authority)).toBe(false);
  });
});

describe('join tokens', () => {
  const authority = Buffer.alloc(32, 7);
  // The claim is what a joining machine states about itself.
  const claim = { requestPem: 'request', name: 'n2', address: '10.0.0.2', port: 7700 };

  test('parse back from their text form, and malformed text is rejected', () => {
    const token = newToken(authority);
    expect(parseToken(` ${formatToken(token)}\n`)).toEqual(token);
    for (const text of [
      '',
      'krg1',
      formatToken(token).slice(0, -1),
      `${formatToken(token)}x`,
      formatToken(token).replace('krg1', 'krg2'),
    ])
      expect(parseToken(text)).toBeUndefined();
  });

  test('yield proofs that are bound to one claim and one server', () => {
    const { secret } = newToken(authority);
    const [key, server] = [deriveTokenKey(secret), Buffer.alloc(32, 1)];
    const proof = computeProof(key, server, claim);
    expect(verifyProof(proof, key, server, claim)).toBe(true);
    expect(verifyProof(proof, key, Buffer.alloc(32, 2), claim)).toBe(false);
    expect(verifyProof(proof, deriveTokenKey(newToken(authority).secret), server, claim)).toBe(false);
    expect(verifyProof(proof, key, server, { ...claim, requestPem: 'another' })).toBe(false);
    expect(verifyProof(proof.subarray(1), key, server, claim)).toBe(false);
  });

  test('expire, can be revoked, and can be single-use, all across restarts', () => {
    const path = join(directory, 'tokens');
    const created = new JoinTokens(path, authority);
    const texts = [created.create(1, 2, 0), created.create(1, 1, 0), created.create(2, 0, 0)].map((token) =>
      token.ok ? token.value : '',
    );
    const [open = '', once = '', late = ''] = texts.map((text) => parseToken(text)?.id);
    const tokens = new JoinTokens(path, authority);
    expect([
      tokens.use(open, 'a', 1),
      tokens.use(open, 'b', 1),
      tokens.use(once, 'a', 1),
      tokens.use(once, 'a', 1),
      tokens.use(once, 'b', 1),
    ]).toEqual([true, true, true, true, false]);
    expect(tokens.list(1).map(({ useCount }) => useCount)).toEqual(expect.arrayContaining([2, 1, 0]));
    expect(tokens.keyOf(open, HOUR_MS)).toBeUndefined();
    expect(tokens.revoke(late, HOUR_MS)).toEqual({ ok: true });
    expect(tokens.revoke(late, HOUR_MS)).toMatchObject({ ok: false, error: { kind: 'not-found' } });
    expect([tokens.hasValidToken(HOUR_MS), new JoinTokens(path, authority).list(0)]).toEqual([false, []]);
    for (const hours of [0, -1, NaN, 1e9])
      expect(tokens.create(hours, 0, 0)).toMatchObject({ ok: false, error: { kind: 'bad-input' } });
  });

  test('are stored without their secret', () => {
    const path = join(directory, 'secrets');
    const created = new JoinTokens(path, authority).create(1, 0, 0);
    const secret = created.ok ? (created.value.split('.')[2] ?? '') : '';
    expect(secret).toHaveLength(22);
    expect(readFileSync(join(path, '1.json'), 'utf8')).not.toMatch(
      new RegExp(`${secret}|${Buffer.from(secret, 'base64url').toString('hex')}`),
    );
  });
});

test('writes an initial configuration whose commented-out settings equal the defaults', () => {
  const tls = {
    ca: '/etc/krg/tls/ca.pem',
    cert: '/etc/krg/tls/cert.pem',
    key: '/etc/krg/tls/key.pem',
    authority_key: '/etc/krg/authority/key.pem',
  };
  const text = renderInitialConfig({ node: { id: 1, name: 'n1', address: '10.0.0.1', port: 7700 }, tls });
  const uncommented = text.replace(/^# (\w+ = )/gm, '$1');
  expect(uncommented.match(/^\w+ = /gm)?.length).toBeGreaterThan(20);
  const [parsedAsWritten, parsedUncommented] = [
    parseConfig(text, 'krg.toml'),
    parseConfig(uncommented, 'krg.toml'),
  ];
  expect(parsedAsWritten).toMatchObject({ ok: true, value: { node: { id: 1 }, tls, peers: [] } });
  expect(parsedUncommented).toEqual(parsedAsWritten);
});
