// Decides whether this node may use its CRIU: the program must run, have a version that krg was tested with,
// and pass the self-test (self-test.ts). Migrations, checkpoints and restarts consult this module first.
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { release, version as kernelBuild } from 'node:os';
import { join } from 'node:path';
import { isTestedCriu, type CriuRange } from '../../../proto/criu-versions';
import { refusal, type Refusal } from '../../../proto/errors';
import type { Config } from '../config/config';
import type { Journal } from '../daemon/log';
import { execFile } from '../linux/child-process';
import { attempt } from '../linux/proc/proc';

const VERSION_TIMEOUT_MS = 20_000;
/** A failure is checked again after this time, because a busy machine or a full disk can cause a failure. */
export const RETRY_MS = 60_000;
/** The files of krg's native build whose replacement invalidates a passed self-test. */
const TESTED_FILES = ['krg-skip.so', 'krg-ctty.so', 'krg-criu-worker', 'krg-restart'];

/** The outcome of a check. */
export interface CriuStatus {
  /** CRIU's version, such as "4.2.1". Empty if CRIU does not run. */
  readonly version: string;
  /** Why this node must not use CRIU. Undefined if CRIU is usable. */
  readonly obstacle: Refusal | undefined;
}

/** The settings and services that `CriuHealth` needs. */
export interface CriuHealthContext {
  readonly settings: Config['criu'];
  readonly range: CriuRange;
  readonly nativeDirectory: string;
  /** The file that records the last passed self-test, so that a restarted agent does not repeat the test. */
  readonly cacheFile: string;
  /** True for `krgadm doctor`, which changes nothing. */
  readonly isCacheReadOnly?: boolean;
  readonly journal: Pick<Journal, 'add'>;
  /** Runs the self-test, and resolves with the failure or with undefined. */
  readonly selfTest: () => Promise<string | undefined>;
  /** Called with the first result, and whenever the result changes. */
  readonly onChange: (status: CriuStatus) => void;
}

/** The current state of this node's CRIU. */
export class CriuHealth {
  private last: { readonly key: string; readonly atMs: number; readonly status: CriuStatus } | undefined;
  private running: Promise<void> | undefined;

  constructor(private readonly context: CriuHealthContext) {}

  /** The result of the last finished check, or undefined before the first result. */
  get status(): CriuStatus | undefined {
    return this.last?.status;
  }

  /**
   * Returns the state of the installed CRIU. Normally costs a few calls of stat(2). The checks run again when
   * CRIU or krg's helpers have been replaced, and `RETRY_MS` after a failure, so a repaired node needs no
   * restart.
   */
  async check(nowMs = performance.now()): Promise<CriuStatus> {
    for (;;) {
      const { last } = this;
      const key = this.installationKey();
      if (last?.key === key && (last.status.obstacle === undefined || nowMs - last.atMs < RETRY_MS))
        return last.status;
      this.running ??= this.examine(key)
        .then((status) => this.record(key, nowMs, status))
        .finally(() => (this.running = undefined));
      await this.running;
    }
  }

  // Identifies everything that the result depends on: CRIU, krg's helpers and the kernel.
  private installationKey(): string {
    const { settings, nativeDirectory } = this.context;
    const files = [settings.command, ...TESTED_FILES.map((name) => join(nativeDirectory, name))].map(
      (path) => {
        const stats = attempt(() => statSync(path));
        return [path, stats?.ino, stats?.size, stats?.mtimeMs];
      },
    );
    return JSON.stringify([release(), kernelBuild(), ...files]);
  }

  private async examine(key: string): Promise<CriuStatus> {
    const { settings, range, cacheFile, selfTest } = this.context;
    const { command } = settings;
    const passedVersion = readPassedVersion(cacheFile, key);
    const version = passedVersion ?? (await queryVersion(command));
    if (version === undefined) return { version: '', obstacle: refusal('criu-unavailable', { command }) };
    if (!settings.allow_untested && !isTestedCriu(version, range))
      return { version, obstacle: refusal('criu-untested', { version, command, ...range }) };
    if (passedVersion !== undefined) return { version, obstacle: undefined };
    const error = await selfTest();
    if (error !== undefined)
      return { version, obstacle: refusal('criu-self-test-failed', { version, error }) };
    // Writes in place, because the nodes of a lab share the file through a symbolic link. A reader treats an
    // incomplete file as a cache miss.
    if (this.context.isCacheReadOnly !== true)
      attempt(() => writeFileSync(cacheFile, `${version}\n${key}\n`));
    return { version, obstacle: undefined };
  }

  private record(key: string, atMs: number, status: CriuStatus): void {
    const { journal, onChange } = this.context;
    const isChanged = this.last === undefined || describe(this.last.status) !== describe(status);
    this.last = { key, atMs, status };
    if (!isChanged) return;
    journal.add(status.obstacle === undefined ? 'note' : 'error', describe(status));
    onChange(status);
  }
}

function describe({ version, obstacle }: CriuStatus): string {
  return obstacle === undefined
    ? `CRIU ${version} passed the self-test`
    : `this node neither sends nor accepts migrations: ${obstacle.message}`;
}

// Returns CRIU's version if the cache file records a passed self-test for this installation.
function readPassedVersion(cacheFile: string, key: string): string | undefined {
  const [version, cachedKey] = (attempt(() => readFileSync(cacheFile, 'utf8')) ?? '').split('\n');
  return cachedKey === key ? version : undefined;
}

async function queryVersion(command: string): Promise<string | undefined> {
  try {
    const { stdout } = await execFile(command, ['--version'], { timeout: VERSION_TIMEOUT_MS });
    return /^Version: (\S+)/m.exec(stdout)?.[1];
  } catch {
    return undefined; // the refusal names the command, which the administrator can run to see the cause
  }
}
