// For how long this node was up in all, and how often it went without notice: how soon it may do so again.
import { join } from 'node:path';
import { existsSync, mkdirSync } from 'node:fs';
import type { NodeHistory } from '../policy/checkpoint-interval';
import { tryReadFile, replaceFile } from '../../platform/daemon/replace-file';
import { execFile } from '../../platform/linux/child-process';
import { readBootId } from '../../platform/linux/proc/machine';
import { attempt, readUptimeMs } from '../../platform/linux/proc/proc';

const WRITE_INTERVAL_MS = 10 * 60_000;
const SYSTEMCTL_TIMEOUT_MS = 5_000;

interface UptimeRecord extends NodeHistory {
  readonly bootId: string;
  /** Of this boot, when it was written. */
  readonly uptimeMs: number;
  /** The node was being shut down. */
  readonly wasCleanShutdown: boolean;
}

export class UptimeHistory {
  private readonly file: string;
  private record: UptimeRecord;

  /** `directory`: one that survives a start of the machine. */
  constructor(directory: string) {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    this.file = join(directory, 'node.json');
    const previous = attempt(() => JSON.parse(tryReadFile(this.file) ?? '') as UptimeRecord);
    const bootId = readBootId();
    const isSameBoot = previous === undefined || previous.bootId === bootId;
    this.record = {
      bootId,
      uptimeMs: readUptimeMs(),
      wasCleanShutdown: false,
      upMs: (previous?.upMs ?? 0) + (isSameBoot ? 0 : previous.uptimeMs),
      failures: (previous?.failures ?? 0) + (isSameBoot || previous.wasCleanShutdown ? 0 : 1),
    };
    this.write(false);
  }

  get history(): NodeHistory {
    return { upMs: this.record.upMs + readUptimeMs(), failures: this.record.failures };
  }

  /** Writes it down now and then: what was not is up time that nobody misses. */
  persistIfDue(): void {
    if (readUptimeMs() - this.record.uptimeMs > WRITE_INTERVAL_MS) this.write(false);
  }

  /** Whether all that ends now does so because the machine is shut down, which is no death. */
  async isShuttingDown(): Promise<boolean> {
    if (!existsSync('/run/systemd/system')) return false;
    const query = execFile('systemctl', ['show', '--property=SystemState', '--value'], {
      timeout: SYSTEMCTL_TIMEOUT_MS,
    });
    const state = await query.catch(() => ({ stdout: '' }));
    const isStopping = state.stdout.trim() === 'stopping';
    if (isStopping) this.write(true);
    return isStopping;
  }

  private write(wasCleanShutdown: boolean): void {
    this.record = { ...this.record, uptimeMs: readUptimeMs(), wasCleanShutdown };
    attempt(() => replaceFile(this.file, JSON.stringify(this.record), { sync: true }));
  }
}
