// A shell that stays open in a node: a command costs milliseconds there instead of a krglab each. For short
// commands only.
import type { Lab } from './lab';
import type { TestProcess } from './running';

const COMMAND_TIMEOUT_MS = 60_000;

export class NodeShell {
  private shell: TestProcess | undefined;
  private count = 0;
  private queue: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly lab: Lab,
    readonly node: string,
  ) {}

  /**
   * Runs a line of bash in the node, after those before it; its stdout without the last line end, whatever
   * its status.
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

  /** Ends the shell; the next command opens a new one, as after the node was booted. */
  async close(): Promise<void> {
    const { shell } = this;
    this.shell = undefined;
    if (shell === undefined) return;
    shell.stdin.end();
    await shell.result();
  }
}
