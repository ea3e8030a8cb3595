// Sets the process title of `krgrun --task`, which represents a JavaScript task in ps, top and pgrep. As for
// a script, the process name is the name of the task's file. The command line also shows the progress.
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

  /** Shows the progress, given as a `fraction` from 0 to 1. */
  show(fraction: number): void {
    this.write(` [${Math.floor(fraction * 100)} %]`);
  }

  private write(progress: string): void {
    if (progress === this.shown && progress !== '') return;
    this.shown = progress;
    process.title = `${['krgrun', '--task', this.file, ...this.args].join(' ')}${progress}`;
    try {
      // Setting `process.title` has also overwritten the process name.
      writeFileSync('/proc/self/comm', basename(this.file));
    } catch {
      // /proc/self/comm exists only on Linux.
    }
  }
}
