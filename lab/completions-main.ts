// Prints the bash completion script of krglab, in the format of cli/standalone/completions-main.ts.
// `krgadm install` runs this file as a separate program, because cli/ may not import lab/.
import { completionScript } from '../cli/format/completion-script';
import { buildProgram } from './commands';

const krglab = completionScript(
  buildProgram(() => undefined),
  {
    placeholders: { node: '@node', command: '@command', mode: 'auto copy postcopy precopy' },
    listNodes: 'krglab status --json',
    defaultSubcommandOf: () => undefined,
  },
);
process.stdout.write(JSON.stringify({ krglab }));
