// Tests how system calls that a CRIU dump interrupted are restarted, where possible with their remaining
// timeout.
import type { Interruption } from '../../../../../agent/platform/criu/image-signals';
import {
  registersToResumeSyscall,
  type FrozenThread,
  type Registers,
  syscallToReissue,
  withRestartMark,
  wouldFailWithEintr,
} from '../../../../../agent/platform/criu/syscall-restart';

const EINTR = (1n << 64n) - 4n;
const INFINITE_TIMEOUT = (1n << 32n) - 1n; // -1 as a C int
const interruptedRegisters = (origAx: bigint, args: Partial<Registers> = {}): Registers => ({
  ax: EINTR,
  origAx,
  ip: 1000n,
  di: 1n,
  si: 0n,
  dx: 0n,
  r10: 0n,
  ...args,
});
const frozenThread = (threadState: Partial<FrozenThread> = {}): FrozenThread => ({
  asleepMs: 0,
  monotonicUs: 0,
  ip: undefined,
  sleepMs: undefined,
  restartedSyscall: undefined,
  ...threadState,
});

test.each<[string, Registers, FrozenThread, Partial<Registers>]>([
  [
    'poll without a timeout',
    interruptedRegisters(7n, { dx: INFINITE_TIMEOUT }),
    frozenThread({ asleepMs: 5000 }),
    { ax: 7n, ip: 998n, dx: INFINITE_TIMEOUT },
  ],
  [
    'poll',
    interruptedRegisters(7n, { dx: 3000n }),
    frozenThread({ asleepMs: 999.5 }),
    { ax: 7n, ip: 998n, dx: 2001n },
  ],
  [
    'poll with an expired timeout',
    interruptedRegisters(7n, { dx: 3000n }),
    frozenThread({ asleepMs: 3001 }),
    { ax: 7n, ip: 998n, dx: 0n },
  ],
  [
    'epoll_wait',
    interruptedRegisters(232n, { r10: 3000n }),
    frozenThread({ asleepMs: 1000 }),
    { ax: 232n, ip: 998n, r10: 2000n },
  ],
  ['sigwaitinfo', interruptedRegisters(128n), frozenThread(), { ax: 128n, ip: 998n }],
  [
    'nanosleep with a remainder argument',
    interruptedRegisters(35n, { si: 77n }),
    frozenThread({ sleepMs: 9000 }),
    { ax: 35n, ip: 998n, di: 77n },
  ],
  [
    'clock_nanosleep with a remainder argument',
    interruptedRegisters(230n, { dx: 66n, r10: 77n }),
    frozenThread({ sleepMs: 9000 }),
    { ax: 230n, ip: 998n, dx: 77n },
  ],
  [
    'a sleep without a remainder argument',
    interruptedRegisters(230n, { dx: 66n }),
    frozenThread({ sleepMs: 9000, asleepMs: 4000 }),
    { ax: 7n, ip: 998n, di: 0n, si: 0n, dx: 5000n },
  ],
  [
    'a sleep that had been frozen before',
    interruptedRegisters(219n, { dx: 66n }),
    frozenThread({ sleepMs: 9000, asleepMs: 4000, restartedSyscall: 230 }),
    { ax: 7n, ip: 998n, di: 0n, si: 0n, dx: 5000n },
  ],
  [
    'a sleep longer than poll can wait',
    interruptedRegisters(230n, { dx: 66n }),
    frozenThread({ sleepMs: 1e10 }),
    { ax: 230n, ip: 998n },
  ],
])('restarts %s', (_name, registers, threadState, changes) => {
  expect(registersToResumeSyscall(registers, threadState, 'none')).toEqual(changes);
});

// Returns the registers of a thread that CRIU has rewound to the syscall instruction at address 998.
const rewoundRegisters = (origAx: bigint): Registers => ({
  ...interruptedRegisters(origAx),
  ax: origAx,
  ip: 998n,
});

test.each<[string, Registers, FrozenThread]>([
  ['a call whose timeout is in memory', interruptedRegisters(220n, { r10: 55n }), frozenThread()],
  ['a call that krg does not restart', interruptedRegisters(202n), frozenThread()],
  [
    'restart_syscall for an unknown original call',
    interruptedRegisters(219n),
    frozenThread({ sleepMs: 9000 }),
  ],
  ['a call that has completed', { ...interruptedRegisters(7n), ax: 1n }, frozenThread()],
  ['a call that CRIU rewinds', rewoundRegisters(34n), frozenThread({ ip: 1000n })],
])('leaves the registers unchanged for %s', (_name, registers, threadState) => {
  expect(registersToResumeSyscall(registers, threadState, 'none')).toBeUndefined();
});

test.each<[string, Registers, Interruption, boolean]>([
  ['pause', rewoundRegisters(34n), 'ends', true],
  ['pause, with SA_RESTART', rewoundRegisters(34n), 'restarts', true],
  ['read', rewoundRegisters(0n), 'ends', true],
  ['read, with SA_RESTART', rewoundRegisters(0n), 'restarts', false],
  ['a read that has found the end of its file', { ...rewoundRegisters(0n), ip: 1000n }, 'ends', false],
  ['a handler entered from read', { ...rewoundRegisters(0n), ip: 5000n }, 'ends', false],
  ['fork', rewoundRegisters(57n), 'ends', false],
])(
  'decides whether a signal handler makes a rewound call return EINTR: %s',
  (_name, registers, interruption, isInterrupted) => {
    const changes = registersToResumeSyscall(registers, frozenThread({ ip: 1000n }), interruption);
    expect(changes).toEqual(isInterrupted ? { ax: EINTR, ip: 1000n } : undefined);
  },
);

test.each<Interruption>(['restarts', 'ends'])(
  'leaves poll returning EINTR if a signal handler is due: %s',
  (interruption) => {
    expect(
      registersToResumeSyscall(interruptedRegisters(7n, { dx: 3000n }), frozenThread(), interruption),
    ).toBeUndefined();
  },
);

test.each<[string, { number: number; args: bigint[] } | undefined, boolean]>([
  ['nanosleep', { number: 35, args: [] }, true],
  ['clock_nanosleep', { number: 230, args: [] }, true],
  ['poll', { number: 7, args: [] }, true],
  ['restart_syscall', { number: 219, args: [] }, true],
  ['futex with a timeout', { number: 202, args: [1n, 128n, 2n, 0x7ffn] }, true],
  ['futex without a timeout', { number: 202, args: [1n, 128n, 2n, 0n] }, false],
  ['read', { number: 0, args: [0n] }, false],
  ['epoll_wait', { number: 232, args: [] }, false],
  ['no call', undefined, false],
])(
  "predicts whether a dump makes the main thread's call (%s) fail with EINTR: %s",
  (_name, call, expected) => {
    expect(wouldFailWithEintr(call)).toBe(expected);
  },
);

test.each<[string, { number: number; args: bigint[] }, FrozenThread, ReturnType<typeof syscallToReissue>]>([
  [
    'poll',
    { number: 7, args: [1n, 2n, 3000n, 9n, 8n] },
    frozenThread({ asleepMs: 1000 }),
    { number: 7n, args: [1n, 2n, 2000n, 9n] },
  ],
  [
    'epoll_wait without a timeout',
    { number: 232, args: [4n, 5n, 1n, INFINITE_TIMEOUT] },
    frozenThread({ asleepMs: 1000 }),
    { number: 232n, args: [4n, 5n, 1n, INFINITE_TIMEOUT] },
  ],
  [
    'nanosleep with a remainder argument',
    { number: 35, args: [66n, 77n] },
    frozenThread({ sleepMs: 9000 }),
    { number: 35n, args: [77n, 77n, 0n, 0n] },
  ],
  [
    'a sleep without a remainder argument',
    { number: 35, args: [66n, 0n, 3n, 4n] },
    frozenThread({ sleepMs: 9000, asleepMs: 4000 }),
    { number: 7n, args: [0n, 0n, 5000n, 4n] },
  ],
  [
    'futex with an absolute deadline',
    { number: 202, args: [1n, 393n, 0n, 55n] },
    frozenThread(),
    { number: 202n, args: [1n, 393n, 0n, 55n] },
  ],
  ['futex with a timeout', { number: 202, args: [1n, 128n, 0n, 55n] }, frozenThread(), undefined],
  ['a call that was already restarted', { number: 219, args: [1n, 2n, 3n, 4n] }, frozenThread(), undefined],
])('chooses the call to reissue after a rolled-back dump: %s', (_name, call, threadState, expected) => {
  expect(syscallToReissue(call, threadState)).toEqual(expected);
});

test.each<[string, Registers, Interruption, bigint | undefined]>([
  ['read', rewoundRegisters(0n), 'none', 512n],
  ['pause', rewoundRegisters(34n), 'none', 514n],
  ['poll', interruptedRegisters(7n, { dx: 3000n }), 'none', 514n],
  ['a read that a pending signal ends', rewoundRegisters(0n), 'ends', undefined],
  ['a completed read', { ...rewoundRegisters(0n), ip: 1000n }, 'none', undefined],
  ['fork', rewoundRegisters(57n), 'none', undefined],
  ['FUTEX_LOCK_PI', { ...rewoundRegisters(202n), si: 134n }, 'none', undefined],
])('marks a repeated call with its restart code: %s', (_name, registers, interruption, code) => {
  const thread = frozenThread({ ip: 1000n });
  const changes = registersToResumeSyscall(registers, thread, interruption);
  const mark = withRestartMark(registers, thread, changes)?.r11;
  expect(mark === undefined ? undefined : mark & 0xffffn).toBe(code);
});
