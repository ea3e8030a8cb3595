// Tests that a program sees its home node's files wherever it runs. Each of the three nodes has its own disk,
// and n2 and n3 have only what krg needs: no python3, no gcc and no /home. The tests cover programs of root
// and of the user alice, whose home directory has mode 700.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, migrateTo, tryMigrate, locateProcess } from '../../helpers/migration';
import type { CommandResult, TestProcess } from '../../helpers/running';
import { HOMEFS_FIXTURES } from '../../helpers/sandbox';
import { makeSmallRoot } from '../../helpers/small-root';
import { refusalText, refusalStderr } from '../../helpers/refusal-matchers';
import { formatRefusal } from '../../../proto/errors';

const ALICE = '51000';
const HOME = '/home/alice';
const PATH = `${join(__dirname, '../../../bin')}:/usr/bin:/bin`;
let lab: Lab;
let smallRoot: string;

beforeAll(async () => {
  smallRoot = mkdtempSync(join(tmpdir(), 'krg-root-'));
  makeSmallRoot(smallRoot);
  lab = await startLab({ nodes: 3, disks: 'own', roots: [`n2=${smallRoot}`, `n3=${smallRoot}`] });
  const createHome = ['install', '-d', '-m', '700', '-o', ALICE, '-g', ALICE, HOME, `${HOME}/.ssh`];
  await lab.output('n1', createHome, { cwd: '/' });
  const addUser = `echo 'alice:*:${ALICE}:${ALICE}::${HOME}:/bin/sh' >>/etc/passwd`;
  await lab.output('n1', ['sh', '-c', addUser], { cwd: '/' });
  await mountNestedOverlay();
});
afterAll(async () => {
  await lab.stop();
  rmSync(smallRoot, { recursive: true });
});

/**
 * Mounts at /upon an overlay whose lower layer is another overlay that is no longer mounted anywhere.
 */
async function mountNestedOverlay(): Promise<void> {
  const overlayScript = (lower: string, name: string): string =>
    `mkdir -p /run/${name}/files /run/${name}/work /run/${name}/all; ` +
    `mount -t overlay ${name} -o lowerdir=${lower},upperdir=/run/${name}/files,workdir=/run/${name}/work /run/${name}/all`;
  await runAsRoot('mkdir -p /run/system/upon /upon; cp /bin/sleep /run/system/upon');
  await runAsRoot(`${overlayScript('/run/system', 'lower')}; ${overlayScript('/run/lower/all', 'upper')}`);
  await runAsRoot('umount -l /run/lower/all; mount --bind /run/upper/all/upon /upon');
}

function runAsRoot(script: string): Promise<string> {
  return lab.output('n1', ['sh', '-ec', script], { cwd: '/' });
}

/** Starts a bash script as alice on n1, in the given subdirectory of her home directory. */
function runAsAlice(directory: string, script: string): TestProcess {
  const path = `${HOME}/${directory}`;
  const alice = ['setpriv', '--reuid', ALICE, '--regid', ALICE, '--clear-groups'];
  const shell = [
    'env',
    `HOME=${HOME}`,
    `PATH=${PATH}`,
    'bash',
    '-c',
    `mkdir -p ${path}; cd ${path}; ${script}`,
  ];
  return lab.spawn('n1', [...alice, ...shell], { cwd: '/', stdin: '' });
}

/**
 * Reads files below alice's home directory as root on n1. Returns an empty string if the files do not exist.
 */
async function read(...names: readonly string[]): Promise<string> {
  const { stdout } = await lab.exec('n1', ['sh', '-c', `cd ${HOME}; cat ${names.join(' ')}`], { cwd: '/' });
  return stdout.trim();
}

async function readPidFile(file: string): Promise<number> {
  return Number(await eventually(() => read(file), Boolean));
}

const success = (stdout: string): CommandResult => ({ code: 0, signal: null, stdout, stderr: '' });

test('runs a script and an interpreter that exist only on the home node', async () => {
  const script = `import os, ssl, sys\\nprint(open("data").read(), os.getcwd(), sys.argv[1:])`;
  const run = runAsAlice(
    'loop',
    `printf '${script}' >loop.py; printf here >data; for n in n2 n3; do krgrun --node $n python3 loop.py $n; done`,
  );
  expect(await run.result()).toEqual(success(`here ${HOME}/loop ['n2']\nhere ${HOME}/loop ['n3']\n`));
});

test('stores the results of six programs on three nodes on the home node', async () => {
  const program = 'echo $$ >pid$0; while [ ! -e go ]; do sleep 0.1; done; echo $0 >result$0';
  const run = runAsAlice(
    'six',
    `for i in 1 2 3 4 5 6; do krgrun --node n$((i % 3 + 1)) sh -c '${program}' $i & done; wait`,
  );
  const pids = await eventually(
    () => read('six/pid?'),
    (text) => text.split('\n').length === 6,
  );
  const nodes = await Promise.all(pids.split('\n').map((pid) => locateProcess(lab, Number(pid))));
  expect(nodes).toEqual(['n2', 'n3', 'n1', 'n2', 'n3', 'n1']);
  await runAsAlice('six', 'touch go').result();
  expect(await run.result()).toEqual(success(''));
  expect(await read('six/result?')).toBe('1\n2\n3\n4\n5\n6');
  for (const node of ['n2', 'n3'])
    expect((await lab.exec(node, ['ls', '/home'], { cwd: '/' })).stderr).toContain('No such file');
});

test.each([
  ['a pipe', 'python3 causality.py pipe n2'],
  ['a socket', 'python3 causality.py socket n2'],
  ['a signal', 'python3 causality.py signal n2'],
  ['a lock', 'python3 causality.py lock n2'],
  ['a remote exec', 'python3 causality.py exec n2 here 1'],
  ['a pipe to the home node', 'python3 causality.py pipe here n2 1'],
  ['a socket to the home node', 'python3 causality.py socket here n2 1'],
  ['a signal to the home node', 'python3 causality.py signal here n2 1'],
  ['a lock to the home node', 'python3 causality.py lock here n2 1'],
  ['a remote exec on the home node', 'python3 causality.py exec n1 n2 1'],
  ['a pipe between two remote nodes', 'python3 causality.py pipe n2 n3'],
  ['a socket between two remote nodes', 'python3 causality.py socket n2 n3 4'],
  ['a signal between two remote nodes', 'python3 causality.py signal n2 n3 4'],
  ['a lock between two remote nodes', 'python3 causality.py lock n2 n3 4'],
  ['a remote exec between two remote nodes', 'python3 causality.py exec n2 n3 1'],
  ["a pipe to a guest's child on another node", 'krgrun --node n2 python3 causality.py pipe n3'],
  ["a pipe from a guest's child on another node", 'krgrun --node n2 python3 causality.py pipe here n1'],
])('shows the file changes that preceded a message through %s', async (_, command) => {
  const run = runAsAlice('causality', `cp ${join(HOMEFS_FIXTURES, 'causality.py')} .; ${command}`);
  expect(await run.result()).toEqual(success('0 stale\n'));
});

// The file server is stopped while the writer changes the file and exits, so no invalidation can be on time.
test('shows the file changes of a process to a guest that has waited for it with krgwait', async () => {
  const reader = `import mmap, os, subprocess, sys
data = mmap.mmap(os.open("data", 0), 0, prot=mmap.PROT_READ); data[:]
def read_after(pid): subprocess.run(["krgwait", pid], stderr=subprocess.PIPE); return data[:].decode()
read_after(str(subprocess.Popen(["sleep", "0.2"]).pid)) # caches all the code
print("waiting", flush=True); print(read_after(sys.argv[1]))`;
  // Without the exit, bash would become krgrun, and the writer would migrate as its child.
  const script = `printf old >data; sleep 1000 & echo $! >pid; krgrun --node n2 python3 -c '${reader}' $!; exit`;
  const run = runAsAlice('krgwait', script);
  await run.waitForOutput(/waiting/);
  const writer = await readPidFile('krgwait/pid');
  await runAsRoot(`until pgrep -f 'krg-procct[l] wait .* ${writer}$'; do sleep 0.1; done
    servers=$(pgrep -u ${ALICE} -f 'krg-homef[s] home'); kill -STOP $servers
    printf new 1<>${HOME}/krgwait/data; kill ${writer}; sleep 1; kill -CONT $servers`);
  expect(await run.result()).toMatchObject({ code: 0, stdout: 'waiting\nnew\n' });
});

// Starts a guest on n2 whose child prints the cached file child/data after SIGUSR1.
async function startForkedReader(): Promise<{ run: TestProcess; pid: string }> {
  const reader = `import mmap, os, signal
if os.fork(): os.wait(); os._exit(0)
data = mmap.mmap(os.open("data", 0), 0, prot=mmap.PROT_READ)
def read_after_signal(): signal.sigwait([signal.SIGUSR1]); return data[:]
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
signal.raise_signal(signal.SIGUSR1); read_after_signal() # caches the data and all the code
print(os.getpid(), flush=True); print(read_after_signal().decode())`;
  const run = runAsAlice('child', `printf old >data; krgrun --node n2 python3 -c '${reader}'`);
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/);
  return { run, pid };
}

// The file server is stopped, so no invalidation can be on time.
async function changeFileAndSignal(pid: string, signal: string): Promise<void> {
  await runAsRoot(`servers=$(pgrep -u ${ALICE} -f 'krg-homef[s] home'); kill -STOP $servers
    printf new 1<>${HOME}/child/data; krgkill -${signal} ${pid} & sleep 0.5; kill -CONT $servers; wait $!`);
}

test("shows the file changes that preceded root's krgkill to a child that a guest has forked", async () => {
  const { run, pid } = await startForkedReader();
  await changeFileAndSignal(pid, 'USR1');
  expect(await run.result()).toEqual(success(`${pid}\nnew\n`));
});

test("shows the file changes that preceded a SIGKILL to the killed child's parent", async () => {
  const reader = `import mmap, os, signal
data = mmap.mmap(os.open("data", 0), 0, prot=mmap.PROT_READ)
def read_after_exit(): os.wait(); return data[:]
os.closerange(3, 64) # an exiting child must not wait for a flush
os.fork() or os._exit(0); read_after_exit() # caches the data and all the code
if os.fork() == 0: signal.sigtimedwait([], 0.1); print(os.getpid(), flush=True); signal.sigtimedwait([], 600)
print(read_after_exit().decode())`;
  const run = runAsAlice('child', `printf old >data; krgrun --node n2 python3 -c '${reader}'`);
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/);
  await changeFileAndSignal(pid, 'KILL');
  expect(await run.result()).toEqual(success(`${pid}\nnew\n`));
});

// The child has no deputy, so the signal bypasses the home node. The reader's homefs endpoint is stopped while
// the writer changes the file and sends the signal, so no invalidation can be on time.
test("shows the file changes that preceded a guest's signal to a child on another remote node", async () => {
  const { run, pid } = await startForkedReader();
  const script = `echo ready; until [ -e go ]; do sleep 0.1; done; printf new 1<>data; echo written; kill -USR1 ${pid}`;
  const writer = runAsAlice('child', `krgrun --node n3 sh -c '${script}'`);
  await writer.waitForOutput(/ready/);
  const pause = `endpoints=$(ps -C krg-homefs -o pid=); kill -STOP $endpoints; echo stopped
    read _; sleep 0.5; kill -CONT $endpoints`;
  const pauser = lab.spawn('n2', ['sh', '-c', pause], { cwd: '/' });
  try {
    await pauser.waitForOutput(/stopped/);
    await runAsRoot(`touch ${HOME}/child/go`);
    await writer.waitForOutput(/written/);
  } finally {
    pauser.stdin.end();
    await pauser.result();
  }
  expect(await writer.result()).toEqual(success('ready\nwritten\n'));
  expect(await run.result()).toEqual(success(`${pid}\nnew\n`));
});

test('keeps a guest in place until it has learned that its mapped pages did not fit on the disk', async () => {
  const program = `import mmap, os
file = open("/small/data", "w+b"); file.truncate(1 << 20); data = mmap.mmap(file.fileno(), 0)
print("pid", os.getpid(), flush=True); input()
data[:] = b"x" * len(data); print("changed", flush=True); input()
try: data.flush()
except OSError as error: print(error.strerror)
data[:] = b"y" * len(data); data.flush(); print("synced", flush=True); input(); print(data[:].count(b"y"))`;
  await runAsRoot('mkdir -p /small; mount -t tmpfs -o size=64k,mode=777 none /small');
  const alice = ['setpriv', '--reuid', ALICE, '--regid', ALICE, '--clear-groups', 'env', `PATH=${PATH}`];
  const run = lab.spawn('n1', [...alice, 'krgrun', '--node', 'n3', 'python3', '-c', program], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/pid (\d+)\n/))[1]);
  await migrateTo(lab, pid, 'n2'); // the mapping and the descriptor become separate open files
  run.stdin.write('\n');
  await run.waitForOutput(/changed/);
  const refused = refusalText('writeback-failed', '/small/data');
  await expect(migrateTo(lab, pid, 'n1')).rejects.toThrow(refused);
  await runAsRoot('mount -o remount,size=2m /small');
  await expect(migrateTo(lab, pid, 'n3')).rejects.toThrow(refused); // the pages are clean by now
  run.stdin.write('\n');
  await run.waitForOutput(/synced/);
  await migrateTo(lab, pid, 'n1');
  run.stdin.end('\n');
  expect(await run.result()).toEqual(
    success(`pid ${pid}\nchanged\nNo space left on device\nsynced\n1048576\n`),
  );
  await runAsRoot('umount -l /small');
});

test('keeps writing to a redirected output file across migrations', async () => {
  const steps =
    'for (i = 1; i < 5; i++) { print i; fflush(); while ((getline x < ("go" i)) < 0) system("sleep 0.1") }';
  const run = runAsAlice('awk', `krgrun awk 'BEGIN { ${steps} }' >out & echo $! >pid; wait $!`);
  const pid = await readPidFile('awk/pid');
  for (const [index, node] of ['n2', 'n3', 'n1'].entries()) {
    await eventually(
      () => read('awk/out'),
      (text) => text.endsWith(`${index + 1}`),
    );
    await migrateTo(lab, pid, node);
    expect(await locateProcess(lab, pid)).toBe(node);
    await runAsAlice('awk', `touch go${index + 1}`).result();
  }
  await runAsAlice('awk', 'touch go4').result();
  expect(await run.result()).toEqual(success(''));
  expect(await read('awk/out')).toBe('1\n2\n3\n4');
});

test('runs a shell script that uses a dozen tools that the remote node lacks', async () => {
  const script = [
    'set -e; d=$(mktemp -d); seq 1 500 | sed "s/^/line /" | tac | sort -k 2 -n >$d/all',
    'head -n 400 $d/all | tail -n 100 | cut -d " " -f 2 | tr 0-9 a-j | uniq >$d/some',
    'grep -c a $d/some; wc -l <$d/all; mkdir $d/sub; cp $d/some $d/sub; ln -s sub $d/link; find $d -type f | xargs md5sum | cut -c 1-8',
    'tar -C $d -czf kept.tar.gz sub; gzip -t kept.tar.gz; rm -r $d; krgrun id -u; basename $PWD',
  ].join('\n');
  const run = runAsAlice(
    'tools',
    `cat >all.sh <<'END'\n${script}\nEND\nsh all.sh >here; krgrun --node n2 sh all.sh >there; cmp here there && wc -l <there`,
  );
  expect(await run.result()).toEqual(success('7\n'));
});

test('make -j8 compiles on a node without a compiler', async () => {
  const files =
    'for i in 1 2 3 4 5 6 7 8; do echo "#include <stdio.h>\nint f$i(void) { return printf(\\"$i\\"); }" >f$i.c; done';
  const main =
    'echo "int main(void) { return f1() + f2() + f3() + f4() + f5() + f6() + f7() + f8() - 8; }" >main.c';
  const makefile =
    'printf "CFLAGS = -w\\nall: main.o f1.o f2.o f3.o f4.o f5.o f6.o f7.o f8.o\\n\\t\\$(CC) -o all \\$^\\n" >Makefile';
  const run = runAsAlice('make', `${files}; ${main}; ${makefile}; krgrun --node n2 make -s -j8 && ./all`);
  expect(await run.result(60_000)).toEqual(success('12345678'));
});

test('keeps a database and an output file intact across migrations to n2, n3 and home', async () => {
  const script = [
    'import os, sqlite3, time',
    'base = sqlite3.connect("rows.db"); base.execute("create table rows (n integer primary key)")',
    'n = 0',
    'while not os.path.exists("stop"):',
    '  n += 1; base.execute("insert into rows values (?)", (n,)); base.commit(); print(n, flush=True); time.sleep(0.01)',
    'print(*base.execute("pragma integrity_check").fetchone(), *base.execute("select count(*), max(n) from rows").fetchone(), n)',
  ].join('\n');
  const run = runAsAlice(
    'sqlite',
    `cat >rows.py <<'END'\n${script}\nEND\nkrgrun python3 rows.py >out & echo $! >pid; wait $!`,
  );
  const pid = await readPidFile('sqlite/pid');
  const waitForProgress = async (): Promise<void> => {
    const before = await read('sqlite/out');
    await eventually(
      () => read('sqlite/out'),
      (text) => text.length > before.length + 20,
    );
  };
  await waitForProgress();
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    expect(await locateProcess(lab, pid)).toBe(node);
    await waitForProgress();
  }
  await runAsAlice('sqlite', 'touch stop').result();
  expect(await run.result()).toEqual(success(''));
  const lines = (await read('sqlite/out')).split('\n');
  const rows = lines.length - 1;
  expect(lines.pop()).toBe(`ok ${rows} ${rows} ${rows}`);
  expect(lines).toEqual(lines.map((_, index) => `${index + 1}`));
});

test('gives a remote shell the files of its own node, unless --files home is specified', async () => {
  const script = [
    'echo here >data; printf "1\\n2\\n3\\n" >list',
    'krgsh n2 "pwd; hostname; ls /home" >node 2>&1; echo $?',
    'krgsh --files home n2 "pwd; hostname; cat shell/data" >home; cd /',
    `while read -r one; do krgrun --node n3 --files node sh -c 'read -r two; echo $two'; done <${HOME}/shell/list`,
    'cd ~/shell; runon n3 hostname',
  ];
  const run = await runAsAlice('shell', script.join('\n')).result(30_000);
  expect(run.stdout).toBe('2\n2\n\n');
  expect(run.stderr).toMatch(
    refusalStderr(
      'krgrun',
      'remote-launch-failed',
      'hostname',
      'n3',
      `cannot change to ${HOME}/shell: No such file or directory`,
    ),
  );
  expect(await read('shell/node')).toBe("/\nn2\nls: cannot access '/home': No such file or directory");
  expect(await read('shell/home')).toBe(`${HOME}\nn1\nhere`);
});

test('migrates a program started by a remote shell only to a node that has the same files', async () => {
  const until = 'while [ ! -e /tmp/go ]; do sleep 0.1; done; hostname';
  const run = runAsAlice('own', `krgsh n2 '>/tmp/mine; exec 5</tmp/mine; echo $PPID; ${until}'`);
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/m);
  const refused = await lab.exec('n1', ['migrate', pid, 'home'], { cwd: '/' });
  expect(refused.stderr).toMatch(refusalStderr('migrate', 'file-missing', 'n1', pid, 'open file /tmp/mine '));
  await runAsAlice('own', "cd /; krgrun --node n3 --files node sh -c '>/tmp/mine; >/tmp/go'").result();
  await migrateTo(lab, Number(pid), 'n3');
  expect((await run.result()).stdout).toBe(`${pid}\nn3\n`);
});

test("does not serve a user's key directories to other nodes", async () => {
  // The errors below differ, because ~/.ssh existed before alice's first program ran on n2, and ~/.gnupg
  // did not.
  const secret =
    '(umask 77; mkdir ~/.gnupg; echo secret | tee ~/.ssh/id >~/.gnupg/id); ln -sf ~/.ssh/id link';
  const probe = 'cat link; krgrun --node n2 cat link ~/.ssh/id ~/.gnupg/id';
  const { stdout, stderr } = await runAsAlice('keys', `${secret}; ${probe}`).result();
  expect(stdout).toBe('secret\n');
  expect(stderr).toBe(
    `cat: link: No such file or directory\ncat: ${HOME}/.ssh/id: No such file or directory\ncat: ${HOME}/.gnupg/id: Permission denied\n`,
  );
  const openKey = await runAsAlice('keys', 'krgrun --node n2 cat <~/.ssh/id').result();
  expect(openKey.stderr).toMatch(refusalText('file-hidden', `open file ${HOME}/.ssh/id `));
});

test('migrates a remotely launched program with its pipes', async () => {
  const run = runAsAlice(
    'on',
    `krgrun --node n2 sh -c 'echo $$; while [ ! -e go ]; do sleep 0.1; done; echo there' | cat`,
  );
  const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/m);
  for (const node of ['n3', 'n1']) await migrateTo(lab, Number(pid), node);
  await runAsAlice('on', 'touch go').result();
  expect((await run.result()).stdout).toBe(`${pid}\nthere\n`);
});

test("serves the home node's files to root's programs, unless sandbox.allow_root is false", async () => {
  const run = await lab.exec(
    'n1',
    ['krgrun', '--node', 'n2', 'python3', '-c', 'print(open("/etc/shadow").read()[:5])'],
    { cwd: '/root' },
  );
  expect(run).toMatchObject({ code: 0, stdout: 'root:\n' });
  const configure = async (change: string): Promise<string> =>
    lab.output('n1', [
      'sh',
      '-c',
      `sed -i '${change}' /run/krg/krg.toml; kill -HUP $(pgrep -of '^krgd --config')`,
    ]);
  await configure('s/^allow_root = true/allow_root = false/');
  const forbidden = await eventually(
    () => lab.exec('n1', ['krgrun', '--node', 'n2', 'id', '-u'], { cwd: '/root' }),
    ({ code }) => code !== 0,
  );
  expect(forbidden.stderr).toMatch(refusalStderr('krgrun', 'root-files-not-exported', 'n2', 'n1'));
  await configure('s/^allow_root = false/allow_root = true/');
});

test('migrates a remotely launched program of root onward and home', async () => {
  const run = lab.spawn(
    'n1',
    ['bash', '-c', 'krgrun --node n2 sh -c "read -r line; cat $PWD/root-reads" <&0 & echo $!; wait $!'],
    { cwd: '/root' },
  );
  const pid = Number(await run.waitForOutput(/\d+/));
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n2',
  );
  for (const node of ['n3', 'n1']) {
    await migrateTo(lab, pid, node);
    expect(await locateProcess(lab, pid)).toBe(node);
  }
  await lab.output('n1', ['sh', '-c', 'echo late >/root/root-reads'], { cwd: '/' });
  run.stdin.end('go\n');
  expect(await run.result()).toEqual(success(`${pid}\nlate\n`));
});

// Imitates a launch that is slow to execute its program: the name, and a descriptor that cannot migrate.
const LAUNCHING = `
import ctypes, os, socket, sys
PR_SET_NAME = 15
def rename(name): ctypes.CDLL(None).prctl(PR_SET_NAME, name.encode())
rename("krg-launching"); listener = socket.socket(socket.AF_UNIX); listener.bind(""); listener.listen()
print(os.getpid(), flush=True); sys.stdin.readline()
listener.close(); rename("launched"); sys.stdin.read()`;

test('waits with a migration until a launched program has been executed', async () => {
  const run = lab.spawn('n1', ['krgrun', '--node', 'n2', '/usr/bin/python3', '-c', LAUNCHING], { cwd: '/' });
  const pid = Number(await run.waitForOutput(/\d+\n/));
  const migration = tryMigrate(lab, pid, 'n3');
  try {
    await eventually(
      () => lab.output('n2', ['cat', '/run/krg/krgd.log'], { cwd: '/' }),
      (log) => log.includes(`Describe of ${pid}: `),
    );
    run.stdin.write('\n');
    expect(await migration).toMatchObject({ ok: true });
  } finally {
    run.stdin.end();
    await run.result();
  }
});

test('migrates a child forked on a remote node without its parent, and keeps its files', async () => {
  const child = [
    'echo $$ >child; until [ -e go ]; do sleep 0.1; done; readlink /run/krg/node',
    'exec 9>lock; flock 9; : >locked; until [ -e free ]; do sleep 0.1; done; exec 9>&-; : >freed',
    'until [ -e end ]; do sleep 0.1; done; readlink /run/krg/node',
  ];
  const parent = "krgrun --node n2 sh -c 'sh child.sh >>out & wait; echo ended >>out'";
  const run = runAsAlice('forked', `cat >child.sh <<'END'\n${child.join('\n')}\nEND\n${parent}`);
  const pid = await readPidFile('forked/child');
  await migrateTo(lab, pid, 'n3');
  await runAsAlice('forked', 'touch go').result();
  await eventually(
    () => runAsAlice('forked', '[ -e locked ]').result(),
    ({ code }) => code === 0,
  );
  const refusal = async (target: string): Promise<string> => {
    const moved = await tryMigrate(lab, pid, target);
    return moved.ok ? 'it moved' : formatRefusal(moved.error);
  };
  expect(await refusal('n1')).toMatch(refusalText('lock-cannot-migrate', pid, `${HOME}/forked/lock`));
  await runAsAlice('forked', 'touch free').result();
  await eventually(
    () => runAsAlice('forked', '[ -e freed ]').result(),
    ({ code }) => code === 0,
  );
  // Retry, because close(2) returns before the home node has released the lock.
  const answer = await eventually(
    () => refusal('n1'),
    (message) => !/\[(lock-cannot-migrate|holds-file-lock)\]/.test(message),
  );
  expect(answer).toBe('it moved');
  expect(await refusal('n3')).toMatch(refusalText('runs-at-file-server'));
  await runAsAlice('forked', 'touch end').result();
  expect(await run.result()).toEqual(success(''));
  expect(await read('forked/out')).toBe('n3\nn1\nended');
});

test('shows a new mount to the next program, and releases the mount as soon as it is unmounted', async () => {
  const disk = `${HOME}/disk`;
  const probe = 'krgrun --node n2 ls ~/disk';
  expect(await runAsAlice('taken', `mkdir ~/disk; ${probe}`).result()).toEqual(success(''));
  await runAsRoot(`mount -t tmpfs disk ${disk}; touch ${disk}/file`);
  expect(await runAsAlice('taken', probe).result()).toEqual(success('file\n'));
  await runAsRoot(`umount ${disk}`);
  const holders = (): Promise<string> =>
    runAsRoot(`cat /proc/[0-9]*/mountinfo 2>/dev/null | grep -c ${disk} || true`);
  expect(await eventually(holders, (count) => count === '0')).toBe('0');
});

/** Returns a script that mounts a tmpfs of alice's on each of the directories. */
const mountDisks = (...paths: readonly string[]): string =>
  paths.map((path) => `mkdir -p ${path}; mount -t tmpfs -o uid=${ALICE} disk ${path}`).join('; ');

test("gives each of the home's file systems its own device, and follows mounts in a running program", async () => {
  const top = `${HOME}/disks`;
  // Each step runs in the same remote shell, which is started before the first mount.
  const loop =
    'for n in 1 2 3 4; do until [ -e step$n ]; do sleep 0.05; done; . ./step$n >out 2>&1; mv out out$n; done';
  const run = runAsAlice('disks', `mkdir -p a scratch; krgrun --node n2 sh -c 'ls a; echo $$ >pid; ${loop}'`);
  const pid = await readPidFile('disks/pid');
  const step = async (number: number, script: string): Promise<string> => {
    await runAsRoot(`cd ${top}; echo '${script}; echo end' >next; mv next step${number}`);
    return eventually(() => read(`disks/out${number}`), Boolean);
  };

  await runAsRoot(`cd ${top}; ${mountDisks('a', 'b', 'c', 'c/1', 'c/1/2', 'c/1/2/3')}; mkdir scratch/disk
    mount --bind b scratch/disk; echo old >a/f; echo new >b/f; echo deep >c/1/2/3/f; chown ${ALICE} ?/f`);
  const devices = 'stat -c %d . a b scratch/disk c c/1 c/1/2 c/1/2/3 | sort -u | wc -l';
  const compare = 'stat -c %i a/f b/f | uniq | wc -l; cmp -s a/f b/f || echo differ';
  const remove = 'rm -rf --one-file-system scratch 2>/dev/null; cat b/f';
  const alias = 'echo one >b/f; cat scratch/disk/f; echo two >scratch/disk/f; cat b/f';
  expect(await step(1, `cat c/1/2/3/f; ${devices}; ${compare}; ${remove}; ${alias}`)).toBe(
    'deep\n7\n1\ndiffer\nnew\none\ntwo\nend',
  );

  // The sandbox has cached the files, and yet the file systems are not busy.
  await runAsRoot(`cd ${top}; umount a c/1/2/3 c/1/2 b; ${mountDisks('b')}; touch b/other`);
  expect(await step(2, 'ls a c/1/2 b scratch/disk | xargs; echo result >b/result')).toBe(
    'a: b: other c/1/2: scratch/disk: f\nend',
  );
  expect(await read('disks/b/result')).toBe('result');

  expect(await step(3, 'cd c/1; exec 5>open; cd ../..')).toBe('end');
  for (const node of ['n3', 'n2']) await migrateTo(lab, pid, node);
  expect(await step(4, 'echo moved >&5; cat c/1/open')).toBe('moved\nend');
  expect(await run.result()).toEqual(success(''));
  await runAsRoot(`cd ${top}; umount c/1 c b scratch/disk`);
});

test.each([
  ['has seen', 'ls $PWD'],
  ['has not seen', ':'],
])('follows mounts below a working directory after a covering mount that the program %s', async (_, look) => {
  const disk = await runAsRoot(`mktemp -d -p ${HOME}`);
  await runAsRoot(`${mountDisks(disk)}; mkdir -p ${disk}/cwd/inner; ${mountDisks(`${disk}/cwd/old`)}
    touch ${disk}/cwd/old/kept`);
  const script = `cd ${disk}/cwd; ls $PWD/inner $PWD/old >/dev/null; echo entered; read line
    ${look} 2>/dev/null; echo covered; read line; ls $PWD/inner; ls $PWD/old`;
  const alice = ['setpriv', '--reuid', ALICE, '--regid', ALICE, '--clear-groups'];
  const run = lab.spawn('n1', [...alice, 'krgrun', '--node', 'n2', 'sh', '-c', script], { cwd: '/' });
  await run.waitForOutput(/entered/);
  await runAsRoot(mountDisks(disk));
  run.stdin.write('\n');
  await run.waitForOutput(/covered/);
  await runAsRoot(`umount ${disk}; ${mountDisks(`${disk}/cwd/inner`)}; touch ${disk}/cwd/inner/new`);
  run.stdin.end('\n');
  expect(await run.result()).toEqual(success('entered\ncovered\nnew\nkept\n'));
  await runAsRoot(`umount -R ${disk}`);
});

test('does not keep a covering mount busy that a program enters while the shield helper is delayed', async () => {
  const disk = await runAsRoot(`mktemp -d -p ${HOME}`);
  await runAsRoot(mountDisks(disk));
  const script = `ls ${disk}; echo entered; read line; test -e ${disk}/cover && echo cover; read line`;
  const alice = ['setpriv', '--reuid', ALICE, '--regid', ALICE, '--clear-groups'];
  const run = lab.spawn('n1', [...alice, 'krgrun', '--node', 'n2', 'sh', '-c', script], { cwd: '/' });
  await run.waitForOutput(/entered/);
  const signalHelpers = (signal: string): Promise<string> =>
    runAsRoot(`pkill -${signal} -u 65533 -x krg-homefs`);
  await signalHelpers('STOP');
  try {
    await runAsRoot(`${mountDisks(disk)}; touch ${disk}/cover`);
    run.stdin.write('\n');
    await runAsRoot('sleep 1'); // a longer delay of the lookup only makes the test less strict
  } finally {
    await signalHelpers('CONT');
  }
  await run.waitForOutput(/cover/);
  await runAsRoot(`umount ${disk}; umount --lazy ${disk}`);
  run.stdin.end('\n');
  expect(await run.result()).toEqual(success('entered\ncover\n'));
});

test('shows a mount that appears while the file server first enters the enclosing file system', async () => {
  const disk = await runAsRoot(`mktemp -d -p ${HOME}`);
  await runAsRoot(`${mountDisks(disk)}; mkdir ${disk}/inner`);
  const script = `ls ${HOME} >/dev/null; echo started; read line; cd ${disk}; read line; ls inner`;
  const alice = ['setpriv', '--reuid', ALICE, '--regid', ALICE, '--clear-groups'];
  const run = lab.spawn('n1', [...alice, 'krgrun', '--node', 'n2', 'sh', '-c', script], { cwd: '/' });
  await run.waitForOutput(/started/);
  // Stops the shield helper between the creation and the attachment of its clone.
  const helper = await runAsRoot(
    `pgrep -n -u 65533 -P $(pgrep -d , -u ${ALICE} -f 'krg-homef[s] home') -x krg-homefs`,
  );
  const trace = `echo $$; exec strace -p ${helper} -e trace=open_tree -e inject=open_tree:signal=STOP:when=1 2>&1`;
  const tracer = lab.spawn('n1', ['sh', '-c', trace], { cwd: '/' });
  const [, tracerPid = ''] = await tracer.waitForOutput(/^(\d+)\n.*attached/);
  try {
    run.stdin.write('\n');
    await tracer.waitForOutput(/stopped by SIGSTOP/);
    await runAsRoot(`${mountDisks(`${disk}/inner`)}; touch ${disk}/inner/new`);
  } finally {
    await runAsRoot(`kill ${tracerPid}`);
    await tracer.result();
    await runAsRoot(`kill -CONT ${helper}`);
    run.stdin.end('\n');
  }
  expect(await run.result()).toEqual(success('started\nnew\n'));
  await runAsRoot(`umount -R ${disk}`);
});

test('never makes umount fail for file systems that no remote program has entered', async () => {
  const run = runAsAlice('idle', `krgrun --node n2 sh -c 'echo started; until [ -e end ]; do sleep 1; done'`);
  await run.waitForOutput(/started/);
  // The file server reacts to each unmount while the next one begins. The pauses vary the overlap.
  const script = `import ctypes, os, time
libc = ctypes.CDLL(None, use_errno=True)
failures = 0
for round in range(300):
    paths = [b"${HOME}/idle/%d" % round + b"/x" * depth for depth in range(6)]
    for path in paths: os.mkdir(path); assert libc.mount(b"disk", path, b"tmpfs", 0, None) == 0
    time.sleep(0.005)
    for path in reversed(paths):
        while libc.umount(path) != 0: failures += 1
        time.sleep(round * 5e-6)
print(failures)`;
  const failures = await lab.output('n1', ['python3', '-c', script], { cwd: '/', timeoutMs: 90_000 });
  await runAsRoot(`touch ${HOME}/idle/end`);
  expect(await run.result()).toEqual(success('started\n'));
  expect(failures).toBe('0');
});

test("serves the resolver's configuration and the user's parts of /run, but no session socket", async () => {
  const runtime = `/run/user/${ALICE}`;
  await runAsRoot(`mkdir -p /run/systemd/resolve /run/lock /run/other; chmod 1777 /run/lock
    ${mountDisks(runtime, '/run/media/alice/disk')}; echo data >/run/media/alice/disk/data
    echo nameserver 127.0.0.53 >/run/systemd/resolve/stub-resolv.conf
    cp -a /etc/resolv.conf /etc/resolv.kept || touch /etc/resolv.kept
    ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf`);
  const agent = `import os, socket, sys
agent = socket.socket(socket.AF_UNIX); agent.bind("${runtime}/agent"); agent.listen()
socket.socket(socket.AF_UNIX).bind("${runtime}/own"); other = socket.socket(socket.AF_UNIX); other.bind("\\0${runtime}/own")
os.system(sys.argv[1])`;
  const job = `cat /etc/resolv.conf /run/media/alice/disk/data; flock /run/lock/job echo locked; ls ${runtime}
    test -e ${runtime}/agent || test -e /run/other || echo hidden; echo result >result`;
  const run = runAsAlice(
    'run',
    `python3 -c '${agent}' 'echo token >${runtime}/token; cd ${runtime}; krgrun --node n2 sh -c "${job}"'`,
  );
  expect(await run.result()).toEqual(success('nameserver 127.0.0.53\ndata\nlocked\nown\ntoken\nhidden\n'));
  expect(await runAsRoot(`cat ${runtime}/result; ls /run/lock`)).toBe('result\njob');
  await runAsRoot(`mv /etc/resolv.kept /etc/resolv.conf; umount ${runtime} /run/media/alice/disk`);
});

test('keeps a file system busy while a remote program writes to it, and a removable disk while the disk is cached', async () => {
  const [disk, stick] = [`${HOME}/busy/disk`, '/run/media/alice/stick'];
  await runAsRoot(`${mountDisks(disk)}; mkdir -p ${stick}; mount -t ramfs -o mode=777 stick ${stick}`);
  const unmount = (path: string): Promise<string> =>
    runAsRoot(`umount ${path} 2>&1 | grep -o 'is busy' || echo unmounted`);
  const job = `ls ${stick}; exec 5>out; cd ..; echo $$; until [ -e disk/close ]; do sleep 0.05; done
    exec 5>&-; until [ -e end ]; do sleep 0.05; done`;
  const run = runAsAlice('', `krgrun --node n2 sh -c 'cd ${disk}; ${job}'`);
  await run.waitForOutput(/^\d+$/m);
  expect([await unmount(disk), await unmount(stick)]).toEqual(['is busy', 'is busy']);
  await runAsRoot(`touch ${disk}/close`);
  expect(
    await eventually(
      () => unmount(disk),
      (result) => result !== 'is busy',
    ),
  ).toBe('unmounted');
  await runAsRoot(`touch ${HOME}/busy/end; umount --lazy ${stick}`);
  expect((await run.result()).code).toBe(0);
});

test('enforces the mount options noexec and nosymfollow as at home, also after a remount', async () => {
  const top = `${HOME}/options`;
  const probe = `for d in disk disk/open self plain alias; do (cd $d; echo $(/bin/pwd | cut -d/ -f5-) $(./echo executed
    /lib64/ld-linux-x86-64.so.2 ./echo mapped; test -e link && echo followed) $(readlink link)); done 2>/dev/null`;
  const run = async (): Promise<string> =>
    (await runAsAlice('options', `krgrun --node n2 sh -c '${probe}'`).result()).stdout;
  await runAsRoot(`mkdir -p ${top}; cd ${top}; mkdir disk self plain alias
    mount -t tmpfs -o noexec,nosymfollow disk disk; mkdir disk/open
    for d in disk disk/open self plain; do cp /bin/echo $d; ln -s echo $d/link; done
    mount --bind disk/open disk/open; mount -o remount,bind,exec disk/open
    mount --bind -o noexec self self; mount --bind -o noexec plain alias`);
  try {
    // The bind mounts need a new file server, which starts once the guests of earlier tests are gone.
    const first = await eventually(run, (output) => output.includes('self followed'));
    expect(first.split('\n')).toEqual([
      'disk echo',
      'disk/open executed mapped echo',
      'self followed echo',
      'plain executed mapped followed echo',
      'alias followed echo',
      '',
    ]);
    await runAsRoot(`mount -o remount,exec ${top}/disk`);
    await eventually(run, (output) => output.startsWith('disk executed mapped echo\n'));
  } finally {
    await runAsRoot(`cd ${top}; umount -l disk self alias`);
  }
});

test("is neither stalled nor misled by changes of another user's mounts", async () => {
  const top = `${HOME}/misled`;
  const loop = 'echo started; while read line; do echo $line $(readlink /proc/$$/cwd); done';
  const run = runAsAlice('misled/x/name', `mkfifo ../../in; cat ../../in | krgrun --node n2 sh -c '${loop}'`);
  await runAsRoot(`until [ -p ${top}/in ]; do sleep 0.05; done`);
  const input = lab.spawn('n1', ['sh', '-c', `cat >${top}/in`], { cwd: '/' });
  const ask = async (word: string): Promise<string | undefined> => {
    input.stdin.write(`${word}\n`);
    return (await run.waitForOutput(new RegExp(`^${word} (.*)\n`, 'm')))[1];
  };
  await runAsRoot('mkdir -p /eve/hung /eve/a/x/name; mount -t tmpfs eve /eve/a/x/name');
  await ask('mounted');
  await runAsRoot(`cd /eve; mv a moved; ln -s ${top} a; umount moved/x/name`);
  expect(await ask('linked')).toBe(`${top}/x/name`);

  const silentFs = compileFixture('silent-fs', smallRoot);
  const server = lab.spawn('n1', ['sh', '-c', `echo $$; exec ${silentFs} /eve/hung`], { cwd: '/' });
  const [, serverPid = ''] = await server.waitForOutput(/^(\d+)\nready$/m);
  await runAsRoot('mount -t tmpfs eve /eve/hung/below');
  await ask('nested');
  try {
    await runAsRoot(`exec 3</eve/hung/below; kill -STOP ${serverPid}; umount -lcn /proc/self/fd/3/.`);
    expect(await ask('hung')).toBe(`${top}/x/name`);
  } finally {
    await runAsRoot(`kill -KILL ${serverPid}; umount -lc /eve/hung`);
    input.stdin.end();
  }
  expect((await run.result()).code).toBe(0);
});

test('migrates a program whose executable is on an overlay with an unmounted lower overlay', async () => {
  const run = runAsAlice(
    'upon',
    'krgrun --home /upon/sleep 600 & until grep -qx sleep /proc/$!/comm; do sleep 0.02; done; echo $! >pid; wait $!',
  );
  const pid = await readPidFile('upon/pid');
  for (const node of ['n2', 'n3', 'n1', 'n2']) await migrateTo(lab, pid, node);
  await runAsAlice('upon', 'kill $(cat pid)').result();
  expect((await run.result()).code).toBe(143);
  await lab.output('n1', ['umount', '-l', '/upon', '/run/upper/all'], { cwd: '/' });
});

test('migrates a program whose input file is now linked under another name, as with at(1) jobs', async () => {
  const program = 'read line; echo $line; echo $$ >pid; while [ ! -e go ]; do sleep 0.1; done; cat';
  const script = `seq 3 >in; ln in other; exec <in; rm in; exec krgrun --home sh -c '${program}'`;
  const roots = `mkdir ${HOME}/at-root; cd ${HOME}/at-root; ${script}`;
  for (const [directory, run] of [
    ['at', runAsAlice('at', script)],
    ['at-root', lab.spawn('n1', ['bash', '-c', roots], { cwd: '/' })],
  ] as const) {
    const pid = await readPidFile(`${directory}/pid`);
    for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, pid, node);
    await lab.output('n1', ['touch', `${HOME}/${directory}/go`], { cwd: '/' });
    expect(await run.result()).toEqual(success('1\n2\n3\n'));
  }
});

/**
 * Sets `sandbox.cache_ttl_s` to 0. By default, n2 and n3 keep an idle sandbox and its file cache for the next
 * program.
 */
async function disableCache(): Promise<void> {
  const reload = 'kill -HUP $(pgrep -P 1 -x krgd)';
  await lab.output(
    'n1',
    ['sh', '-c', `sed -i 's/^cache_ttl_s.*/cache_ttl_s = 0/' /run/krg/krg.toml; ${reload}`],
    {
      cwd: '/',
    },
  );
}

test('keeps serving files to a background child after its parent has exited', async () => {
  await disableCache();
  const child = 'until [ -e go ]; do sleep 0.1; done; echo late >result';
  const parent = `krgrun --node n2 sh -c '(${child}) >/dev/null 2>&1 &'`;
  expect(await runAsAlice('left', parent).result()).toEqual(success(''));
  // Run a program as root and wait until root's file server has exited. By then alice's file server would
  // have exited too, if the background child did not keep it alive.
  await lab.output('n1', ['krgrun', '--node', 'n2', 'true'], { cwd: '/' });
  const served = (): Promise<string> =>
    lab.output('n1', ['sh', '-c', 'ps -e -o args= | grep -o "[k]rg-homefs home .*" | sort -u'], { cwd: '/' });
  await eventually(served, (text) => !text.includes('\n'));
  await runAsAlice('left', 'touch go').result();
  expect(await eventually(() => read('left/result'), Boolean)).toBe('late');
});

test('leaves no homefs process and no image on any node after the last program exits', async () => {
  const findLeftovers = async (): Promise<string[]> => {
    const found = await Promise.all(
      ['n1', 'n2', 'n3'].map((node) =>
        lab.output(node, ['sh', '-c', 'ps -e -o comm=; ls /run/krg/images 2>&1'], { cwd: '/' }),
      ),
    );
    return found.flatMap((text) =>
      text.split('\n').filter((line) => /^krg-homefs$|\.(dump|in|out)$/.test(line)),
    );
  };
  expect(await eventually(findLeftovers, (found) => found.length === 0)).toEqual([]);
});
