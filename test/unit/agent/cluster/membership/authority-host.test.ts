// Tests that a move of the certificate authority (CA) never deletes the last key, and that a restore keeps
// the local records of netbooted machines.
import { X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { encodeBackup } from '../../../../../agent/cluster/membership/authority-backup';
import { AuthorityHost } from '../../../../../agent/cluster/membership/authority-host';
import type { ClusterContext } from '../../../../../agent/cluster/membership/cluster-context';
import type { RosterExchange } from '../../../../../agent/cluster/membership/roster-exchange';
import { createAuthority, issueNodeCertificate } from '../../../../../agent/cluster/rpc/certificates';
import type { MemberKind } from '../../../../../agent/cluster/rpc/member-names';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import { signRemoval } from '../../../../../agent/cluster/rpc/roster-entries';
import { RecordStore } from '../../../../../agent/platform/daemon/record-store';
import { ok } from '../../../../../proto/errors';
import { scratchDirectory } from '../../../../helpers/scratch';

jest.mock('../../../../../agent/cluster/membership/join-server');

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** Starts the CA's host on node 1 of two. `network` stands for the calls to node 2. */
async function startHost(hasKey = true, kindOfSecond: MemberKind = {}) {
  const lib = mkdtempSync(join(scratch.path, 'lib'));
  const ca = await createAuthority('ours', new Date());
  const tls = { ca: join(lib, 'ca.pem'), authority_key: join(lib, 'key.pem') };
  writeFileSync(tls.ca, ca.certPem);
  if (hasKey) writeFileSync(tls.authority_key, ca.keyPem);
  const roster = new Roster(lib, ca.certPem);
  for (const nodeId of [1, 2]) {
    const node = {
      nodeId,
      nodeName: `n${nodeId}`,
      address: `10.0.0.${nodeId}`,
      port: 7700,
      kind: nodeId === 2 ? kindOfSecond : {},
    };
    roster.addCertificate((await issueNodeCertificate(ca, node, new Date())).certPem);
  }
  const network = {
    call: jest.fn(async () => ok({ refusal: null })),
    syncWithAll: jest.fn(async (): Promise<string[]> => []),
    syncWithNode: async () => true,
    isReachable: () => true,
  };
  const [self, other] = roster.nodes;
  const peers = {
    self,
    otherMembers: [other],
    call: network.call,
    name: (id: number) => `n${id}`,
    findMember: () => ok(other),
    get members() {
      return roster.nodes;
    },
  };
  const agent = {
    config: { tls, paths: { lib } },
    identity: { ca: ca.certPem },
    journal: { add: jest.fn() },
    peers,
  };
  const host = new AuthorityHost(
    agent as unknown as ClusterContext,
    roster,
    network as unknown as RosterExchange,
  );
  const run = (action: string, backup: Buffer = Buffer.alloc(0)) =>
    host.handle({ action, target: 'n2', backup, force: false });
  const removal = signRemoval(
    { node: 2, tenure: 0, removedMs: 1 },
    new X509Certificate(ca.certPem),
    ca.keyPem,
  );
  return { host, run, roster, network, lib, removal, keyPem: ca.keyPem, keyFile: tls.authority_key };
}

test('sends the key to no worker', async () => {
  const { run, network, keyFile } = await startHost(true, { isWorker: true });
  expect(await run('move')).toMatchObject({ refusal: { code: 'ca-needs-trusted-node' } });
  expect([network.call.mock.calls, existsSync(keyFile)]).toEqual([[], true]);
});

test('refuses to take the key back until its own move has finished', async () => {
  const { host, run, network, keyPem, keyFile } = await startHost();
  let problem: unknown;
  network.syncWithAll.mockImplementation(async () => {
    problem = host.take(2, Buffer.from(keyPem));
    return [];
  });
  expect(await run('move')).toMatchObject({ node: 2, hasKey: false });
  expect(problem).toMatchObject({ code: 'ca-busy' });
  await new Promise(setImmediate);
  expect(host.take(2, Buffer.from(keyPem))).toBeUndefined();
  expect(existsSync(keyFile)).toBe(true);
});

test.each([
  ['call', 1],
  ['syncWithAll', 2],
] as const)('keeps the key if the successor is removed during %s', async (step, designated) => {
  const { run, roster, network, removal, keyFile } = await startHost();
  network.call.mockImplementation(async () => {
    if (step === 'call') roster.remove(removal);
    return ok({ refusal: null });
  });
  network.syncWithAll.mockImplementation(async () => {
    roster.remove(removal);
    return [];
  });
  expect(await run('move')).toMatchObject({ refusal: { code: 'ca-successor-removed' } });
  expect([existsSync(keyFile), roster.authority.node]).toEqual([true, designated]);
});

test('keeps the local machine records that are newer than a restored backup', async () => {
  const { run, roster, lib, keyPem } = await startHost(false);
  const record = (id: number, tenure: number) => ({ id, tenure, machine: `pc-${id}-${tenure}` });
  const store = new RecordStore<object>(join(lib, 'authority/machines'), 'power');
  for (const local of [record(3, 0), record(4, 9), record(5, 0)]) store.write(local.id, local);
  const machines = [record(4, 0), record(5, 9), record(6, 0)];
  const backup = encodeBackup({ createdMs: 1, keyPem, roster: roster.toMessage(), machines, remembered: [] });
  expect(await run('restore', backup)).toMatchObject({ hasKey: true });
  expect(new Set(store.readAll())).toEqual(new Set([record(3, 0), record(4, 9), record(5, 9), record(6, 0)]));
});
