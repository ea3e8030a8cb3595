// Timers in CRIU's images: descriptors (fdinfo.proto, timerfd.proto) and those that send signals (timer.proto).
import { constants } from 'node:os';
import { changeEntries, changeField, changeImage, messagesAt, numberIn, withFields } from './image-format';

const FILES = 'files.img';
const TIMER = 12; // of file_entry
const FLAGS = 6; // of timerfd_entry: those given to timerfd_settime
const TFD_TIMER_ABSTIME = 1;

const PROCESS = 3; // core_entry.tc
const TIMERS = 7; // of task_core_entry
const ALARM = 1; // of task_timers_entry: ITIMER_REAL
const ALARM_REMAINING = [3, 4]; // seconds and microseconds
const POSIX = 4;
const POSIX_SIGNAL = 3;
const POSIX_REMAINING = [9, 10]; // seconds and nanoseconds

/**
 * Makes the absolute timers of a dump relative: they are due after the same time. CRIU restores an absolute one up to
 * a second too early: as what is left of its time after the full second.
 */
export function makeTimersRelative(directory: string): void {
  changeImage(directory, FILES, withRelativeTimers);
}

/**
 * The same on the bytes of the image. One that is to be cancelled when the date is set has to stay absolute.
 */
export function withRelativeTimers(image: Buffer): Buffer {
  return changeEntries(image, (file) =>
    changeField(file, TIMER, (timer) =>
      numberIn(timer, FLAGS) === TFD_TIMER_ABSTIME ? withFields(timer, new Map([[FLAGS, 0]])) : timer,
    ),
  );
}

/** Whether a process has timers that may send their signal to one thread. */
export function hasPosixTimers(core: Buffer): boolean {
  return messagesAt(core, [PROCESS, TIMERS, POSIX]).length > 0;
}

/**
 * Has timers of a process go off at once that did so while CRIU was at it: after it had looked at the signals that
 * wait, and before it looked at the timers. The program would never hear of them. `late`: the signals that wait now
 * and are not in the images, signal 1 lowest. `tid` as CRIU saw it.
 */
export function rearmTimers(directory: string, tid: number, lateSignals: bigint): void {
  changeImage(directory, `core-${tid}.img`, (image) => withDueTimers(image, lateSignals));
}

/** The same on the bytes of the image. Of several timers with one signal a single one goes off. */
export function withDueTimers(image: Buffer, lateSignals: bigint): Buffer {
  let unmatched = lateSignals;
  const makeDue = (timer: Buffer, signal: number, parts: readonly number[]): Buffer => {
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
      ALARM, // which every process has, used or not
      (timer) => makeDue(timer, constants.signals.SIGALRM, ALARM_REMAINING),
    );
  return changeEntries(image, (entry) =>
    changeField(entry, PROCESS, (process) => changeField(process, TIMERS, withDue)),
  );
}
