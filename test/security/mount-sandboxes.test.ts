// Tests that a guest cannot build a sandbox from mounts on homefs, where the kernel detaches a mount after a
// failed lookup. The guest returns home first, or gets an error.
import { startLab, type Lab } from '../helpers/lab';

const AS_USER = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
const NEW_NAMESPACES = '0x10020000'; // CLONE_NEWUSER | CLONE_NEWNS
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
});
afterAll(() => lab.stop());

async function runAsUser(script: string): Promise<string> {
  const setup = 'cd $(mktemp -d); export HOME=$PWD; exec 2>&1';
  return (await lab.exec('n1', [...AS_USER, 'bash', '-c', `${setup}\n${script}`], { cwd: '/' })).stdout;
}

test('a mount still hides a directory after its parent has been renamed', async () => {
  const output = await runAsUser(`mkdir -p parent/hidden; echo secret >parent/hidden/key
await() { until [ -e $1 ]; do sleep 0.05; done; }; export -f await
krgrun --node n2 unshare -Urm bash -c 'mount -t tmpfs none parent/hidden; touch mounted
  while [ -e parent ]; do sleep 0.05; done; touch missed; await parent; cat parent/hidden/key' &
await mounted; mv parent other; await missed; mv other parent; wait`);
  expect(output).toBe('cat: parent/hidden/key: No such file or directory\n');
});

test.each([
  ['clone returns home', `56, ${NEW_NAMESPACES} | 17, 0, 0, 0, 0`, 'n1 0 0\n'],
  ['clone3 cannot mount', `435, (ctypes.c_uint64 * 8)(${NEW_NAMESPACES}, 0, 0, 0, 17), 64`, 'n2 -1 -1\n'],
])('a guest that creates a mount namespace with %s', async (_title, args, expected) => {
  const output = await runAsUser(`mkdir a b; krgrun --node n2 python3 -c '
import ctypes, os
libc = ctypes.CDLL(None)
if libc.syscall(${args}): os.wait()
else: print(os.readlink("/run/krg/node"), libc.mount(b"a", b"a", None, 4096, None), # MS_BIND
            libc.syscall(429, libc.syscall(428, -100, b"b", 1), b"", -100, b"b", 4)) # move_mount, open_tree'`);
  expect(output).toBe(expected);
});

test('a guest that cannot return home gets no mount namespace, but can run the process tools', async () => {
  const script = 'unshare -Urm echo created; krgps -o comm= -p $$; krgpstree $$ >/dev/null';
  expect(await runAsUser(`krgrun --node n2 --lock sh -c '${script}'`)).toBe(
    'unshare: unshare failed: Object is remote\nsh\n',
  );
});
