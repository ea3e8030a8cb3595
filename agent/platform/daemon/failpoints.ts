// Failpoints: named steps, mostly of a migration, remote launch or checkpoint, at which a test can pause, fail or
// kill the agent. Every build contains the failpoints, but they are inactive unless the agent starts with
// KRG_FAILPOINTS=1. A test arms a failpoint by creating a file of that name in the `failpoints` subdirectory
// of the agent's run directory.
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { replaceFile } from './replace-file';

const POLL_MS = 10;

export type Failpoint =
  | 'home-described'
  | 'home-prepared'
  | 'home-dumped'
  | 'home-restored'
  | 'home-committed'
  | 'home-done'
  | 'home-savepoint'
  | 'launch-described'
  | 'launch-prepared'
  | 'launch-paused'
  | 'launch-ready'
  | 'launch-committed'
  | 'launch-done'
  | 'requester-reserved'
  | 'migration-chosen'
  | 'source-scanned'
  | 'source-connected'
  | 'source-round'
  | 'source-detaching'
  | 'source-inspected'
  | 'source-frozen'
  | 'source-dumped'
  | 'source-sent'
  | 'source-injecting'
  | 'source-ended'
  | 'target-prepared'
  | 'target-arrived'
  | 'target-restoring'
  | 'target-paused'
  | 'target-resuming'
  | 'target-running'
  | 'checkpoint-admitted'
  | 'checkpoint-prewarmed'
  | 'checkpoint-dumped'
  | 'checkpoint-arrived'
  | 'job-checkpoint-due'
  | 'job-checkpoint-stored'
  | 'sample-due';

/** The external programs that a test can replace, or run with additional environment variables. */
export type ReplaceableProgram = 'criu-check' | 'criu-predump' | 'criu-dump' | 'criu-restore' | 'krg-inject';

const REPLACEMENT = /^KRG_(CRIU|INJECT)_COMMAND=/;

/** Reads the failpoint files and performs the actions that they request. */
export class Failpoints {
  private readonly directory: string;

  /** `enabled` defaults to the agent's KRG_FAILPOINTS variable, which is read only once. */
  constructor(
    runDirectory: string,
    private readonly enabled = process.env.KRG_FAILPOINTS === '1',
  ) {
    this.directory = join(runDirectory, 'failpoints');
    if (enabled) mkdirSync(this.directory, { recursive: true, mode: 0o700 });
  }

  /**
   * Performs the action that the failpoint's file contains. Does nothing if there is no such file.
   * - `pause` creates NAME.reached and waits until the failpoint's file is removed.
   * - `fail` throws an error.
   * - `exit` kills the agent with SIGKILL.
   */
  async trigger(name: Failpoint): Promise<void> {
    const action = this.read(name);
    if (action === undefined) return;
    if (action === 'fail') throw new Error(`failpoint ${name}`);
    if (action === 'exit') await this.die();
    if (action === 'pause') await this.pause(name);
  }

  /**
   * Returns the command line that starts `program`. The failpoint file `name` can contain NAME=VALUE pairs,
   * which are added to the environment. KRG_CRIU_COMMAND or KRG_INJECT_COMMAND in that file replaces the
   * program.
   */
  command(name: ReplaceableProgram, program: string): string[] {
    const tokens = (this.read(name) ?? '').split(/\s+/).filter((token) => token !== '');
    const replaced = tokens.find((token) => REPLACEMENT.test(token))?.replace(REPLACEMENT, '') ?? program;
    const environment = tokens.filter((token) => !REPLACEMENT.test(token));
    return environment.length > 0 ? ['/usr/bin/env', ...environment, replaced] : [replaced];
  }

  /**
   * Whether a test has overridden the program's command line. An overridden program must be started on demand
   * instead of ahead of time.
   */
  isOverridden(name: ReplaceableProgram): boolean {
    return this.read(name) !== undefined;
  }

  private read(name: string): string | undefined {
    if (!this.enabled) return undefined;
    try {
      return readFileSync(join(this.directory, name), 'utf8').trim();
    } catch {
      return undefined; // not armed
    }
  }

  private async pause(name: Failpoint): Promise<void> {
    const reached = join(this.directory, `${name}.reached`);
    replaceFile(reached, '');
    while (this.read(name) !== undefined) await delay(POLL_MS);
    rmSync(reached, { force: true });
  }

  private async die(): Promise<never> {
    process.kill(process.pid, 'SIGKILL');
    return new Promise<never>(() => undefined); // never continue while the signal is being delivered
  }
}
