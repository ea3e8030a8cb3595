// Security test for the capabilities that a command inherits through sudo. A user who could have root's command
// migrated or checkpointed would make root's CRIU reopen descriptors that the user has chosen.
import { setTimeout as pause } from 'node:timers/promises';
import { FRAME } from '../../agent/platform/wire/frames';
import { ATTACKER, asUser, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { refusalText } from '../helpers/refusal-matchers';
import { RUN_HERE_HEX, runFrame } from '../helpers/run-options';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

test("does not apply a user's capabilities to a descendant that has become root", async () => {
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
    return /^Effective.*\n.*/m.exec(await lab.output('n1', ['krgcapset', '--pid', pid, '--show']))?.[0] ?? '';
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

test("lets no user give capabilities to a process with root's real UID, although the user may signal it", async () => {
  const script = `setpriv --euid=${ATTACKER} sh -pc 'echo $$; read -r line'`;
  const program = lab.spawn('n1', ['sh', '-c', script], { cwd: '/' });
  try {
    const [pid = ''] = await program.waitForOutput(/^\d+$/m);
    const change = [...setprivFor(ATTACKER), 'krgcapset', '--pid', pid, '-e', '+CAN_MIGRATE'];
    expect((await lab.exec('n1', change, { cwd: '/' })).stderr).toMatch(refusalText('process-not-permitted'));
  } finally {
    program.stdin.end();
    await program.result();
  }
});

test("makes the caller the owner of a record, although the process table has cached root's UID", async () => {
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
});

test("does not reopen a process's memory by its path for a remote exec", async () => {
  const { code, stderr } = await lab.exec('n1', [
    'bash',
    '-c',
    'krgrun --node n2 true 5<>/proc/$$/mem; exit $?',
  ]);
  expect(code).not.toBe(0);
  expect(stderr).toMatch(refusalText('kernel-file-open'));
});

test("keeps root's guest on the node on which the guest has taken another UID", async () => {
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

test("does not checkpoint root's guest that has taken another UID after its return home", async () => {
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
});
