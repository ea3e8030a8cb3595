// Tests automatic scheduling of tasks (JavaScript programs that declare their state and migrate without
// CRIU). The scheduler must place tasks, migrate them, explain its decisions, and drain tasks from a node.
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, scratchDirectory, locateProcess } from '../../helpers/migration';
import { callAgent } from '../../helpers/node-client';
import type { TestProcess } from '../../helpers/running';
import { waitForTaskMigrations } from '../../helpers/task-runners';

const BUSY = join(__dirname, '../../fixtures/busy-task.mjs');
const SLOW_START = join(__dirname, '../../fixtures/slow-start-task.mjs');
const TIMEOUT_MS = 60_000;
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await startLab({ nodes: 2, cpus: '0,1', balance: true, scratch: 'everywhere' });
  scratch = scratchDirectory();
}, 60_000);
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

async function start(end: string, ...options: string[]): Promise<{ run: TestProcess; pid: number }> {
  const run = lab.spawn(
    'n1',
    ['sh', '-c', 'echo $$ >&2; exec krgrun "$@"', 'sh', ...options, '--task', BUSY, join(scratch.path, end)],
    { stdin: '', cwd: '/' },
  );
  await run.waitForOutput(/started\n/);
  return { run, pid: Number.parseInt(run.stderr, 10) };
}

test('spreads tasks that all start on one node', async () => {
  const tasks = await Promise.all(Array.from({ length: 6 }, () => start('end-1', '--home')));
  const nodes = (): Promise<string[]> => Promise.all(tasks.map(({ pid }) => locateProcess(lab, pid)));
  await eventually(nodes, (locations) => locations.filter((node) => node === 'n2').length >= 2, TIMEOUT_MS);
  const reasons = (): Promise<string[]> =>
    Promise.all(tasks.map(({ pid }) => lab.output('n1', ['krgadm', 'why', String(pid)])));
  await eventually(
    reasons,
    (explanations) =>
      explanations.some((explanation, index) =>
        explanation.startsWith(`${tasks[index]!.pid} (busy-task.mjs) migrated to n2 `),
      ),
    TIMEOUT_MS,
  ); // Only some explanations need to match, because some tasks may have returned to n1.
  expect(await lab.output('n1', ['krgadm', 'log', '--all'])).toMatch(
    /migrating \d+ \(busy-task\.mjs\), which would save/,
  );
  // Turn off balancing, or the tasks would return to n2 after the drain.
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
  await waitForTaskMigrations(lab, ['n1', 'n2'], tasks.length);
  await lab.output('n1', ['krgadm', 'nodes', 'expel', 'n2']);
  expect(await nodes()).toEqual(tasks.map(() => 'n1'));
  writeFileSync(join(scratch.path, 'end-1'), '');
  for (const { run } of tasks)
    expect(await run.result()).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^started\n\d+ rounds\n$/) as string,
    });
}, 180_000);

test('launches a task on the node with a free CPU', async () => {
  const tasks = await Promise.all(Array.from({ length: 4 }, () => start('end-2', '--home')));
  const launch = async (): Promise<string> => {
    const task = await start('end-2', '--best');
    tasks.push(task);
    return locateProcess(lab, task.pid);
  };
  // Retry, because a task starts at home if n2's load report is outdated or n2 does not reply within a second.
  await eventually(launch, (node) => node === 'n2');
  writeFileSync(join(scratch.path, 'end-2'), '');
  for (const { run } of tasks) expect(await run.result()).toMatchObject({ code: 0 });
}, 120_000);

test('a drain does not overlook a task that is still arriving', async () => {
  const gate = join(scratch.path, 'gate');
  const script = 'echo $$ >&2; exec krgrun --node n2 --task "$0"';
  const run = lab.spawn('n1', ['env', `GATE=${gate}`, 'sh', '-c', script, SLOW_START], {
    stdin: '',
    cwd: '/',
  });
  await eventually(() => Promise.resolve(existsSync(`${gate}.reached`)), Boolean, TIMEOUT_MS);
  // The drain migrates the task or, on a slow machine, reports that the task stays.
  const reported: number[] = [];
  const onEvent = ({ pid }: { pid: number }): void => {
    reported.push(pid);
    writeFileSync(gate, '');
  };
  await callAgent(lab, 'n1', (agent) => agent.drain({ node: 'n2' }, onEvent, new AbortController().signal));
  writeFileSync(`${gate}.end`, '');
  expect(await run.result()).toMatchObject({ code: 0 });
  expect(reported).toContain(Number.parseInt(run.stderr, 10));
}, 120_000);
