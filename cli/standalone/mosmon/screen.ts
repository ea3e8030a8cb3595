// The terminal under mosmon: the second screen, rewriting only lines that changed, and everything put back at
// the end.
import { writeSync } from 'node:fs';
import { textOf, type Line } from './line';
import { paint, type Palette } from './palette';
import { widthOf } from '../../format/printable';

// Second screen, no cursor, no line runs on into the next (a letter may be wider than we think), empty.
const OPEN = '\x1b[?1049h\x1b[?25l\x1b[?7l\x1b[2J';
const CLOSE = '\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l';
// Terminals that know it show what lies between the two at once; the others ignore it.
const BEGIN_UPDATE = '\x1b[?2026h';
const END_UPDATE = '\x1b[?2026l';

/** A line as it is sent, and how many columns it takes. */
export interface Row {
  readonly text: string;
  readonly width: number;
}

/**
 * What to send to a terminal that shows `before` so that it shows `after`, in one piece; empty when nothing
 * changed.
 */
export function diffRows(before: readonly Row[], after: readonly Row[]): string {
  const parts: string[] = [];
  for (let row = 0; row < Math.max(before.length, after.length); row += 1) {
    const old = before[row] ?? { text: '', width: 0 };
    const { text, width } = after[row] ?? { text: '', width: 0 };
    // The rest of the line is erased only where there is one: behind the last column some terminals would
    // erase that.
    if (text !== old.text) parts.push(`\x1b[${row + 1};1H${text}${width < old.width ? '\x1b[K' : ''}`);
  }
  return parts.length === 0 ? '' : BEGIN_UPDATE + parts.join('') + END_UPDATE;
}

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
   * Takes the terminal over, whatever others made of it. `close` must follow, also in a handler of the
   * process's exit.
   */
  open(): void {
    this.isActive = true;
    // First: in the background this stops us, before anything is written over what is in the foreground.
    // Off and on: a mode that Node believes to be set is not set again, and the shell may have changed it.
    if (this.stdin.isTTY) this.stdin.setRawMode(false).setRawMode(true);
    this.stdout.write(OPEN);
    this.shown = [];
  }

  /** Shows these lines. */
  draw(lines: readonly Line[]): void {
    if (!this.isActive) return;
    const rows = lines.map((spans) => ({ text: paint(spans, this.palette), width: widthOf(textOf(spans)) }));
    const text = diffRows(this.shown, rows);
    if (text !== '') this.stdout.write(text);
    this.shown = rows;
  }

  /**
   * Forgets what is shown, because the terminal was resized or written to by others: the next picture is
   * drawn whole.
   */
  clear(): void {
    if (!this.isActive) return;
    this.stdout.write('\x1b[2J');
    this.shown = [];
  }

  /** Gives the terminal back as it was. May be called any number of times and while the process ends. */
  close(): void {
    if (!this.isActive) return;
    this.isActive = false;
    try {
      if (this.stdin.isTTY) this.stdin.setRawMode(false);
      // Not through the stream: what a stream holds back is lost when the process ends here.
      writeSync(this.stdout.fd, CLOSE);
    } catch {
      // The terminal is gone: there is nothing left to put back.
    }
  }
}
