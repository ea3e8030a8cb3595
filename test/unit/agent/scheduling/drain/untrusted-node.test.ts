// Tests that an untrusted node, where someone else may have root access, cannot block a drain (the migration
// of all processes off a node) or the shutdown of the cluster.
import { Duplex } from 'node:stream';
import { ok } from '../../../../../proto/errors';
import type { DrainEvent, DrainRequest__Output } from '../../../../../proto';
import { DrainService } from '../../../../../agent/scheduling/drain/drain-service';
import type { ClusterContext } from '../../../../../agent/cluster/membership/cluster-context';
import { PowerControl } from '../../../../../agent/scheduling/drain/power';
import { refusalLike } from '../../../../helpers/refusal-matchers';

// These mocks prevent a real shutdown: the delay that precedes the shutdown never ends.
jest.mock('node:timers/promises', () => ({ setTimeout: () => new Promise(() => undefined) }));
jest.mock('../../../../../agent/scheduling/drain/shutdown', () => ({
  POWER_ACTIONS: ['poweroff'],
  detectShutdownMethod: () => ({ ok: true }),
}));

const UNTRUSTED_NODE = { id: 2, name: 'n2', isUntrusted: true };
type Stream = Duplex & { cancel: () => void };

/** Creates a stream that fails with an error when cancelled, like a gRPC call. */
function newStream(): Stream {
  const stream = new Duplex({ objectMode: true, read: () => undefined, write: (_chunk, _, done) => done() });
  return Object.assign(stream, { cancel: () => stream.destroy(new Error('cancelled')) });
}

/**
 * Requests a drain of the untrusted node, which replies with `events` and then stays silent. Returns the
 * array that collects the events sent to the administrator's CLI.
 */
function drainEvents(request: object, events: readonly (DrainEvent | 'end')[]): readonly DrainEvent[] {
  const [clientStream, remoteStream, received] = [newStream(), newStream(), [] as DrainEvent[]];
  clientStream.write = (event: DrainEvent) => received.push(event) > 0;
  const client = { drain: () => remoteStream };
  const peers = {
    self: { id: 1 },
    find: () => ok(UNTRUSTED_NODE),
    client: () => client,
    guestsOn: () => Promise.resolve(new Map()),
  };
  const dependencies = {
    agent: { peers, journal: { add: () => undefined } },
  } as unknown as ConstructorParameters<typeof DrainService>[0];
  new DrainService(dependencies).serve(clientStream as unknown as Parameters<DrainService['serve']>[0]);
  clientStream.emit('data', { node: '2', ...request } as DrainRequest__Output);
  for (const event of events) remoteStream.emit(event === 'end' ? event : 'data', event);
  return received;
}

beforeEach(() => jest.useFakeTimers({ doNotFake: ['nextTick'] }));
afterEach(() => jest.useRealTimers());

test('times out if an untrusted node never finishes draining, but not after it has finished', async () => {
  const silent = drainEvents({ cordon: true }, [{ nodeName: 'n2' }]);
  const drained = drainEvents({ cordon: true }, [{ done: true }]);
  await jest.advanceTimersByTimeAsync(3_600_000);
  expect(silent.at(-1)).toMatchObject({
    refusal: refusalLike('drain-timeout', 'n2', '10 min'),
  });
  expect(drained).toEqual([{ done: true }]);
});

test('forwards nothing after a refusal of an untrusted node', () => {
  const refusal = { kind: 'failed', message: 'no' };
  expect(drainEvents({}, [{ refusal }, { refusal }, { nodeName: 'n2' }])).toMatchObject([{ refusal }]);
});

test('times out if an untrusted node keeps a drain open that the caller does not hold', async () => {
  const received = drainEvents({}, [{ done: true }]);
  await jest.advanceTimersByTimeAsync(3_600_000);
  expect(received.at(-1)).toMatchObject({ refusal: refusalLike('drain-timeout', 'n2', '10 min') });
});

test('continues without the reply of an untrusted node when all processes are brought home', async () => {
  const refusal = { kind: 'busy', message: 'no' };
  const silent = drainEvents({ allGoHome: true }, []);
  await jest.advanceTimersByTimeAsync(3_600_000);
  const refusing = drainEvents({ allGoHome: true }, [{ refusal }]);
  const ending = drainEvents({ allGoHome: true }, ['end']);
  expect([silent, refusing, ending]).toEqual(Array(3).fill([{ done: true }]));
  expect(drainEvents({ cordon: true }, [{ refusal }])).toMatchObject([{ refusal }]);
});

test.each([
  [
    'skips an untrusted node that refuses to shut down',
    true,
    { unreachable: ['n2'] },
    ['ask 2', 'ask 3', 'end 3'],
  ],
  [
    'aborts the cluster shutdown when a trusted node refuses',
    false,
    { refusal: { message: 'no' } },
    ['ask 2', 'ask 3'],
  ],
])('%s', async (_label, isUntrusted, expectedReply, expectedCalls) => {
  const calls: string[] = [];
  const otherNodes = [
    { ...UNTRUSTED_NODE, isUntrusted },
    { id: 3, name: 'n3' },
  ];
  const call = (id: number, _name: string, { dryRun }: { readonly dryRun: boolean }): unknown => {
    calls.push(`${dryRun ? 'ask' : 'end'} ${id}`);
    return Promise.resolve(ok({ refusal: id === 2 ? { kind: 'failed', message: 'no' } : null }));
  };
  const agent = {
    peers: { self: { id: 1, name: 'n1' }, otherNodes, call },
    journal: { add: () => undefined },
  };
  const drainService = { isDraining: true, setShuttingDown: () => undefined };
  const power = new PowerControl(
    agent as unknown as ClusterContext,
    drainService as unknown as DrainService,
    () => Promise.resolve(),
  );
  expect(await power.shutDownCluster('poweroff', Promise.resolve())).toMatchObject(expectedReply);
  expect(calls).toEqual(expectedCalls);
});
