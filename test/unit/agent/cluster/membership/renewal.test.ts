// Tests the automatic renewal of node certificates, over real TLS between two nodes with open connections.
// The first node holds the cluster's certificate authority.
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RootAgentContext } from '../../../../../agent/root-context';
import { Authority } from '../../../../../agent/cluster/membership/authority';
import {
  createAuthority,
  issueNodeCertificate,
  type KeyedCertificate,
} from '../../../../../agent/cluster/rpc/certificates';
import type { Config } from '../../../../../agent/platform/config/config';
import { Identity } from '../../../../../agent/cluster/rpc/identity';
import type { PeerListener } from '../../../../../agent/cluster/rpc/peer-listener';
import { Peers } from '../../../../../agent/cluster/rpc/peers';
import { isRenewalDue, CertificateRenewal } from '../../../../../agent/cluster/membership/renewal';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import type { GossipMessage__Output, RenewRequest__Output } from '../../../../../proto';
import { serveStubAgent } from '../../../../helpers/peer-server';
import { freePort } from '../../../../helpers/free-port';

const DAY_MS = 86_400_000;
const now = new Date();
const daysAgo = (days: number): Date => new Date(now.getTime() - days * DAY_MS);
let tempDir: string, clusterCa: KeyedCertificate, port: number;

interface TestNode {
  readonly config: Config;
  readonly identity: Identity;
  readonly roster: Roster;
  readonly agent: RootAgentContext;
  readonly journalLines: string[];
}

async function issue(id: number, issuedAt: Date, authority = clusterCa): Promise<KeyedCertificate> {
  return issueNodeCertificate(
    authority,
    { nodeId: id, nodeName: `n${id}`, address: '127.0.0.1', port: id === 1 ? port : 7700 },
    issuedAt,
  );
}

function writePair(directory: string, { certPem, keyPem }: KeyedCertificate): void {
  mkdirSync(directory, { recursive: true });
  for (const [name, text] of [
    ['ca', clusterCa.certPem],
    ['cert', certPem],
    ['key', keyPem],
  ] as const)
    writeFileSync(join(directory, `${name}.pem`), text);
}

/** Creates a node whose certificate was issued at `issuedAt`, and loads its identity as an agent would. */
async function node(id: number, issuedAt: Date): Promise<TestNode> {
  const nodeDir = join(tempDir, `n${id}`);
  writePair(nodeDir, await issue(id, issuedAt));
  const config = {
    node: { id, name: `n${id}`, address: '127.0.0.1', port: id === 1 ? port : 7700 },
    peers: [],
    paths: { lib: nodeDir },
    tls: { ca: join(nodeDir, 'ca.pem'), cert: join(nodeDir, 'cert.pem'), key: join(nodeDir, 'key.pem') },
  } as unknown as Config;
  const [identity, roster, journalLines] = [
    new Identity(config),
    new Roster(nodeDir, clusterCa.certPem),
    [] as string[],
  ];
  roster.addCertificate(identity.cert.toString());
  const peers = new Peers(config, identity, roster);
  const journal = { add: (_kind: string, text: string) => journalLines.push(text) };
  return {
    config,
    identity,
    roster,
    journalLines,
    agent: {
      config,
      identity,
      roster,
      peers,
      journal,
      log: { warn: (_fields: object, text: string) => journalLines.push(text) },
    } as unknown as RootAgentContext,
  };
}

beforeAll(async () => {
  tempDir = mkdtempSync(join(tmpdir(), 'krg-renewal-'));
  port = await freePort();
  clusterCa = await createAuthority('ours', daysAgo(400));
});
afterAll(() => rmSync(tempDir, { recursive: true, force: true }));

test.each([
  [0, false],
  [200, false],
  [243, false],
  [244, true],
  [400, true],
])('renewal of a one-year certificate is due after %i days: %j', (days, isDue) => {
  expect(isRenewalDue(0, 365 * DAY_MS, days * DAY_MS)).toBe(isDue);
});

test('uses the newest valid key pair of this node from any source, also after a restart', async () => {
  const { config, identity } = await node(3, daysAgo(300));
  let changes = 0;
  identity.on('changed', () => (changes += 1));
  const [earlier, later, latest, otherNode, foreign] = [
    await issue(3, daysAgo(310)),
    await issue(3, daysAgo(200)),
    await issue(3, daysAgo(100)),
    await issue(2, now),
    await issue(3, now, await createAuthority('ours', now)),
  ];
  expect(
    [earlier, later, otherNode, foreign].map(({ certPem, keyPem }) => identity.install(certPem, keyPem)),
  ).toEqual([false, true, false, false]);
  expect(identity.install(latest.certPem, otherNode.keyPem)).toBe(false); // the key does not match
  expect(readFileSync(identity.files.cert, 'utf8')).toBe(
    later.certPem.trim() + '\n' + later.keyPem.trim() + '\n',
  );
  expect(new Identity(config).certificate.validTo).toBe(identity.certificate.validTo);
  writePair(join(tempDir, 'n3'), latest); // as an administrator would, by hand
  expect([identity.reload(), identity.reload(), changes]).toEqual([true, false, 2]);
  expect(identity.files.cert).toBe(config.tls.cert);
  expect(readdirSync(join(tempDir, 'n3/identity')).length).toBeLessThanOrEqual(2);
}, 30_000); // Slow, because each key pair is fsynced.

describe('two nodes', () => {
  let first: TestNode, second: TestNode, server: PeerListener;
  beforeAll(async () => {
    [first, second] = [await node(1, daysAgo(300)), await node(2, daysAgo(300))];
    writeFileSync(join(tempDir, 'authority.pem'), clusterCa.keyPem);
    first.roster.addCertificate(second.identity.cert.toString());
    second.roster.addCertificate(first.identity.cert.toString());
    const authority = new Authority(first.agent, first.roster, join(tempDir, 'authority.pem'));
    const renew = async (id: number, request: RenewRequest__Output): Promise<object> => {
      const renewed = await authority.renew(id, request, now);
      return renewed.ok ? { certificate: renewed.value } : { refusal: renewed.error };
    };
    const streams = {
      accept: (stream: {
        on: (event: string, listener: (message: object) => void) => void;
        write: (message: object) => void;
        end: () => void;
      }) => stream.on('data', (message) => stream.write(message)),
    };
    server = await serveStubAgent(
      port,
      first.identity,
      { membership: { renew }, agent: { ...first.agent, gossip: { streams }, failpoints: {} } },
      () => undefined,
    );
    await new CertificateRenewal(first.agent, () => authority).renewIfDue(now.getTime());
  });
  afterAll(() => {
    server.close();
    for (const { agent } of [first, second]) agent.peers.close();
  });

  test('the first node renews its own certificate locally', async () => {
    expect(first.journalLines).toEqual([expect.stringMatching(/^certificate of n1 renewed, valid until /)]);
    expect(Date.parse(first.identity.certificate.validTo) - now.getTime()).toBeGreaterThan(364 * DAY_MS);
  });

  test('the second node renews over the existing connection without breaking open streams', async () => {
    const oldPem = second.identity.cert.toString();
    const echo = second.agent.peers.client(1).gossip();
    const echoSeq = (seq: number): Promise<number> => {
      const reply = new Promise<number>((resolve, reject) =>
        echo
          .once('data', (message: GossipMessage__Output) => resolve(message.swim[0]?.seq ?? 0))
          .once('error', reject),
      );
      echo.write({ swim: [{ seq }] });
      return reply;
    };
    expect(await echoSeq(1)).toBe(1);
    const renewal = new CertificateRenewal(second.agent, () => undefined);
    await renewal.renewIfDue(now.getTime());
    expect(second.journalLines).toEqual([expect.stringMatching(/^certificate of n2 renewed, valid until /)]);
    expect(second.identity.cert.toString()).not.toBe(oldPem);
    // The key changes too, so a stolen copy of the old key is worthless once the old certificate expires.
    expect(second.identity.key.toString()).not.toBe(readFileSync(second.config.tls.key, 'utf8'));
    expect([first, second].map(({ roster }) => roster.nodes.find(({ id }) => id === 2)?.certPem)).toEqual([
      second.identity.certificate.toString(),
      second.identity.certificate.toString(),
    ]);
    expect(await echoSeq(2)).toBe(2);
    const newClient = second.agent.peers.client(1);
    await new Promise<void>((resolve, reject) =>
      newClient.waitForReady(Date.now() + 5000, (error) => (error === undefined ? resolve() : reject(error))),
    );
    await renewal.renewIfDue(now.getTime());
    expect(second.journalLines).toHaveLength(1); // no second renewal
    echo.cancel();
  });
});
