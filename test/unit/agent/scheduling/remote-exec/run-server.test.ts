// Tests how the agent chooses a node for a krgrun request. A program whose node set excludes the home node
// must start elsewhere even if the scheduler proposes no node, which can happen because the scheduler uses
// only load reports from the last two seconds.
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { uncheckedCaller } from '../../../../../agent/platform/native/peer-credentials';
import type { RootAgentContext } from '../../../../../agent/root-context';
import type { CapabilityStore } from '../../../../../agent/migration/trees/capability-store';
import { findLeastLoadedNode } from '../../../../../agent/scheduling/balancing/balancer';
import { PreExecMigrations } from '../../../../../agent/scheduling/remote-exec/pre-exec-migrations';
import { choosePlacementSource } from '../../../../../agent/scheduling/remote-exec/run-request';
import { RunServer } from '../../../../../agent/scheduling/remote-exec/run-server';
import { decodeControl, type RunOptions } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME, HEADER_BYTES } from '../../../../../agent/platform/wire/frames';
import { ok, refuse, type Result } from '../../../../../proto';
import { ANYWHERE } from '../../../../../proto/node-sets';
import { runFrame } from '../../../../helpers/run-options';

const PID = 65_700;
const state = mkdtempSync(join(tmpdir(), 'krg-test-'));
const NODES = [
  { id: 1, state: 'online', load: 0, cpus: 8, speed: 1 },
  { id: 2, state: 'online', load: 6, cpus: 8, speed: 1 },
  { id: 3, state: 'online', load: 2, cpus: 2, speed: 1 },
  { id: 4, state: 'unreachable', load: 0, cpus: 8, speed: 1 },
  { id: 5, state: 'online', load: 0, cpus: 8, speed: 1 },
];
const balancer = {
  placeProgram: () => Promise.resolve(undefined),
  nodes: () => NODES,
  acceptsProcesses: (id: number) => id !== 5,
};

const abandon = jest.fn();

afterAll(() => rmSync(state, { recursive: true }));

/**
 * Sends a krgrun request to node n1, and returns the reply and the nodes to which krgrun was migrated. The
 * fake krgrun has a child process, which rules out remote exec and forces a migration before the program
 * starts.
 */
async function sendRunRequest(
  sets: Partial<RunOptions>,
  granted: Result<undefined> = ok(undefined),
  isInFreezer: (krgrun: Socket) => boolean = () => false,
): Promise<{ readonly reply: Buffer; readonly targets: readonly string[] }> {
  const targets: string[] = [];
  const process = {
    pid: PID,
    outerPid: 0,
    parentOuterPid: 2,
    kind: 'local',
    uid: 0,
    stat: { comm: 'krgrun', startTicks: -1 },
    schedstat: '',
  };
  const nodes = NODES.map(({ id }) => ({ id, name: `n${id}` }));
  const agent = {
    config: { paths: { state }, balance: { start_at_home: [] } },
    nativeDirectory: state,
    files: { procMemory: { arguments: () => Promise.resolve([['krgrun', 'sleep']]) } },
    peers: { self: nodes[0], nodes, name: (id: number) => `n${id}`, dialRelayEarly: () => undefined },
    cgroups: { warmUp: () => Promise.resolve() },
    table: {
      refreshChanged: () => undefined,
      byOuterPid: (outerPid: number) => (outerPid === process.parentOuterPid ? undefined : process),
      all: () => [{ ...process, pid: PID + 1, outerPid: 1, parentOuterPid: process.outerPid }],
    },
  };
  const capabilities = {
    nodeSets: () => ANYWHERE,
    mightUseHomeGpu: () => false,
    makeMigratable: () => granted,
  };
  const migrateAs = (_actor: object, _pid: number, target: string): Promise<undefined> => (
    targets.push(target),
    Promise.resolve(undefined)
  );
  const server = new RunServer(
    agent as unknown as RootAgentContext,
    capabilities as unknown as CapabilityStore,
    {} as never,
    { estimateFor: () => undefined } as never,
    balancer as never,
    new PreExecMigrations(agent as unknown as RootAgentContext, { migrateAs }, {} as never, () => false),
    {} as never,
    {} as never,
    { lacksMemory: () => false, abandon } as never,
    { start: () => Promise.resolve() } as never,
    { isInFreezer: () => isInFreezer(krgrun) },
  );
  let closed: Promise<unknown> | undefined;
  const listener = createServer((socket) => {
    closed = once(socket, 'close');
    server.serve(socket, uncheckedCaller({ pid: 1, uid: 0, gid: 0 }));
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const krgrun: Socket = connect((listener.address() as AddressInfo).port, '127.0.0.1');
  krgrun.write(runFrame({ pid: PID, placement: 'auto', ...sets }));
  const reply = await buffer(krgrun);
  await closed; // the migration starts only after the connection closes
  listener.close();
  return { reply, targets };
}

test.each([
  [{ allow: '2,3,4' }, 'n2'],
  [{ deny: '1' }, 'n2'],
  [{ deny: '1,2' }, 'n3'],
])('starts krgrun with %j on %s although the scheduler proposes no node', async (sets, target) => {
  expect(await sendRunRequest(sets)).toEqual({
    reply: encodeFrame(FRAME.runWait),
    targets: [target],
  });
});

test('refuses when no allowed node accepts the program', async () => {
  const { reply, targets } = await sendRunRequest({ allow: '4,5' });
  expect(decodeControl('RunRefusal', reply.subarray(HEADER_BYTES)).message).toMatch(
    /\[no-allowed-node-available\]/,
  );
  expect(targets).toEqual([]);
});

test('releases what the queue has reserved for a program whose start is refused', async () => {
  await sendRunRequest({ deny: '1' }, refuse('caller-not-on-node'));
  expect(abandon).toHaveBeenCalledWith(expect.objectContaining({ pid: PID }));
});

test('stops waiting for a frozen caller that has closed its connection', async () => {
  const abandoned = new Promise((resolve) => abandon.mockImplementationOnce(resolve));
  await sendRunRequest({ deny: '1' }, ok(undefined), (krgrun) => (krgrun.end(), true));
  expect(await abandoned).toMatchObject({ pid: PID });
});

test('finds the least loaded node relative to CPU count and speed', () => {
  expect([1, 2, 4].map((minId) => findLeastLoadedNode(balancer as never, (id) => id >= minId))).toEqual([
    1,
    2,
    undefined,
  ]);
});

const MAY_STAY = { mayRunHere: true, isInGuest: false, isInJob: false, isLauncher: false };
const MUST_LEAVE = { ...MAY_STAY, mayRunHere: false };

test.each([
  ['home', MAY_STAY, 'user'],
  ['home', MUST_LEAVE, 'user'], // the user then gets an error about the contradiction
  ['node', MUST_LEAVE, 'user'],
  ['distant', MUST_LEAVE, 'reserved'],
  ['auto', MAY_STAY, 'auto'],
  ['best', MAY_STAY, 'best'],
  ['auto', MUST_LEAVE, 'best'],
  ['auto', { ...MAY_STAY, isLauncher: true }, 'nobody'],
  ['best', { ...MAY_STAY, isLauncher: true }, 'best'],
  ['best', { ...MAY_STAY, isInGuest: true }, 'nobody'],
  ['auto', { ...MAY_STAY, isInJob: true }, 'nobody'],
  ['best', { ...MAY_STAY, isInJob: true }, 'best'],
  ['auto', { ...MUST_LEAVE, isInGuest: true, isLauncher: true }, 'best'],
] as const)(
  'for the placement %s in the situation %j, the node is chosen by: %s',
  (request, situation, decider) => {
    expect(choosePlacementSource(request, situation)).toBe(decider);
  },
);

test.each([
  ['launch-executable-not-found', [[2, 'Abort', { pid: PID, generation: 0 }, expect.any(Number)]]],
  ['gpus-busy', []],
])("releases a requeued job's reservation unless the job may retry on that node: %s", (code, calls) => {
  const call = jest.fn();
  const server = Object.assign(Object.create(RunServer.prototype) as RunServer, {
    agent: { journal: { add: jest.fn() }, peers: { self: { id: 1 }, call } },
    queue: { requeue: () => true },
  }) as RunServer;
  const failure = { needsMigration: false, refusal: { code } };
  server['requeue']({ end: jest.fn() } as never, { pid: PID } as never, { id: 2 } as never, failure as never);
  expect(call.mock.calls).toEqual(calls);
});
