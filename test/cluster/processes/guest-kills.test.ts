// Tests an ordinary user's kill(2) on a remote node for processes on other nodes (native/guests/init/kill-relay.h), and
// that the seccomp filter behind it neither prevents a migration nor hides a program's own confinement.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { waitUntilConnected } from '../../helpers/node-client';
import { refusalText } from '../../helpers/refusal-matchers';
import { sharedLab } from '../../helpers/shared-lab';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
const CONFINE = readFileSync(join(__dirname, '../../fixtures/confine.py'), 'utf8');
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(() => lab.stop());

// Evaluates each line of input, and prints the value or the name of the error.
const EVALUATOR = `
import errno, os, signal, subprocess, sys
print("ready")
for line in sys.stdin:
    try: print(eval(line))
    except OSError as error: print(errno.errorcode[error.errno])`;

// Helpers for a driver, which stays on n1.
const PRELUDE = `
import os, signal, subprocess, sys, tempfile
EVALUATOR, CONFINE = sys.argv[1:3]
def start(*prefix):
    child = subprocess.Popen([*prefix, sys.executable, "-uSc", EVALUATOR],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    read(child); return child
def read(child): return child.stdout.readline().strip()
def ask(child, code): child.stdin.write(code + "\\n"); return read(child)
def kill(child, pid, number=0): return ask(child, f"os.kill({pid}, {number}) or 'ok'")
def move(child, node): subprocess.run(["migrate", str(child.pid), node], check=True)
def end(*children):
    for child in children: child.stdin.close(); child.wait()
def confine(child, kind):
    command = [sys.executable, "-c", CONFINE, kind, sys.executable, "-uSc", EVALUATOR]
    ask(child, f"os.execv(sys.executable, {command!r})")
def try_krgkill(child, pid):
    return ask(child, f"subprocess.run(['krgkill', '-0', '{pid}'], stderr=subprocess.DEVNULL).returncode")
def refusal(child):
    return subprocess.run(["migrate", str(child.pid), "n3"], stderr=subprocess.PIPE, text=True).stderr.strip()
`;

function commandOf(driver: string): string[] {
  return [...AS_USER, '/usr/bin/python3', '-uc', PRELUDE + driver, EVALUATOR, CONFINE];
}

async function drive(driver: string): Promise<string[]> {
  const { stdout, stderr } = await lab.exec('n1', commandOf(driver), { cwd: '/', timeoutMs: 110_000 });
  expect(stderr).toBe('');
  return stdout.trim().split('\n');
}

describe("a guest's kill", () => {
  test("tells a living, a dead and another user's process at home apart, wherever the caller runs", async () => {
    const lines = await drive(`
living, dead = start(), start(); end(dead)
of_root = int(subprocess.check_output(["pgrep", "-o", "-f", "^krgd --config"]))
def report(child): print(*[kill(child, pid) for pid in (living.pid, dead.pid, of_root, 2**31 - 1)])
for prefix in ([], ["krgrun", "--node", "n2"], ["krgrun", "--no-io-uring", "--node", "n2"]):
    child = start(*prefix); report(child)
    for node in ("n3", "home", "n2"): move(child, node); report(child)
    end(child)
end(living)`);
    expect(lines).toEqual(Array(12).fill('ok ESRCH EPERM ESRCH'));
  }, 120_000);

  test("signals a sibling on any node with the caller's identity, and none of another user's processes", async () => {
    const lines = await drive(`
sender, receiver = start("krgrun", "--node", "n2"), start()
ask(receiver, "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])")
for node in (None, "n3", "n2"):
    if node: move(receiver, node)
    result = kill(sender, receiver.pid, "signal.SIGUSR1")
    print(result, result == "ok" and ask(receiver, f"signal.sigwaitinfo([signal.SIGUSR1])[3:5] == ({sender.pid}, 51000)"))
print(kill(sender, int(subprocess.check_output(["pgrep", "-o", "-f", "^krgd --config"])), "signal.SIGCONT"))
target = start(); print(kill(sender, target.pid, "signal.SIGKILL")); target.stdin.close(); print(target.wait())
end(sender, receiver)`);
    expect(lines).toEqual(['ok True', 'ok True', 'ok True', 'EPERM', 'ok', '-9']);
  }, 120_000);

  test("serves a daemon that has outlived its tree's shim", async () => {
    const lines = await drive(`
living = start()
with tempfile.TemporaryDirectory() as directory:
    script = f"cd {directory}; until [ -e go ]; do sleep 0.05; done; cd /; kill {living.pid}"
    child = start("krgrun", "--node", "n2")
    ask(child, f"os.system('({script}) </dev/null >/dev/null 2>&1 &')")
    move(child, "n3"); end(child)
    open(directory + "/go", "w").close()
    print(living.wait(60))`);
    expect(lines).toEqual(['-15']);
  }, 120_000);

  test('migrates a program that calls kill all the time, and never reports a wrong result', async () => {
    const lines = await drive(`
living, child = start(), start()
ask(child, "signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])")
child.stdin.write(f"{{os.kill({living.pid}, 0) for _ in iter(lambda: bool(signal.sigpending()), True)}}\\n")
for node in ("n2", "n3", "home", "n2"): move(child, node)
child.send_signal(signal.SIGUSR1); print(read(child))
end(child, living)`);
    expect(lines).toEqual(['{None}']);
  }, 120_000);

  test.each(['n1', 'n2'])(
    'waits for the answer while the agent of %s restarts',
    async (node) => {
      const driver = `
living, child = start(), start("krgrun", "--node", "n2")
print("ready"); input(); print(kill(child, living.pid)); end(child, living)`;
      const run = lab.spawn('n1', commandOf(driver), { cwd: '/' });
      await run.waitForOutput(/ready/);
      await lab.output(node, ['sh', '-c', 'kill -9 $(pgrep -o -f "^krgd --config")']);
      run.stdin.write('\n');
      expect((await run.result()).stdout).toBe('ready\nok\n');
      await waitUntilConnected(lab, ['n1', 'n2', 'n3']); // for the next test
    },
    120_000,
  );

  test.each([
    ['seccomp', 'seccomp-filter'],
    ['landlock', 'process-confined'],
  ] as const)(
    'sends no signal for a guest that has confined itself with %s, and does not migrate the guest',
    async (kind, code) => {
      const lines = await drive(`
living, child = start(), start("krgrun", "--node", "n2")
print(try_krgkill(child, living.pid)); confine(child, "${kind}"); print(try_krgkill(child, living.pid))
print(kill(child, living.pid), kill(child, living.pid, "signal.SIGKILL"), ask(living, "'alive'"))
print(refusal(child)); end(child, living)`);
      expect(lines.slice(0, 3)).toEqual(['0', '1', 'ok EPERM alive']);
      expect(lines.slice(3).join('\n')).toMatch(refusalText(code));
    },
    120_000,
  );

  test("accepts krgrun's filter in a guest", async () => {
    const lines = await drive(`
living, child = start(), start("krgrun", "--node", "n2")
command = ["krgrun", "--no-io-uring", "--home", sys.executable, "-uSc", EVALUATOR]
print(ask(child, f"os.execvp('krgrun', {command!r})"))
print(kill(child, living.pid, "signal.SIGCONT")); move(child, "n3"); print(kill(child, living.pid, "signal.SIGCONT"))
end(child, living)`);
    expect(lines).toEqual(['ready', 'ok', 'ok']);
  }, 120_000);
});
