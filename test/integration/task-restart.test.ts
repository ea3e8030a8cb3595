// Tests restarting a task (a JavaScript program that declares its state) from the checkpoints that krgrun
// writes to disk, after all of krg's processes have died at the same time.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestProcess } from '../helpers/running';
import { startRootlessCluster, writeReadableFile } from '../helpers/rootless-cluster';
import { refusalText } from '../helpers/refusal-matchers';

const LINES = join(__dirname, '../fixtures/lines.mjs');

let cluster: Awaited<ReturnType<typeof startRootlessCluster>>;
beforeAll(async () => {
  cluster = await startRootlessCluster(2);
}, 120_000);
afterAll(() => cluster.stop());

const lineNumbers = ({ stdout }: TestProcess): number[] =>
  [...stdout.matchAll(/^line (\d+)$/gm)].map(([, number]) => Number(number));

test('resumes a task from disk after krgrun and all agents were killed', async () => {
  const [n1, n2] = cluster.nodes;
  const checkpointDir = join(cluster.directory, 'kept');
  const start = (...options: string[]): TestProcess =>
    n1!.spawn(
      'krgrun',
      '--checkpoint-dir',
      checkpointDir,
      '--checkpoint-every',
      '100ms',
      ...options,
      '--task',
      LINES,
      join(cluster.directory, 'end'),
    );
  // Pass --restart although no checkpoint exists yet, as a crontab entry would.
  const first = start('--restart', '--node', 'n2');
  await first.waitForOutput(/line 9\n/);
  first.kill('SIGKILL');
  await Promise.all([first.result(), n1!.stop(), n2!.stop()]);
  await Promise.all([n1!.start(), n2!.start()]);

  expect(await start().result()).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalText('task-checkpoint-exists', '--restart')) as string,
  });
  const key = readFileSync(join(checkpointDir, 'key'));
  writeFileSync(join(checkpointDir, 'key'), Buffer.alloc(key.length));
  expect(await start('--restart').result()).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringContaining('was modified or signed with another key') as string,
  });
  writeFileSync(join(checkpointDir, 'key'), key);

  const second = start('--restart');
  await second.waitForOutput(/line \d+\n[^]*line \d+\n/);
  writeReadableFile(cluster.directory, 'end', '');
  expect(await second.result()).toMatchObject({ code: 0, stderr: '' });
  const [before, after] = [lineNumbers(first), lineNumbers(second)];
  const firstLine = after[0] ?? 0;
  expect(firstLine).toBeGreaterThan(1);
  // No line is missing, but the lines printed just before the crash may be repeated.
  expect(firstLine).toBeLessThanOrEqual((before.at(-1) ?? 0) + 1);
  expect(after).toEqual(after.map((_, index) => firstLine + index));
  expect(second.stdout).toContain(`end after ${after.at(-1)}, `);
  expect(await start().result()).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('end after 0') as string,
  }); // A finished task leaves no checkpoint, so the next run starts from the beginning.
});
