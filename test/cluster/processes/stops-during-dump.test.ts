// Tests the signals of job control while the program is frozen, or traced by CRIU. SIGSTOP and SIGCONT stop a traced
// thread even if the thread blocks all signals. See native/migration/preload/job-control.c.
import type { Lab } from '../../helpers/lab';
import { migrateTo } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
const TIMEOUT_MS = 60_000;

// CRIU seizes all processes first, and then dumps the parent before the child. The parent's threads prolong its dump.
const PRELUDE = `
import os, signal, subprocess, sys, time
program = subprocess.Popen([sys.executable, "-uc", """
import subprocess, sys, threading
for _ in range(20): threading.Thread(target=threading.Event().wait, daemon=True).start()
child = subprocess.Popen(["cat"]); print(child.pid); sys.exit(child.wait())
"""], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
pids = [program.pid, int(program.stdout.readline())]
def status(pid): return open(f"/proc/{pid}/status").read()
def send(number):
    for pid in pids: os.kill(pid, number)
migration = subprocess.Popen(["migrate", "--mode", "copy", str(program.pid), "n2"])
while "SigBlk:\\tffff" not in status(program.pid) and migration.poll() is None: time.sleep(0.0005)
`;

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

test.each([
  ['SIGCONT', 'while migration.poll() is None: send(signal.SIGCONT); time.sleep(0.002)'],
  [
    'SIGSTOP',
    `send(signal.SIGSTOP); assert migration.wait() == 0
assert os.WIFSTOPPED(os.waitpid(program.pid, os.WUNTRACED)[1])
def states(): return subprocess.check_output(["krgps", "-o", "state=,node=", "-p", f"{pids[0]},{pids[1]}"]).split()
while states() != [b"T", b"n2"] * 2: time.sleep(0.1)
send(signal.SIGCONT)`,
  ],
  [
    'SIGSTOP and SIGCONT in turn, as from cpulimit,',
    `while migration.poll() is None:
    for number in signal.SIGSTOP, signal.SIGCONT: send(number); time.sleep(0.005)`,
  ],
])('migrates a tree that receives %s during the dump', async (_, signals) => {
  const script = `${PRELUDE}${signals}
print(migration.returncode, program.communicate(b"running")[0].decode(), program.returncode)`;
  const command = [...AS_USER, '/usr/bin/python3', '-c', script];
  const { stdout, stderr } = await lab.exec('n1', command, { cwd: '/', timeoutMs: TIMEOUT_MS });
  expect(stderr + stdout).toBe('0 running 0\n');
});

test('preserves a blocked SIGCONT, which the restorer sends to the traced process', async () => {
  const script = `import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCONT]); os.kill(os.getpid(), signal.SIGCONT)
print(os.getpid(), flush=True); input(); print(*(pending.name for pending in signal.sigpending()))`;
  const program = lab.spawn('n1', [...AS_USER, '/usr/bin/python3', '-c', script], { cwd: '/' });
  const [, pid] = await program.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  for (const node of ['n2', 'n1']) await migrateTo(lab, Number(pid), node);
  program.stdin.end('\n');
  expect((await program.result()).stdout).toBe(`${pid}\nSIGCONT\n`);
});

// Runs as root, for the failpoint. The program has a process group of its own, because an orphaned group ignores
// the terminal's stop signals.
const JOB = `
import os, signal, subprocess, sys, time
program = subprocess.Popen(sys.argv[1:], stdin=subprocess.PIPE, stdout=subprocess.PIPE, preexec_fn=os.setpgrp, text=True)
program.stdout.readline()
migrate = ["migrate", str(program.pid), "n2"]
def await_stop(): print(signal.Signals(os.WSTOPSIG(os.waitpid(program.pid, os.WUNTRACED)[1])).name)
def send_while_frozen(number):
    failpoint = "/run/krg/failpoints/source-frozen"
    with open(failpoint, "w") as file: file.write("pause")
    migration = subprocess.Popen(migrate)
    while not os.path.exists(failpoint + ".reached") and migration.poll() is None: time.sleep(0.01)
    os.kill(program.pid, number)
    subprocess.run(["rm", "-f", failpoint + ".reached", failpoint])
    assert migration.wait() == 0
`;

test.each([
  {
    title: 'stops a program that receives Ctrl-Z between the freeze and the dump',
    steps: 'send_while_frozen(signal.SIGTSTP); await_stop(); os.kill(program.pid, signal.SIGCONT)',
    output: 'SIGTSTP\nhandled:',
  },
  {
    title: 'runs the handler for such a Ctrl-Z once, and sends no SIGCONT',
    handled: ['TSTP', 'CONT'],
    steps: 'send_while_frozen(signal.SIGTSTP)',
    output: 'handled: TSTP',
  },
  {
    title: 'keeps a signal that is pending together with a second SIGSTOP',
    handled: ['HUP', 'TERM'],
    steps: `os.kill(program.pid, signal.SIGSTOP); await_stop()
for number in signal.SIGSTOP, signal.SIGHUP, signal.SIGTERM: os.kill(program.pid, number)
subprocess.check_call(["checkpoint", str(program.pid)], stdout=subprocess.DEVNULL)
subprocess.check_call(migrate); os.kill(program.pid, signal.SIGCONT)`,
    output: 'SIGSTOP\nhandled: HUP TERM',
  },
  {
    title: 'runs no handler for a SIGTSTP that reaches a stopped program',
    handled: ['TSTP'],
    steps: `os.kill(program.pid, signal.SIGSTOP); await_stop(); os.kill(program.pid, signal.SIGTSTP)
subprocess.check_call(migrate); os.kill(program.pid, signal.SIGCONT)`,
    output: 'SIGSTOP\nhandled:',
  },
  {
    title: 'migrates a background job that its terminal has stopped',
    steps: `os.kill(program.pid, signal.SIGTTIN); await_stop()
subprocess.check_call(migrate); os.kill(program.pid, signal.SIGCONT)`,
    output: 'SIGTTIN\nhandled:',
  },
])('$title', async ({ handled = [], steps, output }) => {
  const program = `$| = 1; $SIG{$_} = sub { push @seen, " $_[0]" } for @ARGV; print "\\n"; <STDIN>; print "handled:", sort @seen`;
  const script = `${JOB}${steps}\nprint(program.communicate("\\n")[0])`;
  const command = ['/usr/bin/python3', '-c', script, ...AS_USER, 'perl', '-e', program, ...handled];
  expect(await lab.output('n1', command, { cwd: '/', timeoutMs: TIMEOUT_MS })).toBe(output);
});
