// Reads the pending signals from CRIU's core images (core.proto, siginfo.proto, sa.proto). Determines which
// thread gets each signal, and how the signal affects that thread's system call. syscall-restart.ts uses the
// result.
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  fieldsOf,
  messagesAt,
  numberIn,
  readImage,
  withFields,
} from './image-format';

const PROCESS = 3; // core_entry.tc
const THREAD = 5; // core_entry.thread_core
const SHARED_SIGNALS = [PROCESS, 10, 1, 1]; // signals_s.signals.siginfo
const THREAD_SIGNALS = [THREAD, 9, 1, 1]; // signals_p.signals.siginfo
const ACTIONS = [PROCESS, 15]; // one entry per signal, except SIGKILL and SIGSTOP
const MAX_SIGNAL = 64;
const FIRST_REAL_TIME_SIGNAL = 32;
const FIRST_FIELD_TAG = (1 << 3) | 2; // field 1, length-delimited
const UNCATCHABLE_SIGNALS = [9, 19];
const ACTION_HANDLER = 1;
const ACTION_FLAGS = 2;
const SA_RESTART = 0x10000000;
const TASK_STATE = 1; // core_entry.tc.task_state
const STOP_SIGNAL = 21; // core_entry.tc.stop_signo
const STOPPED = 3; // COMPEL_TASK_STOPPED
const { SIGCONT, SIGSTOP, SIGTSTP } = constants.signals;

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

/** Replaces the core_entry message of a thread. */
export function replaceCore(directory: string, tid: number, core: Buffer): void {
  changeImage(directory, `core-${tid}.img`, (image) => changeEntries(image, () => core));
}

/** Whether the dumped process was stopped by a signal. CRIU stops the restored process in that case. */
export function isStopped(core: Buffer): boolean {
  return numberIn(bytesIn(core, PROCESS) ?? Buffer.alloc(0), TASK_STATE) === STOPPED;
}

/**
 * Returns the signals that are pending for a process or for its main thread, given the main thread's core
 * entry. A queued real-time signal appears once per instance. Signals that arrived after the dump are not
 * included. For a stopped process, a SIGCONT that arrived during the dump is omitted too, because the stop at
 * restore discards that signal. A SIGTSTP that causes that stop is included, because CRIU also leaves the signal
 * pending in the original process.
 */
export function pendingSignals(core: Buffer): number[] {
  const all = [...signalNumbersAt(core, THREAD_SIGNALS), ...signalNumbersAt(core, SHARED_SIGNALS)];
  if (!isStopped(core)) return all;
  const stopSignal = numberIn(bytesIn(core, PROCESS) ?? Buffer.alloc(0), STOP_SIGNAL);
  return [...all.filter((signal) => signal !== SIGCONT), ...(stopSignal === SIGTSTP ? [SIGTSTP] : [])];
}

/**
 * Repairs the traces that SIGSTOP and SIGCONT leave in a core entry if they arrive during the dump. Both signals
 * also act on the original process, whose deputy passes them on.
 * - A pending SIGSTOP would stop CRIU's restorer.
 * - If a SIGCONT arrives while CRIU seizes a stopped process, CRIU records SIGTRAP or SIGCONT as the stop signal.
 *   The restore would send that signal, and SIGTRAP kills the process.
 *
 * @returns the original buffer if there is nothing to repair
 */
export function withJobControlRepaired(core: Buffer): Buffer {
  const stoppable = changeField(core, PROCESS, (process) =>
    ![undefined, SIGSTOP, SIGTSTP].includes(numberIn(process, STOP_SIGNAL))
      ? withFields(process, new Map([[STOP_SIGNAL, SIGSTOP]]))
      : process,
  );
  return [SHARED_SIGNALS, THREAD_SIGNALS].reduce((result, queue) => {
    const signals = messagesAt(result, queue);
    const others = signals.filter((siginfo) => siginfo.readInt32LE(0) !== SIGSTOP);
    return others.length < signals.length ? withQueue(result, queue, others) : result;
  }, stoppable);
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
 * Assigns each process-wide signal that has a handler to the thread that the kernel would choose: the main
 * thread, or else the first thread that does not block the signal. After a restore, whichever thread runs
 * first would take the signal, and the main thread's system call would not be interrupted.
 *
 * @param threads the threads of one process, starting with the main thread
 * @returns the threads with the signals moved to their own queues. An unchanged `core` is the original buffer.
 */
export function withSignalsAssigned(threads: readonly ThreadImage[]): readonly ThreadImage[] {
  const [leader] = threads;
  // The signals of a stopped process wait for SIGCONT, after which the kernel prefers no thread.
  if (leader === undefined || threads.length === 1 || isStopped(leader.core)) return threads;
  const shared = messagesAt(leader.core, SHARED_SIGNALS);
  if (shared.length === 0) return threads;
  const actions = messagesAt(leader.core, ACTIONS);
  const receivers = new Map(
    [...new Set(signalNumbersAt(leader.core, SHARED_SIGNALS))]
      .filter((signal) => hasHandler(actions, signal))
      .map((signal) => [signal, receiverOf(threads, signal)]),
  );
  const signalsFor = (thread: ThreadImage | undefined): Buffer[] =>
    shared.filter((siginfo) => receivers.get(siginfo.readInt32LE(0)) === thread);
  const chosen = new Set(receivers.values());
  return threads.map((thread) => {
    const core =
      thread === leader ? withQueue(thread.core, SHARED_SIGNALS, signalsFor(undefined)) : thread.core;
    if (!chosen.has(thread)) return { ...thread, core };
    const queue = [...messagesAt(core, THREAD_SIGNALS), ...signalsFor(thread)];
    return { ...thread, core: withQueue(core, THREAD_SIGNALS, queue) };
  });
}

// Returns undefined if the signal must stay pending for the process. A thread's queue holds only one instance
// of a standard signal.
function receiverOf(threads: readonly ThreadImage[], signal: number): ThreadImage | undefined {
  const thread = threads.find((candidate) => !isBlocked(candidate, signal));
  const wouldMerge =
    signal < FIRST_REAL_TIME_SIGNAL &&
    thread !== undefined &&
    signalNumbersAt(thread.core, THREAD_SIGNALS).includes(signal);
  return wouldMerge ? undefined : thread;
}

function withQueue(
  core: Buffer,
  [part = 0, queue = 0]: readonly number[],
  signals: readonly Buffer[],
): Buffer {
  const writer = Writer.create();
  for (const siginfo of signals)
    writer.uint32(FIRST_FIELD_TAG).fork().uint32(FIRST_FIELD_TAG).bytes(siginfo).ldelim();
  return changeField(core, part, (message) =>
    changeField(message, queue, () => Buffer.from(writer.finish())),
  );
}

function actionOf(actions: readonly Buffer[], signal: number): Buffer {
  return (
    actions[signal - 1 - UNCATCHABLE_SIGNALS.filter((other) => other < signal).length] ?? Buffer.alloc(0)
  );
}

function hasHandler(actions: readonly Buffer[], signal: number): boolean {
  return (
    !UNCATCHABLE_SIGNALS.includes(signal) && (numberIn(actionOf(actions, signal), ACTION_HANDLER) ?? 0) > 1
  );
}

/**
 * Determines how the pending signals interrupt the system call of `thread`. Process-wide signals go to the
 * main thread, `leader`, unless the main thread blocks them.
 */
export function interruptionOf(thread: ThreadImage, leader: ThreadImage): Interruption {
  const threadSignals = distinctSignalsAt(thread.core, THREAD_SIGNALS);
  const process = processSignalsOf(leader);
  const pending = [...threadSignals, ...(thread === leader ? process.shared : process.delegated)];
  if (pending.length === 0) return 'none';
  const actions = (process.actions ??= messagesAt(leader.core, ACTIONS).slice(0, MAX_SIGNAL));
  // The first signal with a handler determines the result.
  const first = pending.find((signal) => hasHandler(actions, signal) && !isBlocked(thread, signal));
  if (first === undefined) return 'none';
  return ((numberIn(actionOf(actions, first), ACTION_FLAGS) ?? 0) & SA_RESTART) === 0 ? 'ends' : 'restarts';
}

interface ProcessSignals {
  readonly shared: readonly number[];
  /** The shared signals that the main thread blocks. */
  readonly delegated: readonly number[];
  /** Parsed when first needed. Bounded, because the lists of all processes are kept at once. */
  actions?: readonly Buffer[];
}

// A user chooses both the number of threads and the length of the shared queue, so the queue is parsed only once.
const signalsByLeader = new WeakMap<ThreadImage, ProcessSignals>();

function processSignalsOf(leader: ThreadImage): ProcessSignals {
  const known = signalsByLeader.get(leader);
  if (known !== undefined) return known;
  const shared = distinctSignalsAt(leader.core, SHARED_SIGNALS);
  const delegated = shared.filter((signal) => isBlocked(leader, signal));
  const signals = { shared, delegated };
  signalsByLeader.set(leader, signals);
  return signals;
}

// Returns the signals in the kernel's delivery order.
function distinctSignalsAt(core: Buffer, path: readonly number[]): number[] {
  return [...new Set(signalNumbersAt(core, path))].sort((a, b) => a - b);
}

function isBlocked({ core, blocked }: ThreadImage, signal: number): boolean {
  const before = maskIn(core, THREAD, 6) ?? maskIn(core, PROCESS, 5) ?? 0n; // blk_sigset
  return (((blocked | before) >> BigInt(signal - 1)) & 1n) !== 0n;
}

function maskIn(core: Buffer, part: number, field: number): bigint | undefined {
  const found = fieldsOf(bytesIn(core, part) ?? Buffer.alloc(0)).find(({ number }) => number === field);
  return typeof found?.value === 'bigint' ? found.value : undefined;
}
