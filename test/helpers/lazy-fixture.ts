// Driver for test/fixtures/lazy.c, the fixture of the post-copy tests. The fixture fills a large amount of
// memory with predictable values, so that it can detect any wrong page after a migration. The fixture runs on
// n1, under a shell that prints its exit status.
import type { Lab } from './lab';
import { pidOf } from './migration';
import type { TestProcess } from './running';

/** A handle for one running lazy.c process. */
export class LazyFixture {
  private constructor(
    private readonly lab: Lab,
    private readonly running: TestProcess,
    readonly pid: number,
  ) {}

  /**
   * Starts the fixture with `mib` MiB of random memory, and waits until the memory is filled. `mode` names
   * the action that the fixture performs on SIGUSR1 (see lazy.c).
   */
  static async start(lab: Lab, program: string, mode: string, mib: number): Promise<LazyFixture> {
    const running = lab.spawn('n1', ['bash', '-c', `${program} ${mode} ${mib} random; echo "status $?"`]);
    await running.waitForOutput(/ready\n/, 60_000);
    return new LazyFixture(lab, running, await pidOf(lab, 'lazy'));
  }

  /** Triggers the fixture's action by sending SIGUSR1 on the home node, as any user would. */
  async trigger(): Promise<void> {
    await this.lab.output('n1', ['kill', '-USR1', String(this.pid)]);
  }

  /**
   * Triggers the action and returns the fixture's verdict on its memory, which starts with `right` or
   * `wrong`.
   */
  async check(): Promise<string> {
    const from = this.running.stdout.length;
    await this.trigger();
    return (await this.running.waitForOutput(new RegExp(`[^]{${from}}(right|wrong) \\d+\n`), 60_000))[0]
      .slice(from)
      .trim();
  }

  /**
   * Waits for the fixture to exit, and returns everything printed after "ready", including the exit status.
   */
  async waitForExit(): Promise<string> {
    const { stdout } = await this.running.result(60_000);
    return stdout.replace(/^ready\n/, '').trim();
  }

  async stop(): Promise<string> {
    await this.lab.output('n1', ['kill', String(this.pid)]);
    return this.waitForExit();
  }
}
