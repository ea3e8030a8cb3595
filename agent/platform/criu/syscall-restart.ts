// Computes how a thread resumes the system call in which it was blocked when it was frozen for a CRIU dump.
// After a plain thaw, the kernel restarts such a call. CRIU cannot preserve the kernel's restart state, so
// timed waits fail with EINTR instead. The agent uses these pure functions to reissue the call, either in the
// restored thread or in the original thread if that continues to run. x86-64 only.
import type { Interruption } from './image-signals';

/** The registers that make up a system call on x86-64, as unsigned 64-bit numbers. */
export interface Registers {
  readonly ax: bigint;
  readonly origAx: bigint;
  readonly ip: bigint;
  readonly di: bigint;
  readonly si: bigint;
  readonly dx: bigint;
  readonly r10: bigint;
  /** The syscall instruction overwrites these two registers, so they can carry a restart mark. */
  readonly r11?: bigint;
  readonly cx?: bigint;
}

export interface FrozenThread {
  /** A lower bound of the time that the thread had already waited, or 0 if unknown. */
  readonly asleepMs: number;
  /** The thread's CLOCK_MONOTONIC in microseconds, read just after `asleepMs` was computed. */
  readonly monotonicUs: number;
  /**
   * The instruction pointer, just after the syscall instruction. Undefined if the thread is not in a system
   * call.
   */
  readonly ip: bigint | undefined;
  /**
   * The requested duration of the thread's relative sleep. Undefined if the thread is not in such a sleep.
   */
  readonly sleepMs: number | undefined;
  /**
   * The number of the original call, if the thread is in restart_syscall. Undefined otherwise, or if the
   * original call is unknown.
   */
  readonly restartedSyscall: number | undefined;
}

/** System call numbers from the kernel's arch/x86/entry/syscalls/syscall_64.tbl. */
const SYSCALL = {
  read: 0n,
  write: 1n,
  open: 2n,
  poll: 7n,
  ioctl: 16n,
  pread: 17n,
  pwrite: 18n,
  readv: 19n,
  writev: 20n,
  select: 23n,
  pause: 34n,
  nanosleep: 35n,
  sendfile: 40n,
  connect: 42n,
  accept: 43n,
  sendto: 44n,
  recvfrom: 45n,
  sendmsg: 46n,
  recvmsg: 47n,
  wait4: 61n,
  semop: 65n,
  msgsnd: 69n,
  msgrcv: 70n,
  fcntl: 72n,
  flock: 73n,
  sigtimedwait: 128n,
  sigsuspend: 130n,
  futex: 202n,
  restartSyscall: 219n,
  semtimedop: 220n,
  clockNanosleep: 230n,
  epollWait: 232n,
  mqTimedsend: 242n,
  mqTimedreceive: 243n,
  waitid: 247n,
  openat: 257n,
  pselect: 270n,
  ppoll: 271n,
  splice: 275n,
  tee: 276n,
  vmsplice: 278n,
  epollPwait: 281n,
  accept4: 288n,
  preadv: 295n,
  pwritev: 296n,
  recvmmsg: 299n,
  sendmmsg: 307n,
  epollPwait2: 441n,
} as const;
const EINTR = (1n << 64n) - 4n; // -EINTR as an unsigned register value
const INSTRUCTION_BYTES = 2n; // length of the syscall instruction
const TIMER_ABSTIME = 1n;
const MAX_INT = 0x7fffffff;
const FUTEX_TIMEOUT_ARG = 3; // index of the timeout argument
const FUTEX_COMMAND = 0x7fn; // masks out the flags of a futex operation
const FUTEX_WAIT_BITSET = 9n; // takes an absolute timeout

/** FUTEX_LOCK_PI, FUTEX_WAIT_REQUEUE_PI and FUTEX_LOCK_PI2, which no signal handler interrupts. */
const UNINTERRUPTIBLE_FUTEX_COMMANDS: ReadonlySet<bigint> = new Set([6n, 11n, 13n]);
/** The upper bits of a restart mark. Must match RESTART_MARK in native/migration/preload/detach.c. */
const RESTART_MARK = 0x6b72_6772_7374_0000n;
const ERESTARTSYS = 512n;
const ERESTARTNOHAND = 514n;

/** A system call number and its first arguments. */
interface Syscall {
  readonly number: number;
  readonly args: readonly bigint[];
}

/**
 * Calls whose restart state the kernel keeps in the thread's restart block. These calls fail with EINTR after
 * CRIU detaches from a process that continues to run.
 */
const RESTART_BLOCK_SYSCALLS: ReadonlySet<bigint> = new Set([
  SYSCALL.poll,
  SYSCALL.nanosleep,
  SYSCALL.clockNanosleep,
  SYSCALL.restartSyscall,
]);

/**
 * Calls that CRIU itself rewinds for a restart, and that any signal handler interrupts (ERESTARTNOHAND). The
 * last three get this code from native/migration/tracing/timed-waits.c.
 */
const ERESTARTNOHAND_SYSCALLS: ReadonlySet<bigint> = new Set([
  SYSCALL.pause,
  SYSCALL.select,
  SYSCALL.pselect,
  SYSCALL.ppoll,
  SYSCALL.clockNanosleep,
  SYSCALL.msgsnd,
  SYSCALL.msgrcv,
  SYSCALL.sigsuspend,
  ...[SYSCALL.sigtimedwait, SYSCALL.semtimedop, SYSCALL.epollPwait2],
]);

/**
 * Calls that CRIU itself rewinds for a restart, and that only a handler without SA_RESTART interrupts
 * (ERESTARTSYS); see signal(7). fork and similar calls are absent, because signals never interrupt them
 * (ERESTARTNOINTR).
 */
const ERESTARTSYS_SYSCALLS: ReadonlySet<bigint> = new Set([
  ...[
    SYSCALL.read,
    SYSCALL.write,
    SYSCALL.pread,
    SYSCALL.pwrite,
    SYSCALL.readv,
    SYSCALL.writev,
    SYSCALL.preadv,
    SYSCALL.pwritev,
  ],
  ...[
    SYSCALL.sendfile,
    SYSCALL.splice,
    SYSCALL.tee,
    SYSCALL.vmsplice,
    SYSCALL.ioctl,
    SYSCALL.open,
    SYSCALL.openat,
  ],
  ...[
    SYSCALL.connect,
    SYSCALL.accept,
    SYSCALL.accept4,
    SYSCALL.sendto,
    SYSCALL.recvfrom,
    SYSCALL.sendmsg,
    SYSCALL.recvmsg,
  ],
  ...[SYSCALL.recvmmsg, SYSCALL.sendmmsg, SYSCALL.mqTimedsend, SYSCALL.mqTimedreceive],
  ...[SYSCALL.wait4, SYSCALL.waitid, SYSCALL.futex, SYSCALL.flock, SYSCALL.fcntl],
]);

/**
 * Calls that a freeze ends with EINTR if the socket has a timeout (SO_RCVTIMEO or SO_SNDTIMEO). Such a call has
 * transferred nothing, and is repeated with its whole timeout.
 */
const SOCKET_TIMEOUT_SYSCALLS: ReadonlySet<bigint> = new Set([
  ...[SYSCALL.read, SYSCALL.readv, SYSCALL.recvfrom, SYSCALL.recvmsg, SYSCALL.accept, SYSCALL.accept4],
  ...[SYSCALL.write, SYSCALL.writev, SYSCALL.sendto, SYSCALL.sendmsg],
]);

/** Calls that take a pointer to their timeout, and the register that holds the pointer. */
const TIMEOUT_POINTER_REGISTERS: Readonly<Record<string, 'dx' | 'r10'>> = {
  [String(SYSCALL.sigtimedwait)]: 'dx',
  [String(SYSCALL.semtimedop)]: 'r10',
  [String(SYSCALL.epollPwait2)]: 'r10',
};

/**
 * Whether the system call of a frozen main thread would fail with EINTR after CRIU has dumped the process.
 * `call` is undefined if the thread is not in a system call.
 */
export function wouldFailWithEintr(call: Syscall | undefined): boolean {
  if (call === undefined) return false;
  return (
    RESTART_BLOCK_SYSCALLS.has(BigInt(call.number)) ||
    (BigInt(call.number) === SYSCALL.futex && call.args[FUTEX_TIMEOUT_ARG] !== 0n)
  );
}

/** Whether the call is one of the waits that native/migration/tracing/timed-waits.c continues. */
export function hasTimeoutInMemory({ number, args }: Syscall): boolean {
  const register = TIMEOUT_POINTER_REGISTERS[String(number)];
  return register !== undefined && args[register === 'dx' ? 2 : 3] !== 0n;
}

/** Whether the call fails with EINTR after a freeze if its descriptor is a socket with a timeout. */
export function hasSocketTimeout({ number }: Syscall): boolean {
  return SOCKET_TIMEOUT_SYSCALLS.has(BigInt(number));
}

/**
 * Returns the system call and the first four arguments with which an original thread continues a wait that
 * CRIU's dump ended with EINTR. Returns undefined if the call cannot be reissued.
 */
export function syscallToReissue(
  { number, args }: Syscall,
  thread: FrozenThread,
): { readonly number: bigint; readonly args: readonly bigint[] } | undefined {
  const [di = 0n, si = 0n, dx = 0n, r10 = 0n] = args;
  const registers = withOriginalSyscall(
    { ax: EINTR, origAx: BigInt(number), ip: 0n, di, si, dx, r10 },
    thread,
  );
  const hasAbsoluteTimeout = registers.origAx === SYSCALL.futex && (si & FUTEX_COMMAND) === FUTEX_WAIT_BITSET;
  const changes = hasAbsoluteTimeout ? {} : remainingWaitArguments(registers, thread);
  if (changes === undefined) return undefined;
  const next = { ...registers, ax: registers.origAx, ...changes };
  return { number: next.ax, args: [next.di, next.si, next.dx, next.r10] };
}

/**
 * Returns the register changes with which a restored thread resumes its system call, or undefined to leave
 * the registers in the image unchanged. `interruption` is the effect of the signals that are pending in the
 * images.
 *
 * There are two corrections. A call that CRIU has rewound gets EINTR if a pending signal would have
 * interrupted the call. A call that failed with EINTR only because of the dump is rewound.
 */
export function registersToResumeSyscall(
  image: Registers,
  thread: FrozenThread,
  interruption: Interruption,
): Partial<Registers> | undefined {
  const registers = withOriginalSyscall(image, thread);
  const { ax, ip } = registers;
  if (isRewound(registers, thread)) {
    const code = restartCodeOf(registers);
    const isInterrupted =
      (interruption !== 'none' && code === ERESTARTNOHAND) ||
      (interruption === 'ends' && code === ERESTARTSYS);
    return isInterrupted ? { ax: EINTR, ip: ip + INSTRUCTION_BYTES } : undefined;
  }
  if (ax !== EINTR || interruption !== 'none') return undefined;
  const changes = remainingWaitArguments(registers, thread);
  return changes === undefined
    ? undefined
    : { ax: registers.origAx, ip: registers.ip - INSTRUCTION_BYTES, ...changes };
}

/**
 * Adds a restart mark to `changes`, the result of `registersToResumeSyscall`, if the thread is about to repeat
 * a call that signals interrupt. A signal can also arrive after the dump, for example from a restored timer.
 * The handler would run before the repeated call, and the call would then block. For a marked thread,
 * krg-ctty.so lets the kernel decide between EINTR and a restart at the moment when the thread resumes.
 * The mark includes the time, so that krg-ctty.so can deduct the downtime from the call's timeout.
 */
export function withRestartMark(
  image: Registers,
  thread: FrozenThread,
  changes: Partial<Registers> | undefined,
): Partial<Registers> | undefined {
  if (changes?.ax === EINTR) return changes;
  if (changes === undefined && !isRewound(image, thread)) return undefined;
  const code = changes === undefined ? restartCodeOf(image) : ERESTARTNOHAND;
  if (code === undefined) return undefined;
  return { ...changes, r11: RESTART_MARK | code, cx: BigInt(thread.monotonicUs) };
}

function isRewound({ ax, origAx, ip }: Registers, thread: FrozenThread): boolean {
  return ax === origAx && ip + INSTRUCTION_BYTES === thread.ip;
}

// Returns the kernel's internal error code for a call that CRIU has rewound, or undefined if no signal handler
// interrupts the call.
function restartCodeOf({ origAx, si }: Registers): bigint | undefined {
  if (origAx === SYSCALL.futex && UNINTERRUPTIBLE_FUTEX_COMMANDS.has(si & FUTEX_COMMAND)) return undefined;
  if (ERESTARTNOHAND_SYSCALLS.has(origAx)) return ERESTARTNOHAND;
  return ERESTARTSYS_SYSCALLS.has(origAx) ? ERESTARTSYS : undefined;
}

// Replaces restart_syscall by the call from before the thread's first freeze. The kernel changes only the
// call number, so the arguments are still those of the original call.
function withOriginalSyscall(registers: Registers, { restartedSyscall }: FrozenThread): Registers {
  return registers.origAx === SYSCALL.restartSyscall && restartedSyscall !== undefined
    ? { ...registers, origAx: BigInt(restartedSyscall) }
    : registers;
}

// Returns the argument changes with which a wait continues, or undefined to leave the EINTR. A call in
// `TIMEOUT_POINTER_REGISTERS` that has a timeout has EINTR only if krg-resume-wait could not continue the call.
// The EINTR stays, because the timeout would start again from the beginning.
function remainingWaitArguments(registers: Registers, thread: FrozenThread): Partial<Registers> | undefined {
  const { origAx, si, dx, r10 } = registers;
  const timePointer = TIMEOUT_POINTER_REGISTERS[String(origAx)];
  if (timePointer !== undefined) return registers[timePointer] === 0n ? {} : undefined;
  switch (origAx) {
    case SYSCALL.poll:
      return { dx: remainingTimeout(dx, thread.asleepMs) };
    case SYSCALL.epollWait:
    case SYSCALL.epollPwait:
      return { r10: remainingTimeout(r10, thread.asleepMs) };
    case SYSCALL.semop:
      return {};
    case SYSCALL.nanosleep:
      return remainingSleepArguments(si, { di: si }, thread);
    case SYSCALL.clockNanosleep:
      return (si & TIMER_ABSTIME) !== 0n ? {} : remainingSleepArguments(r10, { dx: r10 }, thread);
    default:
      return SOCKET_TIMEOUT_SYSCALLS.has(origAx) ? {} : undefined;
  }
}

// The kernel writes the remaining time of an interrupted relative sleep to the caller's remainder buffer,
// which then serves as the new request. Without such a buffer, the sleep continues as poll(NULL, 0, ms),
// which waits equally long, needs no memory and also returns 0. A sleep that is too long for poll starts
// again.
function remainingSleepArguments(
  remainderPointer: bigint,
  remainderArguments: Partial<Registers>,
  { sleepMs, asleepMs }: FrozenThread,
): Partial<Registers> | undefined {
  if (remainderPointer !== 0n) return remainderArguments;
  if (sleepMs === undefined) return undefined;
  const remainingMs = Math.ceil(Math.max(0, sleepMs - asleepMs));
  return remainingMs > MAX_INT ? {} : { ax: SYSCALL.poll, di: 0n, si: 0n, dx: BigInt(remainingMs) };
}

// The timeout is a C int in a 64-bit register, in milliseconds. A negative value means no timeout.
function remainingTimeout(register: bigint, asleepMs: number): bigint {
  const timeoutMs = Number(BigInt.asIntN(32, register));
  return timeoutMs < 0 ? register : BigInt(Math.ceil(Math.max(0, timeoutMs - asleepMs)));
}
