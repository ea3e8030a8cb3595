// Tests the `save-temporary` and `restore-temporary` commands of krg-user-files, which recreate the temporary
// files of a job (a periodically checkpointed process tree) before a restart. The checkpoint archives the
// user's recent temporary files. The restart restores the files that the job "knows", meaning that the path
// occurs in the job's memory images, and the other files of a numbered series such as part-1, part-2.
import { spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const KRG_USER_FILES = join(__dirname, '../../native/build/krg-user-files');
const scratch = scratchDirectory();
chmodSync(scratch.path, 0o755);
afterAll(() => scratch.remove());

/**
 * Runs a shell script in a private tmpfs that plays /tmp. Returns stdout and stderr combined, with the path
 * of the tmpfs replaced by "TMP". The script can call these shell functions:
 * - `anna` and `bob` run a command as the job's user and as another user.
 * - `known` writes the given paths into the job's memory image.
 * - `save` archives the temporary files; its arguments are the job's environment.
 * - `restore` restores the files, and `again` does so without printing messages.
 */
function runScript(script: string): string {
  const prelude = `
    mkdir -m 700 saved saved/temporary; mkdir -p tmp images/pre-1; top=$PWD; umask 022; since=0
    mount -t tmpfs -o size=40m,mode=1777 disk tmp; cd tmp
    anna() { setpriv --reuid 51000 --regid 51000 --clear-groups sh -c "$1"; }
    bob() { setpriv --reuid 51001 --regid 51001 --clear-groups sh -c "$1"; }
    known() { printf "$top/tmp/%s\\0" "$@" > $top/images/pre-1/pages-1.img; }
    save() { timeout 5 ${KRG_USER_FILES} save-temporary 51000:51000: $top/saved/temporary/files $since $top/tmp "$@"; }
    restore() { ${KRG_USER_FILES} restore-temporary 51000:51000: $top/saved/temporary/files $top/images; }
    again() { restore 2> /dev/null; }`;
  const cwd = mkdtempSync(join(scratch.path, 'node-'));
  chmodSync(cwd, 0o755);
  const { stdout } = spawnSync('unshare', ['-m', 'bash', '-c', `exec 2>&1\n${prelude}\n${script}`], {
    cwd,
    encoding: 'utf8',
  });
  return stdout.replaceAll(join(cwd, 'tmp'), 'TMP');
}

test('restores files, directories and links with their attributes', () => {
  const [before, after] = runScript(`
    show() { find . -mindepth 1 -printf '%p %y %m %U %l\\n' -type f -printf '%T@\\n' -exec cksum {} \\; | sort; }
    anna 'seq 99999 > cc.s; : > empty; mkdir -p build/a; echo b > "build/a/new
line"; ln -s a build/link; mkfifo build/fifo; chmod 500 build/a cc.s'
    known cc.s empty /build/a; save; show; rm -r *; echo =; again; show`).split('=\n');
  expect(before).toContain('./build/link l');
  expect(after).toBe(before);
});

test('leaves existing files unchanged, and adds missing files to an existing directory', () => {
  expect(
    runScript(`
      anna 'mkdir build; echo then | tee file build/one > build/two'; known file build; save
      anna 'echo now | tee file > build/one; rm build/two'; again; cat file build/*`),
  ).toBe('now\nnow\nthen\n');
});

test('skips files that are unknown to the job, named in its environment, older, or owned by another user', () => {
  expect(
    runScript(`
      anna ': > old'; sleep 0.05; since=$(date +%s%3N); sleep 0.05
      anna ': > own; : > lock; : > ow; : > ticket; echo changed > old'; bob ': > bobs'
      known old own bobs ticket; save KRB5CCNAME=FILE:$PWD/ticket A=/var$PWD/own B=$PWD/own-old; rm *; restore; ls`),
  ).toMatch(
    /^krg-user-files: restored 1 of the job's temporary files\nkrg-user-files: did not restore 2 .* does not appear to reference\nown\n$/,
  );
});

test.each(['part-7.txt', 'part-*.txt', 'part-'])(
  'restores a whole numbered series of files if the job knows %s',
  (knownName) => {
    expect(
      runScript(
        `anna 'seq -f part-%g.txt 300 | xargs touch; : > partner-1'; known '${knownName}'; save; rm *; again; ls | wc -l`,
      ),
    ).toBe('300\n');
  },
);

test('replaces a file restored as part of a series with the copy of a job that knows the exact path', () => {
  expect(
    runScript(`
      anna 'echo early | tee out-1 > out-2'; save; mv $top/saved/temporary/files $top/early
      anna 'echo late | tee out-1 > out-2'; save; mv $top/saved/temporary/files $top/late; rm *
      as() { cp $top/$1 $top/saved/temporary/files; known $2; again; }
      as early out-1; as late out-2; cat out-*`),
  ).toBe('early\nlate\n');
});

test('neither restores nor waits for the files of other runs of the same script', () => {
  expect(
    runScript(`
      anna ': > work.65601; : > work.65602; : > part-1; truncate -s 17M part-2'; known work.65601 part-1
      save 2> /dev/null; rm *; again; echo $? *`),
  ).toBe('0 part-1 work.65601\n');
});

test('warns about an existing directory that was too large to archive', () => {
  expect(runScript(`anna 'mkdir own; truncate -s 17M own/a'; known own; save; rm own/a; restore`)).toMatch(
    /^krg-user-files: 1 .* too large to copy\nkrg-user-files: 1 .* files deleted there since the checkpoint were not restored\n$/,
  );
});

test('restores a SQLite journal only together with its database', () => {
  expect(
    runScript(`
      anna 'mkdir own; touch base base-journal own/base own/base-wal'; known base base-journal own; save
      rm base-journal own/base-wal; again; echo base* own/*; rm -r *; again; echo base* own/*`),
  ).toBe('base own/base\nbase base-journal own/base own/base-wal\n');
});

const IN_TMPDIR = `
  anna 'mkdir -p a/b; echo secret > a/b/own'; known a/b/own a/b; save TMPDIR=$PWD/a/b/ PWD=$PWD/a; rm -r *`;

test("recreates the job's $TMPDIR together with its files", () => {
  expect(runScript(`${IN_TMPDIR}; again; stat -c '%n %u %a' a a/b/own`)).toBe(
    'a 51000 700\na/b/own 51000 644\n',
  );
});

test.each(['mkdir -m 777 a', 'mkdir -m 777 bobs; ln -s bobs a'])(
  'does not restore into a $TMPDIR path that another user has taken: %s',
  (attackerScript) => {
    expect(runScript(`${IN_TMPDIR}; bob '${attackerScript}'; restore; grep -r secret .`)).toMatch(
      /^krg-user-files: .* now belongs to another user\n$/,
    );
  },
);

test("does not restore through a link of the user's that has replaced a part of $TMPDIR", () => {
  expect(runScript(`${IN_TMPDIR}; anna 'mkdir config; ln -s config a'; restore; ls config`)).toMatch(
    /^krg-user-files: cannot recreate .*: Not a directory\n$/,
  );
});

test('archives nothing from a $TMPDIR that is a symlink', () => {
  expect(
    runScript(`
      anna 'mkdir hidden; ln -s hidden link'; sleep 0.05; since=$(date +%s%3N); sleep 0.05
      anna 'echo secret > hidden/own'; save TMPDIR=$PWD/link; grep -r secret $top/saved`),
  ).toMatch(/^krg-user-files: .* its path contains a symbolic link\n$/);
});

test('never reports success without the files while another user keeps creating and removing the name', () => {
  const racing =
    'import os, contextlib\nwhile True:\n  with contextlib.suppress(OSError): os.symlink("x", "own"); os.unlink("own")';
  expect(
    runScript(`
      anna 'mkdir own; : > own/file'; known own; save; rm -r own
      setpriv --reuid 51001 /usr/bin/python3 -c '${racing}' & sleep 0.2
      for try in $(seq 200); do again && { [ -e own/file ] || echo without; rm -rf own; }; done; kill $!`),
  ).toBe('');
});

test('warns when the directory has too many entries to scan', () => {
  expect(runScript(`bob 'seq 9000 | xargs touch'; save`)).toMatch(
    /^krg-user-files: TMP has too many entries/,
  );
});

test("does not let another program's large file crowd the job's files out of the archive", () => {
  expect(
    runScript(
      `anna 'echo own > own; truncate -s 16360K large'; known own; save 2> /dev/null; rm *; again; cat own`,
    ),
  ).toBe('own\n');
});

test.each([
  ['a file', ': > own', ': > own; chmod 666 own'],
  ['a directory', 'mkdir own; echo secret > own/file', 'mkdir -m 777 own'],
  ['a link', 'mkdir own; echo secret > own/file', 'mkdir -m 777 bobs; ln -s bobs own'],
])(
  'refuses to restore when another user has created %s under the same name',
  (_kind, jobScript, attackerScript) => {
    expect(
      runScript(
        `anna '${jobScript}'; known own; save; rm -r *; bob '${attackerScript}'; restore; grep -r secret .`,
      ),
    ).toBe('krg-user-files: temporary file TMP/own now belongs to another user\n');
  },
);

test('archives nothing of an oversized directory, and refuses to restore until the directory exists', () => {
  expect(
    runScript(`
      anna 'echo small > small; sleep 0.02; mkdir large; : > large/a; truncate -s 17M large/b'; known small large
      save 2> /dev/null; rm -r *; restore; anna 'mkdir large'; again; find . -type f`),
  ).toMatch(
    /^krg-user-files: temporary file TMP\/large is missing and has no backup: create a file .*\n\.\/small\n$/,
  );
});

test('takes an open temporary file from the archive if the file is deleted before being copied', () => {
  const keep = `${KRG_USER_FILES} backup 51000:51000: $top/saved`;
  expect(
    runScript(`
      anna 'mkdir cc; echo one > cc.s; echo two > cc/cc.s'; save; rm -r *
      ${keep} $PWD/cc.s $PWD/cc/cc.s; cat $top/saved/open-*; ${keep} $PWD/cc/cc`),
  ).toBe('one\ntwo\nkrg-user-files: TMP/cc/cc disappeared before it could be copied\n');
});

test('leaves no partial file when the disk is full', () => {
  expect(
    runScript(`
      anna 'head -c 10M /dev/zero > own'; known own; save; rm own; head -c 35M /dev/zero > full
      restore; ls -A; rm full; again; wc -c own`),
  ).toMatch(/cannot recreate temporary file \S+: No space left on device\nfull\n10485760 own\n$/);
});

test('does not follow symlinks, open FIFOs or enter mounts', () => {
  expect(
    runScript(`
      anna 'mkfifo fifo; mkdir mounted; ln -s /etc link'; mount -t tmpfs -o uid=51000 other mounted
      anna 'echo secret > mounted/file'; known fifo mounted link; save; echo $?
      umount mounted; rm -r *; again; find . -mindepth 1 -printf '%p %y\\n' | sort`),
  ).toBe('0\n./fifo p\n./link l\n');
});
