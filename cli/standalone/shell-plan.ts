// Builds shell code for commands such as krgsh and restart, which must replace themselves with another
// program. `process.execve` would pass on the signal dispositions and descriptor flags that Node.js has changed, so a wrapper script in bin/ runs the Node.js tool and evaluates
// the tool's output in /bin/sh. The chosen program thereby keeps the wrapper's PID, parent, streams and
// terminal.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Terminal } from '../in-agent/command';

/** Quotes any string as a single shell word. */
export function quote(arg: string): string {
  return /^[\w@%+=:,./-]+$/.test(arg) ? arg : `'${arg.replace(/'/g, `'\\''`)}'`;
}

// The directories that may hold krg's commands: the C programs and bin/ in the source tree, and bin/ under
// the prefix of `npm install -g`. npm links every command under the prefix, but omits symbolic links from the
// package itself.
const COMMAND_FOLDERS = ['../../../native/build/bin', '../../../bin', '../../../../../../bin'].map((folder) =>
  join(__dirname, folder),
);

/** Returns the path of another krg command in the same installation. */
export function krgCommand(name: string): string {
  const paths = COMMAND_FOLDERS.map((folder) => join(folder, name));
  return paths.find((path) => existsSync(path)) ?? paths[0] ?? name;
}

/** Returns shell code that replaces the shell with the given command. */
export function execCommand(args: readonly string[]): string {
  return `exec ${args.map(quote).join(' ')}`;
}

/** Returns a terminal for ordinary output, which wraps each text in shell code that prints the text. */
export function quoting(terminal: Terminal): Terminal {
  return { ...terminal, print: (text) => terminal.print(`printf %s ${quote(text)}\n`) };
}
