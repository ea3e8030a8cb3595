// Runs a command in its own Node.js process. The launcher krg-command (native/commands/command) executes this script
// when the agent does not run the command for the user, and the other C commands do so for --help, --version
// and --json. The first argument is the name of the command, and the command's own arguments follow.
import type { Tool } from '../in-agent/command';
import { run } from './tool';

/* oxlint-disable typescript/no-require-imports */
/** The module of each command. Only the requested module is loaded. The bundler needs literal paths. */
const MODULES: Readonly<Record<string, () => unknown>> = {
  krgadm: (): unknown => require('./krgadm/krgadm'),
  krgcapset: (): unknown => require('../in-agent/krgcapset'),
  krgkill: (): unknown => require('../in-agent/krgkill'),
  krgpgrep: (): unknown => require('./processes/proc-view-commands'),
  krgps: (): unknown => require('../in-agent/krgps'),
  krgpstree: (): unknown => require('./processes/proc-view-commands'),
  krgrenice: (): unknown => require('../in-agent/krgrenice'),
  krgrun: (): unknown => require('./task/krgrun-command'),
  krgtop: (): unknown => require('./processes/proc-view-commands'),
  krgwait: (): unknown => require('../in-agent/krgwait'),
  migrate: (): unknown => require('../in-agent/migrate'),
};

const [name = ''] = process.argv.splice(2, 1);
run(name, (argv, terminal) => {
  const commands = MODULES[name]?.() as Readonly<Record<string, Tool>>;
  return (commands[name] as Tool)(argv, terminal);
});
