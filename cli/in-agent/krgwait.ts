// krgwait: waits until processes have ended, wherever they run and whoever's children they are, and ends with
// the status of the last.
import type { AwaitExitReply__Output } from '../../proto';
import { formatRefusal, type Result } from '../../proto/errors';
import { newCommand, parseArguments } from './command-line';
import { parsePidList } from './arguments/pid-list';
import { reportRefusal, type Terminal } from './command';

const NO_SUCH_PROCESS = 127; // as `wait` of a shell
const SIGNAL_STATUS_BASE = 128;

/**
 * Waits for all. Exit status: that of the last; 127 if there is no such process, 1 if it cannot be waited
 * for, 2 for bad arguments.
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

/** A status as wait(2) has it in the words of a shell: the exit status, or 128 and the signal. */
export function shellStatus(status: number): number {
  const signal = status & 0x7f;
  return signal === 0 ? (status >> 8) & 0xff : SIGNAL_STATUS_BASE + signal;
}
