// Tests how the target node handles a paused guest (restored, but not yet allowed to run) that an earlier
// agent left behind: resume, abort, failure of the shim, and polling the home node.
import { EventEmitter } from 'node:events';
import { totalmem } from 'node:os';
import type { GuestRecord } from '../../../../../agent/platform/daemon/record-store';
import { IncomingMigrations } from '../../../../../agent/migration/target/incoming-migrations';
import { FRAME } from '../../../../../agent/platform/wire/frames';
import type { NativeLink } from '../../../../../agent/platform/native/native-link';

const PID = (2 << 16) + 100; // the home node is node 2
const RECORD = {
  pid: PID,
  generation: 3,
  migrationId: 7,
  comm: 'awk',
  pids: [PID, PID + 1],
} as unknown as GuestRecord;
const REF = { pid: PID, generation: 3, migrationId: 7 };
const IN_DOUBT_POLL_MS = 2000;

/**
 * A fake shim (the parent process of a guest). The fake acknowledges every request and closes the link on an
 * abort.
 */
class FakeShim extends EventEmitter {
  closed = false;
  readonly receivedFrames: number[] = [];
  send(type: number): void {
    this.receivedFrames.push(type);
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
let resumedPids: number[], arrived: [number, boolean][], journalLines: string[];
let homeReply: object | undefined; // the home node's reply to Locate; undefined means no reply

beforeEach(async () => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask'] });
  [resumedPids, arrived, journalLines, homeReply] = [[], [], [], undefined];
  const agent = {
    config: { paths: { run: '/nonexistent' }, limits: { home_timeout_s: 60, incoming_memory_percent: 50 } },
    peers: {
      self: { id: 1, name: 'n1' },
      name: () => 'n2',
      call: () => Promise.resolve(homeReply === undefined ? { ok: false } : { ok: true, value: homeReply }),
    },
    journal: { add: (_kind: string, message: string) => journalLines.push(message) },
    guests: {
      get: (pid: number) => (resumedPids.includes(pid) ? { record: RECORD } : undefined),
      add: ({ pid }: GuestRecord) => resumedPids.push(pid),
      outerPidsOf: () => [],
      emit: () => true,
      erase: () => Promise.resolve(),
    },
    files: { clearRobustLists: () => Promise.resolve() },
    table: { all: () => [] },
    nativeSockets: { find: () => Promise.resolve(undefined) },
    failpoints: { trigger: () => Promise.resolve() },
  };
  const scheduler = { onArrivalFinished: (pid: number, isHere: boolean) => arrived.push([pid, isHere]) };
  incoming = new IncomingMigrations(
    agent as never,
    { takeOver: () => () => undefined, pendingBytes: 0 } as never,
    { waitUntilReleased: () => Promise.resolve() },
    () => scheduler as never,
  );
  shim = new FakeShim();
  await incoming.adoptPaused(RECORD, shim as unknown as NativeLink);
});
afterEach(() => jest.useRealTimers());

const isExpected = (): boolean => incoming.expected(PID) !== undefined;

test('resumes the guest on request, tolerates a repeated request, and ignores a later abort', async () => {
  expect(await incoming.resume({ ...REF, generation: 2 })).toMatchObject({
    kind: 'not-found',
    code: 'not-paused-on-target',
  });
  expect([await incoming.resume(REF), await incoming.resume(REF)]).toEqual([undefined, undefined]);
  await incoming.abort(REF);
  expect([resumedPids, arrived, shim.receivedFrames]).toEqual([[PID], [[PID, true]], [FRAME.release]]);
  expect([isExpected(), shim.closed]).toEqual([false, false]);
});

test('rolls back once despite repeated aborts, and then refuses to resume', async () => {
  await Promise.all([incoming.abort(REF), incoming.abort(REF), incoming.resume(REF)]);
  expect(await incoming.resume(REF)).toMatchObject({ kind: 'not-found', code: 'not-paused-on-target' });
  expect(await incoming.stillPaused(REF)).toMatchObject({ kind: 'failed', code: 'restored-copy-lost' });
  expect([resumedPids, arrived, isExpected()]).toEqual([[], [[PID, false]], false]);
});

test.each([
  ['exits', () => shim.close()],
  ['reports that CRIU failed', () => shim.emit('frame', { type: FRAME.failed })],
])('rolls back when the shim %s', async (_label, killShim) => {
  expect(await incoming.stillPaused(REF)).toBeUndefined();
  killShim();
  await jest.advanceTimersByTimeAsync(IN_DOUBT_POLL_MS);
  expect(journalLines).toEqual([`${PID} (awk) died while paused on n1`]);
  expect([arrived, isExpected()]).toEqual([[[PID, false]], false]);
});

test('polls the home node while in doubt, and keeps the guest paused until the reply', async () => {
  await jest.advanceTimersByTimeAsync(3 * IN_DOUBT_POLL_MS);
  expect(isExpected()).toBe(true);
  expect([incoming.problemOf(PID + 1), incoming.hidesProcess(PID + 1)]).toEqual([
    'paused until home node n2 reports whether the migration was committed',
    false,
  ]);
  homeReply = { node: 1, generation: 3, migrating: false };
  await jest.advanceTimersByTimeAsync(IN_DOUBT_POLL_MS);
  expect([resumedPids, isExpected()]).toEqual([[PID], false]);
});

test('rolls back if the home node reports that the migration was not committed', async () => {
  homeReply = { node: 2, generation: 2, migrating: false };
  await jest.advanceTimersByTimeAsync(IN_DOUBT_POLL_MS);
  expect([resumedPids, arrived, isExpected()]).toEqual([[], [[PID, false]], false]);
});

test('releases an unused reservation when the home node aborts generation 0', async () => {
  const scheduler = {
    schedulerState: { reservations: { all: [{ pid: PID, phase: 'reserved' }] } },
    onArrivalStarted: jest.fn(),
    onArrivalFinished: jest.fn(),
  };
  Object.assign(incoming, { scheduler: () => scheduler });
  const release = { ...REF, generation: 0 };
  await incoming.abort(release);
  expect([isExpected(), scheduler.onArrivalStarted.mock.calls]).toEqual([true, []]);
  await incoming.abort(REF);
  scheduler.onArrivalFinished.mockClear();
  await incoming.abort(release);
  expect(scheduler.onArrivalStarted.mock.calls).toEqual([[PID, undefined]]);
  expect(scheduler.onArrivalFinished.mock.calls).toEqual([[PID, false]]);
});

test.each([
  ['reserves memory for a tree that may fit', 0.75, 'incoming-memory-limit'],
  ['reserves no memory for a tree that is larger than the node', 2, 'later-check'],
])('%s', async (_, shareOfMemory, code) => {
  Object.assign(incoming, {
    withLocalIds: () => Promise.resolve({ ok: false, error: { code: 'later-check' } }),
  });
  const prepare = (pid: number, rssBytes: number): Promise<unknown> =>
    incoming.prepare({ description: { tree: { pid }, rssBytes }, source: 2 } as never);
  const [, small] = await Promise.all([prepare(PID + 2, shareOfMemory * totalmem()), prepare(PID + 3, 4096)]);
  expect(small).toMatchObject({ error: { code } });
});
