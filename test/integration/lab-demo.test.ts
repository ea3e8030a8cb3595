// The demo as a program: it ends well with loops too short to be watched, and an interrupted one leaves
// nothing.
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

test('six loops end with 0 and have written what they should, twice', async () => {
  const folders = readdirSync(tmpdir()).filter((name) => name.startsWith('krg-demo-'));
  const demo = startDemo('--seconds', '0.5');
  const { code, stdout, stderr } = await demo.result(60_000);
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  expect(stdout.match(/^ {2}\d{5} +n1\S*( > n\d)* +\d+ +0 +done \d+ \(correct\)$/gm)).toHaveLength(6);
  expect(stdout).toMatch(/^ {2}in a browser: http:\/\/127\.0\.0\.1:\d+\/#\S+$/m);
  expect(stdout).toMatch(
    /^all six done, balancing off: +\d+\.\d s\nall six done, balancing on: +\d+\.\d s\n\d\.\d\d times as fast$/m,
  );
  expectNoLeftovers(demo);
  expect(readdirSync(tmpdir()).filter((name) => name.startsWith('krg-demo-'))).toEqual(folders);
});

test('an interrupted demo ends with 130 and takes its lab along', async () => {
  const demo = startDemo('--seconds', '5');
  await demo.waitForOutput(/balancing off \d.* n1 \d.\d: \d+/);
  demo.kill('SIGINT');
  expect(await demo.result()).toMatchObject({ code: 130, stderr: 'demo: interrupted by SIGINT\n' });
  expectNoLeftovers(demo);
});

test('what it does not understand it says in a sentence', async () => {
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
