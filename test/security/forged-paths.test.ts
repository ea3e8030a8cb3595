// Tests that root does not trust a user's FUSE file system about the current path of an open file, which
// krg-user-files asks for because homefs knows the new names of renamed files. Needs no lab.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { identifyProcesses } from '../../agent/platform/linux/proc/process-ref';
import { UserFiles } from '../../agent/platform/native/user-files';
import { scratchDirectory } from '../helpers/scratch';

// Mounts a file system of one file at two paths, and answers every query for an attribute with the third argument.
// A child holds the file open by the first path.
const SERVER = `import ctypes, os, struct, sys
path, alias, answer = map(str.encode, sys.argv[1:])
libc, device = ctypes.CDLL(None), os.open('/dev/fuse', os.O_RDWR)
assert libc.mount(b'x', path, b'fuse', 0, b'fd=%d,rootmode=100000,user_id=0,group_id=0' % device) == 0
if os.fork() == 0:
    os.close(device); assert libc.mount(path, alias, None, 4096, None) == 0
    os.dup2(os.open(path, os.O_PATH), 9); print(os.getpid(), flush=True); sys.stdin.read(); os._exit(0)
attributes = struct.pack('QII6Q10I', 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0o100644, 1, 0, 0, 0, 4096, 0)
replies = {26: struct.pack('II56x', 7, 31), 3: attributes, 22: answer}
while request := os.read(device, 1 << 20):
    opcode, unique = struct.unpack_from('4xIQ', request)
    reply = replies.get(opcode, b'')
    os.write(device, struct.pack('IiQ', 16 + len(reply), 0 if reply else -38, unique) + reply)`;

const scratch = scratchDirectory();
const files = new UserFiles(join(__dirname, '../../native/build'));
const [path, alias] = [join(scratch.path, 'file (deleted)'), join(scratch.path, 'alias')];

afterAll(() => (files.close(), scratch.remove()));

test.each([
  ['accepts a path that leads to the file', alias, alias],
  ['ignores the path of another file', '/etc/passwd', path],
  ['ignores a path that would reveal whether a directory exists', `/root/..${alias}`, path],
  ['ignores a path through a symbolic link', `/proc/self/root${alias}`, path],
])('the listing of open files %s', async (_, answer, expected) => {
  for (const file of [path, alias]) writeFileSync(file, '');
  const server = spawn('unshare', ['--mount', 'python3', '-c', SERVER, path, alias, answer], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  try {
    const holder = Number(String(await once(server.stdout, 'data')));
    const found = await files.descriptors(identifyProcesses([holder]).map((ref) => ({ ...ref, uid: 0 })));
    expect('open' in found && found.open[0]?.find(({ fd }) => fd === 9)?.link).toBe(expected);
  } finally {
    server.stdin.end();
    server.kill('SIGKILL');
  }
});
