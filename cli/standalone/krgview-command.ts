// The command line of krgview, the browser view of the cluster. The definition lives here so that shell
// completion does not import web/.
import type { Command } from 'commander';
import type { Terminal } from '../in-agent/command';
import { newCommand } from '../in-agent/command-line';

/** Declares the options of krgview. */
export function krgviewCommand(terminal: Terminal): Command {
  return newCommand('krgview', 'View the cluster in a browser, and migrate processes manually.', terminal)
    .option('--demo', 'run a three-node demo cluster on this machine until krgview exits')
    .option('-p, --port <port>', 'local port to listen on; 0 picks a free port', '0')
    .option('--no-browser', 'print the URL without opening a browser');
}
