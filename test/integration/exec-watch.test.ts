// Tests that krg-exec-watch redirects programs to krgrun, with both orders of attach and execve (see
// native/commands/exec-watch/tracer.c). Use scripts/vm to run this file on a real Linux 6.1.
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const ROUNDS = 20;
const MONITOR = join(__dirname, '../../native/build/krg-exec-watch');
const FIXTURE = [join(__dirname, '../fixtures/exec-watch.py'), MONITOR];
const NAMESPACES = ['unshare', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];

test('lets programs start while the monitor hangs and cannot be killed', () => {
  const fixture = join(__dirname, '../fixtures/exec-watch-hangs.py');
  const command = ['x86_64', ...NAMESPACES, 'python3', fixture, MONITOR];
  const output = execFileSync('setarch', command, {
    encoding: 'utf8',
    timeout: 60_000,
    killSignal: 'SIGKILL',
  });
  expect(output).toBe('started\n');
});

test('redirects a program while the redirect of another program is blocked', () => {
  const scratch = scratchDirectory();
  try {
    const fixture = join(__dirname, '../fixtures/exec-watch-stalls.py');
    const output = execFileSync('setarch', ['x86_64', ...NAMESPACES, 'python3', fixture, MONITOR], {
      cwd: scratch.path,
      encoding: 'utf8',
      timeout: 60_000,
      killSignal: 'SIGKILL',
    });
    expect(output).toBe('krgrun --distant /bin/echo -- /bin/echo second\n');
  } finally {
    scratch.remove();
  }
});

test('krgrun does not take the argument of a program that has executed /proc/self/exe for a command', () => {
  const krgrun = join(__dirname, '../../native/build/krgrun');
  const argv = ['--distant', '/proc/self/exe', '--', 'program', 'echo', 'executed'];
  // The tmpfs hides any agent of this machine.
  const script = 'mount -t tmpfs none /run; exec "$@"';
  expect(
    spawnSync('unshare', ['-m', 'sh', '-ec', script, 'sh', krgrun, ...argv], { encoding: 'utf8' }),
  ).toMatchObject({
    status: 126,
    stdout: '',
    stderr: expect.stringContaining('no longer names the program') as string,
  });
});

test.each([
  ['on this kernel', []],
  ['on a kernel that reports a version before 6.8', ['--uname-2.6']],
])('runs each command exactly once, and redirects commands %s', (_label, personality) => {
  const scratch = scratchDirectory();
  try {
    const command = ['x86_64', ...personality, ...NAMESPACES, 'python3', ...FIXTURE, String(ROUNDS)];
    const output = execFileSync('setarch', command, {
      cwd: scratch.path,
      encoding: 'utf8',
      timeout: 100_000,
    });
    // A late placement or a late attach leaves a command at home, so either output is correct.
    const {
      'krgrun --distant /bin/echo -- /bin/echo program a  b': redirectedPrograms = 0,
      'krgrun --distant ./script -- ./script c': redirectedScripts = 0,
      'program a  b': localPrograms = 0,
      'script c': localScripts = 0,
      ...others
    } = JSON.parse(output) as Record<string, number>;
    // A path through /proc or /dev/fd could lead krgrun to another file, so such a program stays at home.
    expect(others).toEqual({ 'status 127': ROUNDS, 'magic link': 2 * ROUNDS });
    expect([redirectedPrograms + localPrograms, redirectedScripts + localScripts]).toEqual([ROUNDS, ROUNDS]);
    expect(Math.min(redirectedPrograms, redirectedScripts)).toBeGreaterThan(0);
  } finally {
    scratch.remove();
  }
});
