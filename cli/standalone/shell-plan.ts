// Text for /bin/sh that the shell calling a tool runs in its place: so a chosen command has the very process
// of the tool, with its parent, streams and terminal, which a Node.js program cannot hand on.
import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** One word for a shell, whatever is in it. */
export function quote(arg: string): string {
  return /^[\w@%+=:,./-]+$/.test(arg) ? arg : `'${arg.replace(/'/g, `'\\''`)}'`;
}

// In the tree; and below the prefix of npm install -g, which links every command there but has no links in
// bin/.
const COMMAND_FOLDERS = ['../../../bin', '../../../../../../bin'].map((folder) => join(__dirname, folder));

/** The path of another command of krg, beside this one's. */
export function krgCommand(name: string): string {
  const paths = COMMAND_FOLDERS.map((folder) => join(folder, name));
  return paths.find((path) => existsSync(path)) ?? paths[0] ?? name;
}

/** Has the shell become a command. */
export function execCommand(args: readonly string[]): string {
  return `exec ${args.map(quote).join(' ')}`;
}

/** Has the shell print a text and end well. */
export function printfCommand(text: string): string {
  return `printf %s ${quote(text)}`;
}
