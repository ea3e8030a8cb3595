// Replays the corpus of every C fuzz target, and the inputs that have crashed the target, under
// AddressSanitizer and UndefinedBehaviorSanitizer. See docs/development/fuzzing.md.
import { execFileSync, spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fuzzTargets, storedInputs } from '../fuzz/corpus';

const ROOT = join(__dirname, '../..');

// One compiler at a time, because other test files run concurrently.
beforeAll(() => {
  execFileSync('make', ['-s', '-C', join(ROOT, 'native'), 'replayers']);
}, 900_000);

test('the sanitized build has every library of the normal build', () => {
  const [normal, sanitized] = ['native/build', 'native/build/sanitized'].map((folder) =>
    readdirSync(join(ROOT, folder)).filter((name) => /\.(so|node)$/.test(name)),
  );
  expect(sanitized).toEqual(normal);
});

test.each(fuzzTargets('.c'))('the fuzz target %s survives its corpus', (target) => {
  const inputs = storedInputs(target);
  const program = join(ROOT, 'native/build/sanitized', `fuzz-${target}`);
  const namespaces = ['--pid', '--net', '--fork', '--kill-child'];
  const { status, stdout, stderr } = spawnSync('unshare', [...namespaces, program], {
    input: `${inputs.join('\n')}\n`,
    encoding: 'utf8',
  });
  expect({ status, stdout, stderr }).toEqual({
    status: 0,
    stdout: `${inputs.length} inputs\n`,
    stderr: '',
  });
});
