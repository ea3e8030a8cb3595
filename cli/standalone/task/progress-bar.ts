// How far a task is, as one line that is redrawn in place, where stderr is a terminal. Elsewhere it draws
// nothing.
const WIDTH = 30;
const MAX_NAME_LENGTH = 24;

/** A terminal, or a file that is none. */
export interface Screen {
  readonly isTTY?: boolean;
  write(text: string): unknown;
}

/** The line at this fraction, 0..1. */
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

  /** After something else was written. */
  redraw(): void {
    if (this.screen.isTTY === true && this.fraction !== undefined)
      this.screen.write(`\r${barLine(this.name, this.fraction)}\u001b[K`);
  }

  /** Before something else is written. */
  clear(): void {
    if (this.screen.isTTY === true && this.fraction !== undefined) this.screen.write('\r\u001b[K');
  }
}
