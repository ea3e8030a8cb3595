// Tests how the cluster's certificate authority admits machines. No node ID ever has two holders, even
// across restarts and data loss, and a single-use token admits only one machine.
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RootAgentContext } from '../../../../../agent/root-context';
import { Authority, type AdmissionClaim } from '../../../../../agent/cluster/membership/authority';
import {
  createAuthority,
  issueNodeCertificate,
  createSigningRequest,
} from '../../../../../agent/cluster/rpc/certificates';
import { isValidOwner, type MemberKind } from '../../../../../agent/cluster/rpc/member-names';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import { signRenewal } from '../../../../../agent/cluster/membership/renewal-signature';
import { parseToken } from '../../../../../agent/cluster/membership/token-format';
import { refusalText } from '../../../../helpers/refusal-matchers';
import { formatRefusal } from '../../../../../proto/errors';

const now = new Date();
let directory: string, lib: string, caPem: string, requests: string[], firstKey: string;
let count = 0;
const offline = new Set<number>();
const undialable = new Set<number>();

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'krg-authority-'));
  const key = await createAuthority('a cluster', now);
  caPem = key.certPem;
  writeFileSync(join(directory, 'ca.pem'), key.certPem);
  writeFileSync(join(directory, 'key.pem'), key.keyPem);
  writeFileSync(
    join(directory, 'cert.pem'),
    (await issueNodeCertificate(key, { nodeId: 1, nodeName: 'n1', address: '10.0.0.1', port: 7700 }, now))
      .certPem,
  );
  const pairs = await Promise.all([1, 2, 3].map(() => createSigningRequest()));
  requests = pairs.map(({ requestPem }) => requestPem);
  firstKey = pairs[0]?.keyPem ?? '';
});
beforeEach(() => {
  count += 1;
  offline.clear();
  undialable.clear();
  lib = join(directory, String(count));
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Starts an authority, as after an agent restart, with the roster (member list) stored in `rosterDir`. */
function startAuthority(rosterDir = lib): { authority: Authority; roster: Roster } {
  const roster = new Roster(rosterDir, caPem);
  const peers = {
    isDialable: (id: number) => !undialable.has(id),
    get members() {
      return [{ id: 1, name: 'n1', address: '10.0.0.1', port: 7700 }, ...roster.nodes];
    },
  };
  const config = { tls: { ca: join(directory, 'ca.pem') }, paths: { lib }, access: { users: [] } };
  const gossip = { failureDetector: { statusOf: (id: number) => (offline.has(id) ? 'dead' : 'alive') } };
  const agent = { config, gossip, peers, journal: { add: () => undefined } } as unknown as RootAgentContext;
  return { authority: new Authority(agent, roster, join(directory, 'key.pem')), roster };
}

const createToken = (authority: Authority, maxUses = 16): string => {
  const created = authority.tokens.create(1, maxUses, now.getTime());
  return parseToken(created.ok ? created.value : '')?.id ?? '';
};
const claim = (machine: number): AdmissionClaim => ({
  isRootless: false,
  requestPem: requests[machine] ?? '',
  name: `m${machine}`,
  address: `10.0.1.${machine}`,
  port: 7700,
});
const admitMachine = async (
  authority: Authority,
  token: string,
  machine: number,
  overrides: object = {},
  time = now,
): Promise<number | string> => {
  const admitted = await authority.admit(token, { ...claim(machine), ...overrides }, time);
  return admitted.ok ? (admitted.value.id ?? 0) : formatRefusal(admitted.error);
};

test('gives concurrent machines distinct IDs, and a retrying machine the same ID', async () => {
  const { authority, roster } = startAuthority();
  const token = createToken(authority);
  expect(await Promise.all([0, 1, 2, 0].map((machine) => admitMachine(authority, token, machine)))).toEqual([
    2, 3, 4, 2,
  ]);
  expect(roster.nodes.map(({ id, name }) => `${id} ${name}`)).toEqual(['2 m0', '3 m1', '4 m2']);
  expect(authority.tokens.list(now.getTime())).toMatchObject([{ useCount: 3 }]);
  expect(await admitMachine(startAuthority().authority, token, 1)).toBe(3);
});

test('does not reissue an ID whose certificate was lost', async () => {
  const { authority } = startAuthority();
  expect(await admitMachine(authority, createToken(authority), 0)).toBe(2);
  // The roster is lost, but the authority's record of issued IDs survives.
  const restarted = startAuthority(join(lib, 'nothing-kept')).authority;
  expect(await admitMachine(restarted, createToken(restarted), 1)).toBe(3);
});

test('prefers an ID that was never assigned to the ID of a removed node', async () => {
  const { authority, roster } = startAuthority();
  const token = createToken(authority);
  expect(await admitMachine(authority, token, 0)).toBe(2);
  roster.remove(authority.createRemoval(2));
  expect(await admitMachine(authority, token, 0)).toBe(3);
});

test('admits only one machine with a single-use token, even after a restart', async () => {
  const { authority } = startAuthority();
  const token = createToken(authority, 1);
  expect([await admitMachine(authority, token, 0), await admitMachine(authority, token, 0)]).toEqual([2, 2]);
  expect(await admitMachine(authority, token, 1)).toMatch(refusalText('token-used'));
  expect(await admitMachine(startAuthority().authority, token, 1)).toMatch(refusalText('token-used'));
});

test.each([
  [{ name: 'n1' }, refusalText('node-name-in-use', 'n1')],
  [{ name: '12' }, refusalText('invalid-node-name')],
  [{ name: 'none' }, refusalText('invalid-node-name')],
  [{ name: 'home' }, refusalText('invalid-node-name')],
  [{ name: 'a b' }, refusalText('invalid-node-name')],
  [{ address: '10.0.0.1' }, refusalText('node-address-in-use', '10.0.0.1:7700', 'n1')],
  [{ address: 'x y' }, refusalText('invalid-node-endpoint')],
  [{ address: '::1' }, refusalText('invalid-node-endpoint')],
  [{ port: 0 }, refusalText('invalid-node-endpoint')],
  [{ requestPem: 'garbage' }, refusalText('invalid-signing-request')],
])('refuses %j without consuming an ID or the token', async (overrides, expectedMessage) => {
  const { authority } = startAuthority();
  const token = createToken(authority, 1);
  expect(await admitMachine(authority, token, 0, overrides)).toMatch(expectedMessage);
  expect(await admitMachine(authority, token, 1)).toBe(2);
});

describe('names that users could mean for another node', () => {
  const KINDS = {
    full: {},
    worker: { isWorker: true },
    rootless: { owner: { uid: 1000, gid: 100, userName: 'alice', groupName: 'users' } },
  };
  type Kind = keyof typeof KINDS;

  function joinAs(kind: Kind, machine: number, overrides: object, time = now): Promise<number | string> {
    const { owner, isWorker }: MemberKind = KINDS[kind];
    const { authority } = startAuthority();
    const created = authority.tokens.create(1, 0, now.getTime(), owner, isWorker);
    const token = parseToken(created.ok ? created.value : '')?.id ?? '';
    return admitMachine(authority, token, machine, { isRootless: owner !== undefined, ...overrides }, time);
  }

  test.each(['localhost', 'LocalHost.localdomain', 'a.localhost', 'localhost6', 'ip6-loopback', 'Home'])(
    'keeps %s from workers and rootless agents',
    async (name) => {
      for (const kind of ['worker', 'rootless'] as const)
        expect(await joinAs(kind, 0, { name })).toMatch(refusalText('node-name-reserved', name));
    },
  );

  test.each<[Kind, string, Kind, string]>([
    ['worker', 'N3', 'full', 'n3'],
    ['worker', 'n3.lab', 'full', 'n3'],
    ['worker', 'n3.', 'full', 'n3'],
    ['worker', 'n3', 'full', 'n3.lab'],
    ['worker', 'n3.local', 'full', 'n3.lab'],
    ['worker', 'gpu.example', 'full', 'n3'], // the member's address
    ['rootless', 'gpu', 'full', 'n3'],
    ['worker', 'PC', 'worker', 'pc.room1'],
    ['worker', 'laptop.lab', 'rootless', 'laptop'],
    ['full', 'n3', 'worker', 'n3.lab'],
  ])('refuses the %s member %s beside the %s member %s', async (kind, name, otherKind, otherName) => {
    expect(await joinAs(otherKind, 0, { name: otherName, address: 'gpu.example' })).toBe(2);
    expect(await joinAs(kind, 1, { name })).toMatch(refusalText('node-name-confusable', name, otherName));
  });

  test.each<[Kind, string, Kind, string]>([
    ['full', 'n3.a.example', 'full', 'n3.b.example'],
    ['full', 'localhost', 'full', 'n3'],
    ['worker', 'n30', 'full', 'n3'],
    ['worker', '10.lab', 'full', 'n3'], // an IP address has no short form
    ['worker', 'pc.room1', 'worker', 'pc.room2'],
    ['rootless', 'laptop.alice', 'rootless', 'laptop.bob'],
  ])('admits the %s member %s beside the %s member %s', async (kind, name, otherKind, otherName) => {
    expect(await joinAs(otherKind, 0, { name: otherName })).toBe(2);
    expect(await joinAs(kind, 1, { name })).toBe(3);
  });

  test('lets a rebooted machine keep its name, but not change to a confusable name', async () => {
    expect(await joinAs('worker', 0, { name: 'pc' })).toBe(2);
    // The CA now refuses this pair, which an earlier version or a change of address can have created.
    const ca = { certPem: caPem, keyPem: readFileSync(join(directory, 'key.pem'), 'utf8') };
    const node = { nodeId: 3, nodeName: 'n3', address: 'pc.example', port: 7700 };
    startAuthority().roster.addCertificate((await issueNodeCertificate(ca, node, now)).certPem);
    const rejoin = (name: string): Promise<number | string> =>
      joinAs('worker', 1, { name, previousId: 2 }, new Date(now.getTime() + 1000));
    expect(await rejoin('N3')).toMatch(refusalText('node-name-confusable', 'N3', 'n3'));
    expect(await rejoin('pc')).toBe(2);
  });
});

test("certifies an owner's names up to the length that a token allows", async () => {
  const owner = { uid: 1000, gid: 100, userName: 'a'.repeat(90), groupName: 'users' };
  expect([owner, { ...owner, groupName: 'users1' }].map(isValidOwner)).toEqual([true, false]);
  const { authority, roster } = startAuthority();
  const created = authority.tokens.create(1, 0, now.getTime(), owner);
  await admitMachine(authority, parseToken(created.ok ? created.value : '')?.id ?? '', 0, {
    isRootless: true,
  });
  expect(roster.nodes).toMatchObject([{ owner }]);
});

test('admits only rootless agents with a user token, and keeps that role on renewal', async () => {
  const { authority, roster } = startAuthority();
  const owner = { uid: 65534, gid: 100, userName: 'nobody', groupName: 'users' };
  const created = authority.tokens.create(1, 0, now.getTime(), owner);
  const userToken = parseToken(created.ok ? created.value : '')?.id ?? '';
  expect(authority.tokens.list(now.getTime())).toMatchObject([{ uid: 65534 }]);
  expect(await admitMachine(authority, userToken, 0)).toMatch(refusalText('token-for-rootless', 65534));
  expect(await admitMachine(authority, createToken(authority), 0, { isRootless: true })).toMatch(
    refusalText('token-not-for-rootless'),
  );
  expect(await admitMachine(authority, userToken, 0, { isRootless: true })).toBe(2);
  expect(roster.nodes).toMatchObject([{ id: 2, name: 'm0', owner }]);
  const renewed = await authority.renew(
    2,
    signRenewal(requests[1] ?? '', firstKey),
    new Date(now.getTime() + 1000),
  );
  expect(renewed.ok && new X509Certificate(renewed.value).subject).toBe(
    'CN=krg-tasks-2-65534-100-bm9ib2R5OnVzZXJz',
  );
  expect(roster.nodes).toMatchObject([{ id: 2, owner }]);
  expect(await admitMachine(authority, createToken(authority), 2)).toBe(3);
  expect(roster.nodes[1]?.owner).toBeUndefined();
});

test('admits a worker with a token for workers, and keeps that role on renewal', async () => {
  const { authority } = startAuthority();
  const created = authority.tokens.create(1, 0, now.getTime(), undefined, true);
  const workerToken = parseToken(created.ok ? created.value : '')?.id ?? '';
  expect(authority.tokens.list(now.getTime())).toMatchObject([{ uid: 0, worker: true }]);
  expect(await admitMachine(authority, workerToken, 0, { isRootless: true })).toMatch(
    refusalText('token-not-for-rootless'),
  );
  expect(await admitMachine(authority, workerToken, 0)).toBe(2);
  const renewed = await authority.renew(
    2,
    signRenewal(requests[1] ?? '', firstKey),
    new Date(now.getTime() + 1000),
  );
  expect(renewed.ok && new X509Certificate(renewed.value).subject).toBe('CN=krg-worker-2');
  expect(await admitMachine(authority, createToken(authority), 2)).toBe(3);
  expect(startAuthority().roster.nodes.map(({ id, isWorker }) => [id, isWorker])).toEqual([
    [2, true],
    [3, undefined],
  ]);
});

test('admits no more rootless agents than the token allows, because each uses up an ID', async () => {
  const { authority, roster } = startAuthority();
  const created = authority.tokens.create(1, 4, now.getTime(), {
    uid: 1000,
    gid: 100,
    userName: 'alice',
    groupName: 'users',
  });
  const token = parseToken(created.ok ? created.value : '')?.id ?? '';
  const join = (machine: number): Promise<number | string> =>
    admitMachine(authority, token, machine, {
      isRootless: true,
      name: `x${roster.lastId}`,
      port: 8000 + roster.lastId,
    });
  for (const id of [2, 3, 4, 5]) {
    expect(await join(0)).toBe(id);
    roster.remove(authority.createRemoval(id)); // removal does not renew the token
  }
  expect(await join(0)).toMatch(refusalText('token-used'));
  expect(await admitMachine(authority, createToken(authority), 1)).toBe(6);
});

test.each([
  ['is offline', offline],
  ['does not answer there', undialable],
])('gives a joining machine the address of a node that %s', async (_, nodes) => {
  const { authority } = startAuthority();
  const token = createToken(authority);
  await admitMachine(authority, token, 0);
  const sameAddress = { address: claim(0).address };
  expect(await admitMachine(authority, token, 1, sameAddress)).toMatch(
    refusalText('node-address-in-use', 'm0'),
  );
  nodes.add(2);
  expect(await admitMachine(authority, token, 1, sameAddress)).toBe(3);
});

test('refuses machines while all IDs are in use, and then reuses the ID that was vacated first', async () => {
  const { authority, roster } = startAuthority();
  const token = createToken(authority, 100);
  const keys: string[] = [];
  const admitAnother = async (machine: number): Promise<number | string> => {
    const { requestPem, keyPem } = await createSigningRequest();
    keys[machine] = keyPem;
    return admitMachine(authority, token, machine, { requestPem });
  };
  for (let id = 2; id <= 63; id++) expect(await admitAnother(id)).toBe(id);
  expect(await admitAnother(64)).toMatch(refusalText('node-ids-exhausted', 63));
  const [firstHolder] = roster.nodes.filter(({ id }) => id === 40);
  for (const id of [40, 7]) roster.remove(authority.createRemoval(id));
  expect([await admitAnother(64), await admitAnother(65)]).toEqual([40, 7]);
  expect(roster.isCurrent({ id: 40 })).toBe(false);
  expect(roster.addCertificate(firstHolder?.certPem ?? '')).toBe(false);

  const renewed = await authority.renew(
    40,
    signRenewal(requests[0] ?? '', keys[64] ?? ''),
    new Date(now.getTime() + 1000),
  );
  expect(renewed.ok && new X509Certificate(renewed.value).subject).toBe(`CN=krg-node-40.${now.getTime()}`);
  roster.remove(authority.createRemoval(40));
  expect(await admitAnother(66)).toBe(40);
  expect(roster.isCurrent({ id: 40, tenure: now.getTime() })).toBe(false);
  expect(startAuthority().roster.latestRemovals.map(({ node }) => node)).toEqual([7, 40]);
}, 120_000); // Slow, because each admission is fsynced.

test('lets other work run between queued requests that fail without waiting', async () => {
  const { authority } = startAuthority();
  const events: string[] = [];
  const request = { csr: 'malformed', signature: Buffer.alloc(0) };
  const renewals = [1, 2, 3].map(() => authority.renew(1, request, now).then(() => events.push('renewal')));
  await Promise.race(renewals);
  setImmediate(() => events.push('other work'));
  await Promise.all(renewals);
  expect(events.slice(0, -1)).toContain('other work');
});
