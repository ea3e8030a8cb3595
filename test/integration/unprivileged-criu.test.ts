// What a CRIU with the rights of a user needs of the kernel and gets by krg-ctty.so, without moving anything.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { compileFixture, scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('a process lets CRIU trace it before CRIU hears that there is one', () => {
  const LD_PRELOAD = join(__dirname, '../../native/build/krg-ctty.so');
  const env = { ...process.env, LD_PRELOAD, KRG_CRIU: '4711' };
  expect(execFileSync(compileFixture('tracer', scratch.path), { env, encoding: 'latin1' })).toBe('4711\n');
});
