// What krg-command (native/command) becomes when the agent does not run a command: the same in a process of its own.
// Called with the name of the command before its arguments.
import type { Tool } from '../in-agent/command';
import { run } from './tool';

/** Where each is; only one is loaded. */
const FILES: Readonly<Record<string, string>> = {
  krgadm: './krgadm/krgadm',
  krgcapset: '../in-agent/krgcapset',
  krgkill: '../in-agent/krgkill',
  krgps: '../in-agent/krgps',
  krgrenice: '../in-agent/krgrenice',
  krgwait: '../in-agent/krgwait',
  migrate: '../in-agent/migrate',
};

const [name = ''] = process.argv.splice(2, 1);
run(name, (argv, terminal) => {
  // oxlint-disable-next-line typescript/no-require-imports
  const commands = require(FILES[name] ?? 'no such command') as Readonly<Record<string, Tool>>;
  return (commands[name] as Tool)(argv, terminal);
});
