// Tests the check whether the kernel would allow a caller to signal a process. The check fails closed if
// krg-procctl gives no complete answer.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkSignalPermission } from '../../../../../agent/platform/native/may-signal';
import { printReply } from '../../../../helpers/fake-helper';
import { scratchDirectory } from '../../../../helpers/migration';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

const printErrors = (...errors: number[]): string =>
  printReply('TargetResults', { results: errors.map((error) => ({ error })) });

test.each([
  ['0 and 3 (ESRCH: the process has exited)', printErrors(0, 3), undefined],
  ['1', printErrors(0, 1), refusalLike('process-not-permitted', 11)],
  ['nothing', '', refusalLike('unexpected-error', 'permissions of user', 1234)],
  ['too few results', printErrors(0), refusalLike('unexpected-error', 'permissions of user', 1234)],
  [
    'a truncated reply',
    `${printErrors(0, 0)} | head -c -1`,
    refusalLike('unexpected-error', 'permissions of user', 1234),
  ],
  ['text', 'echo 0; echo 0; echo 0', refusalLike('unexpected-error', 'permissions of user', 1234)],
])('handles krg-procctl printing %s', async (_label, script, expected) => {
  const program = join(scratch.path, 'krg-procctl');
  writeFileSync(program, `#!/bin/sh\n${script}\n`);
  chmodSync(program, 0o755);
  const refusal = await checkSignalPermission(
    { nativeDirectory: scratch.path },
    { uid: 1234, gid: 1234, pid: 0 },
    [
      { pid: 10, outerPid: 10 },
      { pid: 11, outerPid: 11 },
    ],
  );
  if (expected === undefined) expect(refusal).toBeUndefined();
  else expect(refusal).toEqual(expected);
});
