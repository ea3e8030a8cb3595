// Tests that a process inherits no capability, priority or login UID through krg that it could not get without krg.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { readPrivilegedScheduling } from '../../agent/platform/criu/thread-scheduling';
import { readStat, RESET_ON_FORK } from '../../agent/platform/linux/proc/proc';
import { loadSchedulingPolicy } from '../../agent/platform/linux/proc/process-snapshot';
import { childResources } from '../../agent/platform/native/program-credentials';
import { FRAME } from '../../agent/platform/wire/frames';
import { asUser, ATTACKER, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { refusalStderr, refusalText } from '../helpers/refusal-matchers';
import { RUN_HERE_HEX, runFrame } from '../helpers/run-options';
import { sharedLab } from '../helpers/shared-lab';
import { eventually } from '../helpers/migration';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
}, 180_000);
afterAll(() => lab.stop());

// Security test for the capabilities that a command inherits through sudo. A user who could have root's command
// migrated or checkpointed would make root's CRIU reopen descriptors that the user has chosen.
describe('capabilities', () => {
  test.concurrent("does not apply a user's capabilities to a descendant that has become root", async () => {
    // Like sudo, the parent has the attacker's real UID, and its children can become anybody. The first child is root's
    // from its fork, because the agent would register a job for a child that it saw with the attacker's UID.
    const script = `
import os, subprocess, sys
subprocess.run(["setpriv", "--reuid=0", "krgcapset", "--pid", str(os.getpid()), "-d", "+CAN_MIGRATE,SURVIVE"])
os.setresuid(0, 0, 0); elevated = subprocess.Popen(["sleep", "600"]); os.setresuid(${ATTACKER}, 0, 0)
own = subprocess.Popen("${setprivFor(ATTACKER).join(' ')} sleep 600".split())
print(elevated.pid, own.pid, flush=True); sys.stdin.read(); elevated.kill(); own.kill()`;
    const shell = lab.spawn('n1', ['setpriv', `--ruid=${ATTACKER}`, '/usr/bin/python3', '-c', script], {
      cwd: '/',
    });
    const [, elevated = '', own = ''] = await shell.waitForOutput(/^(\d+) (\d+)$/m);
    const effectiveSetOf = async (pid: string): Promise<string> => {
      await eventually(
        () => lab.output('n1', ['cat', `/proc/${pid}/comm`]),
        (name) => name === 'sleep',
      );
      return (
        /^Effective.*\n.*/m.exec(await lab.output('n1', ['krgcapset', '--pid', pid, '--show']))?.[0] ?? ''
      );
    };
    const jobPids = async (): Promise<string[]> =>
      (JSON.parse(await lab.output('n1', ['krgadm', 'jobs', '--json'])) as { pid: number }[]).map(({ pid }) =>
        String(pid),
      );
    try {
      expect(await effectiveSetOf(own)).toMatch(/CAN_MIGRATE/);
      expect(await effectiveSetOf(elevated)).toMatch(/\n\s*CHANGE_KERRIGHED_CAP$/);
      expect((await lab.exec('n1', ['migrate', elevated, 'n2'])).stderr).toMatch(
        refusalText('elevated-program'),
      );
      await eventually(jobPids, (pids) => pids.includes(own) && !pids.includes(elevated));
    } finally {
      shell.stdin.end();
      await shell.result();
    }
  });

  test.concurrent(
    "lets no user give capabilities to a process with root's real UID, although the user may signal it",
    async () => {
      const script = `setpriv --euid=${ATTACKER} sh -pc 'echo $$; read -r line'`;
      const program = lab.spawn('n1', ['sh', '-c', script], { cwd: '/' });
      try {
        const [pid = ''] = await program.waitForOutput(/^\d+$/m);
        const change = [...setprivFor(ATTACKER), 'krgcapset', '--pid', pid, '-e', '+CAN_MIGRATE'];
        expect((await lab.exec('n1', change, { cwd: '/' })).stderr).toMatch(
          refusalText('process-not-permitted'),
        );
      } finally {
        program.stdin.end();
        await program.result();
      }
    },
  );

  test.concurrent(
    "makes the caller the owner of a record, although the process table has cached root's UID",
    async () => {
      const script = `import os; print(os.getpid()); input(); os.setuid(${ATTACKER}); print("user"); input()`;
      const program = lab.spawn('n1', ['python3', '-uc', script], { cwd: '/' });
      try {
        const [pid = ''] = await program.waitForOutput(/^\d+$/m);
        await lab.output('n1', ['krgcapset', '--pid', pid, '--show']);
        await pause(5100); // the table rereads the UID of a new process for RECHECK_PERIOD_MS
        program.stdin.write('\n');
        await program.waitForOutput(/^user$/m);
        const request = runFrame({ pid: Number(pid) }, FRAME.runLate).toString('hex');
        const send = `import socket; s = socket.socket(socket.AF_UNIX); s.connect("/run/krg/run.sock")
s.sendall(bytes.fromhex("${request}")); print(s.recv(999).hex(), end="")`;
        expect((await asUser(lab, 'n1', `python3 -c '${send}'`)).stdout).toBe(RUN_HERE_HEX);
        expect(await lab.output('n1', ['cat', `/proc/${pid}/cgroup`])).toContain(`.u${ATTACKER}@${pid}.`);
      } finally {
        program.stdin.end();
        await program.result();
      }
    },
  );

  test.concurrent("does not reopen a process's memory by its path for a remote exec", async () => {
    const { code, stderr } = await lab.exec('n1', [
      'bash',
      '-c',
      'krgrun --node n2 true 5<>/proc/$$/mem; exit $?',
    ]);
    expect(code).not.toBe(0);
    expect(stderr).toMatch(refusalText('kernel-file-open'));
  });

  test.concurrent("keeps root's guest on the node on which the guest has taken another UID", async () => {
    const program = [...setprivFor(ATTACKER), 'sh', '-c', 'echo $$; read -r line'];
    const run = lab.spawn('n1', ['krgrun', '--node', 'n2', '--files', 'node', ...program], { cwd: '/' });
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    const { stderr } = await eventually(
      () => lab.exec('n1', ['migrate', pid, 'home']),
      (result) => !result.stderr.includes('in-progress'),
    );
    run.stdin.end();
    await run.result();
    expect(stderr).toMatch(refusalText('credentials-changed'));
  });

  test.concurrent(
    "does not checkpoint root's guest that has taken another UID after its return home",
    async () => {
      const script = `echo $$; read -r line; exec ${setprivFor(ATTACKER).join(' ')} sh -c 'echo user; read -r line'`;
      const run = lab.spawn('n1', ['sh', '-c', script], { cwd: '/' });
      const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
      for (const node of ['n2', 'home']) await lab.output('n1', ['migrate', pid, node]);
      run.stdin.write('\n');
      await run.waitForOutput(/user/);
      const { stderr } = await lab.exec('n1', ['checkpoint', pid]);
      run.stdin.end();
      await run.result();
      expect(stderr).toMatch(refusalText('credentials-changed'));
    },
  );
});

// Tests that the processes that krg starts for a user do not make a granted priority inheritable. rtkit raises a
// priority only together with SCHED_RESET_ON_FORK, which /proc does not show.
describe('priorities', () => {
  // Prints the nice values of the task and of its child.
  const TASK = `import { execSync } from 'node:child_process';
  export default { init: () => 0, run: () => String(execSync('echo $(ps -o nice= $PPID) $(nice)')).trim() };`;

  beforeAll(async () => {
    await lab.output('n1', ['sh', '-c', 'cat >/run/priority-task.mjs'], { stdin: TASK });
  });

  function runWithNice(flags: readonly string[], command: readonly string[]): Promise<string> {
    const raise = `exec chrt ${flags.join(' ')} -o 0 nice -n $((-5 - $(nice))) "$@"`;
    return lab.output('n1', ['sh', '-c', raise, 'sh', ...setprivFor(ATTACKER), ...command], { cwd: '/' });
  }

  test.each([
    ['with', ['--reset-on-fork'], { program: '-5 0', task: '0 0' }],
    ['without', [], { program: '-5 -5', task: '-5 -5' }],
  ])('passes a priority on as the kernel does %s SCHED_RESET_ON_FORK', async (_name, flags, expected) => {
    const report = 'echo $(cut -d" " -f19 /proc/$$/stat) $(nice)';
    expect({
      program: await runWithNice(flags, ['krgrun', '--node', 'n2', 'sh', '-c', report]),
      task: await runWithNice(flags, ['krgrun', '--node', 'n2', '--task', '/run/priority-task.mjs']),
    }).toEqual(expected);
  });

  test('gives a task the normal policy if the real-time caller has SCHED_RESET_ON_FORK', () => {
    const [roundRobin, resetOnFork] = [2, 0x4000_0000];
    const caller = { limits: [], nice: 5, policy: roundRobin | resetOnFork, priority: 20, oomScoreAdj: 0 };
    expect(childResources(caller)).toEqual({ ...caller, nice: 0, policy: 0, priority: 0 });
  });

  // A user's CRIU writes the images, and could omit the flag.
  test("reads a dumped thread's SCHED_RESET_ON_FORK from the kernel", async () => {
    loadSchedulingPolicy(join(__dirname, '../../native/build'));
    const command = [...setprivFor(ATTACKER), 'sh', '-c', 'echo; read _'];
    const child = spawn('chrt', ['--reset-on-fork', '--other', '0', 'nice', '-n', '-39', ...command], {
      cwd: '/',
    });
    await once(child.stdout, 'data');
    const outerPid = child.pid ?? 0;
    const processes = [{ outerPid, stat: { startTicks: readStat(outerPid)?.startTicks ?? 0 } }];
    const threads = readPrivilegedScheduling({ processes, user: { uid: ATTACKER } }, false);
    child.kill();
    expect(threads).toMatchObject([{ policy: RESET_ON_FORK }]);
  });
});

// Security test for the audit login UID of the processes that krg starts for a user. A process without a login
// UID may choose any, and pam_wheel takes the login UID for the user's identity. The agent has no login UID.
describe('login UIDs', () => {
  const ADMINISTRATOR = 52_400;
  const COLLEAGUE = 52_401;
  const NO_LOGIN = 0xffff_ffff;
  const REPORT = 'cat /proc/self/loginuid; echo';
  const FORGE = `{ printf ${ADMINISTRATOR} >/proc/self/loginuid; } 2>/dev/null; ${REPORT}`;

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
});
