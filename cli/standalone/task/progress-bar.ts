// Shows the progress of a task (a JavaScript program run by `krgrun --task`) as one line that is redrawn in
// place. Nothing is drawn if stderr is not a terminal.
const WIDTH = 30;
const MAX_NAME_LENGTH = 24;

/** An output stream, which may or may not be a terminal. */
export interface Screen {
  readonly isTTY?: boolean;
  write(text: string): unknown;
}

/** Returns the progress line for a `fraction` from 0 to 1. */
export function barLine(name: string, fraction: number): string {
  const filled = Math.round(fraction * WIDTH);
  return `${name.slice(0, MAX_NAME_LENGTH)} [${'#'.repeat(filled)}${'.'.repeat(WIDTH - filled)}] ${Math.floor(fraction * 100)} %`;
}

export class ProgressBar {
  private fraction: number | undefined;

  constructor(
    private readonly name: string,
    private readonly screen: Screen,
  ) {}

  show(fraction: number): void {
    this.fraction = fraction;
    this.redraw();
  }

  /** Draws the bar again. Call this method after writing other output. */
  redraw(): void {
    if (this.screen.isTTY === true && this.fraction !== undefined)
      this.screen.write(`\r${barLine(this.name, this.fraction)}\u001b[K`);
  }

  /** Erases the bar. Call this method before writing other output. */
  clear(): void {
    if (this.screen.isTTY === true && this.fraction !== undefined) this.screen.write('\r\u001b[K');
  }
}
