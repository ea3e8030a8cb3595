// Tests flock(2) on a directory, which FUSE does not pass to the home node. The kernel decides which mechanism
// these tests cover: the BPF hook (native/guests/init/flock-hook.h) or the seccomp filter (native/guests/init/flock-worker.h).
// To test the hook on a kernel that refuses it, run: scripts/vm trixie jest test/cluster/sandbox/directory-locks
import { eventually } from '../../helpers/eventually';
import { startLab, type Lab } from '../../helpers/lab';

const AS_USER = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
let lab: Lab;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 2 });
});
afterAll(() => lab.stop());

/** Runs a Bash script on n1 as an ordinary user, next to the directory `dir`. Returns all output. */
async function runAsUser(script: string): Promise<string> {
  const setup = `cd $(mktemp -d); export HOME=$PWD; mkdir dir; exec 2>&1
hold='touch held; until [ -e end ]; do sleep 0.05; done'; await() { until [ -e $1 ]; do sleep 0.05; done; }`;
  const argv = [...AS_USER, 'bash', '-c', `${setup}\n${script}`];
  return (await lab.exec('n1', argv, { cwd: '/', timeoutMs: 100_000 })).stdout;
}

// The mechanism is known only once the lab runs, which is too late to let Jest skip the test.
async function skipsBecauseOfHook(): Promise<boolean> {
  const usesHook = (await lab.output('n2', ['cat', '/run/krg/flock-hook'])) !== 'filter';
  if (usesHook)
    console.warn(`krg-skip-ok: "${expect.getState().currentTestName}" needs a kernel without the BPF hook`);
  return usesHook;
}

test('excludes the other node in both directions', async () => {
  const output = await runAsUser(`for pair in 'n1 n2' 'n2 n1' 'n2 n2'; do set -- $pair
  krgrun --node $1 flock dir sh -c "$hold" & await held
  krgrun --node $2 flock -n dir echo granted || echo $pair: $?
  touch end; wait; rm held end
done; krgrun --node n2 flock -n dir echo granted`);
  expect(output).toBe('n1 n2: 1\nn2 n1: 1\nn2 n2: 1\ngranted\n');
});

test('returns home only for flock, also with a close-on-exec descriptor', async () => {
  const output = await runAsUser(`krgrun --node n2 python3 -c '
import fcntl, os
fd = os.open("dir", os.O_RDONLY | os.O_DIRECTORY)
fcntl.flock(fd, fcntl.LOCK_UN); fcntl.lockf(fd, fcntl.LOCK_SH); fcntl.lockf(fd, fcntl.LOCK_UN)
print(os.readlink("/run/krg/node"))
fcntl.flock(fd, fcntl.LOCK_EX)
print(os.readlink("/run/krg/node"))'`);
  expect(output).toBe('n2\nn1\n');
});

test('fails the lock of a program that cannot return home', async () => {
  const output = await runAsUser('krgrun --node n2 --lock flock dir echo granted');
  expect(output).toBe('flock: dir: Object is remote\n');
});

test('keeps a program at home while the program waits for the lock', async () => {
  const output = await runAsUser(`flock dir sh -c "$hold" & await held
krgrun --home flock dir echo granted & waiter=$!
until grep -q -- "-> FLOCK.* $waiter " /proc/locks; do sleep 0.05; done
migrate $waiter n2 2>&1 | grep -o directory-open; echo releasing; touch end; wait`);
  expect(output).toBe('directory-open\nreleasing\ngranted\n');
});

test('restarts the calls of many waiting threads at home', async () => {
  const output = await runAsUser(`krgrun --node n2 python3 -c '
import ctypes, os, threading
flock, fd, results = ctypes.CDLL(None).flock, os.open("dir", os.O_RDONLY), []
barrier = threading.Barrier(40)
def lock(): barrier.wait(); results.append((flock(fd, 1), os.readlink("/run/krg/node")))
threads = [threading.Thread(target=lock) for _ in range(40)]
for thread in threads: thread.start()
for thread in threads: thread.join()
print(len(results), *set(results))'`);
  expect(output).toBe("40 (0, 'n1')\n");
});

test('locks files and the directories of the remote node without returning home', async () => {
  const output = await runAsUser(`krgrun --node n2 --lock sh -c 'flock file echo file; flock /proc echo proc
flock 9 2>/dev/null || echo closed'`);
  expect(output).toBe('file\nproc\nclosed\n');
});

// A migration is refused while the launch or a transfer of the lock is still in progress.
test('migrates a program that locks a file all the time, and fails none of its calls', async () => {
  const output = await runAsUser(`krgrun --node n2 python3 -c '
import ctypes, os
flock, fd, results = ctypes.CDLL(None).flock, os.open("file", os.O_RDWR | os.O_CREAT), set()
open("held", "w").close()
while not os.path.exists("end"): results |= {flock(fd, operation) for operation in (2, 1, 6, 8)}
print(results)' & await held
for node in home n2 home n2 home; do until migrate $! $node 2>/dev/null; do sleep 0.1; done; done
touch end; wait`);
  expect(output).toBe('{0}\n');
});

test("serves a daemon that has outlived its tree's shim, and grants the daemon no directory", async () => {
  const output = await runAsUser(`daemon="$hold; flock file echo file; flock dir echo dir"
krgrun --node n2 sh -c "(($daemon) >log 2>&1; touch done) </dev/null >/dev/null 2>&1 &"
touch end; await done; cat log`);
  expect(output).toBe('file\nflock: dir: Object is remote\n');
});

test("serves other trees while one tree's worker is blocked, and replaces a killed worker", async () => {
  if (await skipsBecauseOfHook()) return;
  const workers = async (): Promise<string> => (await lab.exec('n2', ['pgrep', '-x', 'krg-flock'])).stdout;
  await eventually(workers, (pids) => pids === '');
  const script = `cd $(mktemp -d); exec krgrun --node n2 sh -c 'while flock file echo locked; read -r _; do :; done' 2>&1`;
  const run = lab.spawn('n1', [...AS_USER, 'sh', '-c', script], { cwd: '/' });
  await run.waitForOutput(/locked/);
  const worker = (await workers()).trim();
  await lab.output('n2', ['kill', '-STOP', worker]);
  run.stdin.write('\n');
  await lab.output('n2', [
    'sh',
    '-c',
    'until grep -qs "^73 " /proc/$(pgrep -x flock)/syscall; do sleep 0.05; done',
  ]);
  expect(await runAsUser('krgrun --node n2 flock file echo granted')).toBe('granted\n');
  await lab.output('n2', ['kill', '-KILL', worker]);
  await run.waitForOutput(/No locks available/);
  run.stdin.end('\n');
  expect((await run.result()).stdout).toBe('locked\nflock: file: No locks available\nlocked\n');
  await eventually(workers, (pids) => pids === '');
});

test('fails a call whose waiter the user has stopped', async () => {
  if (await skipsBecauseOfHook()) return;
  const failpoint = '/run/krg/failpoints/home-described'; // delays the recall
  await lab.output('n1', ['sh', '-c', `printf pause >${failpoint}`]);
  const output = runAsUser('krgrun --node n2 flock dir echo granted');
  await lab.output('n1', ['sh', '-c', `until [ -e ${failpoint}.reached ]; do sleep 0.05; done`]);
  await lab.output('n2', ['pkill', '-STOP', '-u', '1000', '-x', 'krg-flock']);
  await lab.output('n1', ['rm', failpoint]);
  expect(await output).toBe('flock: dir: No locks available\n');
});
