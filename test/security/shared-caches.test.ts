// Tests that the scripts of a checkout, which root runs, execute no code from a directory in /tmp that another user
// has created. Needs no lab.
import { spawnSync } from 'node:child_process';
import { chownSync, existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { privateDirectory } from '../../scripts/jest/private-directory.cjs';
import { ATTACKER } from '../helpers/attacker';
import { scratchDirectory } from '../helpers/scratch';

const ROOT = join(__dirname, '../..');
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

/** Runs a shell script in the checkout, with an environment that does not disable the compile cache. */
function runWithTmpdir(directory: string, script: string): string {
  mkdirSync(directory, { recursive: true });
  const env = { PATH: process.env.PATH, HOME: directory, TMPDIR: directory };
  return spawnSync('bash', ['-c', script], { cwd: ROOT, env, encoding: 'utf8' }).stderr;
}

test('npm uses no compile cache below a setup script', () => {
  const usesCache = (name: string, script: string): boolean => {
    runWithTmpdir(join(scratch.path, name), script);
    return existsSync(join(scratch.path, name, 'node-compile-cache'));
  };
  expect(usesCache('plain', 'npm --version')).toBe(true);
  expect(usesCache('setup', '. scripts/lib/report.sh; npm --version')).toBe(false);
});

test('Jest does not start with a cache that another user has created', () => {
  const directory = join(scratch.path, 'planted');
  mkdirSync(join(directory, 'krg-jest-0'), { recursive: true });
  chownSync(join(directory, 'krg-jest-0'), ATTACKER, ATTACKER);
  expect(runWithTmpdir(directory, 'node_modules/.bin/jest --listTests')).toContain(
    'another user could change',
  );
});

test('a symbolic link is no private directory', () => {
  symlinkSync(privateDirectory('real', scratch.path), join(scratch.path, 'link-0'));
  expect(() => privateDirectory('link', scratch.path)).toThrow('another user could change');
});
