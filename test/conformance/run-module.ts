// Runs one module of the conformance suite in a lab of three nodes, as an ordinary user whose home node is n1.
// driver.py runs the tests and reports events. This module migrates the driver, detects hangs and crashes,
// and then restarts the driver at the next test.
import { chownSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../helpers/lab';
import type { TestProcess } from '../helpers/running';
import { scratchDirectory } from '../helpers/scratch';
import type { Mode, ModuleRun, TestResult } from './compare';
import { PYTHON } from './modules';

export interface RunOptions {
  /**
   * If set, the mode `migrated` migrates only between tests, once per this number of tests, so that the
   * outcome does not depend on timing. By default, migrations interrupt the tests every second.
   */
  readonly testsPerMigration?: number;
  /** Returns the time after which a test counts as hung. The default is HANG_TIMEOUT_MS for every test. */
  readonly hangTimeoutMs?: (test: string) => number;
}

type DriverEvent =
  | { readonly event: 'pid'; readonly pid: number }
  | { readonly event: 'pause' | 'end' }
  | { readonly event: 'start'; readonly test: string; readonly index: number }
  | ({ readonly event: 'result'; readonly test: string } & TestResult);

/** The slowest tests take about 30 s at home. */
export const HANG_TIMEOUT_MS = 120_000;
const MIGRATION_INTERVAL_MS = 1000;
const POLL_INTERVAL_MS = 50;
/** The number of migrations to try while the driver pauses, because a busy machine can cause a refusal. */
const MAX_ATTEMPTS_PER_PAUSE = 5;
/** A recalled test can end before its migration does. */
const RETURN_RETRY_DELAY_MS = 200;
const MAX_OUTPUT_IN_DETAIL = 600;
/** A test that prints this many characters is in an endless loop, and counts as hung. */
const MAX_OUTPUT = 32 << 20;
const NODES = ['n1', 'n2', 'n3'];
const UID = 1000;
const AS_USER = ['setpriv', `--reuid=${UID}`, `--regid=${UID}`, '--clear-groups'];
const EVENT_MARKER = '@@conformance ';

/** Runs a command as a job of a shell, in a process group of its own, with a minimal environment. */
const JOB_SCRIPT = 'set -m; env -i PATH="$PATH" LANG=C.UTF-8 HOME="$PWD" TMPDIR="$PWD" "$@"; exit $?';
const LAUNCHERS: Readonly<Record<Mode, readonly string[]>> = {
  home: [],
  remote: ['krgrun', '--node', 'n2'],
  migrated: ['krgrun', '--home'],
};

/** Runs `module`, which can also name a class or a single test, and returns the outcome of every test. */
export async function runModule(
  lab: Lab,
  module: string,
  mode: Mode,
  options: RunOptions = {},
): Promise<ModuleRun> {
  const run: ModuleRun = { results: new Map(), migrations: 0, refusals: [] };
  for (let first: number | undefined = 0; first !== undefined;) {
    const directory = scratchDirectory();
    try {
      chownSync(directory.path, UID, UID);
      const driver: Driver = new Driver({ lab, module, mode, options, run, first, cwd: directory.path });
      first = await driver.supervise();
    } finally {
      directory.remove();
    }
  }
  return run;
}

interface DriverSetup {
  readonly lab: Lab;
  readonly module: string;
  readonly mode: Mode;
  readonly options: RunOptions;
  /** Receives the results. */
  readonly run: ModuleRun;
  /** The index of the first test to run. */
  readonly first: number;
  readonly cwd: string;
}

/** One process of driver.py. */
class Driver {
  readonly #job: TestProcess;
  #pid: number | undefined;
  #parsedLength = 0;
  #lastEventMs = performance.now();
  #runningTest: string | undefined;
  #lastStarted: { readonly test: string; readonly index: number } | undefined;
  #hasFinished = false;
  #node = 'n1';
  #target = 'n1';
  #migrationLoop: Promise<void> | undefined;
  #isSupervised = true;

  constructor(private readonly setup: DriverSetup) {
    const { lab, module, mode, options, first, cwd } = setup;
    const pauseEvery = { home: 0, remote: -1, migrated: options.testsPerMigration ?? 0 }[mode];
    const driver = [PYTHON, '-B', join(__dirname, 'driver.py'), module, String(first), String(pauseEvery)];
    this.#job = lab.spawn(
      'n1',
      [...AS_USER, 'bash', '-c', JOB_SCRIPT, 'job', ...LAUNCHERS[mode], ...driver],
      {
        cwd,
      },
    );
  }

  /** Follows the driver to its end. Returns the index of the test at which to restart, if there is any. */
  async supervise(): Promise<number | undefined> {
    let hasHung;
    try {
      hasHung = await this.#followEvents();
    } finally {
      this.#isSupervised = false;
      await this.#killJob();
      await this.#migrationLoop;
    }
    this.#newEvents().forEach((event) => this.#record(event)); // output can arrive after the exit
    const { exitCode } = this.#job.child;
    if (!hasHung && this.#hasFinished && exitCode === 0) return undefined;
    const output = this.#job.stderr.slice(-MAX_OUTPUT_IN_DETAIL).trim();
    this.#addResult(this.#runningTest ?? this.#describePosition(), {
      outcome: hasHung ? 'hang' : 'crash',
      detail: hasHung ? output : `exit status ${exitCode}\n${output}`.trim(),
    });
    return this.#hasFinished || this.#lastStarted === undefined ? undefined : this.#lastStarted.index + 1;
  }

  #describePosition(): string {
    const position = this.#lastStarted === undefined ? 'while loading' : `after ${this.#lastStarted.test}`;
    return `${this.setup.module} (${position})`;
  }

  // Handles events until the job exits or hangs. Returns whether the job has hung.
  async #followEvents(): Promise<boolean> {
    for (; !this.#job.hasEnded; await sleep(POLL_INTERVAL_MS)) {
      for (const event of this.#newEvents()) {
        if (event.event === 'pause') await this.#endPause();
        else this.#record(event);
        this.#lastEventMs = performance.now();
      }
      if (this.#job.stdout.length + this.#job.stderr.length > MAX_OUTPUT) return true;
      const test = this.#runningTest;
      const timeoutMs = test === undefined ? undefined : this.setup.options.hangTimeoutMs?.(test);
      if (performance.now() - this.#lastEventMs > (timeoutMs ?? HANG_TIMEOUT_MS)) return true;
    }
    return false;
  }

  #newEvents(): DriverEvent[] {
    const { stdout } = this.#job;
    const start = this.#parsedLength;
    this.#parsedLength = stdout.lastIndexOf('\n') + 1;
    return stdout
      .slice(start, this.#parsedLength)
      .split('\n')
      .filter((line) => line.startsWith(EVENT_MARKER))
      .map((line) => JSON.parse(line.slice(EVENT_MARKER.length)) as DriverEvent);
  }

  #record(event: DriverEvent): void {
    if (event.event === 'pid') this.#pid = event.pid;
    else if (event.event === 'end') this.#hasFinished = true;
    else if (event.event === 'start') {
      this.#lastStarted = event;
      this.#runningTest = event.test;
    } else if (event.event === 'result') {
      this.#runningTest = undefined;
      this.#addResult(event.test, event);
    }
  }

  // Some modules run a test twice, so a repeated name gets a number.
  #addResult(test: string, result: TestResult): void {
    const { results } = this.setup.run;
    let name = test;
    for (let count = 2; results.has(name); count++) name = `${test} #${count}`;
    results.set(name, result);
  }

  // The driver also pauses before its first test, so even the shortest module is migrated.
  async #endPause(): Promise<void> {
    const { mode, options } = this.setup;
    if (mode === 'remote') await this.#returnToRemoteNode();
    if (mode === 'migrated') {
      for (let attempt = 0; attempt < MAX_ATTEMPTS_PER_PAUSE; attempt++) if (await this.#migrate()) break;
      if (options.testsPerMigration === undefined) this.#migrationLoop = this.#migrateEverySecond();
    }
    this.#job.stdin.write('\n');
  }

  // krg recalls a test that uses a named pipe or a Unix socket. The next test must start remotely again.
  async #returnToRemoteNode(): Promise<void> {
    const command = [...AS_USER, 'migrate', String(this.#pid), 'n2'];
    for (let attempt = 0; attempt < MAX_ATTEMPTS_PER_PAUSE; attempt++) {
      const { code, stderr } = await this.setup.lab.exec('n1', command, { timeoutMs: HANG_TIMEOUT_MS });
      if (code === 0) return;
      this.setup.run.refusals.push(stderr.trim());
      await sleep(RETURN_RETRY_DELAY_MS);
    }
  }

  // The interval starts when a migration ends, so that the tests make progress on a slow machine too.
  async #migrateEverySecond(): Promise<void> {
    await sleep(MIGRATION_INTERVAL_MS);
    while (this.#isSupervised && !this.#hasFinished) {
      await this.#migrate();
      await sleep(MIGRATION_INTERVAL_MS);
    }
  }

  // Migrates the driver and its descendants to the next node in turn, and returns whether they migrated.
  async #migrate(): Promise<boolean> {
    const { lab, module, run } = this.setup;
    do this.#target = NODES[(NODES.indexOf(this.#target) + 1) % NODES.length] ?? '';
    while (this.#target === this.#node);
    const command = [...AS_USER, 'migrate', String(this.#pid), this.#target];
    try {
      const { code, stderr } = await lab.exec('n1', command, { timeoutMs: HANG_TIMEOUT_MS });
      if (code === 0) {
        this.#node = this.#target;
        run.migrations += 1;
      } else if (this.#isSupervised && !this.#hasFinished) run.refusals.push(stderr.trim());
      return code === 0;
    } catch (error) {
      this.#addResult(`${module} (migrate)`, { outcome: 'hang', detail: String(error) });
      return false;
    }
  }

  // Kills the job's process group on all nodes, including any children that a test has left behind, and waits
  // for the remaining output. A child in another group can keep the output open until the lab stops.
  async #killJob(): Promise<void> {
    if (this.#pid !== undefined)
      await this.setup.lab
        .exec('n1', [...AS_USER, 'krgkill', '-KILL', '--', `-${this.#pid}`])
        .catch(() => undefined);
    await this.#job.result().catch(() => undefined);
  }
}
