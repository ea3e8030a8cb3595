// Security tests for the deputy, the relay that replaces a migrated process on its home node. An unprivileged
// attacker impersonates the deputy of a root process, or abuses the attacker's own deputy. The attacker must
// gain nothing beyond what kill(2) and file permissions already allow.
import { chmodSync, copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, asUser, setprivFor, startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { eventually, migrateTo, scratchDirectory, locateProcess } from '../helpers/migration';
import { callAgent } from '../helpers/node-client';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

const scratch = scratchDirectory();
const attackScript = `${scratch.path}/fake-deputy.py`;
const setuid = `${scratch.path}/setuid`;
let lab: Lab;

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  copyFileSync(join(__dirname, '../fixtures/fake-deputy.py'), attackScript);
  copyFileSync('/bin/sleep', setuid);
  chmodSync(setuid, 0o4755);
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/**
 * Starts a shell on n1, as `uid`, that echoes its input and starts a setuid-root process on the input "go".
 * `child` is the PID of a child of the shell that has no open descriptors.
 */
async function start(uid: number): Promise<{ run: TestProcess; pid: number; child: number }> {
  const script = `sleep 1000 <&- >&- 2>&- & until grep -q sleep /proc/$!/comm; do sleep 0.1; done
    echo $$ $! there
    while read -r line; do [ "$line" = go ] && { ${setuid} 1000 & echo $! began; } || echo "heard $line"; done`;
  const setprivArgs = ['setpriv', '--reuid', String(uid), '--regid', String(uid), '--clear-groups'];
  const run = lab.spawn('n1', [...setprivArgs, 'bash', '-c', script], { cwd: '/' });
  const [, pid, child] = await run.waitForOutput(/^(\d+) (\d+) there$/m);
  return { run, pid: Number(pid), child: Number(child) };
}

async function expectOnlyOwnInput(run: TestProcess): Promise<void> {
  run.stdin.write('mine\n');
  await run.waitForOutput(/^heard mine$/m);
  expect(run.stdout.match(/^heard .*$/gm)).toEqual(['heard mine']);
}

test('migrates a process although an attacker squats on every predictable socket address', async () => {
  const { run, pid } = await start(0);
  const squatter = startAsUser(lab, 'n1', `exec python3 ${attackScript} squat ${pid}`);
  await squatter.waitForOutput(/^waits$/m);
  await migrateTo(lab, pid, 'n2');
  await expectOnlyOwnInput(run);
  await migrateTo(lab, pid, 'n1');
  squatter.kill();
});

test("does not let a user's deputy signal a setuid-root process or write to the streams of other processes", async () => {
  const { run, pid, child } = await start(ATTACKER);
  await migrateTo(lab, pid, 'n2');
  run.stdin.write('go\n');
  const root = Number((await run.waitForOutput(/^(\d+) began$/m))[1]);
  for (const args of [`kill ${child} ${root}`, `kill ${pid} ${root}`, `type ${child}`])
    expect(await asUser(lab, 'n1', `python3 ${attackScript} ${args}`)).toMatchObject({ stdout: 'said\n' });
  await expectOnlyOwnInput(run);
  expect(await locateProcess(lab, root)).toBe('n2');
  const log = await callAgent(lab, 'n1', (agent) => agent.log({ last: 0 }));
  expect(JSON.stringify(log)).toContain(
    `the deputy of ${child} sent frames for other processes of the tree ${pid} (bash)`,
  );
});

test("ignores an attacker's claim that a root-owned file is open for appending", async () => {
  const log = `${scratch.path}/log`;
  const flag = 'import fcntl; print("append", bool(fcntl.fcntl(8, fcntl.F_GETFL) & 1024))';
  const script = `exec 8>${log}; sleep 1000 >&8 & echo $! there; wait; python3 -c '${flag}'`;
  const run = lab.spawn('n1', ['bash', '-c', script]);
  const pid = Number((await run.waitForOutput(/^(\d+) there$/m))[1]);
  await migrateTo(lab, pid, 'n2');
  const marker = startAsUser(lab, 'n1', `exec python3 ${attackScript} mark ${log}`);
  await marker.waitForOutput(/^waits$/m);
  await lab.output('n1', ['kill', String(pid)]);
  await run.waitForOutput(/^append False$/m);
  marker.kill();
});

test("forgets a deputy whose connection the user keeps open, once root's process has the PID", async () => {
  const { child: pid } = await start(ATTACKER);
  await migrateTo(lab, pid, 'n2');
  const holder = startAsUser(lab, 'n1', `exec python3 ${attackScript} hold ${pid}`);
  await holder.waitForOutput(/^waits$/m);
  const takePid = `while [ -e /proc/${pid} ]; do sleep 0.05; done
    until echo ${pid - 1} >/proc/sys/kernel/ns_last_pid; sleep 1000 & [ $! = ${pid} ]; do kill $!; done
    echo taken; read -r; kill ${pid}; wait ${pid}; echo status $?`;
  const victim = lab.spawn('n1', ['bash', '-c', takePid]);
  await victim.waitForOutput(/^taken$/m);
  await eventually(
    async () => JSON.stringify(await callAgent(lab, 'n1', (agent) => agent.log({ last: 0 }))),
    (log) => log.includes(`${pid} (sleep) on n2 was killed on its home node`),
  );
  victim.stdin.write('\n');
  await victim.waitForOutput(/^status 143$/m);
  holder.kill();
});

// The child's first signal waits in the stopped stand-in, and the second signal ends the child.
const STOPS_ITS_PARENT = `import os, signal
signal.signal(signal.SIGUSR1, lambda *_: None)
child = os.fork()
while child == 0: signal.pause()
print(child); input()
os.kill(os.getppid(), signal.SIGSTOP); print()
os.wait(); print(); input()
os.kill(os.getppid(), signal.SIGCONT)`;
const SIGNALS_ITS_GRANDCHILD = `import os, signal, subprocess, sys
tree = subprocess.Popen([sys.executable, "-uc", sys.argv[1]], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
child = int(tree.stdout.readline()); print(tree.pid, child, "started"); input()
tree.stdin.write(b"\\n"); tree.stdout.readline()
os.kill(child, signal.SIGUSR1); os.kill(child, signal.SIGTERM); tree.stdout.readline(); print("reaped"); input()
tree.stdin.write(b"\\n"); tree.wait()`;
// Creates a process with the PID in argv[1]. After a line of input, that process prints its pending signals.
const TAKES_PID = `import ctypes, os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
pid = ctypes.c_int(int(sys.argv[1]))
arguments = (ctypes.c_uint64 * 10)(0, 0, 0, 0, signal.SIGCHLD, 0, 0, 0, ctypes.addressof(pid), 1)
if ctypes.PyDLL(None).syscall(435, arguments, 80) != 0: os.wait(); sys.exit()
print("taken"); input(); print(len(signal.sigpending()), "pending")`;

test("sends no signal to root's later holder of a guest's PID, although the user has delayed the sender", async () => {
  const python = ['/usr/bin/python3', '-uc'];
  const command = [...setprivFor(ATTACKER), ...python, SIGNALS_ITS_GRANDCHILD, STOPS_ITS_PARENT];
  const run = lab.spawn('n1', command, { cwd: '/' });
  const [, root, child = ''] = await run.waitForOutput(/^(\d+) (\d+) started$/m);
  await migrateTo(lab, Number(root), 'n2');
  const standIn = (await lab.output('n2', ['pgrep', '-nx', 'krg-stand-in'])).trim();
  run.stdin.write('\n');
  await run.waitForOutput(/^reaped$/m);
  const victim = lab.spawn('n2', ['nsenter', '--target', standIn, '--pid', ...python, TAKES_PID, child]);
  await victim.waitForOutput(/^taken$/m);
  run.stdin.write('\n');
  await eventually(
    () => lab.exec('n2', ['test', '-s', `/proc/${standIn}/exe`]),
    ({ code }) => code !== 0,
  );
  victim.stdin.write('\n');
  expect((await victim.waitForOutput(/^(\d+) pending$/m))[1]).toBe('0');
});

const QUEUES_SIGNALS = `import ctypes, os, signal
print(os.getpid(), "started"); input()
os.kill(os.getppid(), signal.SIGSTOP)
count = sum(ctypes.CDLL(None).sigqueue(os.getppid(), signal.SIGRTMIN, None) == 0 for _ in range(2000))
print(count, "queued"); input()`;

test("does not let a guest use up root's quota of pending signals through the stopped stand-in", async () => {
  const parent = ['bash', '-c', 'trap "" RTMIN; /usr/bin/python3 -uc "$0"; true', QUEUES_SIGNALS];
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), ...parent], { cwd: '/' });
  await migrateTo(lab, Number((await run.waitForOutput(/^(\d+) started$/m))[1]), 'n2');
  const standIn = (await lab.output('n2', ['pgrep', '-nx', 'krg-stand-in'])).trim();
  run.stdin.write('\n');
  const queued = Number((await run.waitForOutput(/^(\d+) queued$/m))[1]);
  await lab.output('n2', ['kill', '-CONT', standIn]);
  run.stdin.write('\n');
  expect(queued).toBeGreaterThan(0);
  expect(queued).toBeLessThanOrEqual(1024);
});
