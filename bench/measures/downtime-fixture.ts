// The victim of the gap and its kin (bench/fixtures/gap.c): starts it in a node and reads what it has noted of
// its own holes.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readPausesFrom, readPauseLogHeader, summarizePauses, type PauseSummary } from '../report/pauses';
import { pollUntil, type BenchLab } from './lab';

const FILL_TIMEOUT_MS = 120_000;
const SETTLED_HEARTBEATS = 200; // it has been seen running for so long before and after each move

export interface MemoryProfile {
  readonly sizeMib: number;
  /** MB of its pages it writes to every second. */
  readonly dirtyMbS?: number;
  readonly order?: 'sequential' | 'random';
  /** Of so many pages one is not zero. */
  readonly nonZeroPageInterval?: number;
}

/** The arguments that follow the file of notes. */
export function fixtureArguments({
  sizeMib,
  dirtyMbS = 0,
  order = 'sequential',
  nonZeroPageInterval = 1,
}: MemoryProfile): string[] {
  return [String(sizeMib), String(dirtyMbS), order === 'random' ? 'r' : 's', String(nonZeroPageInterval)];
}

export class DowntimeFixture {
  private constructor(
    readonly pid: number,
    private readonly pauseLog: string,
    private readonly lab: BenchLab,
  ) {}

  /** Starts it as a session of its own, without streams; it is ready when its memory is full. */
  static async start(
    lab: BenchLab,
    program: string,
    memory: MemoryProfile,
    node = 'n1',
  ): Promise<DowntimeFixture> {
    const pauseLog = join(lab.directory, `notes-${performance.now()}`);
    await lab.shell(
      node,
      `setsid -f ${program} ${pauseLog} ${fixtureArguments(memory).join(' ')} </dev/null >/dev/null 2>&1`,
    );
    return DowntimeFixture.attach(lab, pauseLog);
  }

  /** One that somebody else has started. */
  static async attach(lab: BenchLab, pauseLog: string): Promise<DowntimeFixture> {
    const pid = await pollUntil(
      () => (existsSync(pauseLog) ? readPauseLogHeader(readFileSync(pauseLog)).pid || undefined : undefined),
      FILL_TIMEOUT_MS,
    );
    return new DowntimeFixture(pid, pauseLog, lab);
  }

  /** The holes from just before `move` until it has run well afterwards. */
  async measurePausesDuring(action: () => Promise<void>): Promise<PauseSummary> {
    await this.waitUntilRunning();
    const before = this.readCounters().pauseCount;
    await action();
    const finishedAtMs = Date.now();
    await this.waitUntilRunning();
    return summarizePauses(readPausesFrom(readFileSync(this.pauseLog), before), finishedAtMs);
  }

  /** Its resident bytes, as the node it runs on sees them. */
  async residentBytes(node = 'n1'): Promise<number> {
    return 1024 * Number(await this.lab.shell(node, `awk '/^VmRSS/ {print $2}' /proc/${this.pid}/status`));
  }

  /** Ends it from home and waits until it is gone there. */
  async kill(): Promise<void> {
    await this.lab.shell('n1', `kill -9 ${this.pid}; while [ -e /proc/${this.pid} ]; do sleep 0.1; done`);
  }

  private readCounters(): { readonly heartbeats: number; readonly pauseCount: number } {
    return readPauseLogHeader(readFileSync(this.pauseLog));
  }

  private async waitUntilRunning(): Promise<void> {
    const initialHeartbeats = this.readCounters().heartbeats;
    await pollUntil(() =>
      this.readCounters().heartbeats > initialHeartbeats + SETTLED_HEARTBEATS ? true : undefined,
    );
  }
}
