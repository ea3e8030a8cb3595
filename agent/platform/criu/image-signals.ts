// The signals that wait in CRIU's images of a thread (core.proto, siginfo.proto, sa.proto), and what they do to
// the call it waits in.
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { bytesIn, entriesOf, fieldsOf, messagesAt, numberIn, readImage } from './image-format';

const PROCESS = 3; // core_entry.tc
const THREAD = 5; // core_entry.thread_core
const SHARED_SIGNALS = [PROCESS, 10, 1, 1]; // signals_s.signals.siginfo
const THREAD_SIGNALS = [THREAD, 9, 1, 1]; // signals_p.signals.siginfo
const ACTIONS = [PROCESS, 15]; // of all signals but the two that nobody handles
const UNCATCHABLE_SIGNALS = [9, 19];
const ACTION_HANDLER = 1;
const ACTION_FLAGS = 2;
const SA_RESTART = 0x10000000;
const TASK_STATE = 1; // core_entry.tc.task_state
const STOPPED = 3; // COMPEL_TASK_STOPPED
const { SIGCONT } = constants.signals;

/** What becomes of a call that waits, when a handler has returned: SA_RESTART begins some of them anew. */
export type Interruption = 'none' | 'restarts' | 'ends';

/** A thread in the images. */
export interface ThreadImage {
  /** The entry of its core image. */
  readonly core: Buffer;
  /** The signals it blocked when it was frozen: in some calls others than before and after. */
  readonly blocked: bigint;
}

/** The entry of a core image; `tid` as CRIU saw it. Empty when there is none. */
export function coreOf(directory: string, tid: number): Buffer {
  const file = join(directory, `core-${tid}.img`);
  return (existsSync(file) ? entriesOf(readImage(file))[0]?.message : undefined) ?? Buffer.alloc(0);
}

/** Whether a signal had stopped the process whose core this is: CRIU stops what it makes of it. */
export function isStopped(core: Buffer): boolean {
  return numberIn(bytesIn(core, PROCESS) ?? Buffer.alloc(0), TASK_STATE) === STOPPED;
}

/**
 * Numbers of the signals that wait for a process as a whole or for its first thread, whose core this is, a
 * number once an instance: real-time signals queue. What came after the dump is not among them, nor a SIGCONT
 * that came during it, which the stop wipes out.
 */
export function pendingSignals(core: Buffer): number[] {
  const all = [...signalNumbersAt(core, THREAD_SIGNALS), ...signalNumbersAt(core, SHARED_SIGNALS)];
  return isStopped(core) ? all.filter((signal) => signal !== SIGCONT) : all;
}

// A siginfo begins with the number.
function signalNumbersAt(core: Buffer, path: readonly number[]): number[] {
  return messagesAt(core, path).map((siginfo) => siginfo.readInt32LE(0));
}

/**
 * What the signals that wait do to a thread's call. Those for the whole process go to its first thread,
 * `leader`, unless that blocks them.
 */
export function interruptionOf(thread: ThreadImage, leader: ThreadImage): Interruption {
  const threadSignals = signalNumbersAt(thread.core, THREAD_SIGNALS);
  const shared = signalNumbersAt(leader.core, SHARED_SIGNALS);
  if (threadSignals.length + shared.length === 0) return 'none';
  const actions = messagesAt(leader.core, ACTIONS);
  const actionOf = (signal: number): Buffer =>
    actions[signal - 1 - UNCATCHABLE_SIGNALS.filter((other) => other < signal).length] ?? Buffer.alloc(0);
  const deliverableShared = shared.filter((signal) => thread === leader || isBlocked(leader, signal));
  // in the kernel's order: the first one decides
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
