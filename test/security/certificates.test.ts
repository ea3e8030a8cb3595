// Tests what the holder of an old node key or of a leaked join token can obtain from the certificate
// authority (CA).
import { X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Authority } from '../../agent/cluster/membership/authority';
import { CertificateRenewal } from '../../agent/cluster/membership/renewal';
import { signRenewal } from '../../agent/cluster/membership/renewal-signature';
import { parseToken } from '../../agent/cluster/membership/token-format';
import {
  createAuthority,
  createSigningRequest,
  issueNodeCertificate,
} from '../../agent/cluster/rpc/certificates';
import { Identity } from '../../agent/cluster/rpc/identity';
import { Roster } from '../../agent/cluster/rpc/roster';
import type { Config } from '../../agent/platform/config/config';
import type { RootAgentContext } from '../../agent/root-context';
import type { RenewRequest__Output } from '../../proto';
import { refuse } from '../../proto/errors';

const DAY_MS = 86_400_000;
const daysAgo = (days: number): Date => new Date(Date.now() - days * DAY_MS);
let directory: string, authority: Authority, roster: Roster, config: Config, oldKey: string;
let journal: string[];

// Starts a CA whose node 2 has a certificate that is due for renewal.
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'krg-certificates-'));
  const ca = await createAuthority('test', daysAgo(400));
  const node = { nodeId: 2, nodeName: 'n2', address: '10.0.0.2', port: 7700 };
  const issued = await issueNodeCertificate(ca, node, daysAgo(300));
  const store = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const tls = {
    ca: store('ca', ca.certPem),
    cert: store('cert', issued.certPem),
    key: store('key', issued.keyPem),
  };
  const lib = join(directory, 'lib');
  mkdirSync(lib);
  config = { node: { id: 2 }, paths: { lib }, tls, access: { users: ['*'] } } as Config;
  [oldKey, journal, roster] = [issued.keyPem, [], new Roster(lib, ca.certPem)];
  roster.addCertificate(issued.certPem);
  const agent = { config, peers: { members: [] }, journal: { add: () => undefined } };
  authority = new Authority(agent as unknown as RootAgentContext, roster, store('ca-key', ca.keyPem));
});
afterEach(() => rmSync(directory, { recursive: true }));

/** Starts node 2's renewal as after an agent restart, and returns the node's identity afterwards. */
async function renewAsNode(network: 'works' | 'loses the reply' = 'works'): Promise<Identity> {
  const identity = new Identity(config);
  const call = async (_node: number, _method: string, request: RenewRequest__Output): Promise<object> => {
    const renewed = await authority.renew(2, request, new Date());
    if (network === 'loses the reply') return refuse('renewed-certificate-invalid');
    return { ok: true, value: renewed.ok ? { certificate: renewed.value } : { refusal: renewed.error } };
  };
  const agent = {
    identity,
    roster,
    peers: { call, self: { id: 2, name: 'n2' } },
    journal: { add: (_kind: string, text: string) => journal.push(text) },
    log: { warn: () => undefined },
  };
  await new CertificateRenewal(agent as unknown as RootAgentContext, () => undefined).renewIfDue(Date.now());
  return identity;
}

async function renewWithOldKey(at: Date): Promise<string | undefined> {
  const request = signRenewal((await createSigningRequest()).requestPem, oldKey);
  const renewed = await authority.renew(2, request, at);
  return renewed.ok ? 'renewed' : renewed.error.code;
}

test('an old key cannot renew after the node has renewed', async () => {
  const { certificate } = await renewAsNode();
  expect(await renewWithOldKey(daysAgo(-1))).toBe('renewal-superseded');
  expect(roster.nodes[0]?.certPem).toBe(certificate.toString());
});

test('a node cannot renew again within an hour', async () => {
  const { key } = await renewAsNode();
  const request = signRenewal((await createSigningRequest()).requestPem, key);
  const renewAfter = (ms: number): Promise<unknown> => authority.renew(2, request, new Date(Date.now() + ms));
  expect(await renewAfter(2000)).toMatchObject({ error: { code: 'renewal-too-soon' } });
  expect(await renewAfter(3_601_000)).toMatchObject({ ok: true });
});

test('concurrent requests with one key yield one certificate', async () => {
  const outcomes = await Promise.all([3, 2, 1].map((days) => renewWithOldKey(daysAgo(days))));
  expect(outcomes.filter((outcome) => outcome === 'renewed')).toHaveLength(1);
});

test('a node whose reply was lost gets its certificate after a restart', async () => {
  const before = await renewAsNode('loses the reply');
  expect(before.key.toString()).toBe(oldKey);
  const { certificate } = await renewAsNode();
  expect(certificate.fingerprint256).toBe(new X509Certificate(roster.nodes[0]?.certPem ?? '').fingerprint256);
  expect(certificate.fingerprint256).not.toBe(before.certificate.fingerprint256);
});

test('a node reports that somebody else has renewed with its key', async () => {
  expect(await renewWithOldKey(daysAgo(1))).toBe('renewed');
  await renewAsNode();
  expect(journal).toEqual([expect.stringContaining('the key has leaked')]);
});

test('one token cannot take all node IDs', async () => {
  const created = authority.tokens.create(1, 0, Date.now());
  const token = parseToken(created.ok ? created.value : '')?.id ?? '';
  const outcomes = [];
  for (let machine = 0; machine < 2; machine++) {
    const { requestPem } = await createSigningRequest();
    const claim = {
      requestPem,
      name: `m${machine}`,
      address: `10.0.1.${machine}`,
      port: 7700,
      isRootless: false,
    };
    const admitted = await authority.admit(token, claim, new Date());
    outcomes.push(admitted.ok ? 'admitted' : admitted.error.code);
  }
  expect(outcomes).toEqual(['admitted', 'token-used']);
});

test('a single-use token does not admit its first key again after a renewal', async () => {
  const created = authority.tokens.create(1, 1, Date.now());
  const token = parseToken(created.ok ? created.value : '')?.id ?? '';
  const { requestPem, keyPem } = await createSigningRequest();
  const admit = (name: string): Promise<unknown> =>
    authority.admit(
      token,
      { requestPem, name, address: '10.0.1.1', port: 7700, isRootless: false },
      new Date(),
    );
  expect(await admit('first')).toMatchObject({ value: { id: 3 } });
  expect(await admit('first')).toMatchObject({ value: { id: 3 } }); // a retry after a lost reply
  const renewal = signRenewal((await createSigningRequest()).requestPem, keyPem);
  expect(await authority.renew(3, renewal, new Date(Date.now() + 2000))).toMatchObject({ ok: true });
  expect(await admit('second')).toMatchObject({ error: { code: 'token-used' } });
});

test('a diskless machine gets no second certificate that the roster would not record', async () => {
  const now = new Date();
  const readmit = async (): Promise<unknown> => {
    const created = authority.tokens.create(1, 1, now.getTime());
    const { requestPem } = await createSigningRequest();
    const claim = {
      requestPem,
      name: 'n2',
      address: '10.0.0.2',
      port: 7700,
      isRootless: false,
      previousId: 2,
    };
    return authority.admit(parseToken(created.ok ? created.value : '')?.id ?? '', claim, now);
  };
  expect(await readmit()).toMatchObject({ ok: true });
  expect(await readmit()).toMatchObject({ error: { code: 'certificate-not-newer' } });
});

test.each([
  ['nobody', 65534, 'renewed'],
  ['former', 65534, 'renewal-owner-without-account'],
  ['deleted', 51234, 'renewal-owner-without-account'],
])('the renewal for a rootless agent of %s (UID %d) ends with %s', async (userName, uid, outcome) => {
  const ca = {
    certPem: readFileSync(config.tls.ca, 'utf8'),
    keyPem: readFileSync(join(directory, 'ca-key'), 'utf8'),
  };
  const kind = { owner: { uid, gid: uid, userName, groupName: '' } };
  const laptop = { nodeId: 3, nodeName: 'laptop', address: '10.0.0.3', port: 7700, kind };
  const { certPem, keyPem } = await issueNodeCertificate(ca, laptop, daysAgo(300));
  roster.addCertificate(certPem);
  const request = signRenewal((await createSigningRequest()).requestPem, keyPem);
  const renewed = await authority.renew(3, request, new Date());
  expect(renewed.ok ? 'renewed' : renewed.error.code).toBe(outcome);
});
