// Runs a command in its own Node.js process. The launcher krg-command (native/command) executes this script
// when the agent does not run the command for the user, and the other C commands do so for --help, --version
// and --json. The first argument is the name of the command, and the command's own arguments follow.
import type { Tool } from '../in-agent/command';
import { run } from './tool';

/** The module of each command. Only the requested module is loaded. */
const FILES: Readonly<Record<string, string>> = {
  krgadm: './krgadm/krgadm',
  krgcapset: '../in-agent/krgcapset',
  krgkill: '../in-agent/krgkill',
  krgpgrep: './processes/proc-view-commands',
  krgps: '../in-agent/krgps',
  krgpstree: './processes/proc-view-commands',
  krgrenice: '../in-agent/krgrenice',
  krgrun: './task/krgrun-command',
  krgtop: './processes/proc-view-commands',
  krgwait: '../in-agent/krgwait',
  migrate: '../in-agent/migrate',
};

const [name = ''] = process.argv.splice(2, 1);
run(name, (argv, terminal) => {
  // oxlint-disable-next-line typescript/no-require-imports
  const commands = require(FILES[name] ?? 'no such command') as Readonly<Record<string, Tool>>;
  return (commands[name] as Tool)(argv, terminal);
});
