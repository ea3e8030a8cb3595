// Tests `krgrun --task` on nodes with root agents. A task is a JavaScript program that declares its state and
// migrates without CRIU. A task must appear alongside ordinary processes, and must run with the credentials
// of the user who started it.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, scratchDirectory, locateProcess } from '../../helpers/migration';
import { expectAllLines } from '../../helpers/task-lines';
import type { TestProcess } from '../../helpers/running';

const LINES = join(__dirname, '../../fixtures/lines.mjs');
const BUSY = join(__dirname, '../../fixtures/busy-task.mjs');
const OWNER = '51000';
const asOwner = ['setpriv', '--reuid', OWNER, '--regid', OWNER, '--clear-groups'];
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await startLab({ nodes: 2, cpus: '0,1', scratch: 'everywhere' });
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
}, 60_000);
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function start(end: string, ...options: string[]): Promise<{ run: TestProcess; pid: number }> {
  const run = lab.spawn(
    'n1',
    [
      ...asOwner,
      'sh',
      '-c',
      'echo $$ >&2; exec krgrun "$@"',
      'sh',
      ...options,
      '--task',
      LINES,
      join(scratch.path, end),
    ],
    { stdin: '', cwd: '/' },
  );
  await run.waitForOutput(/line 3\n/);
  return { run, pid: Number.parseInt(run.stderr, 10) };
}

test("migrates a task under its owner's user ID, lists it once, and refuses migration by other users", async () => {
  const { run, pid } = await start('end-1');
  const foreign = await lab.exec(
    'n2',
    ['setpriv', '--reuid', '51001', '--regid', '51001', '--clear-groups', 'migrate', String(pid), 'n2'],
    { cwd: '/' },
  );
  expect(foreign).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Operation not permitted') as string,
  });
  await lab.output('n2', [...asOwner, 'migrate', String(pid), 'n2'], { cwd: '/' });
  expect(await locateProcess(lab, pid)).toBe('n2');
  const listed = await lab.output('n1', ['krgps', '-o', 'pid,node,nmigs,uid,comm']);
  expect(
    listed
      .split('\n')
      .filter((line) => /lines|runner/.test(line))
      .map((line) => line.trim().replace(/ +/g, ' ')),
  ).toEqual([`${pid} n2 1 ${OWNER} lines.mjs`]);
  expect(await lab.output('n2', ['krgps', '-C', 'lines.mjs', '-o', 'args='])).toMatch(
    /^krgrun --task \S+lines\.mjs \S+ \[50 %\]$/,
  );
  const count = run.stdout.split('\n').length;
  await run.waitForOutput(new RegExp(`line ${count + 2}\n`));
  writeFileSync(join(scratch.path, 'end-1'), '');
  expect(await run.result()).toMatchObject({ code: 0 });
  expect(run.stdout).toContain(`user ${OWNER}`);
  expectAllLines(run.stdout);
});

test('shows a task in ps and pgrep as a running process named after its file', async () => {
  const run = lab.spawn('n1', ['krgrun', '--node', 'n2', '--task', BUSY, join(scratch.path, 'end-3')], {
    stdin: '',
  });
  await run.waitForOutput(/started\n/);
  const listProcess = (): Promise<string> =>
    lab.output('n2', ['krgps', '-C', 'busy-task.mjs', '-o', 'cputimes=,stat=,args=']);
  // krgrun itself uses less than a second of CPU time, so three seconds or more must come from the task.
  await eventually(
    listProcess,
    (line) => /^ *([3-9]|\d\d+) R\S* +krgrun --task \S+busy-task\.mjs /.test(line),
    60_000, // enough for the task to get three seconds of a busy CPU
  );
  expect(await lab.output('n2', ['krgpgrep', '-c', 'busy-task'])).toBe('1');
  writeFileSync(join(scratch.path, 'end-3'), '');
  expect(await run.result()).toMatchObject({ code: 0 });
});

test('ends a remote task on a kill at home, and recovers a task whose node loses power', async () => {
  const killed = await start('never', '--node', 'n2');
  await lab.output('n1', ['kill', String(killed.pid)]);
  expect(await killed.run.result()).toMatchObject({ code: 143 });
  const { run, pid } = await start('end-2', '--node', 'n2', '--checkpoint-every', '100ms');
  await lab.kill('n2');
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n1',
    60_000,
  );
  writeFileSync(join(scratch.path, 'end-2'), '');
  expect(await run.result()).toMatchObject({ code: 0 });
  expectAllLines(run.stdout);
});
