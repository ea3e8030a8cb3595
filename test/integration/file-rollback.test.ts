// A job's file is neither copied nor put back where that would tear it, or take away what others have written.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const REPO_ROOT = join(__dirname, '../..');
const scratch = scratchDirectory();
const program = join(scratch.path, 'file-rollback');

beforeAll(() => {
  const sources = [
    'test/fixtures/file-rollback.c',
    'native/restart/roll-back-files.c',
    'native/lib/truncate-file.c',
    'native/lib/errors.c',
  ];
  execFileSync('gcc', ['-D_GNU_SOURCE', '-I', 'native', '-o', program, ...sources], { cwd: REPO_ROOT });
});
afterAll(() => scratch.remove());

/** All that a script says on a small disk of its own, where `base` has "now" and its copy "then". */
function runScript(script: string): string {
  const prelude = `
    mount -t tmpfs -o size=256k disk "$PWD"; cd "$PWD"; umask 022
    mkdir copies; echo then > copies/open-0; echo now > base
    sleep 0.05; since=$(date +%s%3N); sleep 0.05
    back() { "$@" ${program} copies \${since} 0:420:$PWD/base; head -c 4 base; }
    locked() { python3 -c 'import fcntl, subprocess, sys; fcntl.lockf(file := open("base", "r+"), fcntl.LOCK_EX); subprocess.run(sys.argv[1:])' "$@"; }`;
  const cwd = mkdtempSync(join(scratch.path, 'disk-'));
  return spawnSync('unshare', ['-m', 'bash', '-c', `exec 2>&1\n${prelude}\n${script}`], {
    cwd,
    encoding: 'utf8',
  }).stdout;
}

const FUTURE_CHECKPOINT = 'since=99999999999999';

test('one that nobody else has touched is put back', () => {
  expect(runScript('back')).toMatch(/base was rolled back; .*\nthen$/);
});

test.each([
  ['is locked', 'back locked', '.* is locked by another process'],
  ['others may write to', `chmod g+w base; ${FUTURE_CHECKPOINT}; back`, '.* is writable by other users'],
  [
    'is an old one in its place',
    'echo now > old; touch -d 2020-01-01 old; mv old base; back',
    '.* was modified by another process',
  ],
  ['finds no room', 'yes then | head -c 160k > copies/open-0; back', 'cannot reserve space to roll back .*'],
])('one that %s is left', (_name, script, reason) => {
  expect(runScript(script)).toMatch(new RegExp(`not rolled back: ${reason}\nnow\n$`));
});

test('one that somebody is writing to under a lock is not copied', () => {
  const copy = `${REPO_ROOT}/native/build/krg-user-files snapshot 0:0: new 4:$PWD/base`;
  expect(runScript(`mkdir new; locked ${copy}; rm new/*; ${copy} && cat new/open-0`)).toMatch(
    /^krg-user-files: another process is writing to \S+\nnow\n$/,
  );
});

test('nor one that somebody writes to without a lock meanwhile', () => {
  const delayPrefix = 'strace -o /dev/null -e inject=sendfile:delay_exit=1s';
  const copy = `${REPO_ROOT}/native/build/krg-user-files snapshot 0:0: new 4:$PWD/base`;
  expect(
    runScript(
      `mkdir new; ${delayPrefix} ${copy} & while kill -0 $! 2> /dev/null; do echo new 1<> base; sleep 0.02; done`,
    ),
  ).toMatch(/^krg-user-files: another process is writing to \S+\n$/);
});

test.each([1, 2, 3, 4])(
  'what was there is whole somewhere when putting back is killed (write %i)',
  (writeNumber) => {
    const killPrefix = `strace -o /dev/null -e inject=sendfile:signal=KILL:when=${writeNumber}`;
    const output = runScript(`back ${killPrefix} &> /dev/null; cat base .krg-*-base 2> /dev/null`);
    expect(output).toBe(['now\n', 'now\nnow\n', 'now\nnow\n', 'then\nnow\n'][writeNumber - 1]);
  },
);
