// The command line of krgd, the agent. The definition lives here so that shell completion does not import
// agent/.
import type { Command } from 'commander';
import { newCommand, type CommandOutput } from './command-line';

/** Declares the options of krgd. */
export function krgdCommand(output: CommandOutput): Command {
  return newCommand('krgd', "Run krg's agent, the daemon on every node, in the foreground.", output)
    .option(
      '--config <file>',
      'configuration file (default: /etc/krg/krg.toml; with --user, ~/.krg/krg.toml)',
    )
    .option('--check', 'validate the configuration file and exit')
    .option('--user', 'run a rootless agent, which migrates only the tasks of this user');
}
