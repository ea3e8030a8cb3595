// A body that an earlier agent left held: what becomes of it, by whatever is said of it, or happens.
import { EventEmitter } from 'node:events';
import type { BodyRecord } from '../../../../../agent/daemon/record-store';
import { IncomingMigrations } from '../../../../../agent/migration/incoming/incoming-migrations';
import { FRAME } from '../../../../../agent/native/frames';
import type { NativeLink } from '../../../../../agent/native/native-link';

const PID = (2 << 16) + 100; // its home is node 2
const RECORD = {
  pid: PID,
  incarnation: 3,
  move: 7,
  comm: 'awk',
  members: [PID, PID + 1],
} as unknown as BodyRecord;
const REF = { pid: PID, incarnation: 3, move: 7 };
const DOUBT_MS = 2000;

/** A shim that holds its body, lets it run, and ends when it is told to abort. */
class FakeShim extends EventEmitter {
  closed = false;
  readonly heard: number[] = [];
  send(type: number): void {
    this.heard.push(type);
    if (type === FRAME.abort) this.close();
  }
  expect(types: readonly number[]): Promise<{ type: number | undefined }> {
    return Promise.resolve({ type: types[0] });
  }
  close(): void {
    if (this.closed) return;
    this.closed = true;
    this.emit('close');
  }
}

let shim: FakeShim, incoming: IncomingMigrations;
let ran: number[], arrived: [number, boolean][], said: string[];
let answer: object | undefined; // of the home, when it is asked where the unit is

beforeEach(async () => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask'] });
  [ran, arrived, said, answer] = [[], [], [], undefined];
  const agent = {
    config: { paths: { run: '/nonexistent' }, limits: { home_lost_s: 60 } },
    peers: {
      self: { id: 1, name: 'n1' },
      name: () => 'n2',
      ask: () => Promise.resolve(answer === undefined ? { ok: false } : { ok: true, value: answer }),
    },
    journal: { add: (_kind: string, sentence: string) => said.push(sentence) },
    bodies: {
      get: (pid: number) => (ran.includes(pid) ? { record: RECORD } : undefined),
      add: ({ pid }: BodyRecord) => ran.push(pid),
      members: () => [],
      erase: () => Promise.resolve(),
    },
    files: { forgetLocks: () => Promise.resolve() },
    table: { all: () => [] },
    nativeSockets: { open: () => Promise.reject(new Error('no krg-pages')) },
    failpoints: { pass: () => Promise.resolve() },
  };
  const scheduler = { arrived: (pid: number, isHere: boolean) => arrived.push([pid, isHere]) };
  incoming = new IncomingMigrations(
    agent as never,
    { take: () => undefined } as never,
    { gone: () => Promise.resolve() },
    () => scheduler as never,
  );
  shim = new FakeShim();
  await incoming.adoptHeld(RECORD, shim as unknown as NativeLink);
});
afterEach(() => jest.useRealTimers());

const isExpected = (): boolean => incoming.expected(PID) !== undefined;

test('it runs when its home says so; said twice it does no harm, and an abort comes too late', async () => {
  expect(await incoming.go({ ...REF, incarnation: 2 })).toMatchObject({
    kind: 'not-found',
    code: 'not-paused-on-target',
  });
  expect([await incoming.go(REF), await incoming.go(REF)]).toEqual([undefined, undefined]);
  await incoming.abort(REF);
  expect([ran, arrived, shim.heard]).toEqual([[PID], [[PID, true]], [FRAME.go]]);
  expect([isExpected(), shim.closed]).toEqual([false, false]);
});

test('it is undone once, however often that is said, and cannot run any more', async () => {
  await Promise.all([incoming.abort(REF), incoming.abort(REF), incoming.go(REF)]);
  expect(await incoming.go(REF)).toMatchObject({ kind: 'not-found', code: 'not-paused-on-target' });
  expect(await incoming.stillHeld(REF)).toMatchObject({ kind: 'failed', code: 'restored-copy-lost' });
  expect([ran, arrived, isExpected()]).toEqual([[], [[PID, false]], false]);
});

test.each([
  ['ends', () => shim.close()],
  ['says that CRIU failed', () => shim.emit('frame', { type: FRAME.failed })],
])('it is undone when its shim %s', async (_what, die) => {
  expect(await incoming.stillHeld(REF)).toBeUndefined();
  die();
  await jest.advanceTimersByTimeAsync(DOUBT_MS);
  expect(said).toEqual([`${PID} (awk) died while it was held on n1`]);
  expect([arrived, isExpected()]).toEqual([[[PID, false]], false]);
});

test('in doubt its home is asked, and it stays held until that answers', async () => {
  await jest.advanceTimersByTimeAsync(3 * DOUBT_MS);
  expect(isExpected()).toBe(true);
  expect([incoming.troubleOf(PID + 1), incoming.hides(PID + 1)]).toEqual([
    'held until its home n2 says whether its move was made',
    false,
  ]);
  answer = { node: 1, incarnation: 3, moving: false };
  await jest.advanceTimersByTimeAsync(DOUBT_MS);
  expect([ran, isExpected()]).toEqual([[PID], false]);
});

test('a home that has decided otherwise has it undone', async () => {
  answer = { node: 2, incarnation: 2, moving: false };
  await jest.advanceTimersByTimeAsync(DOUBT_MS);
  expect([ran, arrived, isExpected()]).toEqual([[], [[PID, false]], false]);
});
