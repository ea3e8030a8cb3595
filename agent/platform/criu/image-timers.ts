// Works around CRIU's handling of timers by editing the images. Covers timerfds (fdinfo.proto, timerfd.proto)
// and timers that send signals (timer.proto).
import { constants } from 'node:os';
import { changeEntries, changeField, changeImage, messagesAt, numberIn, withFields } from './image-format';
import { isSignalNumber } from './image-signals';

const FILES = 'files.img';
const TIMER = 12; // field of file_entry
const FLAGS = 6; // field of timerfd_entry: the flags of timerfd_settime
const TFD_TIMER_ABSTIME = 1;
const TICKS = 5; // the unread expirations
const [VALUE_S, VALUE_NS, INTERVAL_S, INTERVAL_NS] = [7, 8, 9, 10];

const PROCESS = 3; // core_entry.tc
const TIMERS = 7; // field of task_core_entry
const ALARM = 1; // field of task_timers_entry: ITIMER_REAL
const ALARM_REMAINING = [3, 4]; // seconds and microseconds
const POSIX = 4;
const POSIX_SIGNAL = 3;
const POSIX_REMAINING = [9, 10]; // seconds and nanoseconds

/**
 * Converts the absolute timerfds of a dump to relative timers with the same remaining time. CRIU restores an
 * absolute timer up to one second early, because it adds the remaining time to the current time rounded down
 * to a full second. Also keeps the periodic timerfds running.
 */
export function makeTimersRelative(directory: string): void {
  changeImage(directory, FILES, withRelativeTimers);
}

// A periodic timer with an unread expiration has no remaining time until the program reads the timer. CRIU would
// restore such a timer as disarmed.
function withNextPeriod(timer: Buffer): Buffer {
  const valueOf = (field: number): number => numberIn(timer, field) ?? 0;
  if (valueOf(TICKS) === 0 || valueOf(VALUE_S) !== 0 || valueOf(VALUE_NS) !== 0) return timer;
  return withFields(
    timer,
    new Map([
      [VALUE_S, valueOf(INTERVAL_S)],
      [VALUE_NS, valueOf(INTERVAL_NS)],
    ]),
  );
}

/**
 * Returns files.img with TFD_TIMER_ABSTIME cleared, and with expired periodic timers armed. A timer that also has
 * TFD_TIMER_CANCEL_ON_SET must stay absolute.
 */
export function withRelativeTimers(image: Buffer): Buffer {
  return changeEntries(image, (file) =>
    changeField(file, TIMER, (timer) =>
      withNextPeriod(
        numberIn(timer, FLAGS) === TFD_TIMER_ABSTIME ? withFields(timer, new Map([[FLAGS, 0]])) : timer,
      ),
    ),
  );
}

/** Whether a process has POSIX timers, which can direct their signal at a single thread. */
export function hasPosixTimers(core: Buffer): boolean {
  return messagesAt(core, [PROCESS, TIMERS, POSIX]).length > 0;
}

/**
 * Rearms the timers that expired during the dump, so that they fire immediately after the restore. CRIU reads
 * the pending signals before the timers, and an expiry between those two steps would otherwise be lost.
 *
 * `lateSignals` is the mask of signals that are pending now but absent from the images, with signal 1 as bit
 * 0. `tid` is the thread ID in CRIU's PID namespace.
 */
export function rearmTimers(directory: string, tid: number, lateSignals: bigint): void {
  changeImage(directory, `core-${tid}.img`, (image) => withDueTimers(image, lateSignals));
}

/**
 * Returns a core image in which the expired timers for `lateSignals` are due immediately. If several timers
 * use the same signal, only one is rearmed.
 */
export function withDueTimers(image: Buffer, lateSignals: bigint): Buffer {
  let unmatched = lateSignals;
  const makeDue = (timer: Buffer, signal: number, parts: readonly number[]): Buffer => {
    if (!isSignalNumber(signal)) return timer; // the kernel accepts any number with SIGEV_NONE
    const bit = 1n << BigInt(signal - 1);
    if ((unmatched & bit) === 0n || parts.some((part) => numberIn(timer, part) !== 0)) return timer;
    unmatched &= ~bit;
    return withFields(timer, new Map([[parts.at(-1) ?? 0, 1]]));
  };
  const withDue = (timers: Buffer): Buffer =>
    changeField(
      changeField(timers, POSIX, (timer) =>
        makeDue(timer, numberIn(timer, POSIX_SIGNAL) ?? 1, POSIX_REMAINING),
      ),
      ALARM, // handled last: even an unused ITIMER_REAL would claim a POSIX timer's SIGALRM
      (timer) => makeDue(timer, constants.signals.SIGALRM, ALARM_REMAINING),
    );
  return changeEntries(image, (entry) =>
    changeField(entry, PROCESS, (process) => changeField(process, TIMERS, withDue)),
  );
}
