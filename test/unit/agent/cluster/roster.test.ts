// Who belongs to the cluster: certificates and removals that only the authority can have signed, kept and
// told to others; tokens and the proof of knowing one.
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  certifyNode,
  createAuthority,
  issueNodeCertificate,
  readRequest,
  requestCertificate,
  type KeyedCertificate,
} from '../../../../agent/cluster/certificates';
import { parseConfig } from '../../../../agent/config/config';
import { foundingText } from '../../../../agent/config/template';
import { JoinTokens } from '../../../../agent/membership/join-tokens';
import { readMember } from '../../../../agent/cluster/member-certificate';
import { isRemoval, signRemoval } from '../../../../agent/cluster/signed-removal';
import { Roster } from '../../../../agent/cluster/roster';
import {
  isProof,
  keyOf,
  newToken,
  proofOf,
  readToken,
  writeToken,
} from '../../../../agent/membership/token-text';
import type { Roster__Output } from '../../../../proto';

const now = new Date();
const HOUR_MS = 3_600_000;
let ours: KeyedCertificate, theirs: KeyedCertificate;
let folder: string;
const certOf = async (authority: KeyedCertificate, nodeId: number, at = now): Promise<string> =>
  (
    await issueNodeCertificate(
      authority,
      { nodeId, nodeName: `n${nodeId}`, address: `10.0.0.${nodeId}`, port: 7700 },
      at,
    )
  ).certPem;
const told = (roster: Roster): Roster__Output => roster.tell() as Roster__Output;
let count = 0;
const newRoster = (at = join(folder, String(++count))): Roster => new Roster(at, ours.certPem);

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'krg-roster-'));
  [ours, theirs] = [await createAuthority('ours', now), await createAuthority('theirs', now)];
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

describe('a certificate as an entry', () => {
  test('says all that peers must know', async () => {
    const authority = new X509Certificate(ours.certPem);
    expect(readMember(await certOf(ours, 3), authority)).toMatchObject({
      id: 3,
      name: 'n3',
      address: '10.0.0.3',
      port: 7700,
    });
  });

  test('is none when another authority has issued it, without a port, of a strange name, or when it is no certificate', async () => {
    const authority = new X509Certificate(ours.certPem);
    const odd = await issueNodeCertificate(
      ours,
      { nodeId: 4, nodeName: 'n4', address: '10.0.0.4@evil', port: 7700 },
      now,
    );
    const without = await issueNodeCertificate(ours, { nodeId: 4, nodeName: 'n4', address: '10.0.0.4' }, now);
    for (const pem of [
      await certOf(theirs, 3),
      odd.certPem,
      without.certPem,
      ours.certPem,
      'nonsense',
      'x'.repeat(10_000),
    ])
      expect(readMember(pem, authority)).toBeUndefined();
  });

  test('is for the key of the request, and a request that is none is refused', async () => {
    const { requestPem, keyPem } = await requestCertificate();
    expect((await requestCertificate(keyPem)).keyPem).toBe(keyPem);
    const request = await readRequest(requestPem);
    const certPem = await certifyNode(
      ours,
      { nodeId: 5, nodeName: 'n5', address: '10.0.0.5', port: 7700 },
      request?.key as never,
      now,
    );
    expect(new X509Certificate(certPem).publicKey.export({ type: 'spki', format: 'der' })).toEqual(
      request?.spki,
    );
    expect(
      await readRequest(
        requestPem.replace(/\n(.)/, (_, letter: string) => `\n${letter === 'M' ? 'N' : 'M'}`),
      ),
    ).toBeUndefined();
    expect(await readRequest('')).toBeUndefined();
  });
});

describe('the roster', () => {
  test('takes members and removals once, tells of changes, and knows them after a restart', async () => {
    const at = join(folder, 'kept');
    const roster = newRoster(at);
    const events: string[] = [];
    roster.on('changed', () => events.push('changed'));
    roster.on('removed', (node) => events.push(`removed ${node}`));
    const [one, two] = [await certOf(ours, 1), await certOf(ours, 2)];
    expect([
      roster.meet(one),
      roster.meet(one),
      roster.meet(two),
      roster.meet(await certOf(theirs, 3)),
    ]).toEqual([true, false, true, false]);
    const removal = signRemoval(2, new X509Certificate(ours.certPem), ours.keyPem);
    expect([roster.remove(removal), roster.remove(removal)]).toEqual([true, false]);
    expect(events).toEqual(['changed', 'changed', 'changed', 'removed 2']);
    for (const known of [roster, newRoster(at)]) {
      expect(known.nodes.map(({ id }) => id)).toEqual([1]);
      expect(known.former.map(({ name }) => name)).toEqual(['n2']);
      expect([known.isRemoved(2), known.isRemoved(1), known.lastId]).toEqual([true, false, 2]);
    }
    expect(readdirSync(join(at, 'members'))).toEqual(['1.json', '2.json']);
  });

  test('two that know different things agree once they have told each other, and a removed node does not come back', async () => {
    const [left, right] = [newRoster(), newRoster()];
    for (const id of [1, 2]) left.meet(await certOf(ours, id));
    right.meet(await certOf(ours, 3));
    right.remove(signRemoval(2, new X509Certificate(ours.certPem), ours.keyPem));
    expect(left.digest().equals(right.digest())).toBe(false);
    left.merge(told(right));
    right.merge(told(left));
    expect(left.digest().equals(right.digest())).toBe(true);
    expect([left.nodes.map(({ id }) => id), right.nodes.map(({ id }) => id)]).toEqual([
      [1, 3],
      [1, 3],
    ]);
    left.meet(await certOf(ours, 2, new Date(now.getTime() + HOUR_MS)));
    expect(left.nodes.map(({ id }) => id)).toEqual([1, 3]);
  });

  test('of two certificates of a node the later counts, whichever is heard last', async () => {
    const [early, late] = [await certOf(ours, 1), await certOf(ours, 1, new Date(now.getTime() + HOUR_MS))];
    const roster = newRoster();
    expect([roster.meet(late), roster.meet(early)]).toEqual([true, false]);
  });

  test('only the authority removes, and only from its own cluster', () => {
    const authority = new X509Certificate(ours.certPem);
    const removal = signRemoval(2, authority, ours.keyPem);
    expect(isRemoval(removal, authority)).toBe(true);
    expect(isRemoval({ ...removal, node: 3 }, authority)).toBe(false);
    expect(isRemoval(removal, new X509Certificate(theirs.certPem))).toBe(false);
    expect(newRoster().remove(signRemoval(2, authority, theirs.keyPem))).toBe(false);
    expect(isRemoval({ node: 2, signature: Buffer.alloc(0) }, authority)).toBe(false);
    expect(isRemoval({ node: 99, signature: removal.signature }, authority)).toBe(false);
  });
});

describe('tokens', () => {
  const authority = Buffer.alloc(32, 7);
  const claim = { requestPem: 'request', name: 'n2', address: '10.0.0.2', port: 7700 };

  test('are read as they were written, and nothing else is', () => {
    const token = newToken(authority);
    expect(readToken(` ${writeToken(token)}\n`)).toEqual(token);
    for (const text of [
      '',
      'krg1',
      writeToken(token).slice(0, -1),
      `${writeToken(token)}x`,
      writeToken(token).replace('krg1', 'krg2'),
    ])
      expect(readToken(text)).toBeUndefined();
  });

  test('a proof is of one claim, to one server', () => {
    const { secret } = newToken(authority);
    const [key, server] = [keyOf(secret), Buffer.alloc(32, 1)];
    const proof = proofOf(key, server, claim);
    expect(isProof(proof, key, server, claim)).toBe(true);
    expect(isProof(proof, key, Buffer.alloc(32, 2), claim)).toBe(false);
    expect(isProof(proof, keyOf(newToken(authority).secret), server, claim)).toBe(false);
    expect(isProof(proof, key, server, { ...claim, requestPem: 'another' })).toBe(false);
    expect(isProof(proof.subarray(1), key, server, claim)).toBe(false);
  });

  test('expire, are revoked, and are used once where they are for one machine; restarts do not matter', () => {
    const at = join(folder, 'tokens');
    const made = new JoinTokens(at, authority);
    const texts = [made.create(1, false, 0), made.create(1, true, 0), made.create(2, false, 0)].map(
      (token) => (token.ok ? token.value : ''),
    );
    const [open = '', once = '', late = ''] = texts.map((text) => readToken(text)?.id);
    const tokens = new JoinTokens(at, authority);
    expect([
      tokens.use(open, 'a', 1),
      tokens.use(open, 'b', 1),
      tokens.use(once, 'a', 1),
      tokens.use(once, 'a', 1),
      tokens.use(once, 'b', 1),
    ]).toEqual([true, true, true, true, false]);
    expect(tokens.list(1).map(({ used }) => used)).toEqual(expect.arrayContaining([2, 1, 0]));
    expect(tokens.keyOf(open, HOUR_MS)).toBeUndefined();
    expect(tokens.revoke(late, HOUR_MS)).toEqual({ ok: true });
    expect(tokens.revoke(late, HOUR_MS)).toMatchObject({ ok: false, error: { kind: 'not-found' } });
    expect([tokens.isAnyOpen(HOUR_MS), new JoinTokens(at, authority).list(0)]).toEqual([false, []]);
    for (const hours of [0, -1, NaN, 1e9])
      expect(tokens.create(hours, false, 0)).toMatchObject({ ok: false, error: { kind: 'bad-input' } });
  });

  test('the secret is not kept', () => {
    const at = join(folder, 'secrets');
    const made = new JoinTokens(at, authority).create(1, false, 0);
    const secret = made.ok ? (made.value.split('.')[2] ?? '') : '';
    expect(secret).toHaveLength(22);
    expect(readFileSync(join(at, '1.json'), 'utf8')).not.toMatch(
      new RegExp(`${secret}|${Buffer.from(secret, 'base64url').toString('hex')}`),
    );
  });
});

test('the configuration that is written is the defaults, also with every line in force', () => {
  const tls = {
    ca: '/etc/krg/tls/ca.pem',
    cert: '/etc/krg/tls/cert.pem',
    key: '/etc/krg/tls/key.pem',
    authority_key: '/etc/krg/authority/key.pem',
  };
  const text = foundingText({ node: { id: 1, name: 'n1', address: '10.0.0.1', port: 7700 }, tls });
  const all = text.replace(/^# (\w+ = )/gm, '$1');
  expect(all.match(/^\w+ = /gm)?.length).toBeGreaterThan(20);
  const [written, spelled] = [parseConfig(text, 'krg.toml'), parseConfig(all, 'krg.toml')];
  expect(written).toMatchObject({ ok: true, value: { node: { id: 1 }, tls, peers: [] } });
  expect(spelled).toEqual(written);
});
