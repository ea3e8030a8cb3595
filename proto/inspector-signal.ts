// Turns off Node.js's reaction to SIGUSR1, which is to open a debugger on 127.0.0.1:9229 without
// authentication. Any local user could then run code with the credentials of the signaled process.

/**
 * The Node.js flag for every program that may run as root. The signal can arrive before a program's first
 * statement, so the flag gives the debugger a multicast address, which no TCP socket can bind. The flag
 * `--disable-sigusr1` would leave the signal blocked. The scripts in bin/ and scripts/ and
 * native/base/process/exec-command.h repeat the flag.
 */
export const NO_INSPECTOR_FLAG = '--inspect-port=[ff00::]:0';

/** Gives SIGUSR1 its default action, which ends the process. Every entry point calls this function first. */
export function disableInspectorSignal(ownProcess: NodeJS.EventEmitter): void {
  // Adding a listener replaces Node.js's handler, and removing the last listener restores SIG_DFL.
  const listener = (): void => undefined;
  ownProcess.on('SIGUSR1', listener).off('SIGUSR1', listener);
}
