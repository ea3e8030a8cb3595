// Tests that a restore acts on no file that has replaced a ghost (a recreated deleted file). A sandboxed process
// with the restore's UID can change the ghost's directory below /tmp. The tests make CRIU's calls to krg-ctty.so,
// and replace the ghost between two calls.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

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
