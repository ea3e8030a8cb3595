// Randomized test of fault tolerance. The remote nodes and the home node of a job (a program that krg
// checkpoints and restarts after a failure) lose power at random times. The job must produce the same results
// as an undisturbed run, and two copies must never run concurrently.
//
// KRG_LONG=1 increases the number of power losses. KRG_SEED=NUMBER selects a different random sequence.
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { startLab, type Lab } from '../../helpers/lab';
import {
  compileFixture,
  eventually,
  migrateTo,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { mulberry32 } from '../../helpers/random';
import { TestProcess } from '../../helpers/running';
import { waitUntilConnected } from '../../helpers/node-client';

const LONG = process.env['KRG_LONG'] !== undefined;
const LOSSES = LONG ? { host: 30, home: 5 } : { host: 2, home: 1 };
const SEED = Number(process.env['KRG_SEED'] ?? 44);
const USER = '51000';
const FEED_INTERVAL_MS = 30;
const MAX_PAUSE_MS = LONG ? 8000 : 2500;
const AS_USER = ['setpriv', '--reuid', USER, '--regid', USER, '--clear-groups'];
const HEARTBEAT_ADDRESS = 0x1000000000;
// Maximum number of input lines that the job has not yet answered. The fixture reads 4096 bytes at a time, so
// with a larger backlog a read could end in the middle of a number. The rest of that number would be lost
// with the pipe when the home node fails.
const MAX_UNACKNOWLEDGED = 400;
const LAST_LINE = /(\d+) \w+\n$/;

const random = mulberry32(SEED);
const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)] as T;

let lab: Lab;
let scratch: { path: string; remove: () => void };
let program: string;

beforeAll(async () => {
  scratch = scratchDirectory();
  program = compileFixture('survivor', scratch.path);
  lab = await startLab({ nodes: 3, deadAfterS: 5, mode: 'copy' });
  await shortenCheckpointInterval();
}, 60_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// Must be repeated after each boot, because the lab resets the configuration of a node that boots.
async function shortenCheckpointInterval(): Promise<void> {
  const set = `sed -i 's/^interval = "auto"/interval = "3s"/' /run/krg/krg.toml
    kill -HUP $(pgrep -of '^krgd --config')`;
  await lab.output('n1', ['sh', '-c', set]);
}

/**
 * Detects two copies of the fixture that run concurrently, by polling the heartbeat counter in each copy's
 * memory. All lab nodes run on the test machine, so the machine's /proc lists the copies on every node.
 */
class SplitBrainMonitor {
  private heartbeats = new Map<string, bigint>();
  readonly faults: string[] = [];
  /** PID, on the test machine, of the copy that ran most recently. */
  running = '';
  private readonly timer = setInterval(() => this.poll(), 50).unref();

  private poll(): void {
    const now = new Map<string, bigint>();
    for (const pid of readdirSync('/proc').filter((name) => /^\d/.test(name)))
      if (readFileOrEmpty(`/proc/${pid}/cmdline`) === `${program}\0`) now.set(pid, readHeartbeats(pid));
    const run = [...now].flatMap(([pid, heartbeats]) =>
      heartbeats > (this.heartbeats.get(pid) ?? heartbeats) ? [pid] : [],
    );
    if (run.length > 1) this.faults.push(`${run.join(' and ')} run at once`);
    this.running = run[0] ?? this.running;
    this.heartbeats = now;
  }

  stop(): void {
    clearInterval(this.timer);
  }
}

function readHeartbeats(pid: string): bigint {
  const heartbeats = Buffer.alloc(8);
  try {
    const memory = openSync(`/proc/${pid}/mem`, 'r');
    try {
      readSync(memory, heartbeats, 0, 8, HEARTBEAT_ADDRESS);
    } finally {
      closeSync(memory);
    }
  } catch {
    // The process has exited or is still being created.
  }
  return heartbeats.readBigInt64LE();
}

/** The job under test, together with a timer that feeds consecutive numbers to the job's input. */
class Job {
  pid = 0;
  next = 1;
  private first = 1;
  private maxSent = 1;
  /** The processes that collect the job's output, one for each boot of the home node. */
  readonly runs: TestProcess[] = [];
  private readonly timer = setInterval(() => this.feed(), FEED_INTERVAL_MS).unref();

  constructor(
    private readonly directory: string,
    private run: TestProcess | undefined,
  ) {
    if (run !== undefined) this.runs.push(run);
  }

  private feed(): void {
    if (this.run?.hasEnded !== false) return;
    const acknowledged = Number(LAST_LINE.exec(this.run.stdout.slice(-40))?.[1] ?? this.first);
    if (this.next - acknowledged < MAX_UNACKNOWLEDGED) this.run.stdin.write(`${this.next++}\n`);
  }

  homeLost(): void {
    this.run = undefined;
  }

  resume(run: TestProcess): void {
    this.maxSent = Math.max(this.maxSent, this.next);
    this.next = 1 + Number(LAST_LINE.exec(readFileOrEmpty(join(this.directory, 'kept')))?.[1] ?? 0);
    this.first = this.next;
    this.run = run;
    this.runs.push(run);
  }

  stop(): void {
    clearInterval(this.timer);
  }

  /**
   * Closes the job's input and returns the exit code. First waits until the input has passed the highest
   * number sent before any restart. Otherwise, files that the job created after its last checkpoint would be
   * left over and would differ from the undisturbed run.
   */
  async end(): Promise<number | null> {
    await eventually(
      () => Promise.resolve(this.next),
      (next) => next > this.maxSent,
      120_000,
    );
    this.stop();
    this.run?.stdin.end();
    return (await this.run?.result(60_000))?.code ?? null;
  }
}

interface ListedJob {
  readonly pid: number;
  readonly checkpointAgeMs: number;
  readonly state: string;
  readonly reason: string;
}

const firstJob = async (): Promise<ListedJob | undefined> =>
  (JSON.parse(await lab.output('n1', ['krgadm', 'jobs', '--json'])) as ListedJob[])[0];

/** Waits for a checkpoint that is newer than `sinceMs`. */
function waitForCheckpoint(sinceMs: number): Promise<ListedJob | undefined> {
  const isNew = (ageMs = 0): boolean => ageMs > 0 && ageMs < Date.now() - sinceMs;
  return eventually(firstJob, (listed) => isNew(listed?.checkpointAgeMs), 30_000);
}

/** Counts the job's finished migrations in the log. A restart on another node is logged as a migration. */
async function countMigrations({ pid }: Job): Promise<number> {
  const log = await lab.output('n1', ['krgadm', 'log', String(pid)]);
  return log.match(/ n1 migration /g)?.length ?? 0;
}

async function failRemoteNode(job: Job, monitor: SplitBrainMonitor): Promise<void> {
  await waitUntilConnected(lab, ['n1', 'n2', 'n3']);
  if ((await locateProcess(lab, job.pid)) === 'n1') {
    await migrateTo(lab, job.pid, pick(['n2', 'n3']));
    await waitForCheckpoint(Date.now());
  }
  await pause(MAX_PAUSE_MS * random());
  const remoteNode = await locateProcess(lab, job.pid);
  const before = monitor.running;
  const migrations = await countMigrations(job);
  const staysDead = LONG && random() < 0.1; // until the job's lease expires
  recordEvent(`${remoteNode} loses power${staysDead ? ' for long' : ''}`);
  await lab.kill(remoteNode);
  if (!staysDead) await lab.boot(remoteNode);
  await eventually(
    () => Promise.resolve(monitor.running),
    (pid) => pid !== before,
    90_000,
  );
  if (staysDead) await lab.boot(remoteNode);
  // The monitor sees the new copy during the restore, while n1 still lists the job on the failed node.
  await eventually(
    () => countMigrations(job),
    (count) => count > migrations,
    60_000,
  );
  const now = await eventually(
    () => locateProcess(lab, job.pid),
    (node) => node !== '',
  );
  recordEvent(`it runs on ${now}`);
}

async function failHomeNode(job: Job): Promise<void> {
  await pause(MAX_PAUSE_MS * random());
  recordEvent(`n1 loses power, the job is on ${await locateProcess(lab, job.pid)}`);
  await lab.kill('n1');
  job.homeLost();
  await lab.boot('n1');
  await shortenCheckpointInterval();
  await eventually(firstJob, (found) => found?.state === 'waiting', 60_000);
  job.resume(lab.spawn('n1', [...AS_USER, 'krgadm', 'attach', String(job.pid)], { cwd: '/' }));
  recordEvent(`it is given numbers from ${job.next} on`);
}

const startMs = performance.now();
const events: string[] = [];
const recordEvent = (event: string): void => {
  events.push(`${((performance.now() - startMs) / 1000).toFixed(1)} s: ${event}`);
};

test(
  'produces the same results as an undisturbed run despite random power losses',
  async () => {
    const directory = join(scratch.path, 'disturbed');
    const baselineDirectory = join(scratch.path, 'calm');
    for (const path of [directory, baselineDirectory]) mkdirSync(path, { mode: 0o777 });
    await lab.output('n1', ['chmod', '-R', 'a+rwX', scratch.path]);
    const monitor = new SplitBrainMonitor();
    const command = [...AS_USER, 'krgrun', '--node', 'n2', '--survive', program];
    const job = new Job(directory, lab.spawn('n1', command, { cwd: directory }));
    try {
      job.pid = (await waitForCheckpoint(0))?.pid ?? 0;
      // The first checkpoint can precede the opening of `kept`, which a restart would then not truncate.
      await eventually(
        () => lab.exec('n1', ['sh', '-c', 'grep -q disturbed/kept /run/krg/lib/jobs/*/appended-*']),
        ({ code }) => code === 0,
        60_000,
      );
      const remaining = [
        ...Array<string>(LOSSES.host).fill('host'),
        ...Array<string>(LOSSES.home).fill('home'),
      ];
      while (remaining.length > 0) {
        const [event] = remaining.splice(Math.floor(random() * remaining.length), 1);
        await (event === 'host' ? failRemoteNode(job, monitor) : failHomeNode(job));
      }
      const code = await job.end();
      recordEvent('it has ended');
      expect(code).toBe(7);
      expect(monitor.faults).toEqual([]);
      const numbers = Array.from({ length: job.next - 1 }, (_, index) => `${index + 1}\n`).join('');
      const baseline = new TestProcess(program, [], { cwd: baselineDirectory, stdin: numbers });
      const { stdout: expected } = await baseline.result(LONG ? 900_000 : 30_000);
      expect(
        joinOutputs(
          job.runs.map(({ stdout }) => stdout),
          expected,
        ),
      ).toBe(expected);
      for (const name of readdirSync(baselineDirectory))
        expect([name, readOutputFile(directory, name)]).toEqual([
          name,
          readOutputFile(baselineDirectory, name),
        ]);
      // A restart after a reboot keeps the data that it truncates.
      const names = readdirSync(directory).filter((name) => !name.startsWith('.krg-'));
      expect(names.sort()).toEqual(readdirSync(baselineDirectory).sort());
    } catch (error) {
      const last = job.runs.map(({ stdout }) => stdout.slice(-200));
      const why = error instanceof Error ? (error.stack ?? '') : String(error);
      throw new Error([`KRG_SEED=${SEED}`, ...events, ...monitor.faults, ...last, why].join('\n'));
    } finally {
      monitor.stop();
      job.stop();
    }
  },
  LONG ? 1_800_000 : 150_000,
);

// Reads one of the job's output files. The fixture reopens the file `appended` for each line, and a restart
// after a home node reboot does not roll back such a file (see docs/guide/fault-tolerance.md). Duplicate
// lines in that file are therefore expected and removed.
function readOutputFile(directory: string, name: string): string {
  const text = readFileSync(join(directory, name), 'utf8');
  return name === 'appended' ? [...new Set(text.split('\n'))].join('\n') : text;
}

// Joins the output from successive boots of the home node. After each reboot, the job repeats the output
// since its last checkpoint, so the overlap is removed. A gap in the output is marked in the result.
function joinOutputs(parts: readonly string[], expected: string): string {
  let all = '';
  for (const part of parts) {
    const from = all === '' ? 0 : expected.indexOf(`\n${part.slice(0, part.indexOf('\n') + 1)}`) + 1;
    all = all.slice(0, from) + (from <= all.length ? part : `(nothing from ${all.length} to ${from})${part}`);
  }
  return all;
}
