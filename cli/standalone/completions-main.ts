// Prints the bash completion scripts of the commands in command-definitions.ts as one JSON object, keyed by
// command name. `krgadm install` runs this file as a separate program, because this file imports krgadm, and
// an import in the other direction would form a cycle.
import { AUTOMATIC_MODES } from '../../proto/automatic-modes';
import { namesIn, SUPPORTED } from '../../proto/capabilities';
import { completionScript, type Vocabulary } from '../format/completion-script';
import { PROCESS_COLUMNS } from '../format/process-columns';
import { listSignals } from '../in-agent/arguments/signal-names';
import { defaultSubcommandOf } from '../in-agent/command-line';
import { commandDefinitions } from './command-definitions';

const VOCABULARY: Vocabulary = {
  placeholders: {
    node: '@node',
    nodes: '@node',
    target: '@node home balance',
    pid: '@pid',
    pids: '@pid',
    'pid|user': '@pid @user',
    'package|file': '@file',
    user: '@user',
    users: '@user',
    group: '@group',
    directory: '@directory',
    command: '@command',
    signal: listSignals().trim().replaceAll('\n', ' '),
    columns: PROCESS_COLUMNS.map(({ key }) => key).join(' '),
    caps: namesIn(SUPPORTED).join(' '),
    mode: [...AUTOMATIC_MODES, 'default'].join(' '),
  },
  listNodes: 'krgadm nodes --json',
  defaultSubcommandOf,
};

void commandDefinitions().then((commands) => {
  const scripts = commands.map((command) => [command.name(), completionScript(command, VOCABULARY)]);
  process.stdout.write(JSON.stringify(Object.fromEntries(scripts)));
});
