// Security test for restarts from a checkpoint. CRIU runs with the user's credentials and reads a temporary
// copy of the checkpoint, so the user can stop CRIU in the middle of a restart. That must not let the user
// fill the disk with copies or leave the restart stuck. A user can also prolong a checkpoint, and so delay the
// requests that wait for that checkpoint, or take the PID of a process that has a checkpoint.
import { chmodSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, asUser, setprivFor, startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { sharedLab } from '../helpers/shared-lab';
import { refusalStderr } from '../helpers/refusal-matchers';

const CTRL_Z = '\x1a';
// matches bit 19 of the mask: SIGTSTP is signal 20
const SIGTSTP_PENDING = /^ShdPnd:\t[0-9a-f]*[89a-f][0-9a-f]{4}$/m;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(() => lab.stop());

test('allows one checkpoint copy per user at a time, and finishes the restart after Ctrl-Z and SIGCONT', async () => {
  const nodeRoot = join('/proc', String(lab.initPid('n1')), 'root');
  const [pidFile, criu] = ['/tmp/told', '/tmp/criu'];
  const failpoint = join(nodeRoot, 'run/krg/failpoints/criu-restore');
  const command = /command = "(.*)"/.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml']))?.[1] ?? '';
  writeFileSync(join(nodeRoot, pidFile), '');
  chmodSync(join(nodeRoot, pidFile), 0o666);
  const script = `#!/bin/sh\necho $$ >${pidFile}\nkill -STOP $$\nexec ${command} "$@"\n`;
  writeFileSync(join(nodeRoot, criu), script, { mode: 0o755 });
  const run = startAsUser(lab, 'n1', 'echo $$; exec sleep 1000');
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  const copies = (): Promise<string> =>
    lab.output('n1', ['find', `/run/krg/lib/checkpoints/${pid}`, '-name', '.v*.restart-*']);
  await asUser(lab, 'n1', `checkpoint --kill ${pid}`);
  await run.result();
  writeFileSync(failpoint, `KRG_CRIU_COMMAND=${criu}`);
  const restart = `chown ${ATTACKER} $(tty); cd /; exec ${setprivFor(ATTACKER).join(' ')} restart ${pid}`;
  const restarting = lab.spawn('n1', ['script', '-qc', restart, '/dev/null']);
  const stoppedPid = await eventually(
    async () => (await lab.output('n1', ['cat', pidFile])).trim(),
    (text) => text !== '',
  );
  expect((await asUser(lab, 'n1', `restart ${pid}`)).stderr).toMatch(
    refusalStderr('restart', 'restart-in-progress'),
  );
  expect((await copies()).trim().split('\n')).toHaveLength(1);
  const status = (): Promise<string> => lab.output('n1', ['cat', `/proc/${stoppedPid}/status`]);
  // Wait until CRIU has stopped itself. Otherwise the SIGTSTP would stop CRIU instead of staying pending.
  await eventually(status, (text) => /^State:\tT/m.test(text));
  restarting.stdin.write(CTRL_Z);
  await eventually(status, (text) => SIGTSTP_PENDING.test(text));
  rmSync(failpoint);
  await asUser(lab, 'n1', `kill -CONT ${stoppedPid}`);
  await eventually(copies, (paths) => paths === '');
  // The program's parent goes on to read the user's signal numbers, under an allowlist that the program lacks.
  const parentStatus = `cat /proc/$(($(ps -o ppid= ${pid})))/status`;
  await eventually(
    () => lab.output('n1', ['bash', '-c', parentStatus]),
    (text) => text.includes('Seccomp:\t2'),
  );
  expect(await lab.output('n1', ['cat', `/proc/${pid}/status`])).toContain('Seccomp:\t0');
  await asUser(lab, 'n1', `kill ${pid}`);
  await restarting.result();
}, 60_000);

describe("with a CRIU under the user's control", () => {
  const inNode = (path: string): string => join('/proc', String(lab.initPid('n1')), 'root', path);
  const FAILPOINT = '/run/krg/failpoints/criu-restore';
  afterEach(() => rmSync(inNode(FAILPOINT), { force: true }));

  /** Checkpoints a program, and makes the restart run `script` before CRIU. Returns the program's PID. */
  async function checkpointWithHook(script: string): Promise<string> {
    const run = startAsUser(lab, 'n1', 'echo $$; exec sleep 1000');
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    await asUser(lab, 'n1', `checkpoint --kill ${pid}`);
    await run.result();
    const [, criu] = /command = "(.*)"/.exec(await lab.output('n1', ['cat', '/run/krg/krg.toml'])) ?? [];
    writeFileSync(inNode('/tmp/hook'), `#!/bin/bash\n${script}\nexec ${criu} "$@"\n`, { mode: 0o755 });
    writeFileSync(inNode(FAILPOINT), 'KRG_CRIU_COMMAND=/tmp/hook');
    return pid;
  }

  // The owner of a delegated cgroup can freeze or kill every process in that cgroup.
  test("root's krg-restart enters the user's cgroup only after the restore", async () => {
    const pid = await checkpointWithHook('sleep 0.5; grep -h ^0:: /proc/{$$,$PPID}/cgroup >/tmp/cgroups');
    const enterCgroup =
      'cd $(findmnt -nfo TARGET -t cgroup2); mkdir caller; echo $$ >caller/cgroup.procs; cd /';
    const restart = `${enterCgroup}; exec ${setprivFor(ATTACKER).join(' ')} restart ${pid}`;
    const restarting = lab.spawn('n1', ['sh', '-ec', restart]);
    await eventually(
      () => lab.exec('n1', ['bash', '-c', `cat /proc/$(($(ps -o ppid= ${pid})))/{status,cgroup}`]),
      ({ stdout }) => stdout.includes('Seccomp:\t2') && stdout.includes('0::/caller\n'),
    );
    await lab.output('n1', ['kill', pid]);
    await restarting.result();
    const cgroups = (await lab.output('n1', ['cat', '/tmp/cgroups'])).split('\n');
    expect(cgroups).toEqual([expect.stringContaining('/caller'), expect.not.stringContaining('/caller')]);
  });

  test('a flood of messages ends the restart', async () => {
    const pid = await checkpointWithHook('while echo invalid >&$KRG_CRIU_SOCKET; do :; done; exit');
    const { stderr } = await asUser(lab, 'n1', `timeout -s KILL 20 restart ${pid}`);
    expect(stderr).toContain(`cannot restart process ${pid}`);
  });
});

test("does not restart a program with another node's files in a third user's directory", async () => {
  const directory = '/tmp/node-files';
  await lab.output('n1', ['install', '-d', '-o', '52302', directory]);
  const program = `mkdir ${directory}; cd ${directory}; echo $$; exec sleep 1000`;
  const run = startAsUser(lab, 'n1', `exec krgrun --node n2 --files node sh -c '${program}'`);
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  await asUser(lab, 'n1', `checkpoint --kill ${pid}`);
  await run.result();
  expect((await asUser(lab, 'n1', `timeout 20 restart ${pid}`)).stderr).toContain('path-taken-over');
});

test.each(['checkpoint --kill PID', 'migrate PID n2'])(
  "`%s` that has waited for a checkpoint leaves root's later process with that PID alone",
  async (command) => {
    const failpoint = join('/proc', String(lab.initPid('n1')), 'root/run/krg/failpoints/source-dumped');
    const run = startAsUser(lab, 'n1', 'echo $$; exec sleep 1000');
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    rmSync(`${failpoint}.reached`, { force: true });
    writeFileSync(failpoint, 'pause');
    const first = asUser(lab, 'n1', `checkpoint ${pid}`);
    await eventually(() => Promise.resolve(existsSync(`${failpoint}.reached`)), Boolean);
    const held = asUser(lab, 'n1', command.replace('PID', pid));
    // Further requests give the held request the time to pass its first check.
    await asUser(lab, 'n1', `for i in 1 2 3; do ${command.replace('PID', '1')}; done; kill -9 ${pid}`);
    await run.result();
    const takePid = `until echo ${Number(pid) - 1} >/proc/sys/kernel/ns_last_pid; sleep 1000 &>/dev/null </dev/null &
      [ $! = ${pid} ]; do kill $!; done`;
    await lab.output('n1', ['bash', '-c', takePid]);
    rmSync(failpoint);
    await first;
    expect(await held).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/process-not-(permitted|found)]/),
    });
    expect(await lab.output('n1', ['readlink', `/proc/${pid}/exe`])).toContain('sleep');
    await lab.output('n1', ['kill', pid]);
  },
);

test("a checkpoint neither shares memory with nor replaces that of root's earlier process with that PID", async () => {
  // Without address randomization, both programs have equal pages at equal addresses. The data is
  // incompressible, because a checkpoint is incremental only if the changes are small compared with its base.
  const program = `setarch -R python3 -c 'import os, random, time; data = random.Random(1).randbytes(24 << 20); print(os.getpid(), flush=True); time.sleep(1000)'`;
  const victim = lab.spawn('n1', ['bash', '-c', `exec ${program}`], { stdin: '', cwd: '/' });
  const [, pid = ''] = await victim.waitForOutput(/^(\d+)$/m);
  await lab.output('n1', ['checkpoint', '--kill', pid]);
  await victim.result();
  const takePid = `until echo ${Number(pid) - 1} >/proc/sys/kernel/ns_last_pid
    ([ $BASHPID = ${pid} ] || exit 99; exec ${setprivFor(ATTACKER).join(' ')} ${program}); [ $? != 99 ]; do :; done`;
  const attacker = lab.spawn('n1', ['bash', '-c', takePid], { stdin: '', cwd: '/' });
  await attacker.waitForOutput(/^(\d+)$/m);
  const checkpointAndListSharedFiles = async (version: number): Promise<string> => {
    await lab.output('n1', ['checkpoint', pid]);
    const directory = `/run/krg/lib/checkpoints/${pid}/v${version}`;
    return lab.output('n1', ['find', directory, '-type', 'f', '-links', '+1']);
  };
  expect(await checkpointAndListSharedFiles(2)).toBe('');
  expect(await checkpointAndListSharedFiles(3)).toContain('pages-');
  await lab.output('n1', ['kill', pid]);
  await attacker.result();
  // Root would otherwise run the attacker's program on root's own terminal.
  for (const checkpoint of [pid, `/run/krg/lib/checkpoints/${pid}`])
    expect((await lab.exec('n1', ['timeout', '-s', 'KILL', '20', 'restart', checkpoint])).stderr).toMatch(
      refusalStderr('restart', 'checkpoint-owner-ambiguous'),
    );
}, 120_000);

test("writes an error message to the user's stream with the user's credentials", async () => {
  const failpoint = join('/proc', String(lab.initPid('n1')), 'root/run/krg/failpoints/criu-restore');
  const run = startAsUser(lab, 'n1', 'echo $$; exec sleep 1000');
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  await asUser(lab, 'n1', `checkpoint --kill ${pid}`);
  await run.result();
  const printSender = `
import socket, struct, subprocess
reader, writer = socket.socketpair()
reader.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
subprocess.run(["restart", "${pid}"], stderr=writer)
text, control, *_ = reader.recvmsg(4096, 64, socket.MSG_DONTWAIT)
print(*struct.unpack("3i", control[0][2])[1:], text.decode())`;
  writeFileSync(failpoint, 'KRG_CRIU_COMMAND=/bin/false');
  const { stdout } = await asUser(lab, 'n1', `python3 -c '${printSender}'`);
  rmSync(failpoint);
  expect(stdout).toContain(`${ATTACKER} ${ATTACKER} restart: cannot restart process ${pid}`);
});

test.each([0, 51_201])(
  'does not restart a program of user %i with paths that another user took over',
  async (uid) => {
    const [directory, shared] = [`/tmp/private-${uid}`, `/tmp/shared-${uid}`];
    // The attacker's ownership of one input file must not extend to other paths.
    await asUser(lab, 'n1', `echo >${shared}`);
    const program = `exec sh -c 'echo $$; while sleep 0.1; do [ -e end ] && exit 7; done' 3<${shared}`;
    const run = startAsUser(lab, 'n1', `mkdir -p ${directory}/cwd; cd ${directory}/cwd; ${program}`, uid);
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    await lab.output('n1', ['checkpoint', '--kill', pid]);
    await run.result();
    const restart = (): ReturnType<typeof asUser> => asUser(lab, 'n1', `restart ${pid}`, { uid });
    await lab.output('n1', ['sh', '-c', `touch ${directory}/cwd/end; mv ${directory} ${directory}.old`]);
    for (const [attack, code] of [
      [`cp -r ${directory}.old ${directory}`, 'path-taken-over'],
      // In the other cases, the attacker could supply a directory right after the check.
      [`rm -r ${directory}; ln -s ${directory}.old ${directory}`, 'path-taken-over'],
      [`rm ${directory}`, 'path-vanished'],
    ] as const) {
      await asUser(lab, 'n1', attack);
      expect(await restart()).toMatchObject({ code: 1, stderr: expect.stringContaining(code) });
    }
    await lab.output('n1', ['mv', `${directory}.old`, directory]);
    expect(await restart()).toMatchObject({ code: 7 });
  },
);
