// krgwait: waits for processes to exit, on any node and regardless of their parents, and exits with the
// status of the last process listed.
import type { AwaitExitReply__Output } from '../../proto';
import { formatRefusal, type Result } from '../../proto/errors';
import { newCommand, parseArguments } from './command-line';
import { parsePidList } from './arguments/pid-list';
import { reportRefusal, type Terminal } from './command';

const NO_SUCH_PROCESS = 127; // as returned by the shell's `wait`
const SIGNAL_STATUS_BASE = 128;

/**
 * Waits for all given processes. Returns the exit status of the last process listed, 127 if that process does
 * not exist, 1 if waiting failed, or 2 for invalid arguments.
 */
export async function krgwait(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = newCommand(
    'krgwait',
    'Wait for processes on any node to exit, and return the status of the last one.',
    terminal,
  )
    .argument('<pid...>', 'the processes')
    .option('-q, --quiet', 'do not warn when an exit status is unknown');
  const done = parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const pids = parsePidList(command.args);
  if (!pids.ok) return reportRefusal(pids.error, terminal);
  const quiet = command.opts<{ quiet?: boolean }>().quiet === true;
  return terminal.withAgent(async (agent) => {
    const exits = await Promise.all(pids.value.map((pid) => agent.awaitExit(pid)));
    const statuses = exits.map((exit, index) => statusOf(exit, pids.value[index] ?? 0, quiet, terminal));
    return statuses.at(-1) ?? 0;
  });
}

function statusOf(
  exit: Result<AwaitExitReply__Output>,
  pid: number,
  quiet: boolean,
  terminal: Terminal,
): number {
  if (!exit.ok) {
    terminal.printError(formatRefusal(exit.error));
    return exit.error.kind === 'not-found' ? NO_SUCH_PROCESS : 1;
  }
  if (!exit.value.statusKnown && !quiet)
    terminal.printError(`${pid} has exited; its exit status is available only to its parent`);
  return shellStatus(exit.value.status);
}

/** Converts a wait(2) status to the shell's convention: the exit code, or 128 plus the signal number. */
export function shellStatus(status: number): number {
  const signal = status & 0x7f;
  return signal === 0 ? (status >> 8) & 0xff : SIGNAL_STATUS_BASE + signal;
}
