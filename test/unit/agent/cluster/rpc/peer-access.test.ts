// Tests authorization on an agent's peer port. Every RPC method is called over real TLS, both by machines
// that are not cluster members and by members that impersonate other nodes.
//
// There are three kinds of member: full nodes, workers (which run users' processes but are no home
// nodes), and rootless agents (which run as one user and migrate only that user's JavaScript
// tasks). The home node of a process is the node where the process started; that node's ID is `pid >> 16`.
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as secure, type SecureContextOptions } from 'node:tls';
import {
  createAuthority,
  issueNodeCertificate,
  type KeyedCertificate,
} from '../../../../../agent/cluster/rpc/certificates';
import type { MemberKind, Owner } from '../../../../../agent/cluster/rpc/member-names';
import {
  withOwnerIdentity,
  isOwnerOrRoot,
  taskDenialReason,
} from '../../../../../agent/cluster/rpc/peer-authorization';
import type { PeerListener } from '../../../../../agent/cluster/rpc/peer-listener';
import { RelaySocket } from '../../../../../agent/cluster/rpc/relay-socket';
import type { NamedMember } from '../../../../../agent/cluster/rpc/member-names';
import { signRemoval } from '../../../../../agent/cluster/rpc/roster-entries';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import { callPath } from '../../../../../proto/protocol-versions';
import { FRAME, readRefused } from '../../../../../agent/platform/wire/frames';
import { alias } from '../../../../../proto/pid';
import {
  callUnary,
  recordingProxy,
  methodsOf,
  serveStubAgent,
  openSession,
  type RpcStatus,
} from '../../../../helpers/peer-server';
import { freePort } from '../../../../helpers/free-port';

const now = new Date();
const SKIP_SERVER_CHECK = { ALPNProtocols: ['h2'], checkServerIdentity: () => undefined };
const TWO_YEARS_MS = 2 * 366 * 86_400_000;
const [PERMISSION_DENIED, UNIMPLEMENTED] = [7, 12];
const [WORKER, GUEST_PID] = [6, (1 << 16) + 100];
const METHODS = Object.keys(methodsOf('Peer'));
/**
 * This list and the next two hold the methods that a node may not call on behalf of another node. The caller
 * must be, respectively, the process tree's home node, the other end of the migration, or the node named in
 * the request.
 */
const HOME_ONLY_METHODS = [
  'Describe',
  'ExpectDump',
  'Dump',
  'CheckFiles',
  'Thaw',
  'Discard',
  'Prepare',
  'CheckTarget',
  'AwaitPaused',
  'StillPaused',
  'Resume',
  'Abort',
  'AwaitMemory',
  'WriteCheckpoint',
  'Terminate',
  'ChangeAttributes',
  'SetLimits',
];
const COUNTERPART_ONLY_METHODS = ['Transfer', 'FinishTransfer', 'CheckSourcePages'];
const SELF_ONLY_METHODS = ['Reserve', 'Steal'];
/** The methods that a rootless agent may call. */
const ROOTLESS_METHODS = [
  'Gossip',
  'Roster',
  'Renew',
  'ListProcesses',
  'Log',
  'Watch',
  'History',
  'Inventory',
  'Diagnose',
  'Why',
  'Migrate',
  'Destinations',
  'Control',
  'AwaitExit',
];
/** The methods that change a node's settings or state, or that only a home node needs. */
const FULL_NODE_METHODS = [
  ...HOME_ONLY_METHODS,
  'SetBalance',
  'Drain',
  'Power',
  'TakeAuthority',
  'ExchangeQueues',
];
// The handlers compare the name with this machine's account, so Alice uses an account that every machine has.
const ALICE: Owner = { uid: 65_534, gid: 1001, userName: 'nobody', groupName: 'users' };

let clusterCa: KeyedCertificate, server: PeerListener, port: number, directory: string, roster: Roster;
let reachedHandlers: string[] = [];
let actors: unknown[] = [];

const certificateOf = async (
  authority: KeyedCertificate,
  nodeId: number,
  issuedAt = now,
  kind: MemberKind = {},
): Promise<KeyedCertificate> =>
  issueNodeCertificate(
    authority,
    { nodeId, nodeName: `n${nodeId}`, address: '127.0.0.1', port: 7700, kind },
    issuedAt,
  );
const tlsOptionsOf = ({ certPem, keyPem }: KeyedCertificate): SecureContextOptions => ({
  ca: clusterCa.certPem,
  cert: certPem,
  key: keyPem,
});

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'krg-access-'));
  clusterCa = await createAuthority('ours', now);
  const own = await certificateOf(clusterCa, 1);
  roster = new Roster(directory, clusterCa.certPem);
  roster.remove(
    signRemoval(
      { node: 4, tenure: 0, removedMs: 1 },
      new X509Certificate(clusterCa.certPem),
      clusterCa.keyPem,
    ),
  );
  port = await freePort();
  const tls = {
    ca: Buffer.from(clusterCa.certPem),
    cert: Buffer.from(own.certPem),
    key: Buffer.from(own.keyPem),
    isRejected: (member: NamedMember) => !roster.isCurrent(member),
  };
  const remoteTrees = {
    liveNodeOf: (pid: number) => (pid === GUEST_PID ? WORKER : 3),
  };
  const migrationStubs = {
    incomingMigrations: { expected: () => ({ source: 3 }) },
    postcopyServer: { targetOf: () => 3 },
  }; // Node 3 is the source or target of every migration.
  const recordReached = (path: string): void => void reachedHandlers.push(path);
  const migrate = ({ actor }: { actor: unknown }): object => (
    recordReached('migrations.migrate'),
    actors.push(actor),
    {}
  );
  const awaitExit = (): Promise<never> => {
    recordReached('waits.waitLocally');
    throw new Error('reached');
  };
  const explainLocal = (): Promise<never> => {
    recordReached('scheduler.explainLocal');
    throw new Error('reached');
  };
  server = await serveStubAgent(
    port,
    tls,
    {
      roster,
      remoteTrees,
      ...migrationStubs,
      migrations: recordingProxy(recordReached, 'migrations', { migrate }),
      scheduler: recordingProxy(recordReached, 'scheduler', { explainLocal }),
      waits: { waitLocally: awaitExit },
    },
    recordReached,
  );
});
beforeEach(() => {
  [reachedHandlers, actors] = [[], []];
});
afterAll(() => {
  server.close();
  rmSync(directory, { recursive: true, force: true });
});

/**
 * Calls every method of a service with one request about the process tree `pid`, claiming to be the node
 * `from`. Each method's serializer picks the fields that it knows. Returns the status of each method, by
 * name.
 */
async function callEveryMethod(
  credentials: SecureContextOptions,
  { pid, from }: { pid: number; from: number },
  service: 'Peer' | 'Local' = 'Peer',
): Promise<Record<string, RpcStatus['status']>> {
  const request = {
    pid,
    from,
    tree: { pid },
    description: { tree: { pid } },
    actor: { uid: 0, gid: 0, pid: 1 },
  };
  const session = openSession(port, credentials);
  const answers = Object.entries(methodsOf(service)).map(
    async ([name, { requestSerialize }]) =>
      [
        name,
        (await callUnary(session, callPath(`krg.${service}`, name), requestSerialize(request))).status,
      ] as const,
  );
  const statuses = Object.fromEntries(await Promise.all(answers));
  session.destroy();
  return statuses;
}

const withStatus = (
  names: readonly string[],
  status: RpcStatus['status'],
): Record<string, RpcStatus['status']> => Object.fromEntries(names.map((name) => [name, status]));
const deniedMethods = (answers: Readonly<Record<string, RpcStatus['status']>>): string[] =>
  Object.keys(answers).filter((name) => answers[name] === PERMISSION_DENIED);

test.each<[string, () => Promise<SecureContextOptions>]>([
  ['without a certificate', async () => ({ ca: clusterCa.certPem })],
  [
    'with a certificate of another cluster',
    async () => tlsOptionsOf(await certificateOf(await createAuthority('theirs', now), 2)),
  ],
  [
    'with a certificate from another CA of the same name',
    async () => tlsOptionsOf(await certificateOf(await createAuthority('ours', now), 2)),
  ],
  [
    'with an expired certificate',
    async () => tlsOptionsOf(await certificateOf(clusterCa, 2, new Date(now.getTime() - TWO_YEARS_MS))),
  ],
  [
    'with a certificate that is not yet valid',
    async () => tlsOptionsOf(await certificateOf(clusterCa, 2, new Date(now.getTime() + TWO_YEARS_MS))),
  ],
  [
    'with a certificate issued by a node',
    async () => tlsOptionsOf(await certificateOf(await certificateOf(clusterCa, 2), 3)),
  ],
  ['with the CA certificate, which names no node', async () => tlsOptionsOf(clusterCa)],
  ['with the certificate of a removed node', async () => tlsOptionsOf(await certificateOf(clusterCa, 4))],
])('answers no call from a client %s', async (_label, credentials) => {
  expect(await callEveryMethod(await credentials(), { pid: 2 << 16, from: 2 })).toEqual(
    withStatus(METHODS, 'closed'),
  );
  expect(reachedHandlers).toEqual([]);
});

test('evicts idle unauthenticated connections so that nodes can still connect', async () => {
  const idleSockets = Array.from({ length: 80 }, () =>
    connect(port, '127.0.0.1').on('error', () => undefined),
  );
  await Promise.all(idleSockets.slice(0, 16).map((socket) => once(socket.resume(), 'close')));
  const second = tlsOptionsOf(await certificateOf(clusterCa, 2));
  expect((await callEveryMethod(second, { pid: 2 << 16, from: 2 }))['Why']).toBe(13);
  expect(idleSockets.filter(({ closed }) => !closed).length).toBeGreaterThan(60);
  for (const socket of idleSockets) socket.destroy();
});

test('rejects TLS 1.2, even with a valid certificate', async () => {
  const credentials = tlsOptionsOf(await certificateOf(clusterCa, 2));
  const socket = secure({ port, ...credentials, ...SKIP_SERVER_CHECK, maxVersion: 'TLSv1.2' });
  await expect(once(socket, 'secureConnect')).rejects.toThrow();
  socket.destroy();
});

test('rejects a resumed TLS session, because its certificate may have expired', async () => {
  const second = { port, ...tlsOptionsOf(await certificateOf(clusterCa, 2)), ...SKIP_SERVER_CHECK };
  const first = secure(second);
  const [session] = (await once(first.resume(), 'session')) as [Buffer];
  const resumed = secure({ ...second, session }).resume();
  const refused = once(resumed, 'close');
  await once(resumed, 'secureConnect');
  expect(resumed.isSessionReused()).toBe(true);
  await refused;
  expect(first.destroyed).toBe(false);
  first.destroy();
});

test('lets a node act only for itself, its own process trees and the migrations it takes part in', async () => {
  const second = tlsOptionsOf(await certificateOf(clusterCa, 2));
  const [own, foreign] = [
    await callEveryMethod(second, { pid: (2 << 16) + 100, from: 2 }),
    await callEveryMethod(second, { pid: (3 << 16) + 100, from: 3 }),
  ];
  expect(deniedMethods(own).sort()).toEqual([...COUNTERPART_ONLY_METHODS].sort());
  expect(deniedMethods(foreign).sort()).toEqual(
    [...HOME_ONLY_METHODS, ...COUNTERPART_ONLY_METHODS, ...SELF_ONLY_METHODS].sort(),
  );
  const thirdNodeTls = tlsOptionsOf(await certificateOf(clusterCa, 3));
  expect(deniedMethods(await callEveryMethod(thirdNodeTls, { pid: (3 << 16) + 100, from: 3 }))).toEqual([]);
  expect(reachedHandlers.length).toBeGreaterThan(METHODS.length); // permitted calls do reach their handlers
});

test('restricts a rootless agent to its permitted methods and to the identity of its owner', async () => {
  const rootlessTls = tlsOptionsOf(await certificateOf(clusterCa, 5, now, { owner: ALICE }));
  for (const from of [5, 3]) {
    const answers = await callEveryMethod(rootlessTls, { pid: (from << 16) + 100, from });
    expect(deniedMethods(answers).sort()).toEqual(
      METHODS.filter((name) => !ROOTLESS_METHODS.includes(name)).sort(),
    );
  }
  expect(reachedHandlers).toContain('migrations.migrate');
  expect(actors).toEqual([
    { uid: ALICE.uid, gid: 1001, userName: 'nobody', pid: 0 },
    { uid: ALICE.uid, gid: 1001, userName: 'nobody', pid: 0 },
  ]); // the request claimed to be from root
  await callEveryMethod(tlsOptionsOf(await certificateOf(clusterCa, 2)), { pid: 2 << 16, from: 2 });
  // A full node authenticates its own users, so the actor in its request is kept.
  expect(actors.at(-1)).toEqual({ uid: 0, gid: 0, pid: 1 });
});

test('lets a worker act for users and for its guests, but neither as root nor as a home node', async () => {
  const worker = tlsOptionsOf(await certificateOf(clusterCa, WORKER, now, { isWorker: true }));
  const denied = deniedMethods(await callEveryMethod(worker, { pid: (WORKER << 16) + 100, from: WORKER }));
  expect(denied).toEqual(expect.arrayContaining(FULL_NODE_METHODS));
  for (const method of ['Gossip', 'Renew', 'ListProcesses', 'Reserve', 'Steal', 'TransferLocks'])
    expect(denied).not.toContain(method);
  const session = openSession(port, worker);
  const isAccepted = async (name: string, request: object): Promise<boolean> =>
    (await callUnary(session, callPath('krg.Peer', name), methodsOf('Peer')[name]!.requestSerialize(request)))
      .status !== PERMISSION_DENIED;
  const [root, alice] = [{ actor: { uid: 0 } }, { actor: { uid: ALICE.uid, userName: ALICE.userName } }];
  expect({
    movesGuest: await isAccepted('Migrate', { ...root, pid: GUEST_PID, target: '2' }),
    movesOther: await isAccepted('Migrate', { ...root, pid: GUEST_PID + 1, target: 'home' }),
    signalsAsUser: await isAccepted('Control', alice),
    signalsAsRoot: await isAccepted('Control', root),
    checkpointsAsRoot: await isAccepted('Checkpoint', { ...root, pid: GUEST_PID + 1 }),
    readsSettings: await isAccepted('Scheduler', {}),
    changesSettings: await isAccepted('Scheduler', { settings: [{ name: 'speed', value: '9' }] }),
  }).toEqual({
    movesGuest: true,
    movesOther: false,
    signalsAsUser: true,
    signalsAsRoot: false,
    checkpointsAsRoot: false,
    readsSettings: true,
    changesSettings: false,
  });
  session.destroy();
});

test.each<[string, Owner]>([
  ['root', { ...ALICE, uid: 0 }],
  ["root's group", { ...ALICE, gid: 0 }],
  ['UID -1, which setuid(2) treats as no user', { ...ALICE, uid: 2 ** 32 - 1 }],
  ['a user without a name, which would match every account', { ...ALICE, userName: '' }],
])('rejects a rootless agent certificate issued for %s', async (_label, owner) => {
  expect(
    await callEveryMethod(tlsOptionsOf(await certificateOf(clusterCa, 5, now, { owner })), {
      pid: 5 << 16,
      from: 5,
    }),
  ).toEqual(withStatus(METHODS, 'closed'));
});

test('confines a rootless agent to sending and accepting the tasks of its owner', () => {
  const start = {
    pid: alias(5, 100),
    uid: 0,
    gid: 0,
    userName: 'carol',
    groupNames: { 1001: 'docker' },
    file: 'x.ts',
  };
  expect(withOwnerIdentity(ALICE, { kind: 'prepare', start })).toEqual({
    kind: 'prepare',
    start: {
      ...start,
      uid: ALICE.uid,
      gid: 1001,
      userName: 'nobody',
      groupNames: { 1001: 'users' },
      credentials: Buffer.alloc(0),
      limits: null,
    },
  });
  expect(withOwnerIdentity(ALICE, { kind: 'due', start: null })).toEqual({ kind: 'due', start: null });
  const denialOf = (uid: number, userName: string): string | undefined =>
    taskDenialReason({ start: { pid: alias(2, 100), uid, userName } }, 2, ALICE);
  expect(denialOf(ALICE.uid, 'nobody')).toBeUndefined();
  for (const denial of [
    denialOf(0, 'root'),
    denialOf(1001, 'nobody'),
    denialOf(ALICE.uid, 'carol'),
    denialOf(ALICE.uid, ''),
  ])
    expect(denial).toBe('the rootless agent runs only tasks of user 65534 (nobody)');
  const isPermitted = (uid: number, own?: Owner, userName = 'nobody'): boolean =>
    isOwnerOrRoot({ uid, gid: uid, userName, pid: 0 }, own);
  expect(isPermitted(ALICE.uid, ALICE, 'carol')).toBe(false);
  expect([
    isPermitted(ALICE.uid, ALICE),
    isPermitted(0, ALICE),
    isPermitted(1001, ALICE),
    isOwnerOrRoot(null, ALICE),
    isPermitted(1001),
  ]).toEqual([true, true, false, false, true]);
});

test.each<[string, { start?: { pid: number } }, number, boolean]>([
  ['a start by the home node', { start: { pid: (2 << 16) + 100 } }, 2, true],
  ['a start by the home node of an aliased PID', { start: { pid: alias(2, 100) } }, 2, true],
  ['a start by another node', { start: { pid: (2 << 16) + 100 } }, 3, false],
  ['a later message about a started task', {}, 3, true],
  ['a caller that is not a node', {}, 0, false],
])('lets only the home node start a task: %s', (_label, request, caller, expected) => {
  expect(taskDenialReason(request, caller) === undefined).toBe(expected);
});

test('does not let a worker start a task', () => {
  const start = { pid: (5 << 16) + 100 };
  expect(taskDenialReason({ start }, 5, undefined, { isWorker: true })).toBe(
    'node 5 is a worker and may not send tasks to other nodes',
  );
});

test('does not serve the Local service on the peer port', async () => {
  const second = tlsOptionsOf(await certificateOf(clusterCa, 2));
  expect(await callEveryMethod(second, { pid: 2 << 16, from: 2 }, 'Local')).toEqual(
    withStatus(Object.keys(methodsOf('Local')), UNIMPLEMENTED),
  );
  expect(reachedHandlers).toEqual([]);
});

test.each<[string, MemberKind]>([
  ['a rootless agent', { owner: ALICE }],
  ['a worker', { isWorker: true }],
])('closes a stream relay opened by %s', async (_label, kind) => {
  const own = await certificateOf(clusterCa, 5, now, kind);
  const tls = {
    ca: Buffer.from(clusterCa.certPem),
    cert: Buffer.from(own.certPem),
    key: Buffer.from(own.keyPem),
  };
  const relay = RelaySocket.dial({ id: 1, address: '127.0.0.1', port }, tls).join({
    pid: (5 << 16) + 100,
    generation: 1,
  });
  const allowed: unknown[] = [];
  relay.on('frame', (frame) => allowed.push(frame));
  await new Promise<void>((resolve) => {
    relay.once('close', () => resolve());
  });
  relay.close();
  expect([allowed, reachedHandlers]).toEqual([[], []]);
});

test('relays the streams of a process tree only to its home node', async () => {
  const own = await certificateOf(clusterCa, 2);
  const tls = {
    ca: Buffer.from(clusterCa.certPem),
    cert: Buffer.from(own.certPem),
    key: Buffer.from(own.keyPem),
  };
  const relay = RelaySocket.dial({ id: 1, address: '127.0.0.1', port }, tls).join({
    pid: (3 << 16) + 100,
    generation: 1,
  });
  const frame = await new Promise<Parameters<typeof readRefused>[0]>((resolve) => {
    relay.once('frame', resolve);
  });
  expect(frame.type).toBe(FRAME.refused);
  expect(readRefused(frame)).toEqual({
    permanent: false,
    message: 'node 2 is not the home node of 196708 and may not attach to it',
  });
  expect(reachedHandlers).toEqual([]);
  relay.close();
});
