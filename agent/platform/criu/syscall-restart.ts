// System calls that a thread was waiting in when it was frozen. The kernel would restart them when it is thawed;
// CRIU cannot carry what that takes and lets them fail with EINTR. Here is how each has to go on instead.
import type { Interruption } from './image-signals';

/** The registers of a thread that a system call on x86-64 is made of, as unsigned 64-bit numbers. */
export interface Registers {
  readonly ax: bigint;
  readonly origAx: bigint;
  readonly ip: bigint;
  readonly di: bigint;
  readonly si: bigint;
  readonly dx: bigint;
  readonly r10: bigint;
}

export interface FrozenThread {
  /** How long it had been waiting at least, in ms; 0 when that is not known. */
  readonly asleepMs: number;
  /** Where it is in its program, behind the call it is in; undefined when it is in none. */
  readonly ip: bigint | undefined;
  /** What the relative sleep it is in was to last, in ms; undefined when it is in none. */
  readonly sleepMs: number | undefined;
  /** Number of the call that it goes on with by restart_syscall; undefined: by none, or nobody knows which. */
  readonly restartedSyscall: number | undefined;
}

/** Numbers of arch/x86/entry/syscalls/syscall_64.tbl. */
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
const EINTR = (1n << 64n) - 4n; // -EINTR
const INSTRUCTION_BYTES = 2n; // syscall
const TIMER_ABSTIME = 1n;
const MAX_INT = 0x7fffffff;
const FUTEX_TIMEOUT_ARG = 3; // which of its arguments
const FUTEX_COMMAND = 0x7fn; // without its flags
const FUTEX_WAIT_BITSET = 9n; // its time out is a point in time

/** A call and its first arguments. */
interface Syscall {
  readonly number: number;
  readonly args: readonly bigint[];
}

/**
 * Calls for which the kernel keeps in the task how to go on: CRIU, when it leaves a program that goes on,
 * ends them with EINTR.
 */
const RESTART_BLOCK_SYSCALLS: ReadonlySet<bigint> = new Set([
  SYSCALL.poll,
  SYSCALL.nanosleep,
  SYSCALL.clockNanosleep,
  SYSCALL.restartSyscall,
]);

/** Calls that CRIU itself sets back and that every handler ends (ERESTARTNOHAND). */
const ERESTARTNOHAND_SYSCALLS: ReadonlySet<bigint> = new Set([
  SYSCALL.pause,
  SYSCALL.select,
  SYSCALL.pselect,
  SYSCALL.ppoll,
  SYSCALL.clockNanosleep,
  SYSCALL.msgsnd,
  SYSCALL.msgrcv,
  SYSCALL.sigsuspend,
]);

/**
 * Calls that CRIU itself sets back and that a handler without SA_RESTART ends (ERESTARTSYS), signal(7). Not
 * fork and its like, which signals never end (ERESTARTNOINTR).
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

/** Calls that take their time out by address, and in which register. */
const TIMEOUT_POINTER_REGISTERS: Readonly<Record<string, 'dx' | 'r10'>> = {
  [String(SYSCALL.sigtimedwait)]: 'dx',
  [String(SYSCALL.semtimedop)]: 'r10',
  [String(SYSCALL.epollPwait2)]: 'r10',
};

/**
 * Whether the call that a frozen main thread is in would fail after CRIU has been in its process. Undefined:
 * it is in none.
 */
export function wouldFailWithEintr(call: Syscall | undefined): boolean {
  if (call === undefined) return false;
  return (
    RESTART_BLOCK_SYSCALLS.has(BigInt(call.number)) ||
    (BigInt(call.number) === SYSCALL.futex && call.args[FUTEX_TIMEOUT_ARG] !== 0n)
  );
}

/**
 * With which call, and which first arguments, a thread that CRIU has left with EINTR in `call` goes on where
 * it is. Undefined: with none.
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
 * The registers to restore instead; undefined when those of the image are right. `interruption`: by the
 * signals that wait there.
 */
export function registersToResumeSyscall(
  image: Registers,
  thread: FrozenThread,
  interruption: Interruption,
): Partial<Registers> | undefined {
  const registers = withOriginalSyscall(image, thread);
  const { ax, origAx, ip } = registers;
  if (ax === origAx && ip + INSTRUCTION_BYTES === thread.ip) {
    const isInterrupted =
      (interruption !== 'none' && ERESTARTNOHAND_SYSCALLS.has(origAx)) ||
      (interruption === 'ends' && ERESTARTSYS_SYSCALLS.has(origAx));
    return isInterrupted ? { ax: EINTR, ip: ip + INSTRUCTION_BYTES } : undefined;
  }
  if (ax !== EINTR || interruption !== 'none') return undefined;
  const changes = remainingWaitArguments(registers, thread);
  return changes === undefined
    ? undefined
    : { ax: registers.origAx, ip: registers.ip - INSTRUCTION_BYTES, ...changes };
}

// As they were before the thread was frozen for the first time: the kernel changes the number of the call alone.
function withOriginalSyscall(registers: Registers, { restartedSyscall }: FrozenThread): Registers {
  return registers.origAx === SYSCALL.restartSyscall && restartedSyscall !== undefined
    ? { ...registers, origAx: BigInt(restartedSyscall) }
    : registers;
}

// The arguments of the call with which the wait goes on. A time out that is in memory would begin anew: there
// EINTR is the lesser evil.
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
      return undefined;
  }
}

// The kernel writes what is left of an interrupted relative sleep to where the caller wants it. A caller
// without such a place sleeps on in poll, which waits as long, needs no memory and answers alike.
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

// A C int in a 64-bit register; negative: for ever.
function remainingTimeout(register: bigint, asleepMs: number): bigint {
  const timeoutMs = Number(BigInt.asIntN(32, register));
  return timeoutMs < 0 ? register : BigInt(Math.ceil(Math.max(0, timeoutMs - asleepMs)));
}
