// How system calls that a dump interrupted go on for the rest of their time.
import type { Interruption } from '../../../../../agent/platform/criu/image-signals';
import {
  registersToResumeSyscall,
  type FrozenThread,
  type Registers,
  syscallToReissue,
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
  ip: undefined,
  sleepMs: undefined,
  restartedSyscall: undefined,
  ...threadState,
});

test.each<[string, Registers, FrozenThread, Partial<Registers>]>([
  [
    'poll without a time out',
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
    'poll whose time is up',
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
    'nanosleep that wants the rest',
    interruptedRegisters(35n, { si: 77n }),
    frozenThread({ sleepMs: 9000 }),
    { ax: 35n, ip: 998n, di: 77n },
  ],
  [
    'clock_nanosleep that wants the rest',
    interruptedRegisters(230n, { dx: 66n, r10: 77n }),
    frozenThread({ sleepMs: 9000 }),
    { ax: 230n, ip: 998n, dx: 77n },
  ],
  [
    'a sleep that does not',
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
])('%s goes on for what is left', (_name, registers, threadState, changes) => {
  expect(registersToResumeSyscall(registers, threadState, 'none')).toEqual(changes);
});

// set back by CRIU to before the call at 998
const rewoundRegisters = (origAx: bigint): Registers => ({
  ...interruptedRegisters(origAx),
  ax: origAx,
  ip: 998n,
});

test.each<[string, Registers, FrozenThread]>([
  ['one whose time out is in memory', interruptedRegisters(220n, { r10: 55n }), frozenThread()],
  ['one that nobody restarts', interruptedRegisters(202n), frozenThread()],
  [
    'one that was frozen before, when nobody looked',
    interruptedRegisters(219n),
    frozenThread({ sleepMs: 9000 }),
  ],
  ['one that had its result', { ...interruptedRegisters(7n), ax: 1n }, frozenThread()],
  ['one that CRIU sets back', rewoundRegisters(34n), frozenThread({ ip: 1000n })],
])('%s is left alone', (_name, registers, threadState) => {
  expect(registersToResumeSyscall(registers, threadState, 'none')).toBeUndefined();
});

test.each<[string, Registers, Interruption, boolean]>([
  ['pause', rewoundRegisters(34n), 'ends', true],
  ['pause, restarting', rewoundRegisters(34n), 'restarts', true],
  ['read', rewoundRegisters(0n), 'ends', true],
  ['read, restarting', rewoundRegisters(0n), 'restarts', false],
  ['a read that has found the end of its file', { ...rewoundRegisters(0n), ip: 1000n }, 'ends', false],
  ['a handler entered from read', { ...rewoundRegisters(0n), ip: 5000n }, 'ends', false],
  ['fork', rewoundRegisters(57n), 'ends', false],
])('a handler ends a call that CRIU set back: %s', (_name, registers, interruption, isInterrupted) => {
  const changes = registersToResumeSyscall(registers, frozenThread({ ip: 1000n }), interruption);
  expect(changes).toEqual(isInterrupted ? { ax: EINTR, ip: 1000n } : undefined);
});

test.each<Interruption>(['restarts', 'ends'])('a handler leaves poll with EINTR: %s', (interruption) => {
  expect(
    registersToResumeSyscall(interruptedRegisters(7n, { dx: 3000n }), frozenThread(), interruption),
  ).toBeUndefined();
});

test.each<[string, { number: number; args: bigint[] } | undefined, boolean]>([
  ['nanosleep', { number: 35, args: [] }, true],
  ['clock_nanosleep', { number: 230, args: [] }, true],
  ['poll', { number: 7, args: [] }, true],
  ['restart_syscall', { number: 219, args: [] }, true],
  ['futex with a time out', { number: 202, args: [1n, 128n, 2n, 0x7ffn] }, true],
  ['futex without', { number: 202, args: [1n, 128n, 2n, 0n] }, false],
  ['read', { number: 0, args: [0n] }, false],
  ['epoll_wait', { number: 232, args: [] }, false],
  ['no call', undefined, false],
])('CRIU in a main thread that is in %s ends the call early: %s', (_name, call, expected) => {
  expect(wouldFailWithEintr(call)).toBe(expected);
});

test.each<[string, { number: number; args: bigint[] }, FrozenThread, ReturnType<typeof syscallToReissue>]>([
  [
    'poll',
    { number: 7, args: [1n, 2n, 3000n, 9n, 8n] },
    frozenThread({ asleepMs: 1000 }),
    { number: 7n, args: [1n, 2n, 2000n, 9n] },
  ],
  [
    'epoll_wait for ever',
    { number: 232, args: [4n, 5n, 1n, INFINITE_TIMEOUT] },
    frozenThread({ asleepMs: 1000 }),
    { number: 232n, args: [4n, 5n, 1n, INFINITE_TIMEOUT] },
  ],
  [
    'nanosleep that wants the rest',
    { number: 35, args: [66n, 77n] },
    frozenThread({ sleepMs: 9000 }),
    { number: 35n, args: [77n, 77n, 0n, 0n] },
  ],
  [
    'a sleep that does not',
    { number: 35, args: [66n, 0n, 3n, 4n] },
    frozenThread({ sleepMs: 9000, asleepMs: 4000 }),
    { number: 7n, args: [0n, 0n, 5000n, 4n] },
  ],
  [
    'futex until a point in time',
    { number: 202, args: [1n, 393n, 0n, 55n] },
    frozenThread(),
    { number: 202n, args: [1n, 393n, 0n, 55n] },
  ],
  ['futex with a time out', { number: 202, args: [1n, 128n, 0n, 55n] }, frozenThread(), undefined],
  [
    'a call that was begun again once already',
    { number: 219, args: [1n, 2n, 3n, 4n] },
    frozenThread(),
    undefined,
  ],
])('after a dump that was in vain: %s', (_name, call, threadState, expected) => {
  expect(syscallToReissue(call, threadState)).toEqual(expected);
});
