// Lets krgadm's maintenance commands (reboot, upgrade, image update) survive the loss of the administrator's
// terminal or SSH connection, so that no node is left halfway through maintenance.
import { appendFileSync, closeSync, constants, openSync } from 'node:fs';
import { formatError, type Terminal } from '../../in-agent/command';

const LOG = '/var/log/krgadm.log';
const DISCONNECT_CODES = ['EPIPE', 'EIO']; // from a pipe and a terminal, respectively

/** A terminal that remains usable after a hangup. */
export interface DurableTerminal extends Terminal {
  readonly isDisconnected: () => boolean;
}

/**
 * Runs `action` to completion even if the terminal hangs up. After a hangup, output is appended to `LOG`,
 * which only root can read.
 */
export async function withDurableTerminal<T>(
  terminal: Terminal,
  action: (terminal: DurableTerminal) => Promise<T>,
): Promise<T> {
  let isDisconnected = false;
  const onDisconnect = (): void => {
    if (isDisconnected) return;
    isDisconnected = true;
    appendToLog(
      `${new Date().toISOString()} terminal disconnected; krgadm will finish the current node and then stop\n`,
    );
  };
  const { stdout, stderr } = process;
  const previousListeners = stdout.listeners('error') as ((error: Error) => void)[];
  const onStreamError = (error: NodeJS.ErrnoException): void => {
    if (DISCONNECT_CODES.includes(error.code ?? '')) onDisconnect();
    else previousListeners.forEach((listener) => listener(error));
  };
  stdout.removeAllListeners('error').on('error', onStreamError);
  stderr.on('error', onStreamError);
  process.on('SIGHUP', onDisconnect);
  const print = (text: string): void => (isDisconnected ? appendToLog(text) : terminal.print(text));
  const warn = (text: string): void => (isDisconnected ? appendToLog(text) : terminal.warn(text));
  const printError = (message: string): void =>
    isDisconnected ? appendToLog(formatError('krgadm', message)) : terminal.printError(message);
  try {
    return await action({ ...terminal, print, warn, printError, isDisconnected: () => isDisconnected });
  } finally {
    if (!isDisconnected) {
      process.off('SIGHUP', onDisconnect);
      stderr.off('error', onStreamError);
      stdout.off('error', onStreamError);
      previousListeners.forEach((listener) => stdout.on('error', listener));
    }
  }
}

// Appends to the log file. Errors are ignored, because without a terminal there is nowhere to report them.
function appendToLog(text: string): void {
  try {
    // On some systems, the group syslog can write /var/log, and so plant a symbolic link or a FIFO.
    const { O_WRONLY, O_APPEND, O_CREAT, O_NOFOLLOW, O_NONBLOCK } = constants;
    const fd = openSync(LOG, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_NONBLOCK, 0o600);
    try {
      appendFileSync(fd, text);
    } finally {
      closeSync(fd);
    }
  } catch {
    // The maintenance continues without a log.
  }
}
