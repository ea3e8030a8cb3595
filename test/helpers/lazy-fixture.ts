// A program with much memory whose every word is known (test/fixtures/lazy.c), below a shell in n1 that says
// how it ended.
import type { Lab } from './lab';
import { pidOf } from './migration';
import type { TestProcess } from './running';

export class LazyFixture {
  private constructor(
    private readonly lab: Lab,
    private readonly running: TestProcess,
    readonly pid: number,
  ) {}

  /** `what` it does when it is told to; `mib` of random memory. */
  static async start(lab: Lab, program: string, mode: string, mib: number): Promise<LazyFixture> {
    const running = lab.spawn('n1', ['bash', '-c', `${program} ${mode} ${mib} random; echo "status $?"`]);
    await running.waitForOutput(/ready\n/, 60_000);
    return new LazyFixture(lab, running, await pidOf(lab, 'lazy'));
  }

  /** Tells it to do what it does, at home as anybody would. */
  async trigger(): Promise<void> {
    await this.lab.output('n1', ['kill', '-USR1', String(this.pid)]);
  }

  /** What it says about its memory after that. */
  async check(): Promise<string> {
    const from = this.running.stdout.length;
    await this.trigger();
    return (await this.running.waitForOutput(new RegExp(`[^]{${from}}(right|wrong) \\d+\n`), 60_000))[0]
      .slice(from)
      .trim();
  }

  /** What its parent sees when it has ended: everything printed after "ready". */
  async waitForExit(): Promise<string> {
    const { stdout } = await this.running.result(60_000);
    return stdout.replace(/^ready\n/, '').trim();
  }

  async stop(): Promise<string> {
    await this.lab.output('n1', ['kill', String(this.pid)]);
    return this.waitForExit();
  }
}
