// Bash completion, made of the commands' own option tables. Pure, but that it has a command say what it
// takes.
import type { Command, Option } from 'commander';
import { lastCommand } from '../../in-agent/command-line';
import type { Terminal, Tool } from '../../in-agent/command';
import { PROCESS_CONTEXT } from '../tool';

const SILENT_TERMINAL: Terminal = {
  print: () => undefined,
  printError: () => undefined,
  warn: () => undefined,
  columns: undefined,
  rows: undefined,
  ...PROCESS_CONTEXT,
};

/** Has a tool build its command, as for its help. Rejects for one that builds none. */
export async function describeTool(name: string, tool: Tool): Promise<Command> {
  await tool(['--help'], SILENT_TERMINAL);
  const command = lastCommand();
  if (command?.name() !== name) throw new Error(`${name} has no table of options`);
  return command;
}

/**
 * A script for bash that completes `command` and its verbs: words, options, and the words that an argument
 * may be.
 */
export function completionScript(command: Command): string {
  const name = command.name();
  const cases = command.commands.map(
    (verb) =>
      `    ${verb.name()}) words=${quoted(completionsOf(verb))}; valued=${quoted(optionsWithValues(verb))} ;;`,
  );
  return [
    `# bash completion of ${name}, made from its own options by krgadm install.`,
    `_krg_${name}() {`,
    '  local words valued word verb i',
    `  words=${quoted(completionsOf(command))} valued=${quoted(optionsWithValues(command))}`,
    '  for ((i = 1; i < COMP_CWORD; i++)); do [[ ${COMP_WORDS[i]} == -* ]] || { verb=${COMP_WORDS[i]}; break; }; done',
    ...(cases.length > 0 ? ['  case ${verb-} in', ...cases, '  esac'] : []),
    '  COMPREPLY=()',
    '  [[ " $valued " != *" ${COMP_WORDS[COMP_CWORD - 1]} "* ]] || return 0 # what an option wants we do not know',
    '  for word in $words; do [[ $word != "${COMP_WORDS[COMP_CWORD]}"* ]] || COMPREPLY+=("$word"); done',
    '}',
    `complete -o default -F _krg_${name} ${name}`,
    '',
  ].join('\n');
}

function completionsOf(command: Command): string[] {
  const choices = command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []);
  return [
    ...command.commands.map((verb) => verb.name()),
    ...choices,
    ...command.options.flatMap(namesOf),
    ...(command.parent === null ? ['--version'] : []),
    '--help',
  ].filter(isFirstOccurrence);
}

function optionsWithValues(command: Command): string[] {
  return command.options.filter(({ required, optional }) => required || optional).flatMap(namesOf);
}

function namesOf({ short, long }: Option): string[] {
  return [long, short].filter((name): name is string => typeof name === 'string');
}

function isFirstOccurrence(word: string, index: number, words: readonly string[]): boolean {
  return words.indexOf(word) === index;
}

function quoted(words: readonly string[]): string {
  return `'${words.join(' ')}'`;
}
