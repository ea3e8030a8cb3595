// Tests the `checkpoint` and `restart` commands on two virtual nodes. A restart must lose only the work done
// since the checkpoint, a failed checkpoint must not harm the program, and neither command may give a user
// additional privileges.
import {
  chmodSync,
  linkSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import {
  compileFixture,
  eventually,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { refusalStderr } from '../../helpers/refusal-matchers';

const USER = 51_000;
const previousFailpoints = process.env.KRG_FAILPOINTS;
let lab: Lab;
let scratch: { path: string; remove: () => void };
let counter: string;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1'; // enables failpoints; the lab's agents inherit the variable
  lab = await startLab({ nodes: 2, balance: false, cpus: '0,1', scratch: 'everywhere' });
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
  counter = compileFixture('counter', scratch.path);
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
});

const countsIn = (journal: string): number[] =>
  readFileOrEmpty(journal)
    .split('\n')
    .slice(0, -1)
    .map((line) => Number.parseInt(line, 10));
const waitForGrowth = async (journal: string): Promise<void> => {
  const before = countsIn(journal).length;
  await eventually(
    () => Promise.resolve(countsIn(journal).length),
    (length) => length > before + 5,
  );
};

/**
 * Starts the counter fixture on n1 as user `uid`. The fixture appends increasing numbers to a new journal
 * file. Resolves once the journal is growing.
 */
async function start(name: string, uid = 0): Promise<{ run: TestProcess; pid: number; journal: string }> {
  const directory = mkdtempSync(join(scratch.path, name)); // unique, because the test may be retried
  chmodSync(directory, 0o777);
  const journal = join(directory, 'journal');
  const run = lab.spawn(
    'n1',
    [
      'setpriv',
      '--reuid',
      String(uid),
      '--regid',
      String(uid),
      '--clear-groups',
      'sh',
      '-c',
      `cd /; echo $$; exec ${counter} ${journal}`,
    ],
    { stdin: '' },
  );
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await waitForGrowth(journal);
  return { run, pid, journal };
}

/**
 * Sends SIGTERM to the `restart` command, which is the program's parent and forwards signals. Expects the
 * program to print its count and exit with status 5.
 */
async function terminateViaRestart(
  run: TestProcess,
  node: string,
  pid: number,
  journal: string,
): Promise<void> {
  await waitForGrowth(journal);
  await lab.output(node, ['sh', '-c', `kill -TERM $(ps -o ppid= -p ${pid})`]);
  expect(await run.result()).toMatchObject({ code: 5, stdout: expect.stringMatching(/^\d+\n$/) as string });
}

/**
 * Expects the counts to jump back exactly once, to the count at the checkpoint, and to be consecutive
 * otherwise.
 */
function expectOneRewind(counts: readonly number[]): void {
  const discontinuities = counts.filter(
    (count, index) => index > 0 && count !== (counts[index - 1] ?? 0) + 1,
  );
  expect(discontinuities).toHaveLength(1);
  expect(discontinuities[0]).toBeLessThanOrEqual(counts.indexOf(discontinuities[0] ?? 0) + 1);
}

test('reopens a file that root had opened for the user, unless the file has been replaced', async () => {
  const restricted = mkdtempSync(join(scratch.path, 'closed-'));
  const log = join(restricted, 'log');
  const credentials = `setpriv --reuid ${USER} --regid ${USER} --clear-groups`;
  const program = `exec ${credentials} bash -c 'echo $$; while read line; do echo $line >&5; done' 5>>log`;
  const run = lab.spawn('n1', ['bash', '-c', program], { cwd: restricted });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await lab.output('n1', ['checkpoint', '--kill', String(pid)]);
  await run.result();
  renameSync(log, `${log}.old`);
  writeFileSync(log, '', { mode: 0o600 });
  expect((await lab.exec('n1', ['restart', String(pid)])).stderr).toMatch(
    refusalStderr('restart', 'restricted-file-replaced', log),
  );
  renameSync(`${log}.old`, log);
  const restarted = lab.spawn('n1', ['restart', String(pid)]);
  restarted.stdin.end('goes on\n');
  expect((await restarted.result()).code).toBe(0);
  expect(readFileSync(log, 'utf8')).toBe('goes on\n');
});

test('restarts a killed program from its checkpoint, with its PID and the streams of the restart command', async () => {
  const { run, pid, journal } = await start('killed');
  const output = await lab.output('n2', ['checkpoint', String(pid)]);
  expect(output).toMatch(
    new RegExp(`^Identifier: ${pid}\nVersion: 1\nDate: .*\nDirectory: .*/${pid}/v1\nNode: n1$`),
  );
  await waitForGrowth(journal);
  expect(await lab.exec('n1', ['restart', String(pid)])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      refusalStderr('restart', 'restart-pid-in-use', `${pid} (counter)`, pid, 'counter'),
    ) as string,
  });
  await lab.output('n1', ['kill', '-9', String(pid)]);
  await run.result();
  const restarted = lab.spawn('n1', ['restart', String(pid)], { stdin: '' });
  await terminateViaRestart(restarted, 'n1', pid, journal);
  expectOneRewind(countsIn(journal));
});

test('preserves MADV_WIPEONFORK memory in a migration and clears it in a restart', async () => {
  const program = compileFixture('wipe-on-fork', scratch.path);
  const run = lab.spawn('n1', ['sh', '-c', `echo $$; exec ${program}`]);
  const pid = (await run.waitForOutput(/^(\d+)$/m))[1] ?? '';
  for (const node of ['n2', 'home']) await lab.output('n1', ['migrate', pid, node]);
  run.stdin.write('\n');
  await run.waitForOutput(/(\[key\] \[text\]\n){2}/);
  await lab.output('n1', ['checkpoint', '--kill', pid]);
  await run.result();
  const restarted = lab.spawn('n1', ['restart', pid]);
  restarted.stdin.end('\n');
  expect(await restarted.result()).toMatchObject({ code: 0, stdout: '[] [text]\n' });
});

test('leaves the program running and nothing on disk when the dump fails', async () => {
  const { run, pid, journal } = await start('failing');
  const store = mkdtempSync(join(scratch.path, 'store'));
  await lab.output('n1', ['sh', '-c', 'echo CRIU_FAULT=1 > /run/krg/failpoints/criu-dump']);
  const failed = await lab.exec('n1', ['checkpoint', '-d', store, String(pid)]);
  await lab.output('n1', ['rm', '/run/krg/failpoints/criu-dump']);
  expect(failed).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(
      refusalStderr('checkpoint', 'criu-dump-failed', `${pid} (counter)`),
    ) as string,
  });
  expect(readdirSync(store)).toEqual([]);
  await waitForGrowth(journal);
  await lab.output('n1', ['krgcapset', '-k', String(pid), '-p', '-CHECKPOINTABLE', '-i', '-CHECKPOINTABLE']);
  expect((await lab.exec('n1', ['checkpoint', String(pid)])).stderr).toMatch(
    refusalStderr('checkpoint', 'not-checkpointable', `${pid} (counter)`, pid),
  );
  await lab.output('n1', ['kill', String(pid)]);
  expect((await run.result()).code).toBe(5);
  const counts = countsIn(journal);
  expect(counts).toEqual(counts.map((_, index) => index + 1));
});

test('waits for a remote launch to finish before checkpointing the program', async () => {
  const store = mkdtempSync(join(scratch.path, 'store'));
  const failpoint = '/run/krg/failpoints/launch-done';
  await lab.output('n1', ['sh', '-c', `echo pause > ${failpoint}`]);
  const launched = lab.spawn('n1', ['krgrun', '--node', 'n2', 'sh', '-c', 'echo $$; read -r _'], {
    cwd: '/',
  });
  const [, pid = ''] = await launched.waitForOutput(/^(\d+)$/m);
  const script = `checkpoint -q -k -d ${store} ${pid} & sleep 1; rm ${failpoint}; wait $!`;
  expect(await lab.exec('n1', ['sh', '-c', script])).toMatchObject({ code: 0, stderr: '' });
  await launched.result();
});

test("lets only a user who may signal a program checkpoint and restart it, and reopens files with that user's permissions", async () => {
  const { run, pid, journal } = await start('users', USER);
  const as = (uid: number, ...command: string[]): string[] => [
    'setpriv',
    '--reuid',
    String(uid),
    '--regid',
    String(uid),
    '--clear-groups',
    ...command,
  ];
  expect(await lab.exec('n1', as(USER + 1, 'checkpoint', String(pid)), { cwd: '/' })).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('checkpoint', 'process-not-permitted', pid)) as string,
  });
  for (const node of ['n2', 'home']) await lab.output('n1', ['migrate', String(pid), node]);
  await lab.output('n1', as(USER, 'checkpoint', '--kill', String(pid)), { cwd: '/' });
  await run.result();
  expect(await lab.output('n1', as(USER + 1, 'checkpoint', '--list'), { cwd: '/' })).not.toContain(
    String(pid),
  );
  expect(await lab.exec('n1', as(USER + 1, 'restart', String(pid)), { cwd: '/' })).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('restart', 'no-own-checkpoint', pid)) as string,
  });
  expect(await lab.output('n1', as(USER, 'restart', '--list'), { cwd: '/' })).toContain(String(pid));
  const secret = join(scratch.path, 'secret');
  writeFileSync(secret, 'root\n', { mode: 0o644 }); // the journal's mode, because CRIU compares the modes
  renameSync(journal, `${journal}.kept`);
  linkSync(secret, journal);
  expect(await lab.exec('n1', ['restart', String(pid)])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /cannot restart process \d+: Can't open file .*: Permission denied/,
    ) as string,
  });
  expect(readFileSync(secret, 'utf8')).toBe('root\n');
  expect(await lab.exec('n1', as(USER, 'restart', String(pid)), { cwd: '/' })).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^restart: cannot restart process \d+: .*Permission denied\n$/) as string,
  });
  renameSync(`${journal}.kept`, journal);
  const wrongGroupCommand = [
    'setpriv',
    '--reuid',
    String(USER),
    '--regid',
    '4',
    '--clear-groups',
    'restart',
    String(pid),
  ];
  expect((await lab.exec('n1', wrongGroupCommand, { cwd: '/' })).stderr).toMatch(
    refusalStderr('restart', 'restart-needs-privilege', `${pid} (counter)`, `group ${USER}`),
  );
  const first = lab.spawn('n1', as(USER, 'restart', String(pid)), { stdin: '', cwd: '/' });
  await waitForGrowth(journal);
  await lab.output('n1', as(USER, 'checkpoint', '--kill', String(pid)), { cwd: '/' });
  await first.result(); // A restarted program can itself be checkpointed and restarted.
  const restarted = lab.spawn('n1', as(USER, 'sh', '-c', `cd /; echo $$; exec restart ${pid}`), {
    stdin: '',
  });
  const restartPid = (await restarted.waitForOutput(/^(\d+)$/m))[1] ?? '';
  await waitForGrowth(journal);
  expect(await lab.output('n1', ['ps', '-o', 'uid=', '-p', String(pid)])).toMatch(new RegExp(`^ *${USER}$`));
  await lab.output('n1', ['kill', '-TERM', restartPid]);
  expect(await restarted.result()).toMatchObject({
    code: 5,
    stdout: expect.stringMatching(/^\d+\n\d+\n$/) as string,
  });
  const counts = countsIn(journal);
  // --kill ended the program at the checkpoint, so no count is repeated.
  expect(counts).toEqual(counts.map((_, index) => index + 1));
  const remove = ['checkpoint', '--remove', String(pid)];
  expect((await lab.exec('n1', as(USER + 1, ...remove), { cwd: '/' })).code).toBe(1);
  await lab.output('n1', as(USER, ...remove), { cwd: '/' });
  expect(await lab.output('n1', ['checkpoint', '--list'])).not.toContain(String(pid));
});

test('checkpoints a remote program, and restarts the program on another node after its home node loses power', async () => {
  const { run, pid, journal } = await start('power');
  const store = mkdtempSync(join(scratch.path, 'store'));
  await lab.output('n1', ['migrate', String(pid), 'n2']);
  await lab.output('n1', ['checkpoint', '-q', String(pid)]);
  // The program still runs on n2, although the checkpoint is stored on its home node.
  expect(await locateProcess(lab, pid)).toBe('n2');
  await lab.output('n1', ['checkpoint', '-q', '-d', store, String(pid)]);
  await waitForGrowth(journal);
  expect((await lab.exec('n2', ['restart', '-d', store, String(pid)])).code).toBe(1);
  await lab.output('n1', ['migrate', String(pid), 'home']);
  const job = '(setsid sleep 1077 & echo daemon $!); echo main $$; exec sleep 1078';
  const ended = lab.spawn('n1', ['krgrun', '--node', 'n2', 'sh', '-c', job], { stdin: '' });
  const [, daemon = ''] = await ended.waitForOutput(/^daemon (\d+)$/m);
  await lab.output('n1', [
    'checkpoint',
    '-q',
    '-k',
    '-d',
    store,
    (await ended.waitForOutput(/^main (\d+)$/m))[1] ?? '',
  ]);
  await eventually(
    () => lab.output('n2', ['krgps', '-o', 'args']),
    (text) => !text.includes('sleep 1078'),
  );
  // The detached `sleep 1077` was not part of the checkpoint, so that process is still running.
  await lab.output('n2', ['krgkill', daemon]);
  await ended.result();
  await lab.kill('n1');
  await run.result();
  await eventually(
    () => lab.output('n2', ['krgadm', 'nodes', '-l']),
    (text) => / n1 .* dead /.test(text),
  );
  const restarted = lab.spawn('n2', ['restart', '-d', store, String(pid)], { stdin: '' });
  await terminateViaRestart(restarted, 'n2', pid, journal);
  expectOneRewind(countsIn(journal));
});
