// Replays the corpus of every fuzz target under AddressSanitizer and UndefinedBehaviorSanitizer. The corpus
// includes each input that has ever crashed the target. See docs/development/fuzzing.md.
import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { basename, join } from 'node:path';

const ROOT = join(__dirname, '../..');
const TARGETS = readdirSync(join(ROOT, 'test/fuzz/targets')).map((name) => basename(name, '.c'));

beforeAll(() => {
  execFileSync('make', ['-s', `-j${availableParallelism()}`, '-C', join(ROOT, 'native'), 'sanitized']);
}, 900_000);

test.each(TARGETS)('the fuzz target %s survives its corpus', (target) => {
  const input = readFileSync(join(ROOT, 'test/fuzz/corpus', `${target}.hex`), 'utf8');
  const program = join(ROOT, 'native/build/sanitized', `fuzz-${target}`);
  const namespaces = ['--pid', '--net', '--fork', '--kill-child'];
  const { status, stdout, stderr } = spawnSync('unshare', [...namespaces, program], {
    input,
    encoding: 'utf8',
  });
  expect({ status, stdout, stderr }).toEqual({
    status: 0,
    stdout: `${input.split('\n').length - 1} inputs\n`,
    stderr: '',
  });
});
