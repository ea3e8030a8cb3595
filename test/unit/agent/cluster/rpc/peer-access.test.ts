// Who may call what on the port of an agent: every call there is, over real TLS, tried by machines that are
// no nodes and by nodes that speak for others.
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { ClientHttp2Session } from 'node:http2';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as secure, type SecureContextOptions } from 'node:tls';
import { MAX_OPEN_CALLS } from '../../../../../agent/cluster/rpc/open-calls';
import { MAX_CONNECTIONS_PER_USER } from '../../../../../agent/platform/native/peer-credentials';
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
import { signRemoval } from '../../../../../agent/cluster/rpc/signed-removal';
import { Roster } from '../../../../../agent/cluster/rpc/roster';
import { FRAME, readRefused } from '../../../../../agent/platform/native/frames';
import { alias } from '../../../../../proto/pid';
import {
  callUnary,
  recordingProxy,
  freePort,
  methodsOf,
  serveStubAgent,
  openSession,
  type RpcStatus,
} from '../../../../helpers/peer-server';

const now = new Date();
const SKIP_SERVER_CHECK = { ALPNProtocols: ['h2'], checkServerIdentity: () => undefined };
const TWO_YEARS_MS = 2 * 366 * 86_400_000;
const [PERMISSION_DENIED, RESOURCE_EXHAUSTED, UNIMPLEMENTED] = [7, 8, 12];
const HANGING_PID = 4242; // a process of which nobody says how it ended
const [UNTRUSTED_NODE, GUEST_PID] = [6, (1 << 16) + 100];
const METHODS = Object.keys(methodsOf('Peer'));
/**
 * What a node may not say for another one. All else it asks, or does in the name of a person whom it has
 * judged.
 */
const HOME_ONLY_METHODS = [
  'Describe',
  'ExpectDump',
  'Dump',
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
  'Renice',
  'SetLimits',
];
const COUNTERPART_ONLY_METHODS = ['Transfer', 'FinishTransfer', 'CheckSourcePages'];
const SELF_ONLY_METHODS = ['Reserve', 'Steal'];
/** What is heard from the agent of a user without root. */
const ROOTLESS_METHODS = [
  'Gossip',
  'Roster',
  'Renew',
  'ListProcesses',
  'Log',
  'Watch',
  'History',
  'Inventory',
  'Why',
  'Migrate',
  'Destinations',
  'Control',
  'AwaitExit',
];
/** What is heard from a host, whatever it is about; and of programs of this home that run there. */
const UNTRUSTED_METHODS = [
  'Gossip',
  'Roster',
  'Renew',
  'ListProcesses',
  'ProcView',
  'Log',
  'Watch',
  'History',
  'Inventory',
  'Scheduler',
  'Why',
  'ResolveThreads',
  'Locate',
  'FileLocks',
  'CreateSavepoint',
  'Steal',
];
const GUEST_METHODS = ['TransferLocks', 'TransferSockets'];
const ALICE: Owner = { uid: 1000, gid: 1001 };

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
  roster.remove(signRemoval(4, new X509Certificate(clusterCa.certPem), clusterCa.keyPem));
  port = await freePort();
  const tls = {
    ca: Buffer.from(clusterCa.certPem),
    cert: Buffer.from(own.certPem),
    key: Buffer.from(own.keyPem),
    isRemoved: (node: number) => roster.isRemoved(node),
  };
  const remoteTrees = {
    get: (pid: number) => ({ record: { node: pid === GUEST_PID ? UNTRUSTED_NODE : 3 } }),
  };
  const migrationStubs = {
    incomingMigrations: { expected: () => ({ source: 3 }) },
    postcopyServer: { targetOf: () => 3 },
  }; // every unit comes from node 3, or goes there
  const recordReached = (path: string): void => void reachedHandlers.push(path);
  const migrate = ({ actor }: { actor: unknown }): object => (
    recordReached('migrations.migrate'),
    actors.push(actor),
    {}
  );
  const awaitExit = (
    { request: { pid } }: { request: { pid: number } },
    _actor: unknown,
    callback: (error: object) => void,
  ): void => (pid === HANGING_PID ? undefined : (recordReached('waits.waitLocally'), callback({ code: 13 })));
  const explainLocal = (pid: number): Promise<never> => {
    if (pid === HANGING_PID) return new Promise(() => undefined);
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
 * Says the same in every call, about the unit `pid` and as node `from`: each takes what it has a field for.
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
        (await callUnary(session, `/krg.${service}/${name}`, requestSerialize(request))).status,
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
    'with one of another cluster',
    async () => tlsOptionsOf(await certificateOf(await createAuthority('theirs', now), 2)),
  ],
  [
    'with one of another authority of the same name',
    async () => tlsOptionsOf(await certificateOf(await createAuthority('ours', now), 2)),
  ],
  [
    'with one that has expired',
    async () => tlsOptionsOf(await certificateOf(clusterCa, 2, new Date(now.getTime() - TWO_YEARS_MS))),
  ],
  [
    'with one that is not valid yet',
    async () => tlsOptionsOf(await certificateOf(clusterCa, 2, new Date(now.getTime() + TWO_YEARS_MS))),
  ],
  [
    'with one that a node has issued',
    async () => tlsOptionsOf(await certificateOf(await certificateOf(clusterCa, 2), 3)),
  ],
  ['with that of the authority itself, which is no node', async () => tlsOptionsOf(clusterCa)],
  ['as a node that was removed', async () => tlsOptionsOf(await certificateOf(clusterCa, 4))],
])('nobody gets an answer to any call %s', async (_label, credentials) => {
  expect(await callEveryMethod(await credentials(), { pid: 2 << 16, from: 2 })).toEqual(
    withStatus(METHODS, 'closed'),
  );
  expect(reachedHandlers).toEqual([]);
});

test('who connects and says nothing makes place for others, and keeps no node out', async () => {
  const idleSockets = Array.from({ length: 80 }, () =>
    connect(port, '127.0.0.1').on('error', () => undefined),
  );
  await Promise.all(idleSockets.slice(0, 16).map((socket) => once(socket.resume(), 'close')));
  const second = tlsOptionsOf(await certificateOf(clusterCa, 2));
  expect((await callEveryMethod(second, { pid: 2 << 16, from: 2 }))['Why']).toBe(13);
  expect(idleSockets.filter(({ closed }) => !closed).length).toBeGreaterThan(60);
  for (const socket of idleSockets) socket.destroy();
});

test('who connects often throws out his own connections, not one that another machine has begun', async () => {
  const slow = connect({ port, host: '127.0.0.1', localAddress: '127.0.0.2' }).on('error', () => undefined);
  await once(slow, 'connect');
  const flood = Array.from({ length: 100 }, () => connect(port, '127.0.0.1').on('error', () => undefined));
  await Promise.all(flood.slice(0, 30).map((socket) => once(socket.resume(), 'close')));
  const secured = secure({
    socket: slow,
    ...tlsOptionsOf(await certificateOf(clusterCa, 2)),
    ...SKIP_SERVER_CHECK,
  });
  await once(secured, 'secureConnect');
  for (const socket of [secured, ...flood]) socket.destroy();
});

test('a session that is taken up again lets in nobody: its certificate may have expired since', async () => {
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

test.each<[string, MemberKind]>([
  ['the agents of a user have', { owner: ALICE }],
  ['a host has', { isUntrusted: true }],
])(
  '%s no more connections than a user could have on a machine',
  async (_label, kind) => {
    const credentials = {
      port,
      ...tlsOptionsOf(await certificateOf(clusterCa, 5, now, kind)),
      ...SKIP_SERVER_CHECK,
    };
    const sockets = Array.from({ length: MAX_CONNECTIONS_PER_USER + 1 }, () => secure(credentials).resume());
    const refused = Promise.race(sockets.map((socket) => once(socket, 'close')));
    await Promise.all(sockets.map((socket) => once(socket, 'secureConnect')));
    await refused;
    expect(sockets.filter(({ destroyed }) => destroyed)).toHaveLength(1);
    for (const socket of sockets) socket.destroy();
  },
  30_000,
);

test('a node speaks for itself, its own units and the moves it has part in', async () => {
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
  expect(reachedHandlers.length).toBeGreaterThan(METHODS.length); // the doors that are open do lead somewhere
});

test('the agent of a user without root is heard about his own things, in his name', async () => {
  const rootlessTls = tlsOptionsOf(await certificateOf(clusterCa, 5, now, { owner: ALICE }));
  for (const from of [5, 3]) {
    const answers = await callEveryMethod(rootlessTls, { pid: (from << 16) + 100, from });
    expect(deniedMethods(answers).sort()).toEqual(
      METHODS.filter((name) => !ROOTLESS_METHODS.includes(name)).sort(),
    );
  }
  expect(reachedHandlers).toContain('migrations.migrate');
  expect(actors).toEqual([
    { ...ALICE, pid: 0 },
    { ...ALICE, pid: 0 },
  ]); // it said root
  await callEveryMethod(tlsOptionsOf(await certificateOf(clusterCa, 2)), { pid: 2 << 16, from: 2 });
  expect(actors.at(-1)).toEqual({ uid: 0, gid: 0, pid: 1 }); // a machine knows its callers
});

test('a host is heard about itself and the programs that it was sent, and has no say in anything else', async () => {
  const host = tlsOptionsOf(await certificateOf(clusterCa, UNTRUSTED_NODE, now, { isUntrusted: true }));
  const deniedMethodsFor = async (pid: number): Promise<string[]> =>
    deniedMethods(await callEveryMethod(host, { pid, from: UNTRUSTED_NODE })).sort();
  const refused = (allowed: readonly string[]): string[] =>
    METHODS.filter((name) => !allowed.includes(name)).sort();
  expect(await deniedMethodsFor(GUEST_PID)).toEqual(refused([...UNTRUSTED_METHODS, ...GUEST_METHODS]));
  // of its own, and of others that run elsewhere
  for (const pid of [(UNTRUSTED_NODE << 16) + 100, (1 << 16) + 101])
    expect(await deniedMethodsFor(pid)).toEqual(refused(UNTRUSTED_METHODS));
  expect(deniedMethods(await callEveryMethod(host, { pid: GUEST_PID, from: 2 }))).toContain('Steal');
  const session = openSession(port, host);
  const isAccepted = async (name: string, request: object): Promise<boolean> =>
    (await callUnary(session, `/krg.Peer/${name}`, methodsOf('Peer')[name]!.requestSerialize(request)))
      .status !== PERMISSION_DENIED;
  const migrate = { actor: { uid: 0, gid: 0, pid: 0 } };
  expect([
    await isAccepted('Migrate', { ...migrate, pid: GUEST_PID, target: 'home' }),
    await isAccepted('Migrate', { ...migrate, pid: GUEST_PID, target: '2' }),
    await isAccepted('Migrate', { ...migrate, pid: GUEST_PID + 1, target: 'home' }),
    await isAccepted('Reserve', { from: UNTRUSTED_NODE, pid: GUEST_PID, purpose: 'move' }),
    await isAccepted('Reserve', { from: UNTRUSTED_NODE, pid: GUEST_PID, purpose: 'launch' }),
    await isAccepted('ProcFile', { pid: 1, name: 'limits' }),
    await isAccepted('ProcFile', { pid: 1, name: 'environ' }),
    await isAccepted('ProcView', { kinds: ['threads', 'environ'] }),
    await isAccepted('Scheduler', { settings: [{ name: 'speed', value: '9' }] }),
  ]).toEqual([true, false, false, true, false, true, false, false, false]);
  session.destroy();
});

test('of each call he may have so many open by way of his agents, and those that are given up do not count', async () => {
  const credentials = tlsOptionsOf(await certificateOf(clusterCa, 5, now, { owner: ALICE }));
  const [first, second] = [openSession(port, credentials), openSession(port, credentials)];
  const callWithPid = (session: ClientHttp2Session, name: string, pid: number): Promise<RpcStatus> =>
    callUnary(session, `/krg.Peer/${name}`, methodsOf('Peer')[name]!.requestSerialize({ pid }));
  const waiting = Array.from({ length: MAX_CONNECTIONS_PER_USER }, () =>
    callWithPid(first, 'AwaitExit', HANGING_PID),
  );
  expect(await callWithPid(first, 'AwaitExit', 1)).toMatchObject({
    status: RESOURCE_EXHAUSTED,
    details: expect.stringContaining('has reached the limit of') as string,
  });
  expect(await callWithPid(second, 'AwaitExit', 1)).toMatchObject({ status: RESOURCE_EXHAUSTED });
  expect(await callWithPid(second, 'Why', 1)).not.toMatchObject({ status: RESOURCE_EXHAUSTED });
  first.destroy();
  expect((await Promise.all(waiting)).map(({ status }) => status)).toEqual(waiting.map(() => 'closed'));
  while ((await callWithPid(second, 'AwaitExit', 1)).status === RESOURCE_EXHAUSTED); // until the server has heard of it
  second.destroy();
});

test('a host has so many questions open at a time, over all its connections', async () => {
  const credentials = tlsOptionsOf(
    await certificateOf(clusterCa, UNTRUSTED_NODE, now, { isUntrusted: true }),
  );
  const sessions = [openSession(port, credentials), openSession(port, credentials)] as const;
  const callWithPid = (index: number, pid: number): Promise<RpcStatus> =>
    callUnary(
      sessions[index % 2 === 0 ? 0 : 1],
      '/krg.Peer/Why',
      methodsOf('Peer')['Why']!.requestSerialize({ pid }),
    );
  for (let count = 0; count < 2 * MAX_OPEN_CALLS; count += 1) void callWithPid(count, HANGING_PID);
  while ((await callWithPid(0, 1)).status !== RESOURCE_EXHAUSTED);
  sessions[0].destroy();
  while ((await callWithPid(1, 1)).status === RESOURCE_EXHAUSTED);
  sessions[1].destroy();
});

test.each<[string, Owner]>([
  ['root', { uid: 0, gid: 1001 }],
  ["root's group", { uid: 1000, gid: 0 }],
  ['the user that setuid(2) takes for none', { uid: 2 ** 32 - 1, gid: 1001 }],
])('a certificate for the tasks of %s lets in nobody', async (_label, owner) => {
  expect(
    await callEveryMethod(tlsOptionsOf(await certificateOf(clusterCa, 5, now, { owner })), {
      pid: 5 << 16,
      from: 5,
    }),
  ).toEqual(withStatus(METHODS, 'closed'));
});

test('a task that it sends has the rights of its user, and it takes those of nobody else', () => {
  const start = { pid: alias(5, 100), uid: 0, gid: 0, file: 'x.ts' };
  expect(withOwnerIdentity(ALICE, { kind: 'prepare', start })).toEqual({
    kind: 'prepare',
    start: { ...start, ...ALICE, credentials: [] },
  });
  expect(withOwnerIdentity(ALICE, { kind: 'due', start: null })).toEqual({ kind: 'due', start: null });
  expect(taskDenialReason({ start: { pid: alias(2, 100), uid: 1000 } }, 2, ALICE)).toBeUndefined();
  for (const uid of [0, 1001])
    expect(taskDenialReason({ start: { pid: alias(2, 100), uid } }, 2, ALICE)).toBe(
      'the rootless agent runs only tasks of user 1000',
    );
  const isPermitted = (uid: number, own?: Owner): boolean => isOwnerOrRoot({ uid, gid: uid, pid: 0 }, own);
  expect([
    isPermitted(1000, ALICE),
    isPermitted(0, ALICE),
    isPermitted(1001, ALICE),
    isOwnerOrRoot(null, ALICE),
    isPermitted(1001),
  ]).toEqual([true, true, false, false, true]);
});

test.each<[string, { start?: { pid: number } }, number, boolean]>([
  ['its home', { start: { pid: (2 << 16) + 100 } }, 2, true],
  ['the home of a PID from before krg', { start: { pid: alias(2, 100) } }, 2, true],
  ['another node', { start: { pid: (2 << 16) + 100 } }, 3, false],
  ['a node that says more of one that has begun', {}, 3, true],
  ['no node', {}, 0, false],
])('a task begins on the word of its home: %s', (_label, request, caller, expected) => {
  expect(taskDenialReason(request, caller) === undefined).toBe(expected);
});

test('a host has no task begin', () => {
  const start = { pid: (5 << 16) + 100 };
  expect(taskDenialReason({ start }, 5, undefined, { isUntrusted: true })).toBe(
    'node 5 is untrusted and may not send tasks to other nodes',
  );
});

test('what only the tools of a node may ask is not served to nodes at all', async () => {
  const second = tlsOptionsOf(await certificateOf(clusterCa, 2));
  expect(await callEveryMethod(second, { pid: 2 << 16, from: 2 }, 'Local')).toEqual(
    withStatus(Object.keys(methodsOf('Local')), UNIMPLEMENTED),
  );
  expect(reachedHandlers).toEqual([]);
});

test.each<[string, MemberKind]>([
  ['the agent of a user', { owner: ALICE }],
  ['a host', { isUntrusted: true }],
])('%s joins no streams at all', async (_label, kind) => {
  const own = await certificateOf(clusterCa, 5, now, kind);
  const tls = {
    ca: Buffer.from(clusterCa.certPem),
    cert: Buffer.from(own.certPem),
    key: Buffer.from(own.keyPem),
  };
  const relay = RelaySocket.join({ id: 1, address: '127.0.0.1', port }, tls, {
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

test('the streams of a unit are for its home alone', async () => {
  const own = await certificateOf(clusterCa, 2);
  const tls = {
    ca: Buffer.from(clusterCa.certPem),
    cert: Buffer.from(own.certPem),
    key: Buffer.from(own.keyPem),
  };
  const relay = RelaySocket.join({ id: 1, address: '127.0.0.1', port }, tls, {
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
