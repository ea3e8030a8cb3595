// Reads the pending signals from CRIU's core images (core.proto, siginfo.proto, sa.proto), and determines how
// the signals affect a system call in which a thread is blocked. syscall-restart.ts uses the result.
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { bytesIn, entriesOf, fieldsOf, messagesAt, numberIn, readImage } from './image-format';

const PROCESS = 3; // core_entry.tc
const THREAD = 5; // core_entry.thread_core
const SHARED_SIGNALS = [PROCESS, 10, 1, 1]; // signals_s.signals.siginfo
const THREAD_SIGNALS = [THREAD, 9, 1, 1]; // signals_p.signals.siginfo
const ACTIONS = [PROCESS, 15]; // one entry per signal, except SIGKILL and SIGSTOP
const MAX_SIGNAL = 64;
const UNCATCHABLE_SIGNALS = [9, 19];
const ACTION_HANDLER = 1;
const ACTION_FLAGS = 2;
const SA_RESTART = 0x10000000;
const TASK_STATE = 1; // core_entry.tc.task_state
const STOPPED = 3; // COMPEL_TASK_STOPPED
const { SIGCONT } = constants.signals;

/**
 * The effect of pending signals on a blocked system call:
 * - `none`: no signal handler will run.
 * - `restarts`: a handler with SA_RESTART will run, after which the kernel restarts some kinds of calls.
 * - `ends`: a handler without SA_RESTART will run, and the call fails with EINTR.
 */
export type Interruption = 'none' | 'restarts' | 'ends';

/** A thread in a CRIU dump. */
export interface ThreadImage {
  /** The core_entry message of the thread's core image. */
  readonly core: Buffer;
  /**
   * The signal mask at the time of the freeze. Calls such as ppoll install a temporary mask, so this mask can
   * differ from the mask in `core`.
   */
  readonly blocked: bigint;
}

/**
 * Returns the core_entry message of a thread, or an empty buffer if the image is missing. `tid` is the thread
 * ID in CRIU's PID namespace.
 */
export function coreOf(directory: string, tid: number): Buffer {
  const file = join(directory, `core-${tid}.img`);
  return (existsSync(file) ? entriesOf(readImage(file))[0]?.message : undefined) ?? Buffer.alloc(0);
}

/** Whether the dumped process was stopped by a signal. CRIU stops the restored process in that case. */
export function isStopped(core: Buffer): boolean {
  return numberIn(bytesIn(core, PROCESS) ?? Buffer.alloc(0), TASK_STATE) === STOPPED;
}

/**
 * Returns the signals that are pending for a process or for its main thread, given the main thread's core
 * entry. A queued real-time signal appears once per instance. Signals that arrived after the dump are not
 * included. For a stopped process, a SIGCONT that arrived during the dump is omitted too, because the stop at
 * restore discards that signal.
 */
export function pendingSignals(core: Buffer): number[] {
  const all = [...signalNumbersAt(core, THREAD_SIGNALS), ...signalNumbersAt(core, SHARED_SIGNALS)];
  return isStopped(core) ? all.filter((signal) => signal !== SIGCONT) : all;
}

// si_signo is the first field of a siginfo.
function signalNumbersAt(core: Buffer, path: readonly number[]): number[] {
  return messagesAt(core, path)
    .map((siginfo) => siginfo.readInt32LE(0))
    .filter(isSignalNumber);
}

/**
 * Whether a number from an image names a signal. Check before shifting a signal mask by the number, because
 * a large shift would create a `bigint` of up to 128 MiB.
 */
export function isSignalNumber(number: number): boolean {
  return number >= 1 && number <= MAX_SIGNAL;
}

/**
 * Determines how the pending signals interrupt the system call of `thread`. Process-wide signals go to the
 * main thread, `leader`, unless the main thread blocks them.
 */
export function interruptionOf(thread: ThreadImage, leader: ThreadImage): Interruption {
  const threadSignals = signalNumbersAt(thread.core, THREAD_SIGNALS);
  const shared = signalNumbersAt(leader.core, SHARED_SIGNALS);
  if (threadSignals.length + shared.length === 0) return 'none';
  const actions = messagesAt(leader.core, ACTIONS);
  const actionOf = (signal: number): Buffer =>
    actions[signal - 1 - UNCATCHABLE_SIGNALS.filter((other) => other < signal).length] ?? Buffer.alloc(0);
  const deliverableShared = shared.filter((signal) => thread === leader || isBlocked(leader, signal));
  // Sort in the kernel's delivery order. The first signal with a handler determines the result.
  const first = [...threadSignals.sort((a, b) => a - b), ...deliverableShared.sort((a, b) => a - b)].find(
    (signal) =>
      !UNCATCHABLE_SIGNALS.includes(signal) &&
      !isBlocked(thread, signal) &&
      (numberIn(actionOf(signal), ACTION_HANDLER) ?? 0) > 1,
  );
  if (first === undefined) return 'none';
  return ((numberIn(actionOf(first), ACTION_FLAGS) ?? 0) & SA_RESTART) === 0 ? 'ends' : 'restarts';
}

function isBlocked({ core, blocked }: ThreadImage, signal: number): boolean {
  const before = maskIn(core, THREAD, 6) ?? maskIn(core, PROCESS, 5) ?? 0n; // blk_sigset
  return (((blocked | before) >> BigInt(signal - 1)) & 1n) !== 0n;
}

function maskIn(core: Buffer, part: number, field: number): bigint | undefined {
  const found = fieldsOf(bytesIn(core, part) ?? Buffer.alloc(0)).find(({ number }) => number === field);
  return typeof found?.value === 'bigint' ? found.value : undefined;
}
