// Tests that a job (a program that krg checkpoints and restarts after a failure) changes its files exactly
// once, even if the changes race with a checkpoint or a migration and a node fails afterwards. A savepoint is
// the position in the home node's undo log to which the job's files are rolled back.
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CrashLab } from '../../helpers/crash-lab';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf, readFileOrEmpty, scratchDirectory } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const MIN_LINES = 200;
// The job runs until it has written MIN_LINES lines and the file `lost` exists. The test creates that file
// after the remote node has failed.
const JOB = `
  $| = 1;
  for ($i = 1; $i <= ${MIN_LINES} || !-e "lost"; $i++) {
    open my $file, ">>", "lines"; print $file "$i\\n"; close $file;
    open my $count, "+<", "count"; $before = <$count>; seek $count, 0, 0; printf $count "%04d", $before + 1; close $count;
    print "started\\n" if $i == 5; select undef, undef, undef, 0.1;
  }
  printf "%d lines\\n", $i - 1`;

const crashLab = new CrashLab({ deadAfterS: 5 });
const scratch = scratchDirectory();

beforeAll(() => crashLab.ensureReady(), 60_000);

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

interface Job {
  readonly run: TestProcess;
  readonly pid: number;
  readonly directory: string;
}

/**
 * Starts the job on n2 and waits for its first automatic checkpoint. The next one is not due for a long time.
 */
async function start(name: string): Promise<Job> {
  const directory = mkdtempSync(join(scratch.path, name));
  writeFileSync(join(directory, 'count'), '0000');
  const command = ['krgrun', '--node', 'n2', '--survive', 'perl', '-e', JOB];
  const run = crashLab.lab.spawn('n1', command, { cwd: directory });
  await run.waitForOutput(/started/);
  const pid = await pidOf(crashLab.lab, 'perl');
  await eventually(
    () => crashLab.lab.output('n1', ['krgadm', 'jobs']),
    (jobs) => /perl .* running/.test(jobs) && !/ - +- /.test(jobs),
    60_000, // the first checkpoint is taken after ten seconds
  );
  return { run, pid, directory };
}

const waitForWrites = (directory: string, timeoutMs?: number): Promise<unknown> => {
  const count = (): number => readFileOrEmpty(join(directory, 'lines')).split('\n').length;
  const before = count();
  return eventually(
    () => Promise.resolve(count()),
    (now) => now > before + 5,
    timeoutMs,
  );
};

/**
 * Lets the job finish and checks that each write took effect exactly once. Call after the job's node has
 * failed.
 */
async function expectExactlyOnce({ run, directory }: Job): Promise<void> {
  writeFileSync(join(directory, 'lost'), '');
  const { code, stdout } = await run.result(90_000);
  expect(code).toBe(0);
  const length = Number(/^started\n(\d+) lines\n$/.exec(stdout)?.[1]);
  expect(length).toBeGreaterThanOrEqual(MIN_LINES);
  const numbers = Array.from({ length }, (_, index) => `${index + 1}\n`).join('');
  expect(readFileSync(join(directory, 'lines'), 'utf8')).toBe(numbers);
  expect(readFileSync(join(directory, 'count'), 'utf8')).toBe(String(length).padStart(4, '0'));
}

test('keeps a job frozen until its home node has set the savepoint', async () => {
  const job = await start('saved');
  crashLab.arm('n1', 'home-savepoint');
  const checkpointing = crashLab.lab.output('n1', ['checkpoint', String(job.pid)]);
  await eventually(
    () => Promise.resolve(crashLab.isReached('n1', 'home-savepoint')),
    (isReached) => isReached,
  );
  // Give the job time to write. A job that was thawed too early would now write before the savepoint.
  await waitForWrites(job.directory, 500).catch(() => undefined);
  crashLab.disarm('n1', 'home-savepoint');
  await checkpointing;
  await waitForWrites(job.directory);
  await crashLab.lab.kill('n2');
  await expectExactlyOnce(job);
  await crashLab.boot('n2');
}, 180_000);

async function migrateAndCrashHome(lab: Lab, pid: number, target: string): Promise<void> {
  crashLab.arm('n1', 'home-committed');
  const migration = lab.exec('n1', ['migrate', String(pid), target]);
  await eventually(() => Promise.resolve(crashLab.isReached('n1', 'home-committed')), Boolean);
  const agent = await crashLab.killAgent('n1');
  crashLab.disarm('n1', 'home-committed');
  await crashLab.waitForAgentRestart('n1', agent);
  await migration;
}

test.each([
  ['keeps running', migrateTo],
  ['dies at the commit', migrateAndCrashHome],
])(
  'makes a job wait rather than repeat a left-behind orphan, if the home agent %s',
  async (_, migrate) => {
    const { lab } = crashLab;
    const directory = mkdtempSync(join(scratch.path, 'orphan'));
    const orphan = '( (until [ -e moved ]; do sleep 0.1; done; echo record >> log) <&- >&- 2>&- & )';
    const script = `echo $$; read line; ${orphan}; echo forked; read line`;
    const command = ['krgrun', '--node', 'n2', '--survive', 'bash', '-c', script];
    const run = lab.spawn('n1', command, { cwd: directory });
    const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/);
    await eventually(
      () => lab.output('n1', ['krgadm', 'log']),
      (log) => new RegExp(`${pid} .*first checkpoint`).test(log),
      60_000,
    );
    run.stdin.write('\n');
    await run.waitForOutput(/forked/);
    crashLab.arm('n3', 'source-frozen', 'fail'); // no checkpoint follows the migration
    await migrate(lab, Number(pid), 'n3');
    writeFileSync(join(directory, 'moved'), '');
    const readLog = (): Promise<string> => Promise.resolve(readFileOrEmpty(join(directory, 'log')));
    await eventually(readLog, (log) => log !== '');
    await lab.kill('n3');
    await crashLab.boot('n3');
    await eventually(
      () => lab.output('n1', ['krgadm', 'jobs']),
      (jobs) => jobs.includes('[job-files-not-rolled-back]'),
      60_000,
    );
    await lab.output('n1', ['kill', pid]);
    await run.result(60_000);
    expect(await readLog()).toBe('record\n');
  },
  180_000,
);

test('recovers a job whose node fails after a migration and before the next checkpoint', async () => {
  const job = await start('moved');
  crashLab.arm('n3', 'source-frozen', 'fail');
  await waitForWrites(job.directory);
  await migrateTo(crashLab.lab, job.pid, 'n3');
  await waitForWrites(job.directory);
  await crashLab.lab.kill('n3');
  await expectExactlyOnce(job);
}, 180_000);
