// Tests the file barrier that follows a guest's krgwait, and waits for a process that migrates without a deputy.
import { EventEmitter } from 'node:events';
import { ProcessWaits, type AwaitCall } from '../../../../../agent/api/processes/waits';
import { Peers } from '../../../../../agent/cluster/rpc/peers';
import { ThreadResolver } from '../../../../../agent/migration/trees/thread-resolver';
import { ok, type AwaitExitReply } from '../../../../../proto';

const ACTOR = { uid: 1000, gid: 1000, pid: 0, userName: '' };
const PID = (2 << 16) + 5;
const NO_DUPLICATES = { whyAmbiguous: () => Promise.resolve(undefined) };
const LOST = { refusal: { kind: 'failed', code: 'wait-lost-track' } };
const NOT_FOUND = { refusal: { kind: 'not-found', code: 'pid-not-found' } };
const TERMINATED = { statusKnown: true, status: 15 };

const createCall = (): AwaitCall => Object.assign(new EventEmitter(), { request: { pid: PID } }) as never;

afterEach(() => jest.restoreAllMocks());

// Each row has the replies to successive waits, and the nodes that successive searches find (0 for none).
test.each<[string, AwaitExitReply[], number[], AwaitExitReply]>([
  ['migrates and returns', [LOST, LOST, TERMINATED], [3, 2], TERMINATED],
  ['migrates right after a search', [NOT_FOUND, NOT_FOUND, TERMINATED], [3, 2], TERMINATED],
  ['is missed by one search', [LOST, TERMINATED], [0, 3], TERMINATED],
  ['exits before the search', [LOST], [], LOST],
  ['exits right after the search', [LOST, NOT_FOUND], [3], LOST],
  ['does not exist', [NOT_FOUND], [], NOT_FOUND],
])('waits for a process that %s', async (_name, replies, nodes, expected) => {
  jest.spyOn(ThreadResolver.prototype, 'resolveInCluster').mockImplementation(() => {
    const node = nodes.shift() ?? 0;
    return Promise.resolve([ok(node === 0 ? undefined : { pid: PID, node })]);
  });
  const awaitExit = (_request: unknown, done: (error: null, reply: unknown) => void): void =>
    done(null, replies.shift());
  const peers = { self: { id: 1 }, members: [{ id: 2 }], client: () => ({ awaitExit }) };
  const waits = new ProcessWaits({ peers, guests: new EventEmitter() } as never, {} as never, NO_DUPLICATES);
  expect(await waits.waitForCaller(createCall(), ACTOR, 0)).toMatchObject(expected);
});

describe('a provisional copy', () => {
  const agent = {
    guests: new EventEmitter(),
    remoteTrees: { all: () => [] },
    table: { refreshChanged: () => undefined, byPid: () => ({ outerPid: 7 }) },
  };
  const isProvisional = jest.fn<boolean, []>();
  let waits: ProcessWaits;

  beforeEach(() => {
    jest.useFakeTimers();
    isProvisional.mockReturnValue(true);
    waits = new ProcessWaits(agent as never, { isProvisional }, NO_DUPLICATES);
  });
  afterEach(() => jest.useRealTimers());

  test('is polled once for all waits, which then search for the process', async () => {
    const replies = Array.from({ length: 100 }, () => waits.waitLocally(createCall(), ACTOR));
    isProvisional.mockClear();
    await jest.advanceTimersToNextTimerAsync();
    expect(isProvisional).toHaveBeenCalledTimes(1);
    isProvisional.mockReturnValue(false);
    await jest.advanceTimersToNextTimerAsync();
    expect(await Promise.all(replies)).toMatchObject(replies.map(() => LOST));
    expect(jest.getTimerCount()).toBe(0);
  });

  test('is no longer polled after the last wait has been cancelled', async () => {
    const call = createCall();
    const reply = waits.waitLocally(call, ACTOR);
    call.emit('cancelled');
    await reply;
    await jest.advanceTimersToNextTimerAsync();
    expect(jest.getTimerCount()).toBe(0);
  });
});

test('a guest waits for the file barrier of its home node', async () => {
  const methods: string[] = [];
  const peers = Object.create(Peers.prototype, {
    self: { value: { id: 2 } },
    members: { value: [] },
    call: {
      value: (_node: number, method: string) => (methods.push(method), Promise.resolve({ ok: true })),
    },
  }) as Peers;
  const guests = {
    on: () => undefined,
    ofCgroup: () => ({ record: { home: 1, sandbox: { hasFiles: true } } }),
  };
  const waits = new ProcessWaits(
    { peers, guests, cgroups: { nameOf: () => 'guest' } } as never,
    {} as never,
    NO_DUPLICATES,
  );
  await waits.waitForCaller({ request: { pid: 5 } } as AwaitCall, ACTOR, 7);
  expect(methods).toEqual(['FileBarrier']);
});
