// Runs a krg command in its own Node.js process. Connects the command to the standard streams, sets the exit
// status, and reports any exception as a one-line message instead of a stack trace.
import { disableInspectorSignal } from '../../proto/inspector-signal';
import { formatError, type Terminal, type Tool } from '../in-agent/command';
import { withAgent } from './connection';
import { STANDALONE_FEATURES, readUsers } from './standalone-features';
import { permitsStatusLine } from '../in-agent/progress';
import { StatusLine } from './status-line';

/** Runs `tool` as the main program of this process. */
export function run(name: string, tool: Tool): void {
  disableInspectorSignal(process);
  // Ignore write errors on stderr, because there is nowhere else to report them.
  process.stderr.on('error', () => undefined);
  const terminal = processTerminal(name);
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // If the command has a SIGHUP handler, treat the error as a terminal hangup, so that the command can roll
    // back its work in progress.
    if (process.emit('SIGHUP', 'SIGHUP')) return;
    // A closed pipe, as in `krgps | head -1`, is not a failure of the command.
    if (error.code === 'EPIPE') process.exit(0);
    terminal.printError(`cannot write to stdout: ${error.message}`);
    process.exit(1);
  });
  const crash = (error: unknown): void => {
    terminal.printError(
      `internal error in ${name}: ${error instanceof Error ? error.message : String(error)}`,
    );
    process.exit(1);
  };
  process.on('uncaughtException', crash);
  tool(process.argv.slice(2), terminal).then((status) => {
    process.exitCode = status;
  }, crash);
}

function processTerminal(name: string): Terminal {
  const { stdout, stderr } = process;
  const statusLine = permitsStatusLine(process.argv) ? StatusLine.open() : undefined;
  const write = (stream: NodeJS.WriteStream, text: string): void => {
    statusLine?.show('');
    stream.write(text);
  };
  return {
    print: (text) => write(stdout, text),
    printError: (message) => write(stderr, formatError(name, message)),
    warn: (text) => write(stderr, text),
    showStatus: statusLine?.show,
    columns: stdout.isTTY ? stdout.columns : undefined,
    rows: stdout.isTTY ? stdout.rows : undefined,
    ...PROCESS_CONTEXT,
  };
}

/** The members of `Terminal` that are the same for every command running in its own process. */
export const PROCESS_CONTEXT = {
  pid: process.pid,
  parentPid: process.ppid,
  readUsers,
  withAgent,
  standalone: () => STANDALONE_FEATURES,
} satisfies Partial<Terminal>;
