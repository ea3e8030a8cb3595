// Removes a demo's cluster even if the demo is killed with SIGKILL. The watchdog is a shell that waits for
// end of file on a pipe from this process.
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';

export interface Watchdog {
  /** Appends a word to the script's variable `$added`. */
  readonly add: (word: string) => void;
  /** Ends the watchdog without running the script. */
  readonly cancel: () => void;
}

/** Runs a shell script with the given arguments when this process exits for any reason. */
export function startWatchdog(script: string, args: readonly string[]): Watchdog {
  const shell = spawn('/bin/sh', ['-c', `read -r added; ${script}`, 'sh', ...args], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  shell.unref();
  (shell.stdin as Socket).on('error', () => undefined).unref();
  return { add: (word) => void shell.stdin.write(`${word} `), cancel: () => void shell.kill('SIGKILL') };
}
