// Tests that a sandbox gives a guest no privilege, and weakens no confinement that the guest sets up. The tests change
// the nodes' mounts and files, and so have a lab of their own.
import { existsSync } from 'node:fs';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { type Lab, startLab } from '../helpers/lab';
import type { TestProcess } from '../helpers/running';
import { migrateTo } from '../helpers/migration';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
}, 180_000);
afterAll(() => lab.stop());

// Tests that a guest cannot build a sandbox from mounts on homefs, where the kernel detaches a mount after a
// failed lookup. The guest returns home first, or gets an error.
describe('mounts of a guest', () => {
  const AS_USER = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
  const NEW_NAMESPACES = '0x10020000'; // CLONE_NEWUSER | CLONE_NEWNS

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

  test.concurrent('chroot returns home, or else fails', async () => {
    const command = '/usr/sbin/chroot / readlink /run/krg/node';
    expect(await runAsUser(`krgrun --node n2 ${command}`, [])).toBe('n1\n');
    expect(await runAsUser(`krgrun --node n2 unshare -r ${command}`)).toContain('Object is remote');
  });

  test.concurrent(
    "root's program cannot mount while remote, and returns home with only its own filter",
    async () => {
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
    },
  );

  test.concurrent('a mount still hides a directory after its parent has been renamed', async () => {
    const output = await runAsUser(`mkdir -p parent/hidden; echo secret >parent/hidden/key
await() { until [ -e $1 ]; do sleep 0.05; done; }; export -f await
krgrun --node n2 unshare -Urm bash -c 'mount -t tmpfs none parent/hidden; touch mounted
  while [ -e parent ]; do sleep 0.05; done; touch missed; await parent; cat parent/hidden/key' &
await mounted; mv parent other; await missed; mv other parent; wait`);
    expect(output).toBe('cat: parent/hidden/key: No such file or directory\n');
  });

  test.concurrent.each([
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

  test.concurrent("a guest that takes CRIU's name gets no mount namespace", async () => {
    const script =
      'ln -s /usr/bin/unshare criu; krgrun --node n2 ./criu -Um --propagation unchanged echo created';
    expect(await runAsUser(script)).toBe('criu: unshare failed: Object is remote\n');
  });

  test.concurrent(
    'a guest that cannot return home gets no mount namespace, but can run the process tools',
    async () => {
      const script = 'unshare -Urm echo created; krgps -o comm= -p $$; krgpstree $$ >/dev/null';
      expect(await runAsUser(`krgrun --node n2 --lock sh -c '${script}'`)).toBe(
        'unshare: unshare failed: Object is remote\nsh\n',
      );
    },
  );
});

// Tests root's guests that give up privileges. Their file server and network proxy run as root on the home
// node, and must not act with root's credentials for such a process.
describe("root's guest without privileges", () => {
  // Like the system bus, the service admits everybody, and would authorize a caller by SO_PEERCRED.
  const SERVICE = `
import os, socket
os.umask(0); listener = socket.socket(socket.AF_UNIX); listener.bind('/run/bus.sock'); listener.listen()
print('ready', flush=True)
while True: listener.accept()[0].close()`;

  const PRELUDE = `
import ctypes, errno, os, socket, time
def attempt(name, action):
    try: action(); print(name, 'ok', flush=True)
    except OSError as error: print(name, errno.errorcode[error.errno], flush=True)
`;

  const runOnRemoteNode = (program: string): Promise<string> =>
    lab.output('n1', ['krgrun', '--node', 'n2', 'python3', '-c', PRELUDE + program], { cwd: '/' });

  beforeAll(async () => {
    await lab.output('n1', ['mkdir', '-m', '1777', '/srv/shared']);
  });

  test("creates no file of root's after setfsuid", async () => {
    const output = await runOnRemoteNode(`
os.chdir('/srv/shared')
ctypes.CDLL(None).setfsuid(${ATTACKER})
attempt('create', lambda: os.open('program', os.O_CREAT | os.O_WRONLY, 0o4755))
attempt('mknod', lambda: os.mknod('node', 0o4755))
attempt('mkdir', lambda: os.mkdir('directory'))
attempt('symlink', lambda: os.symlink('/etc/shadow', 'link'))
attempt('read', lambda: open('/etc/passwd').read())
ctypes.CDLL(None).setfsuid(0)
attempt('root', lambda: os.mkdir('own'))`);
    expect(output.split('\n')).toEqual([
      ...['create EACCES', 'mknod EACCES', 'mkdir EACCES', 'symlink EACCES'],
      ...['read ok', 'root ok'],
    ]);
    expect(await lab.output('n1', ['ls', '/srv/shared'])).toBe('own');
  });

  test("does not connect to the home node's services as root after setuid", async () => {
    const service = lab.spawn('n1', ['python3', '-c', SERVICE]);
    try {
      await service.waitForOutput(/ready/);
      const output = await runOnRemoteNode(`
os.chdir('/run')
while not os.path.exists('bus.sock'): time.sleep(0.05)
connect = lambda: socket.socket(socket.AF_UNIX).connect('bus.sock')
attempt('root', connect)
os.setuid(${ATTACKER})
attempt('user', connect)`);
      expect(output).toBe('root ok\nuser EACCES');
    } finally {
      service.kill();
    }
  });
});

// Tests the sandbox of a tree that returns home with a socket, and so has the node's own files but a proxied network.
// The user controls that network, in which a setuid program such as `su` could look up accounts.
describe('a sandbox for the network only', () => {
  let shell: TestProcess;
  let pid: number;

  const onHome = (script: string): Promise<string> => lab.output('n1', ['sh', '-ec', script], { cwd: '/' });

  let commandCount = 0;
  async function run(command: string): Promise<string | undefined> {
    shell.stdin.write(`echo "${++commandCount}: $(${command})."\n`);
    return (await shell.waitForOutput(new RegExp(`^${commandCount}: (.*)\\.$`, 'm')))[1];
  }

  async function roundTrip(): Promise<void> {
    await migrateTo(lab, pid, 'n2');
    await migrateTo(lab, pid, 'n1');
  }

  beforeAll(async () => {
    await onHome('mkdir -p /snap/core /srv/late; install -m 4755 /usr/bin/id /srv/id');
    const script = 'exec 3<>/dev/udp/127.0.0.1/9; echo pid $$; while read -r line; do eval "$line"; done';
    shell = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
    pid = Number((await shell.waitForOutput(/^pid (\d+)$/m))[1]);
  });

  test('runs no setuid program with privileges', async () => {
    expect(await run('/srv/id -u')).toBe('0');
    await roundTrip();
    expect(await run('/srv/id -u')).toBe(String(ATTACKER));
  });

  test("shows the node's later mounts, except for snaps, which contain setuid programs", async () => {
    await onHome('for path in /snap/core /srv/late; do mount -t tmpfs none $path; touch $path/file; done');
    expect([await run('ls /srv/late'), await run('ls /snap/core')]).toEqual(['file', '']);
  });

  test('runs setuid programs again after the tree has returned without a socket', async () => {
    shell.stdin.write('exec 3<&-\n');
    await run('true');
    await roundTrip();
    expect(await run('/srv/id -u')).toBe('0');
  });
});
