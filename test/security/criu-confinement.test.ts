// Tests the programs and libraries that confine a user's CRIU, without running a migration. Needs no lab.
import { execFileSync, spawn } from 'node:child_process';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

// Tests that a user's CRIU loads no library from its working directory, which holds another node's files.
describe("CRIU's environment", () => {
  const WORKER = join(__dirname, '../../native/build/krg-criu-worker');
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());

  test.each([
    ['/opt/a:/opt/b', true],
    ['/opt/a:', false],
    [':/opt/a', false],
    ['/opt/a;lib', false],
  ])("passes LD_LIBRARY_PATH=%s to a user's CRIU: %s", async (LD_LIBRARY_PATH, isKept) => {
    const args = [
      '--user',
      '65534:65534:0:',
      '--freezer',
      scratch.path,
      '--',
      '/bin/sh',
      '-c',
      '/usr/bin/env',
    ];
    const worker = spawn(WORKER, args, { env: { LD_LIBRARY_PATH } });
    const environment = await text(worker.stderr);
    expect(environment).toContain('KRG_CRIU=');
    expect(environment.includes('LD_LIBRARY_PATH=')).toBe(isKept);
  });
});

// Tests that a user cannot outwait krg-criu-guard, which ends the capabilities of a user's restoring CRIU.
describe('krg-criu-guard', () => {
  const scratch = scratchDirectory();
  afterAll(() => scratch.remove());

  test('kills a restore at the timeout, even if its process has not yet become CRIU', () => {
    const program = compileWithNative(scratch.path, 'overdue-criu', ['shared.a'], ['-l:libprotobuf-c.a']);
    const namespaces = ['--pid', '--time', '--fork', '--mount-proc', '--kill-child'];
    expect(execFileSync('unshare', [...namespaces, program], { encoding: 'utf8' })).toBe('signal 9\n');
  });
});

// Tests that a restore acts on no file that has replaced a ghost (a recreated deleted file). A sandboxed process
// with the restore's UID can change the ghost's directory below /tmp. The tests make CRIU's calls to krg-ctty.so,
// and replace the ghost between two calls.
describe('a replaced ghost', () => {
  const PRELUDE = `
import ctypes, os, sys
ctty = ctypes.CDLL(sys.argv[1])
directory = b"/tmp/krg-0123456789abcdef-ghosts"
ghost, canary = directory + b"/krg-0123456789abcdef-1.cr.1.ghost", b"/tmp/canary"
os.close(os.open(canary, os.O_CREAT, 0o400)); os.chown(canary, 4711, 4711)
assert ctty.open64(ghost, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600) >= 0
`;
  const REPORT = `
AT_FDCWD, AT_SYMLINK_NOFOLLOW = -100, 0x100
print(ctty.fchownat(AT_FDCWD, ghost, 0, 0, AT_SYMLINK_NOFOLLOW), ctty.fchmodat(AT_FDCWD, ghost, 0o100666, 0),
      os.stat(canary).st_uid, oct(os.stat(canary).st_mode))
`;

  function runInEmptyTmp(script: string): string {
    const command = 'exec 3<"$1"; mount -t tmpfs tmpfs /tmp; exec python3 -c "$0" /proc/self/fd/3';
    const args = ['--mount', 'sh', '-ec', command, PRELUDE + script, join(NATIVE_DIRECTORY, 'krg-ctty.so')];
    return execFileSync('unshare', args, { encoding: 'utf8' }).trim();
  }

  test('sets the owner and mode of the ghost itself', () => {
    expect(runInEmptyTmp(REPORT)).toBe('0 0 4711 0o100400');
  });

  test.each([
    ['a symbolic link', 'os.unlink(ghost); os.symlink(canary, ghost)'],
    ['a hard link', 'os.unlink(ghost); os.link(canary, ghost)'],
  ])('changes no file through %s in place of a ghost', (_name, attack) => {
    expect(runInEmptyTmp(attack + REPORT)).toBe('-1 -1 4711 0o100400');
  });

  test.each([
    ['the ghost', 'os.unlink(ghost); os.symlink(canary, ghost)'],
    ['its directory', 'os.rename(directory, "/tmp/other"); os.symlink("/tmp/other", directory)'],
  ])("does not open a ghost through root's symbolic link in place of %s", (_name, attack) => {
    expect(runInEmptyTmp(`${attack}\nprint(ctty.openat(-100, ghost, os.O_WRONLY))`)).toBe('-1');
  });
});

// Tests that a dump and a restore act on no file that has replaced a Unix socket. A user who may rename an ancestor
// of the socket can put a symbolic link at its path. The tests make CRIU's calls to the preloaded libraries.
describe('a replaced socket', () => {
  const PRELUDE = `
import ctypes, os, socket, sys
library = ctypes.CDLL(sys.argv[1]); os.setuid(4711) # a user's CRIU lacks the capability for SIOCUNIXFILE
listener = socket.socket(socket.AF_UNIX); listener.bind("/tmp/s"); listener.listen()
os.close(os.open("/tmp/canary", os.O_CREAT, 0o400))
`;
  const LINK = 'os.unlink("/tmp/s"); os.symlink("/tmp/canary", "/tmp/s")';
  const FILE = 'os.unlink("/tmp/s"); os.link("/tmp/canary", "/tmp/s")';

  function runInEmptyTmp(library: string, script: string): string {
    const command = 'exec 3<"$1"; mount -t tmpfs tmpfs /tmp; exec python3 -c "$0" /proc/self/fd/3';
    const args = ['--mount', 'sh', '-ec', command, PRELUDE + script, join(NATIVE_DIRECTORY, library)];
    return execFileSync('unshare', args, { encoding: 'utf8' }).trim();
  }

  test.each([
    ['the socket', '', 'True'],
    ['no symbolic link', LINK, 'False'],
    ['no other file', FILE, 'False'],
  ])("a user's dump takes the socket's mode from %s", (_name, attack, isOpened) => {
    const open = 'SIOCUNIXFILE = 0x89e0; print(library.ioctl(listener.fileno(), SIOCUNIXFILE, None) >= 0)';
    expect(runInEmptyTmp('krg-skip.so', `${attack}\n${open}`)).toBe(isOpened);
  });

  test.each([
    ['a symbolic link', LINK],
    ['a hard link', FILE],
  ])(
    "a restore changes no file through %s, even if the images have a regular file's mode",
    (_name, attack) => {
      const chmod =
        'print(library.fchmodat(-100, b"/tmp/s", 0o100666, 0), oct(os.stat("/tmp/canary").st_mode))';
      expect(runInEmptyTmp('krg-ctty.so', `${attack}\n${chmod}`)).toBe('-1 0o100400');
    },
  );
});

// Tests that root continues a short transfer only in its own tracee. Another thread's execve(2) gives a traced
// leader's ID to the new program, which may be setuid.
describe('a replaced tracee', () => {
  const NATIVE = join(__dirname, '../../native');
  const scratch = scratchDirectory();
  const program = join(scratch.path, 'continue-transfer');

  beforeAll(() => {
    const inputs = [
      join(__dirname, '../fixtures/continue-transfer.c'),
      join(NATIVE, 'build/objects/shared.a'),
    ];
    execFileSync('gcc', ['-D_GNU_SOURCE', '-Wall', '-Werror', `-I${NATIVE}`, '-o', program, ...inputs]);
  });
  afterAll(() => scratch.remove());

  test.each([
    ['writes to the stack of a stopped tracee', 'traced', 'written\n'],
    ['writes nothing to a process that is no longer the tracee', 'replaced', 'unchanged\n'],
  ])('%s', (_title, mode, expected) => {
    expect(execFileSync(program, [mode], { encoding: 'utf8' })).toBe(expected);
  });
});
