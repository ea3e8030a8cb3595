// Named points of a move at which a test can hold, fail or kill the agent. Every build carries them; they are
// deaf unless the agent was started with KRG_FAILPOINTS=1, and then armed by files in <run>/failpoints.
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
  | 'source-round'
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
  | 'checkpoint-arrived';

/** Programs whose environment, or who themselves, can be exchanged. */
export type ReplaceableProgram = 'criu-check' | 'criu-predump' | 'criu-dump' | 'criu-restore' | 'krg-inject';

const REPLACEMENT = /^KRG_(CRIU|INJECT)_COMMAND=/;

export class Failpoints {
  private readonly directory: string;

  /** `enabled` is read once, from the environment of the agent. */
  constructor(
    runDirectory: string,
    private readonly enabled = process.env.KRG_FAILPOINTS === '1',
  ) {
    this.directory = join(runDirectory, 'failpoints');
    if (enabled) mkdirSync(this.directory, { recursive: true, mode: 0o700 });
  }

  /**
   * Does what the file `name` says: `pause` until the file is gone, `fail` by an error, `exit` as by kill -9.
   * Without a file, nothing.
   */
  async trigger(name: Failpoint): Promise<void> {
    const action = this.read(name);
    if (action === undefined) return;
    if (action === 'fail') throw new Error(`failpoint ${name}`);
    if (action === 'exit') await this.die();
    if (action === 'pause') await this.pause(name);
  }

  /**
   * The command line that starts `program`: with the environment of the file `name` before it, or another
   * program instead of it.
   */
  command(name: ReplaceableProgram, program: string): string[] {
    const tokens = (this.read(name) ?? '').split(/\s+/).filter((token) => token !== '');
    const replaced = tokens.find((token) => REPLACEMENT.test(token))?.replace(REPLACEMENT, '') ?? program;
    const environment = tokens.filter((token) => !REPLACEMENT.test(token));
    return environment.length > 0 ? ['/usr/bin/env', ...environment, replaced] : [replaced];
  }

  /**
   * Whether `command` would say anything but the program itself: then it is started when it is needed, not
   * before.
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
    return new Promise<never>(() => undefined); // nothing more is done while the signal is on its way
  }
}
