// What ps, top and pgrep show of a krgrun that stands for a task: called by its file, as a script is, and
// with how far it is.
import { writeFileSync } from 'node:fs';
import { basename } from 'node:path';

export class TaskTitle {
  private shown = '';

  constructor(
    private readonly file: string,
    private readonly args: readonly string[],
  ) {
    this.write('');
  }

  /** `fraction`: 0..1. */
  show(fraction: number): void {
    this.write(` [${Math.floor(fraction * 100)} %]`);
  }

  private write(progress: string): void {
    if (progress === this.shown && progress !== '') return;
    this.shown = progress;
    process.title = `${['krgrun', '--task', this.file, ...this.args].join(' ')}${progress}`;
    try {
      writeFileSync('/proc/self/comm', basename(this.file)); // the title has changed that, too
    } catch {
      // another system than Linux
    }
  }
}
