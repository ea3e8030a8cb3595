// Tests that the roster's address announcements, reused node IDs and records of the CA's location cannot be
// forged or replayed, and that rosters converge.
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  createAuthority,
  issueNodeCertificate,
  type KeyedCertificate,
  type NodeIdentity,
} from '../../../../../agent/cluster/rpc/certificates';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import { signAddress, signAuthority, signRemoval } from '../../../../../agent/cluster/rpc/roster-entries';

const directory = mkdtempSync(join(tmpdir(), 'krg-roster-entries-'));
let ca: KeyedCertificate;

beforeAll(async () => {
  ca = await createAuthority('ours', new Date());
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const issue = (
  nodeId: number,
  extra: Partial<NodeIdentity> = {},
  now = new Date(),
): Promise<KeyedCertificate> =>
  issueNodeCertificate(
    ca,
    { nodeId, nodeName: `n${nodeId}`, address: '10.0.0.1', port: 7700, ...extra },
    now,
  );

const announce = ({ certPem, keyPem }: KeyedCertificate, sequence: number, address: string) => ({
  addresses: [signAddress({ node: 2, sequence, address }, new X509Certificate(certPem), keyPem)],
});

function rosterWith(...members: KeyedCertificate[]): Roster {
  const roster = new Roster(mkdtempSync(join(directory, 'r')), ca.certPem);
  roster.merge({ certificates: members.map(({ certPem }) => certPem) });
  return roster;
}

test("accepts only a node's own, newest, well-formed announcement", async () => {
  const [node, other] = [await issue(2), await issue(3)];
  const roster = rosterWith(node, other);
  const [genuine] = announce(node, 5, '10.0.0.5').addresses;
  expect(roster.merge(announce(node, 5, '10.0.0.5'))).toBe(true);
  const rejected = [
    announce(node, 4, '10.0.0.9'),
    announce(node, 6, 'unix:/run/krg/krgd.sock'),
    announce(other, 6, '10.0.0.9'),
    announce({ ...node, keyPem: other.keyPem }, 6, '10.0.0.9'),
    { addresses: genuine && [{ ...genuine, sequence: 6 }] },
  ];
  expect(rejected.filter((entries) => roster.merge(entries))).toEqual([]);
  const relayed = rosterWith();
  relayed.merge(roster.toMessage());
  expect(relayed.nodes.map(({ address }) => address)).toEqual(['10.0.0.5', '10.0.0.1']);
  expect(relayed.digest()).toEqual(roster.digest());
});

test("the certificate of an ID's next holder revokes the previous holder, even without the removal", async () => {
  const [old, next] = [await issue(2), await issue(2, { tenure: 9 }, new Date(Date.now() - 60_000))];
  const roster = rosterWith(old);
  roster.merge(announce(old, 5, '10.0.0.5'));
  const removed: number[] = [];
  roster.on('removed', (id) => removed.push(id));
  roster.addCertificate(next.certPem);
  roster.addCertificate(old.certPem);
  roster.merge(announce(old, 6, '10.0.0.6'));
  roster.remove(
    signRemoval({ node: 2, tenure: 0, removedMs: 1 }, new X509Certificate(ca.certPem), ca.keyPem),
  );
  expect(removed).toEqual([2]);
  expect(roster.nodes).toMatchObject([{ id: 2, tenure: 9, address: '10.0.0.1' }]);
  expect([0, 9, 10].map((tenure) => roster.isCurrent({ id: 2, tenure }))).toEqual([false, true, false]);
});

test('follows the CA to the node with the highest term, if the CA has signed the record', async () => {
  const record = (node: number, term: number, keyPem = ca.keyPem) => ({
    authority: signAuthority(
      { node, tenure: 0, term, backedUpMs: 0 },
      new X509Certificate(ca.certPem),
      keyPem,
    ),
  });
  const roster = rosterWith();
  expect(roster.authority.node).toBe(1);
  for (const entries of [record(2, 20), record(3, 10), record(3, 30, (await issue(3)).keyPem)])
    roster.merge(entries);
  expect(roster.authority.node).toBe(2);
});

/** Replaces the ECDSA signature (r, s) of a certificate with the equally valid (r, n - s). */
function twinOf(certPem: string): string {
  const order = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
  const { raw } = new X509Certificate(certPem);
  const bitStringAt = 8 + raw.readUInt16BE(6) + 12; // after the signed part and the algorithm
  const rAt = bitStringAt + 5;
  const sAt = rAt + 2 + raw.readUInt8(rAt + 1);
  const negated = order - BigInt(`0x${raw.subarray(sAt + 2).toString('hex')}`);
  const s = negated.toString(16).padStart(2 * (Math.floor(negated.toString(2).length / 8) + 1), '0');
  const encode = (tag: number, ...parts: Buffer[]): Buffer =>
    Buffer.concat([Buffer.of(tag, Buffer.concat(parts).length), ...parts]);
  const signature = encode(0x30, raw.subarray(rAt, sAt), encode(2, Buffer.from(s, 'hex')));
  const twin = Buffer.concat([raw.subarray(0, bitStringAt), encode(3, Buffer.of(0), signature)]);
  twin.writeUInt16BE(twin.length - 4, 2);
  return new X509Certificate(twin).toString();
}

test('treats a certificate with a re-encoded signature like the original', async () => {
  const node = await issue(2);
  const twin = { ...node, certPem: twinOf(node.certPem) };
  expect(twin.certPem.trim()).not.toBe(node.certPem.trim());
  const [genuine, deceived] = [rosterWith(node), rosterWith(twin, node)];
  expect(deceived.nodes).toMatchObject([{ certPem: twin.certPem }]);
  for (const roster of [genuine, deceived]) expect(roster.merge(announce(node, 5, '10.0.0.5'))).toBe(true);
  expect(deceived.digest()).toEqual(genuine.digest());
});

test('still merges the entries that follow many certificates with re-encoded signatures', async () => {
  const nodes = await Promise.all(Array.from({ length: 20 }, (_, index) => issue(index + 2)));
  const genuine = rosterWith(...nodes);
  const deceived = rosterWith(...nodes.map((node) => ({ ...node, certPem: twinOf(node.certPem) })));
  genuine.merge(announce(nodes[0]!, 5, '10.0.0.5'));
  deceived.merge(genuine.toMessage());
  expect(deceived.digest()).toEqual(genuine.digest());
});
