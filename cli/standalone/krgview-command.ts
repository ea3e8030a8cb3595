// The command line of krgview. The definition lives here so that shell completion does not import web/.
import type { Command } from 'commander';
import type { Terminal } from '../in-agent/command';
import { newCommand } from '../in-agent/command-line';

/** Declares the options of krgview. */
export function krgviewCommand(terminal: Terminal): Command {
  return newCommand('krgview', 'See the cluster in a browser, and move programs by hand.', terminal)
    .option('--demo', 'start three nodes on this machine with busy programs first; they end with krgview')
    .option('-p, --port <port>', 'port of this machine; 0: any that is free', '0')
    .option('--no-browser', 'print the address and open nothing');
}
