// Tests that a dump and a restore act on no file that has replaced a Unix socket. A user who may rename an ancestor
// of the socket can put a symbolic link at its path. The tests make CRIU's calls to the preloaded libraries.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';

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
])("a restore changes no file through %s, even if the images have a regular file's mode", (_name, attack) => {
  const chmod = 'print(library.fchmodat(-100, b"/tmp/s", 0o100666, 0), oct(os.stat("/tmp/canary").st_mode))';
  expect(runInEmptyTmp('krg-ctty.so', `${attack}\n${chmod}`)).toBe('-1 0o100400');
});
