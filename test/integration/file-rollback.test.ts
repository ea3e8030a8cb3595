// Tests how the open files of a job (a periodically checkpointed process tree) are copied at a checkpoint and
// rolled back at a restart. Neither step may produce an inconsistent file or discard the writes of other
// processes.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';
import { commandInput, USER_FILES } from '../helpers/user-files';

const REPO_ROOT = join(__dirname, '../..');
const scratch = scratchDirectory();
const program = join(scratch.path, 'file-rollback');

beforeAll(() => {
  const sources = [
    'test/fixtures/file-rollback.c',
    'native/migration/restart/roll-back-files.c',
    'native/migration/common/truncate-file.c',
    'native/base/system/errors.c',
    'native/base/files/file-btime.c',
  ];
  execFileSync('gcc', ['-D_GNU_SOURCE', '-Inative', '-Inative/build', '-o', program, ...sources], {
    cwd: REPO_ROOT,
  });
});
afterAll(() => scratch.remove());

/**
 * Runs a shell script on a private 256 KiB tmpfs, and returns stdout and stderr combined. The file `base`
 * contains "now", and its checkpointed copy contains "then". The script can call two shell functions:
 * - `back [WRAPPER...]` rolls `base` back and prints its first four bytes.
 * - `locked COMMAND...` runs a command while another process holds a lock on `base`.
 */
function runScript(script: string, cwd = mkdtempSync(join(scratch.path, 'disk-'))): string {
  const prelude = `
    mount -t tmpfs -o size=256k disk "$PWD"; cd "$PWD"; umask 022
    mkdir copies; echo then > copies/open-0; echo now > base
    sleep 0.05; since=$(date +%s%3N); sleep 0.05
    back() { "$@" ${program} copies \${since} $PWD/base $truncation; head -c 4 base; }
    locked() { python3 -c 'import fcntl, subprocess, sys; fcntl.lockf(file := open("base", "r+"), fcntl.LOCK_EX); subprocess.run(sys.argv[1:])' "$@"; }`;
  return spawnSync('unshare', ['-m', 'bash', '-c', `exec 2>&1\n${prelude}\n${script}`], {
    cwd,
    encoding: 'utf8',
  }).stdout;
}

const FUTURE_CHECKPOINT = 'since=99999999999999';

test('rolls back a file that no other process has touched', () => {
  expect(runScript('back')).toMatch(/base was rolled back; .*\nthen$/);
});

test.each([
  ['is locked', 'back locked', '.* is locked by another process'],
  ['other users may write to', `chmod g+w base; ${FUTURE_CHECKPOINT}; back`, '.* is writable by other users'],
  [
    'was replaced by an older file',
    'echo now > old; touch -d 2020-01-01 old; mv old base; back',
    '.* may hold the work of another process',
  ],
  [
    'goes with an appended file that another process has changed',
    'echo 12345 > log; truncation="2 $since $PWD/log"; back',
    '.*/log: the file may hold the work of another process',
  ],
  [
    'has a companion that existed at the checkpoint and has changed',
    `echo old > base-journal; until [ copies/open-0 -nt base-journal ]; do touch copies/open-0; done
    echo new >> base-journal; ${FUTURE_CHECKPOINT}; back`,
    '.*/base-journal has changed since the checkpoint and may belong to base',
  ],
  [
    'would not fit on the disk',
    'yes then | head -c 160k > copies/open-0; back',
    'cannot reserve space to roll back .*',
  ],
])('does not roll back a file that %s', (_name, script, reason) => {
  expect(runScript(script)).toMatch(new RegExp(`no rollback: ${reason}\nnow\n$`));
});

test('truncates no appended file if another file cannot be rolled back', () => {
  expect(
    runScript('echo 12345 > log; truncation="2 0 $PWD/log"; back locked > /dev/null 2>&1; cat log'),
  ).toBe('12345\n');
});

test('keeps the data that it truncates from an appended file, which another process may have written', () => {
  const script = 'printf "old\\njob\\nother\\n" > log; truncation="4 0 $PWD/log"; back > /dev/null 2>&1';
  expect(runScript(`${script}; cat log; echo; cat .krg-*-log`)).toBe('old\n\njob\nother\n');
});

test('truncates an appended file with a warning if the backup does not fit on the disk', () => {
  const script = 'yes | head -c 160k > log; truncation="2 0 $PWD/log"; back';
  expect(runScript(`${script}; cat log; ls -A | grep -c log`)).toMatch(
    /log gets no backup: cannot back up .*\ntheny\n1\n$/,
  );
});

test('sets aside a companion that was created after the checkpoint, and no other file', () => {
  const script = `echo new | tee base-journal base-2 > base.out; ${FUTURE_CHECKPOINT}; back > /dev/null 2>&1`;
  expect(runScript(`${script}; echo base*; cat base .krg-*-base-journal`)).toBe(
    'base base-2 base.out\nthen\nnew\n',
  );
});

// The library acts for a user who may rename the job's directory. fallocate(2) follows the last backup.
test.each([
  ['a symbolic link', 'ln -s private job'],
  ['another directory', 'mv private job; ln -s job private'],
])("removes no file through %s in place of the companion's directory", (_, swap) => {
  const library = join(scratch.path, 'swap-directory.so');
  const input = `int system(const char *);
int fallocate() { return system("cd ..; mv job moved; ${swap}"); }`;
  execFileSync('gcc', ['-shared', '-fPIC', '-xc', '-o', library, '-'], { input });
  const script = `mkdir job private; mv base copies job; echo kept > private/base-journal; cd job
    echo new > base-journal; ${FUTURE_CHECKPOINT}; back env LD_PRELOAD=${library}; cat ../private/base-journal`;
  expect(runScript(script)).toMatch(/^krg: no rollback: .*base-journal: Stale file handle.*\nnow\nkept\n$/);
});

/** Returns a working directory for `runScript`, and a shell command that copies `base` into the directory `new`. */
function prepareSnapshot(): { cwd: string; copy: string } {
  const cwd = mkdtempSync(join(scratch.path, 'disk-'));
  const batch = { user: { uid: 0, gid: 0 }, directory: 'new', first: 0 };
  const inode = Number(runScript('stat -c %i base', cwd)); // each new tmpfs assigns the same numbers
  writeFileSync(
    `${cwd}.request`,
    commandInput('snapshot', { batch, files: [{ path: `${cwd}/base`, sizeBytes: 4, inode }] }),
  );
  return { cwd, copy: `${USER_FILES} snapshot < ${cwd}.request` };
}

test('refuses to copy a file that another process has locked for writing', () => {
  const { cwd, copy } = prepareSnapshot();
  expect(runScript(`mkdir new; locked ${copy}; rm new/*; ${copy} && cat new/open-0`, cwd)).toMatch(
    /^krg-user-files: \S+ is locked\nnow\n$/,
  );
});

test('refuses to copy a file that another process writes to during the copy', () => {
  const stopPrefix = 'strace -D -o trace -e trace=sendfile -e inject=sendfile:signal=STOP:when=1';
  const { cwd, copy } = prepareSnapshot();
  const script = `mkdir new; ${stopPrefix} ${copy} &
    until grep -qs 'stopped by SIGSTOP' trace || ! kill -0 $!; do sleep 0.02; done
    echo new 1<> base; kill -CONT $!; wait`;
  expect(runScript(script, cwd)).toMatch(/^krg-user-files: another process is writing to \S+\n$/);
});

test.each([1, 2, 3, 4])(
  'keeps an intact copy of the current contents when the rollback is killed at write %i',
  (writeNumber) => {
    const killPrefix = `strace -o /dev/null -e inject=sendfile:signal=KILL:when=${writeNumber}`;
    const output = runScript(`back ${killPrefix} &> /dev/null; cat base .krg-*-base 2> /dev/null`);
    expect(output).toBe(['now\n', 'now\nnow\n', 'now\nnow\n', 'then\nnow\n'][writeNumber - 1]);
  },
);
