// Collects the commander definitions of all commands except krglab, which lab/commands.ts defines. Shell
// completion is generated from these definitions, and test/integration/commands.test.ts checks the list
// against package.json.
import type { Command } from 'commander';
import { COMMANDS } from '../in-agent/agent-commands';
import type { Terminal, Tool } from '../in-agent/command';
import { lastCommand, parseArguments } from '../in-agent/command-line';
import { krgdCommand } from '../in-agent/krgd-command';
import { krgadm } from './krgadm/krgadm';
import { mosctl } from './krgadm/node';
import { krgviewCommand } from './krgview-command';
import { mosmon } from './mosmon/mosmon';
import { checkpoint } from './processes/checkpoint';
import { krgpkill } from './processes/krgpkill';
import { krgpgrep, krgpstree, krgtop } from './processes/proc-view-commands';
import { restart } from './processes/restart';
import { CLASSIC_NAMES } from './shell/classic-names';
import { krgsh } from './shell/krgsh';
import { krgrun } from './task/krgrun-command';
import { PROCESS_CONTEXT } from './tool';

const SILENT_TERMINAL: Terminal = {
  print: () => undefined,
  printError: () => undefined,
  warn: () => undefined,
  columns: undefined,
  rows: undefined,
  ...PROCESS_CONTEXT,
};

const parsing =
  (define: (terminal: Terminal) => Command): Tool =>
  (argv, terminal) =>
    Promise.resolve(parseArguments(define(terminal), argv, terminal) ?? 0);

const TOOLS: Readonly<Record<string, Tool>> = {
  ...Object.fromEntries(COMMANDS),
  ...CLASSIC_NAMES,
  checkpoint,
  krgadm, // replaces the agent's version, which has only some of the subcommands
  krgd: parsing(krgdCommand),
  krgpgrep,
  krgpkill,
  krgpstree,
  krgrun,
  krgsh,
  krgtop,
  krgview: parsing(krgviewCommand),
  mosctl,
  mosmon,
  restart,
};

/**
 * Returns the definitions. Each command builds its definition when it runs, so each is run with `--help`.
 *
 * @throws if a command has no commander definition
 */
export async function commandDefinitions(): Promise<Command[]> {
  const definitions: Command[] = [];
  for (const [name, tool] of Object.entries(TOOLS)) {
    await tool(['--help'], SILENT_TERMINAL);
    const command = lastCommand();
    if (command?.name() !== name) throw new Error(`${name} has no commander definition`);
    definitions.push(command);
  }
  return definitions;
}
