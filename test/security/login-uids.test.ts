// Security test for the audit login UID of the processes that krg starts for a user. A process without a login
// UID may choose any, and pam_wheel takes the login UID for the user's identity. The agent has no login UID.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { refusalStderr } from '../helpers/refusal-matchers';
import { sharedLab } from '../helpers/shared-lab';

const ADMINISTRATOR = 52_400;
const COLLEAGUE = 52_401;
const NO_LOGIN = 0xffff_ffff;
const REPORT = 'cat /proc/self/loginuid; echo';
const FORGE = `{ printf ${ADMINISTRATOR} >/proc/self/loginuid; } 2>/dev/null; ${REPORT}`;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

/** Runs a script on n1 as the attacker, in a session with the given login UID. */
function inSession(loginUid: number, script: string): ReturnType<Lab['exec']> {
  const login = ['sh', '-c', `printf ${loginUid} >/proc/self/loginuid && exec "$@"`, 'login'];
  return lab.exec('n1', [...login, ...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
}

test.each([ATTACKER, COLLEAGUE])(
  "gives a remote exec and a task the caller's login UID %d, which they cannot change",
  async (loginUid) => {
    const task = `import { execSync } from 'node:child_process';
      export default { init: () => 0, run: () => String(execSync(${JSON.stringify(FORGE)})).trim() };`;
    await lab.output('n1', ['sh', '-c', 'cat >/run/login-task.mjs'], { stdin: task });
    const script = `for files in home node; do krgrun --node n2 --files $files sh -c '${FORGE}'; done
      for node in n1 n2; do krgrun --node $node --task /run/login-task.mjs; done`;
    expect(await inSession(loginUid, script)).toMatchObject({
      stdout: `${loginUid}\n`.repeat(4),
      stderr: '',
    });
  },
);

test.each([ATTACKER, COLLEAGUE, NO_LOGIN])(
  'keeps the login UID %d in migrations and a restart',
  async (loginUid) => {
    const script = `dir=$(mktemp -d); cd $dir
      wait_for() { until [ -e $1 ]; do sleep 0.02; done; }
      python3 -uSc '
import os, time
for step in "0123":
    while not os.path.exists("go" + step): time.sleep(0.01)
    print(open("/proc/self/loginuid").read()); open("done" + step, "w").close()' &
      step() { touch go$1; wait_for done$1; }
      step 0
      migrate $! n2 >/dev/null && step 1 && migrate $! n1 >/dev/null && step 2 &&
        checkpoint --kill $! >/dev/null && { wait; touch go3; restart $!; } 2>/dev/null || kill $!`;
    expect((await inSession(loginUid, script)).stdout).toBe(`${loginUid}\n`.repeat(4));
  },
);

test.each([
  [NO_LOGIN, { stdout: `${ATTACKER}\n` }],
  [COLLEAGUE, { stdout: '', stderr: expect.stringContaining(`the login UID ${COLLEAGUE}`) }],
])('does not return the login UID %d to a later session in a restart', async (loginUid, expected) => {
  const start = `cd $(mktemp -d)
    python3 -uSc '
import os, time
open("ready", "w").close()
while not os.path.exists("go"): time.sleep(0.01)
print(open("/proc/self/loginuid").read())' </dev/null >out 2>&1 &
    until [ -e ready ]; do sleep 0.02; done
    checkpoint --kill $! >/dev/null; wait; touch go; printf '%s %s' $PWD $!`;
  const [directory, pid] = (await inSession(loginUid, start)).stdout.split(' ');
  expect(await inSession(ATTACKER, `restart ${pid} >/dev/null; cat ${directory}/out`)).toMatchObject(
    expected,
  );
});

test.each([
  ['criu-dump', 'n1'],
  ['criu-restore', 'n2'],
])("does not let a user's CRIU choose its login UID at %s", async (name, node) => {
  const root = join('/proc', String(lab.initPid(node)), 'root');
  const [hook, report] = [`/run/login-${name}`, `/tmp/login-${name}`];
  const failpoint = join(root, 'run/krg/failpoints', name);
  const criu = /command = "(.*)"/.exec(await lab.output(node, ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  const script = `#!/bin/sh\nenv -u LD_PRELOAD sh -c '${FORGE}' >${report}\nexec ${criu} "$@"\n`;
  writeFileSync(join(root, hook), script, { mode: 0o755 });
  writeFileSync(failpoint, `KRG_CRIU_COMMAND=${hook}`);
  try {
    await inSession(ATTACKER, 'sleep 100 </dev/null >/dev/null 2>&1 & migrate $! n2; kill $!');
  } finally {
    rmSync(failpoint);
  }
  await eventually(() => Promise.resolve(existsSync(join(root, report))), Boolean);
  expect(await lab.output(node, ['cat', report])).toBe(String(ATTACKER));
});

test('refuses a tree whose processes have different login UIDs', async () => {
  const script = `cd $(mktemp -d)
    (sh -c 'printf ${COLLEAGUE} >/proc/self/loginuid; echo $$ >child; exec sleep 100' & wait) >/dev/null 2>&1 &
    until [ -s child ]; do sleep 0.02; done
    migrate $! n2; kill $(cat child)`;
  expect((await inSession(NO_LOGIN, script)).stderr).toMatch(refusalStderr('migrate', 'mixed-credentials'));
});
