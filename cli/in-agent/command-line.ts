// Sets up the commander library for krg's commands, so that a usage error produces a one-line message and
// exit status 2 instead of a stack trace.
import { Command, CommanderError } from 'commander';
import { fullName, namesOf, optionsOf } from '../format/completion-script';
import type { StandaloneFeatures, Terminal } from './command';
import { describeFormerOption } from '../../proto/former-options';

/** The part of a `Terminal` that prints the help, the version and usage errors. */
export interface CommandOutput extends Pick<Terminal, 'print' | 'printError' | 'columns'> {
  standalone(): Pick<StandaloneFeatures, 'version'>;
}

/**
 * Creates a commander command that prints through `terminal` and never calls `process.exit`. `versionFlags`
 * adds the short option that a command inherits from its model, such as `-V, --version` from kill(1).
 */
export function newCommand(
  name: string,
  description: string,
  terminal: CommandOutput,
  versionFlags = '--version',
): Command {
  return new Command(name)
    .description(description)
    .option(versionFlags, 'print the version and exit')
    .on('option:version', () => {
      terminal.print(`${name} ${terminal.standalone().version}\n`);
      throw new CommanderError(0, 'commander.version', '');
    })
    .helpOption('-h, --help', 'print this help and exit')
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
 * (cli/standalone/command-definitions.ts) uses this function to discover a command's options.
 */
export function lastCommand(): Command | undefined {
  return last;
}

const defaultSubcommands = new WeakSet<Command>();

/** Marks `subcommand` as the one that runs when the command line names none of its parent's subcommands. */
export function asDefault(subcommand: Command): Command {
  defaultSubcommands.add(subcommand);
  subcommand.parent?.addHelpText('after', () => {
    const options = subcommand.options.map(({ flags }) => `  ${flags}`).join('\n');
    return options === ''
      ? ''
      : `\nWithout a command, these options of ${subcommand.name()} apply:\n${options}`;
  });
  return subcommand.description(`${subcommand.description()} (default)`);
}

/** Returns the subcommand of `command` that `asDefault` has marked. */
export function defaultSubcommandOf(command: Command): Command | undefined {
  return command.commands.find((subcommand) => defaultSubcommands.has(subcommand));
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
  terminal: CommandOutput,
): number | undefined {
  last = command;
  const { selected, args } = selectSubcommand(command, argv);
  selected.helpCommand(false); // commander would add a subcommand named help
  try {
    command.parse([...fullName(selected).split(' ').slice(1), ...args], { from: 'user' });
    return undefined;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // commander reports --help and --version as errors with exit code 0.
    if (error.exitCode === 0) return 0;
    const message =
      describeFormerOption(command.name(), error.message) ?? describeError(error, selected, args);
    terminal.printError(`${message}; see ${fullName(selected)} --help`);
    return 2;
  }
}

/**
 * Prints the help or the version, if `argv` requests one. This function serves the commands that have their
 * own parser, because commander cannot express their syntax, such as `krgkill -9`. Options after `--`, and
 * options of a command to run, are not requests.
 *
 * @returns undefined if the tool should continue, and otherwise the exit status 0
 */
export function answerHelp(
  command: Command,
  argv: readonly string[],
  terminal: CommandOutput,
): number | undefined {
  const flags = optionsOf(command)
    .filter(({ long }) => long === '--help' || long === '--version')
    .flatMap(namesOf);
  const runsCommand = command.registeredArguments.some((argument) => argument.name() === 'command');
  const commandIndex = runsCommand ? firstOperandIndex(command, argv) : -1;
  const request = argv.find((arg, index) => flags.includes(arg) || arg === '--' || index === commandIndex);
  return request !== undefined && flags.includes(request)
    ? parseArguments(command, [request], terminal)
    : undefined;
}

// Finds the innermost subcommand that `argv` selects, and the arguments that remain for that subcommand. As
// in Kerrighed, a subcommand's options may precede its name: `krgadm nodes -n 2 del`.
function selectSubcommand(
  command: Command,
  argv: readonly string[],
): { selected: Command; args: readonly string[] } {
  for (const subcommand of command.commands) {
    const index = firstOperandIndex(subcommand, argv);
    if (argv[index] === subcommand.name())
      return selectSubcommand(subcommand, [...argv.slice(0, index), ...argv.slice(index + 1)]);
  }
  const [first = '-'] = argv;
  const usesDefault = first.startsWith('-') && first !== '-h' && first !== '--help';
  return { selected: (usesDefault ? defaultSubcommandOf(command) : undefined) ?? command, args: argv };
}

// Returns the index of the first argument that is neither an option of `command` nor an option's value.
function firstOperandIndex(command: Command, argv: readonly string[]): number {
  const needsValue = (arg: string | undefined): boolean =>
    arg !== undefined &&
    command.options.some(({ required, short, long }) => required && (arg === short || arg === long));
  return argv.findIndex((arg, index) => !arg.startsWith('-') && !needsValue(argv[index - 1]));
}

/** A commander callback that collects the values of a repeatable option. */
export function collect(value: string, previous: readonly string[]): readonly string[] {
  return [...previous, value];
}

function describeError(error: CommanderError, command: Command, [word = '']: readonly string[]): string {
  if (error.code === 'commander.help') return `missing subcommand; use one of ${subcommandNames(command)}`;
  const message = error.message
    .replace(/^error: /, '')
    .replace(/\n/g, ' ')
    .replace(/\.$/, '');
  if (error.code !== 'commander.unknownCommand' || command.parent === null) return message;
  // The word may belong to another command, as in `krgadm node expel` for `krgadm nodes expel`.
  const namesakes = command.parent.commands
    .flatMap(({ commands }) => commands)
    .filter((subcommand) => subcommand.name() === word);
  return namesakes.length > 0
    ? `${message}; you may mean ${namesakes.map(fullName).join(' or ')}`
    : `${message}; use one of ${subcommandNames(command)}`;
}

function subcommandNames({ commands }: Command): string {
  return commands.map((subcommand) => subcommand.name()).join(', ');
}
