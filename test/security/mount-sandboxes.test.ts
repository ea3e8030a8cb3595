// Tests that a guest cannot build a sandbox from mounts on homefs, where the kernel detaches a mount after a
// failed lookup. The guest returns home first, or gets an error.
import { existsSync } from 'node:fs';
import { startLab, type Lab } from '../helpers/lab';

const AS_USER = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
const NEW_NAMESPACES = '0x10020000'; // CLONE_NEWUSER | CLONE_NEWNS
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
});
afterAll(() => lab.stop());

async function runAsUser(script: string, prefix = AS_USER): Promise<string> {
  const setup = 'cd $(mktemp -d); export HOME=$PWD; exec 2>&1';
  return (await lab.exec('n1', [...prefix, 'bash', '-c', `${setup}\n${script}`], { cwd: '/' })).stdout;
}

// The first test, because an existing sandbox keeps its mount of the cache.
test("root's CRIU restores a guest without its cache of kernel features", async () => {
  await lab.output('n2', [
    'sh',
    '-c',
    'until krgadm log | grep -q "n2.*passed the self-test"; do sleep 0.1; done',
  ]);
  await lab.output('n2', ['mv', '/run/criu.kdat', '/run/saved.kdat']);
  const script = 'exec 3< <(echo; exec sleep 60); read -r line <&3; migrate $! n2; kill $!';
  const output = await runAsUser(script, []);
  await lab.output('n2', ['mv', '/run/saved.kdat', '/run/criu.kdat']);
  expect(output).toBe('');
});

const hasBwrap = existsSync('/usr/bin/bwrap');
if (!hasBwrap) console.warn('krg-skip-ok: the tests of bwrap need the package bubblewrap');

(hasBwrap ? test : test['skip']).each([
  ['a user', AS_USER],
  ['root', []],
])('bwrap returns home for %s', async (_title, prefix) => {
  const script = 'krgrun --node n2 bwrap --unshare-all --bind / / readlink /run/krg/node';
  expect(await runAsUser(script, prefix)).toBe('n1\n');
});

test('chroot returns home, or else fails', async () => {
  const command = '/usr/sbin/chroot / readlink /run/krg/node';
  expect(await runAsUser(`krgrun --node n2 ${command}`, [])).toBe('n1\n');
  expect(await runAsUser(`krgrun --node n2 unshare -r ${command}`)).toContain('Object is remote');
});

test("root's program cannot mount while remote, and returns home with only its own filter", async () => {
  const script = `mkfifo input; mkdir target
step() { echo >&3; until [ -s report ]; do sleep 0.05; done; cat report; rm report; }
for launcher in env 'krgrun --home'; do
  cat input | $launcher sh -c 'while read _; do mount -t tmpfs none target && umount target
    echo $? $(grep Seccomp_filters /proc/$$/status) >report; done' &>/dev/null & exec 3>input
  step >/dev/null
  for node in n2 home; do migrate $! $node; step; done
  exec 3>&-; wait
done`;
  const output = await runAsUser(script, []);
  expect(output.replaceAll('Seccomp_filters: ', '')).toBe('32 1\n0 0\n32 2\n0 1\n');
});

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

test("a guest that takes CRIU's name gets no mount namespace", async () => {
  const script =
    'ln -s /usr/bin/unshare criu; krgrun --node n2 ./criu -Um --propagation unchanged echo created';
  expect(await runAsUser(script)).toBe('criu: unshare failed: Object is remote\n');
});

test('a guest that cannot return home gets no mount namespace, but can run the process tools', async () => {
  const script = 'unshare -Urm echo created; krgps -o comm= -p $$; krgpstree $$ >/dev/null';
  expect(await runAsUser(`krgrun --node n2 --lock sh -c '${script}'`)).toBe(
    'unshare: unshare failed: Object is remote\nsh\n',
  );
});
