// Terminal output for mosmon, the terminal load monitor. Switches to the alternate screen, rewrites only the
// lines that changed, and restores the terminal at the end.
import { writeSync } from 'node:fs';
import { textOf, type Line } from './line';
import { paint, type Palette } from './palette';
import { widthOf } from '../../format/printable';

// Enter the alternate screen, hide the cursor, disable line wrapping (a character may be wider than mosmon
// assumes), and clear the screen.
const OPEN = '\x1b[?1049h\x1b[?25l\x1b[?7l\x1b[2J';
const CLOSE = '\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l';
// Synchronized output: supporting terminals display everything between these two sequences atomically, and
// other terminals ignore the sequences.
const BEGIN_UPDATE = '\x1b[?2026h';
const END_UPDATE = '\x1b[?2026l';

/** A rendered line, including escape sequences, and its visible width in columns. */
export interface Row {
  readonly text: string;
  readonly width: number;
}

/**
 * Returns the output that changes the screen from `before` to `after` in one synchronized update, or an empty
 * string if nothing changed.
 */
export function diffRows(before: readonly Row[], after: readonly Row[]): string {
  const parts: string[] = [];
  for (let row = 0; row < Math.max(before.length, after.length); row += 1) {
    const old = before[row] ?? { text: '', width: 0 };
    const { text, width } = after[row] ?? { text: '', width: 0 };
    // Erase to the end of the line only if the old line was longer. After a full-width line, some terminals
    // would erase the last column.
    if (text !== old.text) parts.push(`\x1b[${row + 1};1H${text}${width < old.width ? '\x1b[K' : ''}`);
  }
  return parts.length === 0 ? '' : BEGIN_UPDATE + parts.join('') + END_UPDATE;
}

/** A full-screen terminal display that redraws incrementally. */
export class Screen {
  private shown: readonly Row[] = [];
  private isActive = false;

  constructor(
    private readonly stdout: typeof process.stdout,
    private readonly stdin: typeof process.stdin,
    private readonly palette: Palette,
  ) {}

  get isOpen(): boolean {
    return this.isActive;
  }

  /**
   * Puts the terminal into raw mode and opens the alternate screen, regardless of the terminal's current
   * state. The caller must call `close` later, including from a process exit handler.
   */
  open(): void {
    this.isActive = true;
    // Set raw mode before writing. In a background job this call stops the process (SIGTTOU) before any
    // output disturbs the foreground program. Turn raw mode off and on, because Node.js skips a mode that it
    // considers already set, and the shell may have changed the mode.
    if (this.stdin.isTTY) this.stdin.setRawMode(false).setRawMode(true);
    this.stdout.write(OPEN);
    this.shown = [];
  }

  /** Displays the lines, sending only those that changed. */
  draw(lines: readonly Line[]): void {
    if (!this.isActive) return;
    const rows = lines.map((spans) => ({ text: paint(spans, this.palette), width: widthOf(textOf(spans)) }));
    const text = diffRows(this.shown, rows);
    if (text !== '') this.stdout.write(text);
    this.shown = rows;
  }

  /**
   * Clears the screen, so that the next frame is drawn in full. Needed after a resize, or after another
   * program has written to the terminal.
   */
  clear(): void {
    if (!this.isActive) return;
    this.stdout.write('\x1b[2J');
    this.shown = [];
  }

  /** Restores the terminal. Idempotent, and safe to call while the process is exiting. */
  close(): void {
    if (!this.isActive) return;
    this.isActive = false;
    try {
      if (this.stdin.isTTY) this.stdin.setRawMode(false);
      // Write synchronously, because data buffered in the stream would be lost if the process exits now.
      writeSync(this.stdout.fd, CLOSE);
    } catch {
      // The terminal has hung up, so there is nothing to restore.
    }
  }
}
