// Tests the preload library krg-ctty.so without a migration. A CRIU that runs with a user's credentials needs
// permission to trace the processes that it creates, and the library grants that permission with
// PR_SET_PTRACER.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { compileFixture, scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('a new process allows CRIU to trace it before clone3 returns in the parent', () => {
  const LD_PRELOAD = join(__dirname, '../../native/build/krg-ctty.so');
  const env = { ...process.env, LD_PRELOAD, KRG_CRIU: '4711' };
  expect(execFileSync(compileFixture('tracer', scratch.path), { env, encoding: 'latin1' })).toBe('4711\n');
});
