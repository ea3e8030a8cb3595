// Passes a join token from `krgadm token create` to `krgadm join`. The token always travels on standard input,
// because every local user and every cluster member can read the arguments of a process.
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { ok, refuse, type Result } from '../../../proto/errors';
import type { Terminal } from '../../in-agent/command';

const TOKEN_ID = /krg1\.([A-Za-z0-9]+)\./;

/** Returns the public ID of the first token in `source`, or undefined if there is no token. */
export function findTokenId(source: string): string | undefined {
  return TOKEN_ID.exec(source)?.[1];
}

/** Returns the `krgadm join` command, which reads the token from standard input. */
export function joinCommand(address: string, isRootless = false): string {
  return `krgadm join ${isRootless ? '--user ' : ''}${address} --token -`;
}

/**
 * Returns a line to paste into bash or zsh. The shell itself evaluates the here-string, so the token is no
 * argument even if `sudo` or `ssh HOST` precedes the line.
 */
export function withToken(command: string, token: string): string {
  return `${command} <<< ${token}`;
}

/**
 * Reads the token from standard input, with a prompt on a terminal. Refuses a token that is among the
 * arguments of an ancestor process, as after `sh -c` or `ssh HOST "LINE"`.
 */
export async function readToken(terminal: Terminal): Promise<Result<string>> {
  if (process.stdin.isTTY) terminal.warn('Join token: ');
  const input = process.stdin.isTTY ? await terminal.standalone().readLine() : await text(process.stdin);
  const token = (input ?? '').trim();
  const id = findTokenId(token);
  const isExposed = id !== undefined && commandLinesFrom(process.ppid).some((line) => line.includes(token));
  return isExposed ? refuse('token-in-arguments', { id }) : ok(token);
}

// Returns the command lines of a process and its ancestors, as far as /proc shows them.
function commandLinesFrom(pid: number): string[] {
  try {
    const parentPid = Number(/^PPid:\s*(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]);
    return [readFileSync(`/proc/${pid}/cmdline`, 'latin1'), ...commandLinesFrom(parentPid)];
  } catch {
    return []; // the parent of the first process is 0, which has no directory
  }
}
