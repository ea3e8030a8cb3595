// Tests how a test run treats missing privileges: Jest skips the privileged files with the reason, and .ci/run
// adds up its two parts and never passes as root without the prerequisites.
import { copyFileSync, mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { TestProcess, type CommandResult } from '../helpers/running';
import { scratchDirectory } from '../helpers/scratch';

const ROOT = join(__dirname, '../..');
const NOBODY = 65_534;
const isRoot = process.getuid?.() === 0;
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('skips a privileged test file for an ordinary user, and names what is missing', async () => {
  const args = ['node_modules/jest/bin/jest.js', '--runTestsByPath', 'test/cluster/watch/watch.test.ts'];
  const { code, stderr } = await new TestProcess(process.execPath, args, {
    cwd: ROOT,
    env: { PATH: process.env['PATH'], TMPDIR: process.env['TMPDIR'], CI: 'true' },
    ...(isRoot ? { uid: NOBODY, gid: NOBODY } : {}),
  }).result(100_000);
  expect(stderr).toMatch(/^skipped: 1 test files \(krg-skip-ok\)\. Missing: \S/m);
  expect(code).toBe(0);
});

/** Runs .ci/run in a tree whose two parts report the given numbers of passed and failed tests. */
function runCi(quick: string, rest: string, prerequisites = 'true'): Promise<CommandResult> {
  const tree = mkdtempSync(join(scratch.path, 'ci-'));
  for (const folder of ['.ci', 'scripts']) mkdirSync(join(tree, folder));
  for (const file of ['.ci/run', 'package.json']) copyFileSync(join(ROOT, file), join(tree, file));
  const writeScript = (name: string, text: string): void =>
    writeFileSync(join(tree, 'scripts', name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  writeScript('prerequisites', prerequisites);
  writeScript(
    'test',
    `if [ "$1" = --rest ]; then set -- ${rest}; else set -- ${quick}; fi; echo "$@" >>"$KRG_TEST_TOTALS"; exit $2`,
  );
  return new TestProcess(join(tree, '.ci/run'), [], { stdin: '' }).result(100_000);
}

test.each([
  ['5 0', '7 0', '12 passed, 0 failed', 0],
  ['5 0', '7 1', '12 passed, 1 failed', 1],
  ['5 1', '7 0', '5 passed, 1 failed', 1],
])('.ci/run with the results "%s" and "%s" ends with "%s"', async (quick, rest, summary, status) => {
  const { code, stdout } = await runCi(quick, rest);
  expect([code, stdout.trimEnd().split('\n').at(-1)]).toEqual([status, summary]);
});

test('.ci/run accepts missing prerequisites only from an ordinary user', async () => {
  const { code, stdout } = await runCi('5 0', '7 0', 'echo a usable CRIU; exit 1');
  expect([code, stdout.trimEnd().split('\n').at(-1)]).toEqual(
    isRoot ? [1, '0 passed, 1 failed'] : [0, '12 passed, 0 failed'],
  );
});
