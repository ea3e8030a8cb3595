// Runs the load-balancing demo as a program. The demo must succeed even if its loops finish too quickly to be
// observed, and must leave nothing behind when interrupted.
import { readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { leftoversOf } from '../helpers/lab-leftovers';
import { TestProcess } from '../helpers/running';
import { refusalStderr } from '../helpers/refusal-matchers';

const startDemo = (...args: string[]): TestProcess =>
  new TestProcess(process.execPath, [join(__dirname, '../../dist/lab/demo/main.js'), ...args], { stdin: '' });

function expectNoLeftovers(demo: TestProcess): void {
  expect(leftoversOf(`demo${demo.child.pid}`)).toEqual([]);
}

test('runs six loops to completion with correct output, with balancing off and on', async () => {
  const folders = readdirSync(tmpdir()).filter((name) => name.startsWith('krg-demo-'));
  const demo = startDemo('--seconds', '0.5');
  const { code, stdout, stderr } = await demo.result(60_000);
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  expect(stdout).not.toContain('rootless');
  expect(stdout.match(/^ {2}\d{5} +n1\S*( > n\d)* +\d+ +0 +done \d+ \(correct\)$/gm)).toHaveLength(6);
  expect(stdout).toMatch(/^ {2}in a browser: http:\/\/\w+\.localhost:\d+\/#\S+$/m);
  expect(stdout).toMatch(
    /^all six done, balancing off: +\d+\.\d s\nall six done, balancing on: +\d+\.\d s\n\d\.\d\d times as fast$/m,
  );
  expectNoLeftovers(demo);
  expect(readdirSync(tmpdir()).filter((name) => name.startsWith('krg-demo-'))).toEqual(folders);
});

test('exits with status 130 and removes its lab when interrupted', async () => {
  const demo = startDemo('--seconds', '5');
  await demo.waitForOutput(/balancing off \d.* n1 \d.\d: \d+/, 90_000);
  demo.kill('SIGINT');
  expect(await demo.result()).toMatchObject({ code: 130, stderr: 'demo: interrupted by SIGINT\n' });
  expectNoLeftovers(demo);
});

test('rejects invalid arguments with a one-line error', async () => {
  expect(await startDemo('--seconds', 'many').result()).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(
      refusalStderr('demo', 'lab-invalid-option', 'many', '--seconds', '0.1 to 600'),
    ) as string,
  });
  expect(await startDemo('--fast').result()).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalStderr('demo', 'demo-invalid-arguments')) as string,
  });
});
