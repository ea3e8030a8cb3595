// Runs a command as a process of its own: streams, exit status, and no stack trace whatever happens.
import { formatError, type Terminal, type Tool } from '../in-agent/command';
import { withAgent } from './connection';
import { STANDALONE_FEATURES, readUsers } from './standalone-features';

/** Runs a command as this whole process. */
export function run(name: string, tool: Tool): void {
  // Nobody reads what we have to say: there is no better place to say so.
  process.stderr.on('error', () => undefined);
  const terminal = processTerminal(name);
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // What has begun something takes it back first, as when its terminal is closed.
    if (process.emit('SIGHUP', 'SIGHUP')) return;
    // `krgps | head -1` is no failure of krgps.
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
  return {
    print: (text) => void stdout.write(text),
    printError: (message) => void stderr.write(formatError(name, message)),
    warn: (text) => void stderr.write(text),
    columns: stdout.isTTY ? stdout.columns : undefined,
    rows: stdout.isTTY ? stdout.rows : undefined,
    ...PROCESS_CONTEXT,
  };
}

/** What is the same for all commands that have a process of their own. */
export const PROCESS_CONTEXT = {
  pid: process.pid,
  parentPid: process.ppid,
  readUsers,
  withAgent,
  standalone: () => STANDALONE_FEATURES,
} satisfies Partial<Terminal>;
