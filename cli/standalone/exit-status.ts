// Converts the way a child process ended into a shell-style exit status.
import { constants } from 'node:os';

const SIGNAL_STATUS_BASE = 128;

/** Returns the exit code, or 128 plus the signal number if the process was killed by a signal. */
export function shellStatusOf(code: number | null, signal: NodeJS.Signals | null): number {
  return code ?? SIGNAL_STATUS_BASE + (signal === null ? 0 : constants.signals[signal]);
}
