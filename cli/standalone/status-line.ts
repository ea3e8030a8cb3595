// Draws the status line, on which a command that runs in its own process shows its progress. The line is on
// stderr and is overwritten in place. native/base/io/status-line.c is the counterpart for C programs.
import { readFileSync } from 'node:fs';
import { truncate } from '../format/printable';

const ERASE_LINE = '\r\u001b[K';

export class StatusLine {
  private isShown = false;

  /** Returns a status line, or undefined if stderr is not a terminal that can erase a line. */
  static open(): StatusLine | undefined {
    return process.stderr.isTTY && process.env['TERM'] !== 'dumb' ? new StatusLine() : undefined;
  }

  /** Replaces the line's text. An empty text erases the line. A background job draws nothing. */
  readonly show = (text: string): void => {
    const shown = text === '' || isInBackground() ? '' : truncate(text, (process.stderr.columns || 80) - 1);
    if (this.isShown || shown !== '') process.stderr.write(`${ERASE_LINE}${shown}`);
    this.isShown = shown !== '';
  };
}

// Compares the process group with the terminal's foreground group: fields 5 and 8 of /proc/self/stat.
function isInBackground(): boolean {
  try {
    const stat = readFileSync('/proc/self/stat', 'latin1');
    const [, , group, , , foreground] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return foreground !== '-1' && foreground !== group;
  } catch {
    return false; // /proc exists only on Linux
  }
}
