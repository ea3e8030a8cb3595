// Tests recovery from the failure of a remote node. A job (a program with the SURVIVE capability) is
// checkpointed on the node where it runs. When that node loses power, the job restarts elsewhere with the
// same PID, and the job's parent notices nothing until the job exits.
import { appendFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import {
  eventually,
  migrateTo,
  pidOf,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { refusalText } from '../../helpers/refusal-matchers';
import type { TestProcess } from '../../helpers/running';
import { waitUntilConnected } from '../../helpers/node-client';

// Echoes each input line and appends the line to three files: through an open descriptor, by reopening the
// file, and through a child process. Prints the sum of the lines at the end.
const JOB = `
  unless ($child = fork) { exec "sleep", "1077" }
  open my $kept, ">", "child"; print $kept $child; close $kept;
  $| = 1; open my $log, ">>", "log"; $log->autoflush;
  while (<STDIN>) {
    chomp; $sum += $_; print "$_\\n"; print $log "$_\\n";
    open my $appended, ">>", "appended"; print $appended "$_\\n"; close $appended;
    system "echo $_ >> by-child";
  }
  print "sum $sum\\n"; exit 7`;

let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await startLab({ nodes: 3, deadAfterS: 5 });
  scratch = scratchDirectory();
}, 60_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface Job {
  readonly run: TestProcess;
  readonly pid: number;
  readonly directory: string;
}

async function start(name: string): Promise<Job> {
  const directory = mkdtempSync(join(scratch.path, name));
  const job = `echo $$ > pid; exec perl -MIO::Handle -e '${JOB}'`;
  // Feed numbers until the file `lost` exists, which the test creates after both remote nodes have failed.
  const feeder = 'until [ -e lost ]; do echo $((++i)); sleep 0.1; done; echo $i > fed';
  const script = `{ ${feeder}; } | sh -c "$JOB" | cat; echo "exit \${PIPESTATUS[1]}"`;
  const run = lab.spawn('n1', ['env', `JOB=${job}`, 'bash', '-c', script], { cwd: directory });
  await run.waitForOutput(/^3$/m);
  const pid = Number(readFileSync(join(directory, 'pid'), 'utf8'));
  await lab.output('n1', ['krgcapset', '-k', String(pid), '-e', '+SURVIVE']);
  return { run, pid, directory };
}

const waitForProgress = async (directory: string): Promise<void> => {
  const countLines = (): number => readFileOrEmpty(join(directory, 'log')).split('\n').length;
  const before = countLines();
  await eventually(
    () => Promise.resolve(countLines()),
    (now) => now > before + 15,
  );
};

test('finishes a job correctly when its remote nodes lose power at arbitrary times', async () => {
  const { run, pid, directory } = await start('power');
  await migrateTo(lab, pid, 'n2');
  expect(await lab.output('n1', ['checkpoint', String(pid)])).toMatch(/^Node: n2$/m);
  expect(await locateProcess(lab, pid)).toBe('n2');
  // Kill the job's child after the checkpoint. The restart must not bring the child back.
  await lab.output('n1', ['kill', '-KILL', readFileSync(join(directory, 'child'), 'utf8')]);
  await waitForProgress(directory);
  await lab.kill('n2');
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node !== 'n2' && node !== '',
    60_000, // the restart waits for the lease on n2 to expire
  );
  await migrateTo(lab, pid, 'n3');
  // A checkpoint also follows each migration automatically, but the test cannot tell when.
  await lab.output('n1', ['checkpoint', String(pid)]);
  await waitForProgress(directory);
  const checkpointing = lab.exec('n1', ['checkpoint', String(pid)]);
  await new Promise((resolve) => setTimeout(resolve, 2000 * Math.random()));
  await lab.kill('n3'); // before, during or after the checkpoint
  await checkpointing;
  await lab.boot('n3'); // after booting, n3 reports that it no longer has the job
  writeFileSync(join(directory, 'lost'), '');
  const { stdout } = await run.result(90_000);
  const length = Number(readFileSync(join(directory, 'fed'), 'utf8'));
  const numbers = Array.from({ length }, (_, index) => `${index + 1}\n`).join('');
  expect(stdout).toBe(`${numbers}sum ${(length * (length + 1)) / 2}\nexit 7\n`);
  for (const file of ['log', 'appended', 'by-child'])
    expect([file, readFileSync(join(directory, file), 'utf8')]).toEqual([file, numbers]);
  expect(await lab.output('n1', ['krgps', '-o', 'args'])).not.toContain('sleep 1077');
  await lab.boot('n2');
  await waitUntilConnected(lab, ['n1', 'n2', 'n3']);
}, 150_000);

// Each of these file operations can succeed only once. Without a rollback, the restarted program would die on
// a name that already exists or is already gone.
const CHANGES = `
  use Fcntl; $| = 1; $SIG{USR1} = sub { print "signal\\n" if ++$heard == 1 };
  while (<STDIN>) {
    chomp; last if $_ eq "end"; print "$_\\n"; next unless $_ eq "go";
    mkdir "new" or die "mkdir: $!"; sysopen my $file, "new/file", O_CREAT | O_EXCL | O_WRONLY or die "create: $!";
    syswrite $file, "made"; close $file; rename "old", "new/old" or die "rename: $!";
    rename "new/file", "replaced" or die "replace: $!"; symlink "old", "link" or die "symlink: $!";
    sysopen my $brief, "brief", O_CREAT | O_EXCL | O_WRONLY or die "brief: $!"; syswrite $brief, "x"; close $brief;
    unlink "brief" or die "unlink: $!"; unlink "directory/leaf" or die "leaf: $!";
    unlink "removed" or die "unlink: $!"; rmdir "directory" or die "rmdir: $!";
    print "done\\n";
  }
  open my $kept, "<", "kept"; print <$kept>, "heard $heard\\n"; exit 3`;

test('rolls file names back to the checkpoint and replays the signals sent since', async () => {
  const directory = mkdtempSync(join(scratch.path, 'names'));
  for (const name of ['old', 'replaced', 'removed', 'kept'])
    writeFileSync(join(directory, name), `${name}\n`);
  mkdirSync(join(directory, 'directory'));
  writeFileSync(join(directory, 'directory/leaf'), 'leaf');
  const run = lab.spawn('n1', ['krgrun', '--node', 'n2', '--survive', 'perl', '-e', CHANGES], {
    cwd: directory,
  });
  run.stdin.write('first\n');
  await run.waitForOutput(/first/);
  const pid = await pidOf(lab, 'perl');
  await lab.output('n1', ['kill', '-USR1', String(pid)]);
  await run.waitForOutput(/signal/); // two signals that are replayed together may be merged
  await lab.output('n1', ['checkpoint', String(pid)]);
  await lab.output('n1', ['kill', '-USR1', String(pid)]);
  run.stdin.write('go\n');
  await run.waitForOutput(/done/);
  expect(readdirSync(directory).sort()).toEqual(['kept', 'link', 'new', 'replaced']);
  await lab.kill('n2');
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node !== 'n2' && node !== '',
    60_000,
  );
  run.stdin.write('end\n');
  expect(await run.result()).toMatchObject({
    code: 3,
    stdout: 'first\nsignal\ngo\ndone\nkept\nheard 2\n',
    stderr: '',
  });
  expect(readdirSync(directory).sort()).toEqual(['kept', 'link', 'new', 'replaced']);
  expect(readFileSync(join(directory, 'replaced'), 'utf8')).toBe('made');
  expect(readFileSync(join(directory, 'new/old'), 'utf8')).toBe('old\n');
}, 120_000);

// After booting, n3 immediately reports that it no longer has the job, so the restart does not wait for the
// job's lease to expire.
async function rebootN3(): Promise<void> {
  await lab.kill('n3');
  await lab.boot('n3');
  await waitUntilConnected(lab, ['n1', 'n3']);
}

// The node fails in the middle of a transaction: part of the change is already in the database file, and
// SQLite's rollback journal exists.
const DATABASE = `
import sqlite3, sys, time
base = sqlite3.connect('base', isolation_level=None)
base.execute('pragma cache_size = 10')
base.execute('create table rows (number integer primary key, text)')
def write(text):
    base.execute('begin')
    for number in range(200): base.execute('insert or replace into rows values (?, ?)', (number, text * (7919 * number % 997)))
write('one'); base.execute('commit')
print('filled', flush=True); sys.stdin.readline()
write('three'); print('half', flush=True); time.sleep(3); base.execute('commit')
print(*base.execute('pragma integrity_check').fetchone(), *base.execute('select count(*) from rows').fetchone())`;

test('leaves a SQLite database intact after a failure in the middle of a transaction', async () => {
  const directory = mkdtempSync(join(scratch.path, 'database'));
  const run = lab.spawn('n1', ['krgrun', '--node', 'n3', '--survive', 'python3', '-c', DATABASE], {
    cwd: directory,
  });
  await run.waitForOutput(/filled/);
  await lab.output('n1', ['checkpoint', String(await pidOf(lab, 'python3'))]);
  run.stdin.write('\n');
  await run.waitForOutput(/half/);
  await rebootN3();
  expect((await run.result(90_000)).stdout).toBe('filled\nhalf\nok 200\n');
}, 120_000);

// Overwrites a database and two plain files for each input line. The restart must roll back everything
// overwritten since the checkpoint, so that each row is inserted exactly once.
const ROWS = `
import os, sqlite3, sys
base = sqlite3.connect('rows', isolation_level=None)
base.execute('create table rows (number integer primary key, text)')
state = open('state', 'w+'); print('0' * 9, file=state, flush=True)
for number, line in enumerate(sys.stdin):
    base.execute('insert into rows (text) values (?)', (line * 500,))
    state.seek(0); count = int(state.read()); state.seek(0); print('%09d' % (count + 1), file=state, flush=True)
    print(open('config').read().strip(), flush=True)
    with open('config', 'w') as config: print(line.strip(), file=config)
print(*base.execute('pragma integrity_check').fetchone(), *base.execute('select count(*) from rows').fetchone(), count + 1)`;

// Another program of the same user on the same node. Its children create files and exit before the home node
// learns that the children exist. The job's rollback must keep those files.
const OTHER_PROGRAM = 'while [ -e config ]; do touch $((++i)).o; echo made; sleep 0.05; done';

test('rolls back in-place writes while another program of the same user runs on the node', async () => {
  const directory = mkdtempSync(join(scratch.path, 'rows'));
  writeFileSync(join(directory, 'config'), '0\n');
  await lab
    .spawn('n1', ['krgrun', '--node', 'n3', 'bash', '-c', OTHER_PROGRAM], { cwd: directory })
    .waitForOutput(/made/);
  const command = ['krgrun', '--node', 'n3', '--survive', 'python3', '-c', ROWS];
  const run = lab.spawn('n1', command, { cwd: directory });
  const feedLines = async (from: number, to: number): Promise<void> => {
    for (let line = from; line <= to; line++) run.stdin.write(`${line}\n`);
    await run.waitForOutput(new RegExp(`^${to - 1}$`, 'm'), 60_000);
  };
  await feedLines(1, 50);
  await lab.output('n1', ['checkpoint', String(await pidOf(lab, 'python3'))]);
  await feedLines(51, 100);
  await rebootN3();
  run.stdin.end('101\n');
  const numbers = Array.from({ length: 101 }, (_, index) => `${index}\n`).join('');
  expect((await run.result(90_000)).stdout).toBe(`${numbers}ok 101 101\n`);
  expect(readdirSync(directory)).toContain('1.o');
}, 120_000);

test('keeps the changes that other processes made after the checkpoint, even if they have exited', async () => {
  const directory = mkdtempSync(join(scratch.path, 'others'));
  const file = (name: string): string => readFileOrEmpty(join(directory, name));
  writeFileSync(join(directory, 'old'), 'old\n');
  const work =
    'until [ -e saved ]; do sleep 0.1; done; echo new 1<> old; echo more >> old; echo whole > result';
  const background = `(${work}) > /dev/null 2>&1 &`;
  await lab.output('n1', ['krgrun', '--node', 'n3', 'sh', '-c', background], { cwd: directory });
  const script = 'exec 3>>log; while read line; do echo $line >&3; echo $line; done';
  const run = lab.spawn('n1', ['krgrun', '--node', 'n3', '--survive', 'bash', '-c', script], {
    cwd: directory,
  });
  run.stdin.write('1\n');
  await run.waitForOutput(/^1$/m);
  await lab.output('n1', ['checkpoint', String(await pidOf(lab, 'bash'))]);
  writeFileSync(join(directory, 'saved'), '');
  await eventually(
    () => Promise.resolve(file('result')),
    (text) => text === 'whole\n',
  );
  appendFileSync(join(directory, 'log'), 'others\n');
  run.stdin.write('2\n');
  await run.waitForOutput(/^2$/m);
  await rebootN3();
  run.stdin.end('3\n');
  await run.result(90_000);
  expect([file('result'), file('old')]).toEqual(['whole\n', 'new\nmore\n']);
  expect(file('log')).toBe('1\nothers\n2\n3\n');
}, 120_000);

test("checkpoints a job whose undo log is incomplete, and makes the job wait rather than undo another's work", async () => {
  const directory = mkdtempSync(join(scratch.path, 'conflict'));
  const files = (): string[] => ['own', 'shared'].map((name) => readFileOrEmpty(join(directory, name)));
  await lab.output('n1', ['truncate', '-s', '65M', join(directory, 'large')]);
  const script =
    'echo $$; read go; : > large; while read line; do echo $line >> own; echo $line >> shared; echo $line; done';
  const run = lab.spawn('n1', ['krgrun', '--node', 'n3', '--survive', 'bash', '-c', script], {
    cwd: directory,
  });
  await run.waitForOutput(/\d\n/);
  const pid = run.stdout.trim();
  await waitForCheckpointOnN3(Number(pid)); // the next automatic checkpoint is minutes away
  run.stdin.write('go\n'); // the log takes no copy of a file of that size
  const secondCheckpoint = `ls -d /run/krg/lib/jobs/*.${pid}/${pid}/v2 && krgadm jobs | grep '${pid} .* running'`;
  await eventually(
    () => lab.exec('n1', ['sh', '-c', secondCheckpoint]),
    ({ code }) => code === 0,
    60_000,
  );
  run.stdin.write('job\n');
  await run.waitForOutput(/job/);
  appendFileSync(join(directory, 'shared'), 'others\n');
  await rebootN3();
  const listing = await eventually(
    () => lab.output('n1', ['krgadm', 'jobs']),
    (text) => text.includes('[job-files-not-rolled-back]'),
    60_000,
  );
  expect(listing).toMatch(new RegExp(`${pid} .* waiting .*${directory}/shared.*--keep-files ${pid}`));
  expect(files()).toEqual(['job\n', 'job\nothers\n']);
  const keepFiles = ['krgadm', 'jobs', '--keep-files', pid];
  const denied = await lab.exec('n1', ['setpriv', '--reuid', '51099', ...keepFiles], { cwd: '/' });
  expect(denied.stderr).toMatch(refusalText('process-not-permitted'));
  await lab.output('n1', keepFiles);
  run.stdin.end();
  expect((await run.result(90_000)).code).toBe(0);
  expect(files()).toEqual(['job\njob\n', 'job\nothers\njob\n']);
}, 120_000);

// Starts a job on n3 that appends each input line to the file `log`, and waits for the first checkpoint.
async function startLoggerOnN3(name: string): Promise<Job> {
  const directory = mkdtempSync(join(scratch.path, name));
  const script = 'echo $$; while read line; do echo $line >> log; echo $line; done';
  const run = lab.spawn('n1', ['krgrun', '--node', 'n3', '--survive', 'bash', '-c', script], {
    cwd: directory,
  });
  await run.waitForOutput(/\d\n/);
  const pid = Number(run.stdout);
  await waitForCheckpointOnN3(pid);
  return { run, pid, directory };
}

test('keeps the manual checkpoint from which a job would restart, until the job has a newer one', async () => {
  const { run, pid, directory } = await startLoggerOnN3('remove');
  await lab.output('n1', ['checkpoint', String(pid)]);
  const remove = ['checkpoint', '--remove', String(pid)];
  expect((await lab.exec('n1', remove)).stderr).toMatch(refusalText('checkpoint-in-use'));
  await eventually(
    () => lab.exec('n1', remove),
    ({ code }) => code === 0,
    60_000,
  );
  run.stdin.write('once\n');
  await run.waitForOutput(/once/);
  await rebootN3();
  run.stdin.end();
  expect((await run.result(90_000)).code).toBe(0);
  expect(readFileOrEmpty(join(directory, 'log'))).toBe('once\n');
}, 180_000);

test('lets SIGTERM end a job that cannot restart', async () => {
  const { run, pid, directory } = await startLoggerOnN3('terminate');
  run.stdin.write('job\n');
  await run.waitForOutput(/job/);
  appendFileSync(join(directory, 'log'), 'others\n');
  await rebootN3();
  await lab.output('n1', ['kill', String(pid)]);
  expect((await run.result(90_000)).code).toBe(128 + 15);
  expect(readFileOrEmpty(join(directory, 'log'))).toBe('job\nothers\n');
}, 180_000);

async function waitForCheckpointOnN3(pid: number): Promise<void> {
  await eventually(
    async () => JSON.parse(await lab.output('n1', ['krgadm', 'jobs', '--json'])) as Record<string, number>[],
    (all) => all.some((job) => job.pid === pid && job.node === 3 && job.checkpointAgeMs !== 0),
    60_000,
  );
}

test('refuses to split a job, and undoes only the work of orphans that the job started after its checkpoint', async () => {
  const directory = mkdtempSync(join(scratch.path, 'daemon'));
  const daemon =
    '( (until [ -e saved ]; do sleep 0.1; done; echo whole > result) < /dev/null > /dev/null 2>&1 & )';
  // `cat` waits until the orphan, which holds the pipe, has appended its record.
  const orphan = '( (sleep 0.5; echo record >> log) & ) | cat';
  const script = `${daemon}; sleep 1000 & echo $$ $!; read line; ${orphan}; read line; cat result log; kill $!`;
  const run = lab.spawn('n1', ['krgrun', '--node', 'n3', '--survive', 'bash', '-c', script], {
    cwd: directory,
  });
  await run.waitForOutput(/\d\n/);
  const [pid = '', child = ''] = run.stdout.trim().split(' ');
  await waitForCheckpointOnN3(Number(pid));
  // The first checkpoint may have preceded the daemon.
  await eventually(
    () => lab.exec('n1', ['checkpoint', pid]),
    ({ code }) => code === 0,
  );
  expect((await lab.exec('n1', ['migrate', child, 'n1'])).stderr).toMatch(refusalText('part-of-job', pid));
  expect(await lab.output('n1', ['krgadm', 'log'])).toContain(`${pid}: the checkpoint omits `);
  writeFileSync(join(directory, 'saved'), '');
  run.stdin.write('\n');
  await eventually(
    () => Promise.resolve(['result', 'log'].map((name) => readFileOrEmpty(join(directory, name))).join('')),
    (text) => text === 'whole\nrecord\n',
  );
  await rebootN3();
  run.stdin.end('\n');
  expect((await run.result(90_000)).stdout).toBe(`${pid} ${child}\nwhole\nrecord\n`);
}, 120_000);

test.each([
  {
    description: 'migrated with its parent',
    script: 'krgrun --survive --home sh -c "$JOB"; exit',
    migrates: true,
  },
  {
    description: 'gained SURVIVE remotely',
    script: 'exec krgrun --node n3 bash -c \'exec krgrun --survive sh -c "$JOB"\'',
    migrates: false,
  },
])(
  'restarts a job that $description when its remote node fails',
  async ({ script, migrates }) => {
    const job = 'JOB=echo $$ $PPID; read line; echo $line';
    const run = lab.spawn('n1', ['env', job, 'bash', '-c', script], { cwd: scratch.path });
    await run.waitForOutput(/\d\n/);
    const [pid = 0, parent = 0] = run.stdout.split(' ').map(Number);
    if (migrates) await migrateTo(lab, parent, 'n3');
    await waitForCheckpointOnN3(pid);
    await rebootN3();
    run.stdin.end('goes on\n');
    expect(await run.result(90_000)).toMatchObject({ code: 0, stdout: `${pid} ${parent}\ngoes on\n` });
  },
  120_000,
);

// Writes 100 MiB through a shared file mapping. At the checkpoint, the remote node may not yet have written
// these dirty pages back to the home node.
const MAPS = `
import mmap, sys
size = 100 << 20
file = open('mapped', 'w+b'); file.truncate(size); memory = mmap.mmap(file.fileno(), size)
for at in range(0, size, 1 << 20): memory[at:at + (1 << 20)] = b'x' * (1 << 20)
print('started', flush=True)
for line in sys.stdin: print(sum(memory[at] == 120 for at in range(0, size, 4096)), flush=True)`;

test('keeps data that was written through a file mapping before the checkpoint', async () => {
  const directory = mkdtempSync(join(scratch.path, 'mapped'));
  const run = lab.spawn('n1', ['krgrun', '--node', 'n3', '--survive', 'python3', '-c', MAPS], {
    cwd: directory,
  });
  await run.waitForOutput(/started/, 60_000);
  // The writeback can block the balancer's periodic stat of the file. krg then avoids the mount for 10 s, and
  // asks the user to retry.
  const pid = String(await pidOf(lab, 'python3'));
  const checkpoint = await eventually(
    () => lab.exec('n1', ['checkpoint', pid]),
    ({ stderr }) => !stderr.includes('[file-system-timeout]'),
    30_000,
  );
  expect(checkpoint).toMatchObject({ code: 0 });
  await rebootN3();
  run.stdin.end('1\n');
  expect((await run.result(90_000)).stdout).toBe('started\n25600\n');
}, 120_000);
