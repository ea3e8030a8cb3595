// How a child ended, in the numbers of a shell.
import { constants } from 'node:os';

const SIGNAL_STATUS_BASE = 128;

/** The exit status, or 128 and the number of the signal. */
export function shellStatusOf(code: number | null, signal: NodeJS.Signals | null): number {
  return code ?? SIGNAL_STATUS_BASE + (signal === null ? 0 : constants.signals[signal]);
}
