// Sets up the commander library for krg's commands, so that a usage error produces a one-line message and
// exit status 2 instead of a stack trace.
import { Command, CommanderError } from 'commander';
import type { Terminal } from './command';

/** Creates a commander command that prints through `terminal` and never calls `process.exit`. */
export function newCommand(name: string, description: string, terminal: Terminal): Command {
  return new Command(name)
    .description(description)
    .option('--version', 'print the version and exit')
    .on('option:version', () => {
      terminal.print(`${terminal.standalone().version}\n`);
      throw new CommanderError(0, 'commander.version', '');
    })
    .helpOption('-h, --help', 'print this help and exit')
    .helpCommand(false)
    .showSuggestionAfterError(false)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => terminal.print(text),
      // Discard commander's error output. The error is also thrown, and `parseArguments` reports the
      // exception in one line.
      writeErr: () => undefined,
      getOutHelpWidth: () => terminal.columns ?? 80,
    });
}

let last: Command | undefined;

/**
 * Returns the command most recently passed to `parseArguments`. The shell completion generator
 * (cli/standalone/krgadm/completion.ts) uses this function to discover a command's options.
 */
export function lastCommand(): Command | undefined {
  return last;
}

/**
 * Parses the arguments into `command`.
 *
 * @returns undefined if the tool should continue, or the exit status if the tool is finished (0 after help or
 *   version output, 2 after a usage error)
 */
export function parseArguments(
  command: Command,
  argv: readonly string[],
  terminal: Terminal,
): number | undefined {
  last = command;
  try {
    command.parse([...argv], { from: 'user' });
    return undefined;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // commander reports --help and --version as errors with exit code 0.
    if (error.exitCode === 0) return 0;
    terminal.printError(`${describeError(error)}; see ${command.name()} --help`);
    return 2;
  }
}

/** A commander callback that collects the values of a repeatable option. */
export function collect(value: string, previous: readonly string[]): readonly string[] {
  return [...previous, value];
}

function describeError(error: CommanderError): string {
  if (error.code === 'commander.help') return 'missing subcommand';
  return error.message
    .replace(/^error: /, '')
    .replace(/\n/g, ' ')
    .replace(/\.$/, '');
}
