// A program that may not run at home begins elsewhere, also when the scheduler names no node: it goes by news
// of the last two seconds.
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Agent } from '../../../../agent/tasks/agent';
import type { CapabilityStore } from '../../../../agent/units/capability-store';
import { leastBurdened } from '../../../../agent/balancing/balancer';
import { PreExecMoves } from '../../../../agent/remote-exec/pre-exec-moves';
import { whoPlaces } from '../../../../agent/remote-exec/run-request';
import { RunServer } from '../../../../agent/remote-exec/run-server';
import { ANYWHERE } from '../../../../proto/node-sets';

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
  admits: (id: number) => id !== 5,
};

afterAll(() => rmSync(state, { recursive: true }));

/**
 * What a krgrun on n1 is answered, and where it is moved to before it begins: it has a child, so that it
 * cannot be born there.
 */
async function asked(
  line: string,
): Promise<{ readonly answer: string; readonly targets: readonly string[] }> {
  const targets: string[] = [];
  const process = {
    pid: PID,
    hostPid: 0,
    parentHostPid: 0,
    place: 'native',
    uid: 0,
    stat: { comm: 'krgrun', startTicks: -1 },
    counted: '',
  };
  const nodes = NODES.map(({ id }) => ({ id, name: `n${id}` }));
  const agent = {
    config: { paths: { state } },
    nativeDirectory: state,
    files: { memory: { arguments: () => Promise.resolve([['krgrun', 'sleep']]) } },
    peers: { self: nodes[0], nodes, name: (id: number) => `n${id}` },
    table: {
      refreshRan: () => undefined,
      byHostPid: () => process,
      all: () => [{ ...process, pid: PID + 1, hostPid: 1 }],
    },
  };
  const capabilities = { nodeSets: () => ANYWHERE, makeMigratable: () => ({ ok: true }) };
  const migrateAs = (_actor: object, _pid: number, target: string): Promise<undefined> => (
    targets.push(target),
    Promise.resolve(undefined)
  );
  const server = new RunServer(
    agent as unknown as Agent,
    capabilities as unknown as CapabilityStore,
    {} as never,
    {} as never,
    balancer as never,
    new PreExecMoves(agent as unknown as Agent, { migrateAs }, {} as never, () => false),
    {} as never,
  );
  let gone: Promise<unknown> | undefined;
  const listener = createServer((socket) => {
    gone = once(socket, 'close');
    server.serve(socket, { pid: 1, uid: 0, gid: 0 });
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  const krgrun = connect((listener.address() as AddressInfo).port, '127.0.0.1');
  krgrun.write(`${line}\n`);
  const answer = await text(krgrun);
  await gone; // only then it is moved
  listener.close();
  return { answer, targets };
}

test.each([
  ['allow=2,3,4', 'n2'],
  ['deny=1', 'n2'],
  ['deny=1,2', 'n3'],
])('krgrun with %s begins on %s though the scheduler knows of none', async (sets, target) => {
  expect(await asked(`run pid=${PID} wish=auto ${sets}`)).toEqual({ answer: 'wait\n', targets: [target] });
});

test('where none of them takes it, it is refused', async () => {
  expect(await asked(`run pid=${PID} wish=auto allow=4,5`)).toEqual({
    answer: expect.stringMatching(/^no \d+ no node that it may run on takes it now/),
    targets: [],
  });
});

test('the least burdened node has the least load for its CPUs and their speed', () => {
  expect([1, 2, 4].map((least) => leastBurdened(balancer as never, (id) => id >= least))).toEqual([
    1,
    2,
    undefined,
  ]);
});

const AT_HOME = { mayStay: true, isInBody: false, isInJob: false, startsOthers: false };
const MUST_GO = { ...AT_HOME, mayStay: false };

test.each([
  ['home', AT_HOME, 'user'],
  ['home', MUST_GO, 'user'], // who is told that it contradicts itself
  ['node', MUST_GO, 'user'],
  ['distant', MUST_GO, 'reserved'],
  ['auto', AT_HOME, 'auto'],
  ['best', AT_HOME, 'best'],
  ['auto', MUST_GO, 'best'],
  ['auto', { ...AT_HOME, startsOthers: true }, 'nobody'],
  ['best', { ...AT_HOME, startsOthers: true }, 'best'],
  ['best', { ...AT_HOME, isInBody: true }, 'nobody'],
  ['auto', { ...AT_HOME, isInJob: true }, 'nobody'],
  ['best', { ...AT_HOME, isInJob: true }, 'best'],
  ['auto', { ...MUST_GO, isInBody: true, startsOthers: true }, 'best'],
] as const)('with the wish %s, %j, its place is said by: %s', (wish, at, decider) => {
  expect(whoPlaces(wish, at)).toBe(decider);
});
