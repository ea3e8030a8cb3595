// Tests reading pending signals from CRIU's core images, and determining which thread's system call a signal
// interrupts.
import { constants } from 'node:os';
import { Writer } from 'protobufjs/minimal';
import {
  interruptionOf,
  isStopped,
  pendingSignals,
  withJobControlRepaired,
  withSignalsAssigned,
  type ThreadImage,
} from '../../../../../agent/platform/criu/image-signals';

const SA_RESTART = 0x10000000;

function field(number: number, ...parts: Uint8Array[]): Uint8Array {
  return Writer.create()
    .uint32((number << 3) | 2)
    .bytes(Buffer.concat(parts))
    .finish();
}

function varint(number: number, value: number): Uint8Array {
  return Writer.create()
    .uint32(number << 3)
    .uint32(value)
    .finish();
}

const queue = (number: number, signals: readonly number[]): Uint8Array =>
  field(number, ...signals.map((signal) => field(1, field(1, Buffer.from([signal, 0, 0, 0, 9, 9, 9, 9])))));

test("lists every pending signal, starting with the thread's signals, and ignores other fields", () => {
  const comm = field(6, Buffer.from('fixture'));
  const core = Buffer.concat([
    varint(1, 1),
    field(3, comm, queue(10, [34, 34, 10])),
    field(5, queue(9, [12])),
  ]);
  expect(pendingSignals(core)).toEqual([12, 34, 34, 10]);
  expect(pendingSignals(Buffer.alloc(0))).toEqual([]);
  const coreInState = (state: number): Buffer =>
    Buffer.from(field(3, varint(1, state), queue(10, [10, constants.signals.SIGCONT])));
  expect([isStopped(coreInState(1)), pendingSignals(coreInState(1))]).toEqual([false, [10, 18]]);
  // When CRIU restores the stopped state, the stop discards a pending SIGCONT.
  expect([isStopped(coreInState(3)), pendingSignals(coreInState(3))]).toEqual([true, [10]]);
});

test('removes a pending SIGSTOP, and never stops a restored process with SIGTRAP', () => {
  const { SIGSTOP, SIGTRAP, SIGTSTP, SIGUSR1 } = constants.signals;
  const stoppedBy = (signal: number, pending: number[]): Buffer =>
    Buffer.from(field(3, varint(1, 3), queue(10, pending), varint(21, signal)));
  expect(withJobControlRepaired(stoppedBy(SIGTRAP, [SIGSTOP, SIGUSR1]))).toEqual(
    stoppedBy(SIGSTOP, [SIGUSR1]),
  );
  const sound = stoppedBy(SIGTSTP, [SIGUSR1]);
  expect(withJobControlRepaired(sound)).toBe(sound);
});

interface SignalState {
  readonly shared?: number[];
  readonly threadSignals?: number[];
  readonly blocked?: bigint;
  readonly savedMask?: number;
}

// Builds the main thread of a process in which SIGTERM has a handler, SIGUSR1 has a handler with SA_RESTART,
// and SIGCHLD is ignored.
function leaderImage({
  shared = [],
  threadSignals = [],
  blocked = 0n,
  savedMask = 0,
}: SignalState): ThreadImage {
  const handlers = new Map([
    [15, [0x4000, 0]],
    [10, [0x4000, SA_RESTART]],
    [17, [1, 0]],
  ]);
  const actions = Array.from({ length: 64 }, (_unused, index) => index + 1)
    .filter((signal) => signal !== 9 && signal !== 19)
    .map((signal) =>
      field(15, ...(handlers.get(signal) ?? [0, 0]).map((value, position) => varint(position + 1, value))),
    );
  const core = Buffer.concat([
    field(3, queue(10, shared), ...actions),
    field(5, varint(6, savedMask), queue(9, threadSignals)),
  ]);
  return { core, blocked };
}

test.each<[string, SignalState, string]>([
  ['no signal', {}, 'none'],
  ['a handled signal', { shared: [15] }, 'ends'],
  ['a signal for the thread', { threadSignals: [15] }, 'ends'],
  ['a signal with SA_RESTART', { shared: [10] }, 'restarts'],
  ['two signals, of which the lower number wins', { shared: [15, 10] }, 'restarts'],
  ['an ignored signal and a signal without a handler', { shared: [17, 28] }, 'none'],
  ['a signal that cannot be caught', { shared: [19] }, 'none'],
  ['a blocked signal', { shared: [15], blocked: 1n << 14n }, 'none'],
  ['a signal that only the restarted call will unblock', { shared: [15], savedMask: 1 << 14 }, 'none'],
])(
  'determines how pending signals interrupt the call of a single thread: %s',
  (_name, signalState, expected) => {
    const image = leaderImage(signalState);
    expect(interruptionOf(image, image)).toBe(expected);
  },
);

test('interrupts another thread with its own signals, and with process signals that the main thread blocks', () => {
  const otherThreadImage = (threadSignals: number[]): ThreadImage => ({
    core: Buffer.from(field(5, queue(9, threadSignals))),
    blocked: 0n,
  });
  expect(interruptionOf(otherThreadImage([]), leaderImage({ shared: [15] }))).toBe('none');
  expect(interruptionOf(otherThreadImage([]), leaderImage({ shared: [15], blocked: 1n << 14n }))).toBe(
    'ends',
  );
  expect(interruptionOf(otherThreadImage([15]), leaderImage({}))).toBe('ends');
});

describe('assigning process-wide signals to threads', () => {
  const other = (): ThreadImage => ({ core: Buffer.from(field(5, queue(9, []))), blocked: 0n });
  // The thread's signals are listed first, so the order shows which signals have moved.
  const assigned = (...threads: ThreadImage[]): number[][] =>
    withSignalsAssigned(threads).map(({ core }) => pendingSignals(core));

  test('gives a handled signal to the main thread, and leaves other signals with the process', () => {
    expect(assigned(leaderImage({ shared: [28, 15] }), other())).toEqual([[15, 28], []]);
  });

  test('gives a signal that the main thread blocks to exactly one other thread', () => {
    const leader = leaderImage({ shared: [15], blocked: 1n << 14n });
    expect(assigned(leader, { ...other(), blocked: 1n << 14n }, other(), other())).toEqual([
      [],
      [],
      [15],
      [],
    ]);
  });

  test.each([
    ['the main thread', 0],
    ['the last thread, if all others block the signal', 2999],
  ])('interrupts exactly one of 3,000 threads: %s', (_name, receiver) => {
    const maskOf = (index: number): bigint => (index < receiver ? 1n << 14n : 0n);
    const threads = withSignalsAssigned([
      leaderImage({ shared: [15], blocked: maskOf(0) }),
      ...Array.from({ length: 2999 }, (_unused, index) => ({ ...other(), blocked: maskOf(index + 1) })),
    ]);
    const [leader = other()] = threads;
    const indexesOf = (matches: (thread: ThreadImage) => boolean): number[] =>
      threads.flatMap((thread, index) => (matches(thread) ? [index] : []));
    expect(indexesOf(({ core }) => pendingSignals(core).length > 0)).toEqual([receiver]);
    expect(indexesOf((thread) => interruptionOf(thread, leader) !== 'none')).toEqual([receiver]);
  });

  test('keeps both instances of a signal that is pending for the thread too', () => {
    const leader = leaderImage({ shared: [28, 15], threadSignals: [15] });
    expect(assigned(leader, other())).toEqual([[15, 28, 15], []]);
  });
});
