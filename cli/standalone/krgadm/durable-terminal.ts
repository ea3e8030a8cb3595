// Machines that are looked after must not be left in the middle when the terminal or the ssh connection of whoever
// looks after them is gone.
import { appendFileSync } from 'node:fs';
import { formatError, type Terminal } from '../../in-agent/command';

const LOG = '/var/log/krgadm.log';
const DISCONNECT_CODES = ['EPIPE', 'EIO']; // of a pipe, of a terminal

/** A terminal that may be gone by now. */
export interface DurableTerminal extends Terminal {
  readonly isDisconnected: () => boolean;
}

/** Does `act` to its end with or without a connection. Once that is lost, what is said goes to a file of root's. */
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

// Where that cannot be written nobody is left to be told.
function appendToLog(text: string): void {
  try {
    appendFileSync(LOG, text, { mode: 0o600 });
  } catch {
    // goes on
  }
}
