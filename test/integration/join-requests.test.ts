// Tests joining without a token, as netbooted machines do, over a real TLS port. A machine displays an
// approval code and waits until root approves the code. The tests cover who is admitted under which node ID,
// and when a machine's clock is set. A remembered machine rejoins without approval by signing a challenge
// with a key that is normally sealed in its TPM.
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { PendingJoinsRequest__Output, ApprovalReply__Output, JoinClient } from '../../proto';
import {
  createAuthority,
  issueNodeCertificate,
  createSigningRequest,
  type KeyedCertificate,
} from '../../agent/cluster/rpc/certificates';
import { fingerprintOf } from '../../agent/cluster/rpc/member-certificate';
import { Roster } from '../../agent/cluster/rpc/roster';
import { requestJoin } from '../../agent/cluster/membership/request-join';
import { JoinRequests } from '../../agent/cluster/membership/join-requests';
import { Authority } from '../../agent/cluster/membership/authority';
import type { ClusterContext } from '../../agent/cluster/membership/cluster-context';
import { createJoinClient } from '../../agent/cluster/membership/join-cluster';
import { JoinServer } from '../../agent/cluster/membership/join-server';
import type { NodePaths } from '../../agent/cluster/membership/node-files';
import { signChallenge } from '../../agent/cluster/membership/sealed-key';
import { WaitingList } from '../../agent/cluster/membership/waiting-list';
import type { Config } from '../../agent/platform/config/config';
import type { Result } from '../../proto/errors';
import { refusalLike, refusalText } from '../helpers/refusal-matchers';
import { formatRefusal, refusal } from '../../proto/errors';
import { freePort } from '../helpers/free-port';

type JoinCall = Parameters<JoinRequests['serve']>[0];

const JOIN_DISABLED_MESSAGE = refusal('join-requests-disabled').message;
const YEAR_MS = 365 * 86_400_000;
let directory: string, port: number;
let ca: KeyedCertificate, caPem: string, authority: Authority;
let agent: ClusterContext, joinRequests: JoinRequests, server: JoinServer;
const alive = new Set<number>();
let machines = 0;
// A node gets at most one certificate per second, which is the resolution of a certificate's dates.
const MIN_REBOOT_MS = 1100;
let rebootTime = Promise.resolve();

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'krg-asking-'));
  port = await freePort();
  const now = new Date();
  ca = await createAuthority('ours', now);
  caPem = ca.certPem;
  const self = { id: 1, name: 'n1', address: '127.0.0.1', port: port - 1 };
  const ownKeys = await issueNodeCertificate(ca, { ...self, nodeId: 1, nodeName: 'n1' }, now);
  writeFileSync(join(directory, 'ca.pem'), caPem);
  writeFileSync(join(directory, 'key.pem'), ca.keyPem);
  const roster = new Roster(directory, caPem);
  agent = {
    config: {
      access: { users: [] },
      join: { announce: false },
      paths: { lib: directory },
      tls: { ca: join(directory, 'ca.pem') },
    },
    peers: {
      self,
      name: (id: number) => `node ${id}`,
      isDialable: () => true,
      get members() {
        return [self, ...roster.nodes];
      },
      findMember: (id: string) => ({ ok: true, value: { id: Number(id) } }),
    },
    gossip: { failureDetector: { statusOf: (id: number) => (alive.has(id) ? 'alive' : 'dead') } },
    journal: { add: () => undefined },
    log: { warn: () => undefined },
  } as unknown as ClusterContext;
  authority = new Authority(agent, roster, join(directory, 'key.pem'));
  joinRequests = new JoinRequests(agent, authority, () => void (rebootTime = sleep(MIN_REBOOT_MS)));
  const tls = {
    ca: Buffer.from(caPem),
    cert: Buffer.from(ownKeys.certPem),
    key: Buffer.from(ownKeys.keyPem),
  };
  server = new JoinServer(agent, authority, joinRequests, tls, () => undefined);
  await runAction('allow');
  await server.syncPort();
});
afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true, force: true });
});

/**
 * Runs a `krgadm netboot` action as root. Returns the error message, or the approved machine's node ID (0 if
 * the reply lists no machine).
 */
async function runAction(action: string, approvalCode = '', remember = false): Promise<string | number> {
  const request: PendingJoinsRequest__Output = {
    action,
    approvalCode,
    machineCount: 0,
    seconds: 0,
    remember,
  };
  const result = await joinRequests.handle(request);
  return result.ok ? (result.value.machines?.[0]?.id ?? 0) : formatRefusal(result.error);
}

/** A pending join request that the test drives with direct RPCs. */
interface JoinAttempt {
  readonly first: ApprovalReply__Output;
  /** Resolves with the assigned node ID. */
  readonly joined: Promise<number | undefined>;
  readonly prove: (signature: Buffer) => Promise<void>;
  readonly sign: (keyPair: Record<'publicKey' | 'privateKey', KeyObject>) => Buffer;
}

interface PendingJoin {
  readonly number: string;
  readonly completion: Promise<Result<Config['node']>>;
}

/**
 * Requests to join as a machine with an empty disk. All such machines are really the test machine, so they
 * share one MAC address and product UUID.
 */
async function startJoin(
  name: string,
  setTime?: (timeMs: number) => void,
  { at: targetPort = port, authority = fingerprintOf(caPem).toString('base64url') } = {},
): Promise<PendingJoin> {
  await rebootTime;
  const at = join(directory, `machine-${(machines += 1)}`);
  const files = Object.fromEntries(
    ['config', 'ca', 'cert', 'key', 'joiningKey', 'authorityKey', 'lib'].map((file) => [
      file,
      join(at, file, file),
    ]),
  );
  const paths = { ...files, isSystemWide: true } as unknown as NodePaths;
  return new Promise((resolve) => {
    const completion = requestJoin(
      paths,
      { host: '127.0.0.1', port: targetPort },
      authority,
      { name, port: 7700, address: '10.0.0.9' },
      { showCode: (number) => resolve({ number, completion }), setTime },
    );
    void completion.then(({ ok }) => ok || resolve({ number: '', completion }));
  });
}

test('refuses a machine that claims to be a live node, and restores its ID once that node is down', async () => {
  const first = await startJoin('m1');
  expect(await runAction('approve', first.number)).toBe(2);
  expect(await first.completion).toMatchObject({
    ok: true,
    value: { id: 2, name: 'm1', address: '10.0.0.9' },
  });
  alive.add(2);
  const again = await startJoin('m1');
  expect(await runAction('approve', again.number)).toMatch(
    refusalText('machine-already-online', 'm1', 'node 2', `deny ${again.number}`),
  );
  alive.delete(2);
  expect(await runAction('approve', again.number)).toBe(2);
  expect(await again.completion).toMatchObject({ ok: true, value: { id: 2 } });
});

/** Submits a join request from a machine with the given product UUID, and returns the approval code. */
async function submitRequest(productUuid: string, name: string, address: string): Promise<string> {
  const { requestPem } = await createSigningRequest();
  const call = { getPeer: () => '10.0.0.7:1', on: jest.fn(), write: jest.fn(), end: jest.fn() };
  const request = { csr: requestPem, name, address, port: 7700, productUuid, mac: '02:00:00:00:00:01' };
  joinRequests.serve({
    ...call,
    request: { ...request, model: '', sealedKey: '', publicKey: '' },
  } as unknown as JoinCall);
  const [[firstReply]] = call.write.mock.calls as [[{ readonly approvalCode: string }]];
  return firstReply.approvalCode;
}

test('admits no more machines than a bulk approval allows, despite a flood of requests', async () => {
  const before = agent.peers.members.length;
  await joinRequests.handle({
    action: 'approve',
    approvalCode: '',
    machineCount: 5,
    seconds: 60,
    remember: false,
  });
  for (const burst of ['a', 'b']) {
    await Promise.all(
      Array.from({ length: 25 }, (_, index) => submitRequest(burst + index, burst + index, burst + index)),
    );
    await joinRequests.approvePending();
  }
  expect(agent.peers.members.length - before).toBe(5);
  await runAction('deny');
});

test('admits a machine once if a manual approval coincides with another approval', async () => {
  const admit = jest.spyOn(authority, 'admit');
  const approvalCode = await submitRequest('twice', 'twice', 'twice');
  await Promise.all([
    runAction('approve', approvalCode),
    runAction('approve', approvalCode),
    joinRequests.handle({
      action: 'approve',
      approvalCode: '',
      machineCount: 1,
      seconds: 60,
      remember: false,
    }),
    joinRequests.approvePending(),
  ]);
  const admissionCount = admit.mock.calls.length;
  admit.mockRestore();
  await runAction('deny');
  expect(admissionCount).toBe(1);
});

test('keeps the IDs of machines that return with swapped addresses', async () => {
  const joinAndApprove = async (product: string, address: string): Promise<string | number> =>
    runAction('approve', await submitRequest(product, `pc-${product}`, address));
  const [first, second] = [await joinAndApprove('x', '10.0.1.1'), await joinAndApprove('y', '10.0.1.2')];
  await rebootTime;
  expect([await joinAndApprove('x', '10.0.1.2'), await joinAndApprove('y', '10.0.1.1')]).toEqual([
    first,
    second,
  ]);
  alive.add(Number(await joinAndApprove('z', '10.0.1.3')));
  expect(await joinAndApprove('w', '10.0.1.3')).toMatch(
    refusalText('node-address-in-use', '10.0.1.3:7700', 'pc-z'),
  );
});

describe('a remembered machine', () => {
  const [ownKeys, foreignKeys] = [generateKeyPairSync('ed25519'), generateKeyPairSync('ed25519')];
  const publicKey = ownKeys.publicKey.export({ format: 'jwk' }).x ?? '';
  const clients: JoinClient[] = [];
  let id: number;
  afterAll(() => clients.forEach((client) => client.close()));

  /**
   * Requests to join with the remembered machine's name, MAC address and product UUID, which are all public.
   */
  async function claimIdentity(sealedKey = 'sealed last'): Promise<JoinAttempt> {
    await rebootTime;
    const client = createJoinClient({ host: '127.0.0.1', port }, caPem, () => undefined);
    clients.push(client);
    const { requestPem } = await createSigningRequest();
    const identity = {
      name: 'krg-1',
      address: '10.0.0.10',
      port: 7700,
      mac: '02:00:00:00:00:01',
      productUuid: 'P',
    };
    const call = client.requestApproval({ ...identity, csr: requestPem, sealedKey, publicKey });
    const [first] = (await once(call, 'data')) as [ApprovalReply__Output];
    const joined = once(call, 'data').then(([last]) => (last as ApprovalReply__Output).joined?.id);
    const prove = (signature: Buffer): Promise<void> =>
      new Promise((resolve) =>
        client.attest({ approvalCode: first.approvalCode, signature }, () => resolve()),
      );
    return { first, joined, prove, sign: (keyPair) => signChallenge(first, requestPem, keyPair.privateKey) };
  }
  const isWaiting = async ({ first: { approvalCode } }: JoinAttempt): Promise<boolean> => {
    const listing = await joinRequests.handle({
      action: '',
      approvalCode: '',
      machineCount: 0,
      seconds: 0,
      remember: false,
    });
    return (
      listing.ok && listing.value.machines?.some((machine) => machine.approvalCode === approvalCode) === true
    );
  };

  test('is admitted by its key, while an impostor with its public details is not', async () => {
    const machine = await claimIdentity('sealed');
    expect(machine.first.sealedKey).toBe('');
    id = Number(await runAction('approve', machine.first.approvalCode, true));

    const [again, impostor] = [await claimIdentity('sealed again'), await claimIdentity()];
    expect(impostor.first.sealedKey).toBe('sealed');
    for (const signature of [again.sign(ownKeys), impostor.sign(foreignKeys), Buffer.alloc(0)])
      await impostor.prove(signature);
    expect(await isWaiting(impostor)).toBe(true);
    await again.prove(again.sign(ownKeys));
    expect(await again.joined).toBe(id);
    expect((await claimIdentity()).first.sealedKey).toBe('sealed again');
    await runAction('deny');
  });

  test('keeps its ID and key if an impostor asks during a bulk approval', async () => {
    const impostor = await claimIdentity('forged');
    const request = { action: 'approve', approvalCode: '', machineCount: 2, seconds: 60, remember: true };
    expect(await joinRequests.handle(request)).toMatchObject({ ok: true, value: { autoApprovalsLeft: 2 } });
    await joinRequests.approvePending();
    expect(await isWaiting(impostor)).toBe(true);
    expect((await claimIdentity()).first.sealedKey).toBe('sealed again');
    await runAction('deny');
  });

  test('waits until its previous node is down, and needs approval again once root forgets or denies it', async () => {
    const rejoinEarly = async (): Promise<JoinAttempt> => {
      alive.add(id);
      const machine = await claimIdentity();
      await machine.prove(machine.sign(ownKeys));
      expect(await isWaiting(machine)).toBe(true);
      alive.delete(id);
      return machine;
    };
    const returning = await rejoinEarly();
    await joinRequests.approvePending();
    expect(await returning.joined).toBe(id);

    const forgotten = await rejoinEarly();
    await runAction('forget', String(id));
    await joinRequests.approvePending();
    expect(await isWaiting(forgotten)).toBe(true);
    expect(await runAction('approve', forgotten.first.approvalCode, true)).toBe(id);

    // Denying an unproven claim must not make the cluster forget the real machine.
    await runAction('deny', (await claimIdentity()).first.approvalCode);
    expect((await claimIdentity()).first.sealedKey).toBe('sealed last');
    await runAction('deny', (await rejoinEarly()).first.approvalCode);
    expect((await claimIdentity()).first.sealedKey).toBe('');
    await runAction('deny');
  });
});

test('sends no request to another cluster or to a worker', async () => {
  expect(await (await startJoin('m4', undefined, { authority: 'A'.repeat(43) })).completion).toMatchObject({
    error: {
      message: refusal('wrong-cluster', { host: '127.0.0.1', port, source: '--authority' }).message,
    },
  });
  const at = await freePort();
  const self = { id: 2, name: 'n2', address: '127.0.0.1', port: at - 1 };
  const ownKeys = await issueNodeCertificate(
    ca,
    { ...self, nodeId: 2, nodeName: 'n2', kind: { isWorker: true } },
    new Date(),
  );
  const tls = {
    ca: Buffer.from(caPem),
    cert: Buffer.from(ownKeys.certPem),
    key: Buffer.from(ownKeys.keyPem),
  };
  const serve = jest.fn();
  const other = new JoinServer(
    { ...agent, peers: { self } } as unknown as ClusterContext,
    authority,
    { isAllowed: true, serve } as unknown as JoinRequests,
    tls,
    () => undefined,
  );
  await other.syncPort();
  expect(await (await startJoin('m4', undefined, { at })).completion).toMatchObject({
    error: refusalLike('join-request-not-sent'),
  });
  expect(serve).not.toHaveBeenCalled();
  other.close();
});

test('sets a clock that is years behind from the cluster, only if permitted', async () => {
  const now = Date.now();
  const setTimes: number[] = [];
  const clock = jest.spyOn(Date, 'now').mockReturnValue(now - 3 * YEAR_MS);
  try {
    expect(await (await startJoin('m2')).completion).toMatchObject({
      error: {
        message: expect.stringMatching(/^this machine's clock reads .* add `--set-clock`\.$/) as string,
      },
    });
    const machine = await startJoin('m2', (timeMs) => setTimes.push(timeMs));
    await runAction('deny', machine.number);
    expect(await machine.completion).toMatchObject({
      error: refusalLike('join-request-denied'),
    });
  } finally {
    clock.mockRestore();
  }
  expect(setTimes).toHaveLength(1);
  expect(Math.abs((setTimes[0] ?? 0) - now)).toBeLessThan(60_000);
});

test('remembers across agent restarts whether join requests are allowed', async () => {
  const restarted = (): boolean => new JoinRequests(agent, {} as Authority, () => undefined).isAllowed;
  expect(restarted()).toBe(true);
  const waiting = await startJoin('m3');
  await runAction('forbid');
  expect(restarted()).toBe(false);
  expect(await waiting.completion).toMatchObject({ ok: false });
  expect(await (await startJoin('m3')).completion).toMatchObject({
    error: { message: JOIN_DISABLED_MESSAGE },
  });
});

test('gives each waiting request a unique code, and lets no address crowd out the others', () => {
  let counter = 0;
  const list = new WaitingList<{ address: string }>(() => (counter += 1) % 70); // the generator repeats codes
  const paths = Array.from({ length: 59 }, (_, count) => list.add({ address: `a${count}` }));
  expect(new Set(paths.map((place) => place?.approvalCode)).size).toBe(59);
  list.add({ address: 'a7' });
  expect(list.add({ address: 'new' })?.evicted).toEqual({ address: 'a7' });
  expect(list.add({ address: 'newer' })).toBeUndefined();
  expect(list.all).toHaveLength(60);
});

test("reserves an ended request's code for 15 minutes, and limits the reservations of an address", () => {
  let [counter, nowMs] = [0, 0];
  const list = new WaitingList<{ address: string }>(
    () => counter++,
    () => nowMs,
  );
  const drawFrom = (address: string): string | undefined => {
    const machine = { address };
    counter = 0; // the generator always offers the victim's code first
    const slot = list.add(machine);
    list.remove(machine);
    return slot?.approvalCode;
  };
  expect(drawFrom('victim')).toBe('0000');
  const drawn = Array.from({ length: 101 }, () => drawFrom('attacker'));
  expect(drawn).not.toContain('0000');
  expect(drawn.indexOf(undefined)).toBe(100);
  expect(drawFrom('bystander')).toBe('0101');
  nowMs += 15 * 60_000;
  expect(drawFrom('attacker')).toBe('0000');
});
