// Identifies a lab's processes by PID and start time, so that a reused PID is never mistaken for the original
// process.
import { readFileSync } from 'node:fs';
import { isMissing } from './files';
import { waitFor } from './waiting';

/** The kernel tears down large processes slowly. */
const END_TIMEOUT_MS = 15_000;

/**
 * Identifies a process even if its PID is later reused. `startTicks` is the start time in clock ticks since
 * boot, from /proc/PID/stat.
 */
export interface ProcessIdentity {
  readonly pid: number;
  readonly startTicks: number;
}

/** Returns the identity of a running process, or undefined if the PID does not exist or is a zombie. */
export function identify(pid: number): ProcessIdentity | undefined {
  const stat = readStat(pid);
  if (stat === undefined) return undefined;
  // The command name can contain anything, including parentheses. The state and the start time (fields 3 and
  // 22) are therefore located from the last closing parenthesis.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return fields[0] === 'Z' || fields[0] === 'X' ? undefined : { pid, startTicks: Number(fields[19]) };
}

export function isRunning(process: ProcessIdentity): boolean {
  return identify(process.pid)?.startTicks === process.startTicks;
}

/** Sends SIGKILL if the identified process is still running. */
export function killProcess(identity: ProcessIdentity): void {
  if (!isRunning(identity)) return;
  try {
    process.kill(identity.pid, 'SIGKILL');
  } catch (error) {
    // ESRCH means that the process exited between the check and the signal.
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/**
 * Waits until none of the processes is running, and returns false on timeout. The init of a PID namespace
 * finishes exiting only after all other processes in the namespace, so waiting for a node's init covers the
 * whole node.
 */
export async function haveEnded(identities: readonly ProcessIdentity[]): Promise<boolean> {
  return (await waitFor(() => !identities.some(isRunning), { timeoutMs: END_TIMEOUT_MS })) === true;
}

function readStat(pid: number): string | undefined {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8');
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}
