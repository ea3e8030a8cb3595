// A host whose root is somebody else, while nodes are emptied or the cluster ends: it keeps neither waiting.
import { Duplex } from 'node:stream';
import { ok } from '../../../../proto/errors';
import type { ExpelEvent, ExpelRequest__Output } from '../../../../proto';
import { DrainService } from '../../../../agent/evacuation/drain-service';
import type { ClusterAgent } from '../../../../agent/membership/cluster-agent';
import { Power } from '../../../../agent/evacuation/power';

// Nothing is ended: what would come before that never does.
jest.mock('node:timers/promises', () => ({ setTimeout: () => new Promise(() => undefined) }));
jest.mock('../../../../agent/evacuation/shutdown', () => ({
  ENDINGS: ['poweroff'],
  findWayToEnd: () => ({ ok: true }),
}));

const HOST = { id: 2, name: 'n2', isHost: true };
type Stream = Duplex & { cancel: () => void };

/** Ends with an error when it is cancelled, as a call does. */
function newStream(): Stream {
  const stream = new Duplex({ objectMode: true, read: () => undefined, write: (_chunk, _, done) => done() });
  return Object.assign(stream, { cancel: () => stream.destroy(new Error('cancelled')) });
}

/** What root's tool hears when the host answers with these events and then falls silent. */
function emptyingSays(request: object, events: readonly (ExpelEvent | 'end')[]): readonly ExpelEvent[] {
  const [tool, host, heard] = [newStream(), newStream(), [] as ExpelEvent[]];
  tool.write = (event: ExpelEvent) => heard.push(event) > 0;
  const client = { expel: () => host };
  const peers = { self: { id: 1 }, find: () => ok(HOST), client: () => client };
  const parts = { agent: { peers, journal: { add: () => undefined } } } as unknown as ConstructorParameters<
    typeof DrainService
  >[0];
  new DrainService(parts).serve(tool as unknown as Parameters<DrainService['serve']>[0]);
  tool.emit('data', { node: '2', ...request } as ExpelRequest__Output);
  for (const event of events) host.emit(event === 'end' ? event : 'data', event);
  return heard;
}

beforeEach(() => jest.useFakeTimers({ doNotFake: ['nextTick'] }));
afterEach(() => jest.useRealTimers());

test('one that never says that it is empty is not awaited for ever; one that is stays so', async () => {
  const silent = emptyingSays({ hold: true }, [{ nodeName: 'n2' }]);
  const empty = emptyingSays({ hold: true }, [{ done: true }]);
  await jest.advanceTimersByTimeAsync(3_600_000);
  expect(silent.at(-1)).toMatchObject({
    refusal: { kind: 'unreachable', sentence: 'n2 has not finished within 10 min' },
  });
  expect(empty).toEqual([{ done: true }]);
});

test('when all processes go home the others go on without its answer', async () => {
  const refusal = { kind: 'busy', sentence: 'no' };
  const silent = emptyingSays({ home: true }, []);
  await jest.advanceTimersByTimeAsync(3_600_000);
  const refusing = emptyingSays({ home: true }, [{ refusal }]);
  const ending = emptyingSays({ home: true }, ['end']);
  expect([silent, refusing, ending]).toEqual(Array(3).fill([{ done: true }]));
  expect(emptyingSays({ hold: true }, [{ refusal }])).toMatchObject([{ refusal }]);
});

test.each([
  ['a host that will not end is left as it is', true, { unreachable: ['n2'] }, ['ask 2', 'ask 3', 'end 3']],
  [
    'a node that will not end keeps the others up',
    false,
    { refusal: { sentence: 'no' } },
    ['ask 2', 'ask 3'],
  ],
])('%s', async (_what, isHost, answer, did) => {
  const asked: string[] = [];
  const others = [
    { ...HOST, isHost },
    { id: 3, name: 'n3' },
  ];
  const ask = (id: number, _name: string, { onlyAsk }: { readonly onlyAsk: boolean }): unknown => {
    asked.push(`${onlyAsk ? 'ask' : 'end'} ${id}`);
    return Promise.resolve(ok({ refusal: id === 2 ? { kind: 'failed', sentence: 'no' } : null }));
  };
  const agent = { peers: { self: { id: 1, name: 'n1' }, others, ask }, journal: { add: () => undefined } };
  const expulsions = { isHeld: true, stayEmpty: () => undefined };
  const power = new Power(agent as unknown as ClusterAgent, expulsions as unknown as DrainService, () =>
    Promise.resolve(),
  );
  expect(await power.cluster('poweroff', Promise.resolve())).toMatchObject(answer);
  expect(asked).toEqual(did);
});
