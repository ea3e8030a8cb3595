// Tests flock(2) on a directory, which FUSE does not pass to the home node (native/init/flock-hook.h). If this
// kernel lacks the hook, run: scripts/vm trixie jest test/cluster/sandbox/directory-locks
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { NATIVE_DIRECTORY } from '../../helpers/cluster-port';
import { startLab, type Lab } from '../../helpers/lab';
import { scratchDirectory } from '../../helpers/scratch';

function kernelAcceptsHook(): boolean {
  const scratch = scratchDirectory();
  const file = join(scratch.path, 'attached');
  const init = [join(NATIVE_DIRECTORY, 'krg-init'), '--flock-hook', file, '--', 'sh', '-c', 'kill 1'];
  spawnSync('unshare', ['--pid', '--fork', '--kill-child', ...init]);
  const isAttached = existsSync(file);
  scratch.remove();
  return isAttached;
}

const withHook = kernelAcceptsHook() ? test : test['skip'];
const NEEDS_HOOK = '(krg-skip-ok: needs a kernel that accepts BPF security programs)';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
});
afterAll(() => lab.stop());

/** Runs a Bash script on n1 as an ordinary user, next to the directory `dir`. Returns all output. */
async function runAsUser(script: string): Promise<string> {
  const user = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
  const setup = `cd $(mktemp -d); export HOME=$PWD; mkdir dir; exec 2>&1
hold='touch held; until [ -e end ]; do sleep 0.05; done'; await() { until [ -e $1 ]; do sleep 0.05; done; }`;
  const argv = [...user, 'bash', '-c', `${setup}\n${script}`];
  return (await lab.exec('n1', argv, { cwd: '/', timeoutMs: 100_000 })).stdout;
}

withHook(`excludes the other node in both directions ${NEEDS_HOOK}`, async () => {
  const output = await runAsUser(`for pair in 'n1 n2' 'n2 n1' 'n2 n2'; do set -- $pair
  krgrun --node $1 flock dir sh -c "$hold" & await held
  krgrun --node $2 flock -n dir echo granted || echo $pair: $?
  touch end; wait; rm held end
done; krgrun --node n2 flock -n dir echo granted`);
  expect(output).toBe('n1 n2: 1\nn2 n1: 1\nn2 n2: 1\ngranted\n');
});

withHook(`returns home only for flock, also with a close-on-exec descriptor ${NEEDS_HOOK}`, async () => {
  const output = await runAsUser(`krgrun --node n2 python3 -c '
import fcntl, os
fd = os.open("dir", os.O_RDONLY | os.O_DIRECTORY)
fcntl.flock(fd, fcntl.LOCK_UN); fcntl.lockf(fd, fcntl.LOCK_SH); fcntl.lockf(fd, fcntl.LOCK_UN)
print(os.readlink("/run/krg/node"))
fcntl.flock(fd, fcntl.LOCK_EX)
print(os.readlink("/run/krg/node"))'`);
  expect(output).toBe('n2\nn1\n');
});

withHook(`fails the lock of a program that cannot return home ${NEEDS_HOOK}`, async () => {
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
