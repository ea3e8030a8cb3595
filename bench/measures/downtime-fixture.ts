// Driver for the fixtures that log their own pauses (bench/fixtures/gap.c and busy.py). The downtime
// benchmarks use this module to start a fixture on a lab node and to read its pause log.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readPausesFrom, readPauseLogHeader, summarizePauses, type PauseSummary } from '../report/pauses';
import { pollUntil, type BenchLab } from './lab';

const FILL_TIMEOUT_MS = 120_000;
// The fixture must log this many heartbeats (about one per millisecond) before and after each measured
// action.
const SETTLED_HEARTBEATS = 200;

export interface MemoryProfile {
  readonly sizeMib: number;
  /** The rate at which the fixture dirties pages, in MB/s. */
  readonly dirtyMbS?: number;
  readonly order?: 'sequential' | 'random';
  /** One page in this many holds random data; the other pages hold zeros. */
  readonly nonZeroPageInterval?: number;
}

/** Returns the fixture's command-line arguments that follow the path of the pause log. */
export function fixtureArguments({
  sizeMib,
  dirtyMbS = 0,
  order = 'sequential',
  nonZeroPageInterval = 1,
}: MemoryProfile): string[] {
  return [String(sizeMib), String(dirtyMbS), order === 'random' ? 'r' : 's', String(nonZeroPageInterval)];
}

/** A running fixture process that logs its own pauses. */
export class DowntimeFixture {
  private constructor(
    readonly pid: number,
    private readonly pauseLog: string,
    private readonly lab: BenchLab,
  ) {}

  /**
   * Starts the fixture in a new session, with /dev/null as its standard streams. Resolves when the fixture
   * has filled its memory.
   */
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

  /**
   * Attaches to a fixture that the caller has started, for example in a container. Resolves when the fixture
   * has filled its memory.
   */
  static async attach(lab: BenchLab, pauseLog: string): Promise<DowntimeFixture> {
    const pid = await pollUntil(
      () => (existsSync(pauseLog) ? readPauseLogHeader(readFileSync(pauseLog)).pid || undefined : undefined),
      FILL_TIMEOUT_MS,
    );
    return new DowntimeFixture(pid, pauseLog, lab);
  }

  /**
   * Runs `action` and summarizes the pauses from just before the action until the fixture runs steadily
   * again.
   */
  async measurePausesDuring(action: () => Promise<void>): Promise<PauseSummary> {
    await this.waitUntilRunning();
    const before = this.readCounters().pauseCount;
    await action();
    const finishedAtMs = Date.now();
    await this.waitUntilRunning();
    return summarizePauses(readPausesFrom(readFileSync(this.pauseLog), before), finishedAtMs);
  }

  /** Returns the fixture's RSS in bytes. `node` must be the node on which the fixture currently runs. */
  async residentBytes(node = 'n1'): Promise<number> {
    return 1024 * Number(await this.lab.shell(node, `awk '/^VmRSS/ {print $2}' /proc/${this.pid}/status`));
  }

  /**
   * Kills the fixture from n1, which must be the home node, and waits until the PID has disappeared on n1.
   */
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
