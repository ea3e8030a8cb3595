// Tests that an earlier version's untrusted node is promoted to no kind of member, and that the refusals name the
// upgrade step.
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { Authority } from '../../../../../agent/cluster/membership/authority';
import { signRenewal } from '../../../../../agent/cluster/membership/renewal-signature';
import {
  createSigningRequest,
  issueNodeCertificate,
  type KeyedCertificate,
} from '../../../../../agent/cluster/rpc/certificates';
import { Identity } from '../../../../../agent/cluster/rpc/identity';
import { certificateCheck } from '../../../../../agent/cluster/rpc/peer-client';
import { bindPort, listenForPeers } from '../../../../../agent/cluster/rpc/peer-listener';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import { RecordStore } from '../../../../../agent/platform/daemon/record-store';
import { freePort } from '../../../../helpers/free-port';
import { scratchDirectory } from '../../../../helpers/scratch';

const FIXTURE = join(__dirname, '../../../../fixtures/retired-certificate.json');
const { ca, node } = JSON.parse(readFileSync(FIXTURE, 'utf8')) as Record<'ca' | 'node', KeyedCertificate>;
const UPGRADE_STEP = /node 2 has the certificate of an untrusted node.*krgadm token create --worker/s;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

function store(name: string, text: string): string {
  writeFileSync(join(scratch.path, name), text);
  return join(scratch.path, name);
}

test('its own agent does not start', () => {
  const tls = {
    ca: store('ca', ca.certPem),
    cert: store('cert', node.certPem),
    key: store('key', node.keyPem),
  };
  const config = { node: { id: 2 }, paths: { lib: scratch.path }, tls };
  expect(() => new Identity(config as never)).toThrow(UPGRADE_STEP);
});

test('a peer closes its connections, and reports the upgrade step once', async () => {
  const own = await issueNodeCertificate(ca, { nodeId: 1, nodeName: 'n1', address: '127.0.0.1' }, new Date());
  const tls = { ca: Buffer.from(ca.certPem), cert: Buffer.from(own.certPem), key: Buffer.from(own.keyPem) };
  const [port, call, relay, retired] = [await freePort(), jest.fn(), jest.fn(), jest.fn()];
  const listener = await listenForPeers(bindPort('127.0.0.1', port), tls, undefined, {
    call,
    relay,
    retired,
  });
  for (const protocol of ['h2', 'krg-relay']) {
    const credentials = { cert: node.certPem, key: node.keyPem, rejectUnauthorized: false };
    await once(
      connect({ host: '127.0.0.1', port, ...credentials, ALPNProtocols: [protocol] }).resume(),
      'close',
    );
  }
  listener.close();
  expect([call.mock.calls, relay.mock.calls]).toEqual([[], []]);
  expect(retired.mock.calls).toEqual([
    [expect.objectContaining({ code: 'untrusted-certificate' }), '127.0.0.1'],
  ]);
  const presented = new X509Certificate(node.certPem).toLegacyObject();
  expect(certificateCheck(2, tls)('pc', presented)?.message).toMatch(UPGRADE_STEP);
});

test('its roster entry makes no member, whether stored or received, and the CA renews nothing', async () => {
  const lib = join(scratch.path, 'lib');
  mkdirSync(lib);
  new RecordStore(join(lib, 'members'), 'power').write(2, { certPem: node.certPem });
  const roster = new Roster(lib, ca.certPem);
  expect(roster.addCertificate(node.certPem)).toBe(false);
  const agent = { config: { tls: { ca: store('ca', ca.certPem) }, paths: { lib } } };
  const authority = new Authority(agent as never, roster, store('ca-key', ca.keyPem));
  const renewal = signRenewal((await createSigningRequest()).requestPem, node.keyPem);
  expect(await authority.renew(2, renewal, new Date())).toMatchObject({
    error: { code: 'renewal-not-member' },
  });
  expect([roster.nodes, roster.toMessage().certificates]).toEqual([[], []]);
});
