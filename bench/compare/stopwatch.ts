// Drives bench/fixtures/stopwatch.c, a process that reports its own downtime.
import type { UserLab } from './user-lab';

let startedCount = 0;

export class Stopwatch {
  private constructor(
    private readonly shell: (script: string) => Promise<string>,
    private readonly file: string,
    readonly pid: number,
  ) {}

  /**
   * Starts the fixture on n1, where it must be installed. Resolves when the memory is filled. Plain CRIU needs
   * root as the owner, because dumping another user's process takes CAP_SYS_RESOURCE, which containers lack.
   */
  static async start(lab: UserLab, sizeMib: number, owner: 'user' | 'root' = 'user'): Promise<Stopwatch> {
    const shell = (script: string): Promise<string> =>
      owner === 'user' ? lab.shell(script) : lab.root.shell('n1', script);
    const file = `/tmp/stopwatch-${startedCount++}`;
    const pid = await shell(
      `setsid -f stopwatch ${file} ${sizeMib} </dev/null >/dev/null 2>&1; ${takeReport(file)}`,
    );
    return new Stopwatch(shell, file, Number(pid));
  }

  /** Returns the fixture's longest pause during `action`, in milliseconds. */
  async downtimeOf(action: () => Promise<unknown>): Promise<number> {
    const readPause = `kill -USR1 ${this.pid}; ${takeReport(this.file)}`;
    await this.shell(readPause);
    await action();
    return Number(await this.shell(readPause));
  }

  /** Migrates the fixture, and returns the downtime in milliseconds. */
  migrateTo(node: string): Promise<number> {
    return this.downtimeOf(() => this.shell(`migrate ${this.pid} ${node}`));
  }

  async kill(): Promise<void> {
    await this.shell(`kill ${this.pid}`);
  }
}

function takeReport(file: string): string {
  return `until [ -s ${file} ]; do sleep 0.05; done; cat ${file}; rm ${file}`;
}
