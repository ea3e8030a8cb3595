// A persistent bash process on a node of a lab (a virtual test cluster). A command takes only milliseconds,
// because no process has to enter the node for each command. Suitable only for short commands.
import type { Lab } from './lab';
import type { TestProcess } from './running';

const COMMAND_TIMEOUT_MS = 60_000;

/** Runs commands one at a time in a shell that is started on first use. */
export class NodeShell {
  private shell: TestProcess | undefined;
  private count = 0;
  private queue: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly lab: Lab,
    readonly node: string,
  ) {}

  /**
   * Runs a bash script on the node, after all previously queued scripts. Returns stdout without the final
   * newline, and ignores the exit status and stderr.
   */
  run(script: string): Promise<string> {
    const result = this.queue.then(() => this.execute(script));
    this.queue = result.catch(() => undefined);
    return result;
  }

  private async execute(script: string): Promise<string> {
    if (this.shell === undefined || this.shell.hasEnded) this.shell = this.lab.spawn(this.node, ['bash']);
    const { shell } = this;
    const marker = `--${++this.count}--`;
    const from = shell.stdout.length;
    shell.stdin.write(`{ ${script}\n} </dev/null 2>/dev/null; printf '\\n%s\\n' '${marker}'\n`);
    const end = new RegExp(`\\n${marker}\\n`);
    await shell.waitForOutput(end, COMMAND_TIMEOUT_MS);
    return shell.stdout.slice(from).replace(new RegExp(`\\n?\\n${marker}\\n[^]*$`), '');
  }

  /** Ends the shell. The next command starts a new shell, which is needed after the node has rebooted. */
  async close(): Promise<void> {
    const { shell } = this;
    this.shell = undefined;
    if (shell === undefined) return;
    shell.stdin.end();
    await shell.result();
  }
}
