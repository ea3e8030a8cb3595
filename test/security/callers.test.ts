// Security tests for the check of local callers. The agent must do nothing for a confined process that would
// lift the confinement, must count subordinate UIDs as their owner, and must obey `access.users`.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { encodeControl } from '../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../agent/platform/wire/frames';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { probedProcess } from '../helpers/confinement-probe';
import { eventually } from '../helpers/eventually';
import { launchClaims, programState } from '../helpers/launch-claims';
import { startLab, type Lab } from '../helpers/lab';
import { connectAndExit, replyAfter, REUSE_BEFORE_ACCEPT, TAKE_PID } from '../helpers/reused-caller-pid';
import { runFrame } from '../helpers/run-options';
import type { CommandResult, TestProcess } from '../helpers/running';
import { viewRequest } from '../helpers/view-requests';

const CONFINE = `python3 ${join(__dirname, '../fixtures/confine.py')}`;
const AS_USER = setprivFor(ATTACKER).join(' ');
const TASK = '/srv/task.mjs';
const OPEN_TASK = '/var/tmp/task.mjs'; // Landlock hides /srv
const FIRST_SUBORDINATE = 300_000;

let lab: Lab;
let bystander: { readonly run: TestProcess; readonly pid: number };

const shell = (line: string, node = 'n1'): Promise<CommandResult> =>
  lab.exec(node, ['bash', '-c', line], { cwd: '/' });

/** Starts a command that ends in a sleep, and returns the sleeping process. */
async function startSleeper(prefix: string): Promise<typeof bystander> {
  const line = `exec ${prefix} sh -c 'echo $$; exec sleep 600'`;
  const run = lab.spawn('n1', ['bash', '-c', line], { cwd: '/', stdin: '' });
  return { run, pid: Number((await run.waitForOutput(/^(\d+)\n/))[1]) };
}

beforeAll(async () => {
  lab = await startLab({ disks: 'own' });
  const task = `import { defineTask } from 'krg/task'; export default defineTask({ init: () => 0, run: () => 'task ran' });`;
  await lab.output('n1', ['tee', TASK, OPEN_TASK], { stdin: task });
  bystander = await startSleeper(`env SECRET=canary ${AS_USER}`);
});

/** Each sandbox of the user, with the confinement that the agent names. */
const SANDBOXES = [
  ['seccomp', `${AS_USER} ${CONFINE} seccomp`, 'a seccomp filter'],
  ['Landlock', `${AS_USER} ${CONFINE} landlock`, 'a Landlock domain'],
  ['Landlock without no_new_privs', `${CONFINE} privileged-landlock ${AS_USER}`, 'a Landlock domain'],
  ['a cgroup without network', `${CONFINE} cgroup ${AS_USER}`, 'a BPF program of its cgroup'],
  ['a mount namespace', `unshare --mount ${AS_USER}`, 'its own mnt namespace'],
  ['a network namespace', `unshare --net ${AS_USER}`, 'its own net namespace'],
  ['an IPC namespace', `unshare --ipc ${AS_USER}`, 'its own ipc namespace'],
  ['a UTS namespace', `unshare --uts ${AS_USER}`, 'its own uts namespace'],
  ['a cgroup namespace', `unshare --cgroup ${AS_USER}`, 'its own cgroup namespace'],
  ['a PID namespace', `unshare --pid --fork ${AS_USER}`, 'its own pid namespace'],
  ['a user namespace', `${AS_USER} unshare --map-current-user`, 'its own user namespace'],
  ['chroot', `chroot /run/jail ${AS_USER}`, 'a changed root directory'],
  ['a detached chroot', `${CONFINE} detached-chroot ${AS_USER}`, 'a changed root directory'],
] as const;

const DEVICES = '/sys/fs/cgroup/devices';
if (!existsSync(DEVICES)) console.warn('krg-skip-ok: this machine has no cgroup v1 controller for devices');

(existsSync(DEVICES) ? describe : describe['skip'])(
  'with the controller `devices` on cgroup v1, which needs a hybrid system',
  () => {
    /** Launches a program and migrates another, from a new v1 cgroup that denies `devices`. */
    async function outcomeIn(devices: string): Promise<string> {
      const commands = `krgrun --node n2 echo launched; sleep 600 >/dev/null 2>&1 & migrate $! n2 && echo migrated; kill $!; wait`;
      const { stdout, stderr } = await shell(`
      own=${DEVICES}$(sed -n 's/^[0-9]*:devices://p' /proc/self/cgroup); cgroup=$(mktemp -d $own/krg-test-XXXXXX)
      trap 'for pid in $(cat $cgroup/cgroup.procs); do echo $pid >$own/cgroup.procs; done; rmdir $cgroup' EXIT
      ${devices === '' ? '' : `echo '${devices}' >$cgroup/devices.deny`}
      (echo $BASHPID >$cgroup/cgroup.procs; exec ${AS_USER} bash -c '${commands}')`);
      return stdout + stderr;
    }

    test('refuses a caller whose cgroup denies one device', async () => {
      expect(
        (await outcomeIn('c 1:7 rwm')).match(/confined by a cgroup that restricts devices/g),
      ).toHaveLength(2);
    });

    test('serves a caller whose cgroup denies nothing', async () => {
      expect(await outcomeIn('')).toMatch(/^launched\nmigrated\n/);
    });
  },
);

describe('a confined process', () => {
  beforeAll(() => lab.output('n1', ['sh', '-c', 'mkdir /run/jail; mount --rbind --make-rslave / /run/jail']));

  test.each(SANDBOXES)('cannot start or control processes from %s', async (_name, prefix, confinement) => {
    const { pid } = bystander;
    const commands = [
      'krgrun --node n2 echo escaped',
      'krgrun --queue --node n2 echo escaped',
      `migrate ${pid} n2`,
      `krgkill -CONT ${pid}`,
      `krgcapset -l -k ${pid}`,
    ];
    const { stdout, stderr } = await shell(
      `${prefix} sh -c '${commands.map((each) => `${each}; echo $?`).join('; ')}'`,
    );
    expect(stdout).toBe('1\n'.repeat(commands.length));
    expect(stderr.split(`confined by ${confinement}`)).toHaveLength(commands.length + 1);
  });

  test.each([
    `krgrun --home --task ${OPEN_TASK}`,
    'krgrun --no-io-uring --node n2 true',
    'krgrun --survive true',
    'checkpoint BYSTANDER',
    'timeout 15 krgview --no-browser',
  ])('is refused `%s` in a Landlock domain', async (command) => {
    const line = command.replace('BYSTANDER', String(bystander.pid));
    const { code, stderr } = await shell(`${AS_USER} ${CONFINE} landlock ${line}`);
    expect(stderr).toMatch(/confined by a Landlock domain.*\[caller-confined\]/);
    expect(code).toBe(1);
  });

  test('still runs a command with plain krgrun, inside the sandbox', async () => {
    const { stderr } = await shell(`${AS_USER} ${CONFINE} landlock krgrun cat ${TASK}`);
    expect(stderr).toBe(`cat: ${TASK}: Permission denied\n`);
  });

  test("does not pass its own filter off as krgrun's, in a task that a filtered program has started", async () => {
    const escape = `${CONFINE} seccomp krgrun --node n2 echo escaped 2>&1; true`;
    const task = `import { execSync } from 'node:child_process'; import { defineTask } from 'krg/task';
      export default defineTask({ init: () => 0, run: () => String(execSync('${escape}')) });`;
    await lab.output('n1', ['tee', '/var/tmp/sandboxing.mjs'], { stdin: task });
    // As in a service or a login session, krgrun's record is a child of the caller's cgroup.
    const { stdout } = await shell(`
      cgroup=$(findmnt -nt cgroup2 -o TARGET | tail -1)/session; mkdir $cgroup; echo $$ >$cgroup/cgroup.procs
      exec ${AS_USER} krgrun --home --no-io-uring sh -c 'krgrun --home --task /var/tmp/sandboxing.mjs'`);
    expect(stdout).toContain('confined by a seccomp filter');
  });

  test('cannot hide from the check behind a tracer', async () => {
    const line = `${CONFINE} privileged-landlock ${AS_USER} strace -o /dev/null krgrun --node n2 echo escaped`;
    expect(await shell(line)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('[confinement-unknown]'),
    });
  });

  test('stays under its seccomp filter while the check traces it', async () => {
    const spinner = `
import os
print(os.getpid(), flush=True)
while not os.path.exists("/var/tmp/escaped"):
    try: os.mkdir("/var/tmp/escaped")
    except OSError: pass`;
    const run = lab.spawn('n1', ['bash', '-c', `exec ${AS_USER} ${CONFINE} seccomp python3 -c '${spinner}'`]);
    const pid = (await run.waitForOutput(/^(\d+)\n/))[1];
    // strace widens every window between two steps of the helper.
    const helper = join(__dirname, '../../native/build/krg-confinement');
    const slowly = 'strace -o /dev/null -e inject=ptrace:delay_exit=50000';
    const { stdout } = await shell(
      `${slowly} ${helper} all ${probedProcess(pid)}; echo $?; kill ${pid}; test -e /var/tmp/escaped || echo confined`,
    );
    expect(stdout).toBe('4\nconfined\n'); // 4: a filter other than krgrun's
  });

  describe('cannot use a connection whose PID now belongs to an unconfined process', () => {
    test('before krg-listener has accepted the connection', async () => {
      const reply = await replyAfter(lab, REUSE_BEFORE_ACCEPT);
      expect(reply).toContain('the process that opened the connection has exited');
    });

    // The real race needs thousands of threads, so a mount gives the later holder the client's start time.
    test('that started in the same clock tick as the client', async () => {
      // The agent greets a gRPC client, and has admitted the earlier connection by the second greeting.
      const awaitAdmission =
        'for _ in range(2): other = socket.socket(socket.AF_UNIX); other.connect("/run/krg/krgd.sock"); other.recv(1)';
      const reply = await replyAfter(
        lab,
        `stat=$(${connectAndExit(awaitAdmission)}); pid=\${stat%% *}
        ${TAKE_PID} $pid; echo "$stat" >/var/tmp/stat; mount --bind /var/tmp/stat /proc/$pid/stat`,
      );
      expect(reply).toContain('the process that opened the connection has exited');
    });
  });

  test.each([
    ['its cgroup', `${CONFINE} cgroup ${AS_USER}`, 'process-confined'],
    ['Landlock with no_new_privs', `${AS_USER} ${CONFINE} landlock`, 'process-confined'],
    ['Landlock without no_new_privs', `${CONFINE} privileged-landlock ${AS_USER}`, 'process-confined'],
    [
      "Landlock with krgrun's filter",
      `${AS_USER} ${CONFINE} landlock krgrun --no-io-uring`,
      'seccomp-filter',
    ],
  ])('is neither migrated nor checkpointed out of %s', async (_name, prefix, code) => {
    const { run, pid } = await startSleeper(prefix);
    for (const command of [`migrate ${pid} n2`, `checkpoint ${pid}`])
      expect(await shell(command)).toMatchObject({ code: 1, stderr: expect.stringContaining(`[${code}]`) });
    await shell(`kill ${pid}`);
    await run.result();
  });

  test.each([
    ['the same capabilities', ''],
    ['fewer capabilities', 'setpriv --bounding-set -sys_ptrace'],
  ])("keeps root's tree at home only if a child with %s is in a Landlock domain", async (_name, prefix) => {
    const migrate = async (confine: string): Promise<CommandResult> => {
      const line = `${prefix} ${confine} sh -c 'echo $PPID $$; exec sleep 600'; true`;
      const run = lab.spawn('n1', ['bash', '-c', line], { cwd: '/', stdin: '' });
      const [, parent, child] = await run.waitForOutput(/^(\d+) (\d+)\n/);
      const result = await shell(`migrate ${parent} n2`);
      await shell(`krgkill ${child}`);
      await run.result();
      return result;
    };
    expect((await migrate(`${CONFINE} privileged-landlock`)).stderr).toContain('[process-confined]');
    expect(await migrate('')).toMatchObject({ code: 0, stderr: '' });
  });

  test.each([
    ['migrate PID n2', ATTACKER],
    ['checkpoint PID', 0],
  ])('is refused `%s` if only a second thread of UID %d is in a Landlock domain', async (command, uid) => {
    // The domain forbids reading files. Root needs no no_new_privs to enter the domain.
    const program = `
import ctypes, os, struct, sys, threading
libc = ctypes.CDLL(None)
def confined():
    rules = libc.syscall(444, struct.pack("Q", 4), 8, 0) # landlock_create_ruleset
    assert libc.syscall(446, rules, 0) == 0 # landlock_restrict_self
    os.close(rules); os.setgroups([]); os.setgid(${uid}); os.setuid(${uid}); libc.prctl(4, 1) # PR_SET_DUMPABLE
    print(os.getpid(), flush=True)
    sys.stdin.read()
    print("opened", libc.open(b"/etc/passwd", 0))
thread = threading.Thread(target=confined); thread.start(); thread.join()`;
    const run = lab.spawn('n1', ['/usr/bin/python3', '-c', program], { cwd: '/' });
    const [, pid = ''] = await run.waitForOutput(/^(\d+)\n/);
    const { stderr } = await shell(command.replace('PID', pid));
    run.stdin.end();
    expect(await run.result()).toMatchObject({ code: 0, stdout: `${pid}\nopened -1\n` });
    expect(stderr).toContain('[process-confined]');
  });

  test('starts no task without its PR_SET_MDWE', async () => {
    const deny =
      'import ctypes, os, sys; print(ctypes.CDLL(None).prctl(65, 1, 0, 0, 0), flush=True); os.execvp("krgrun", sys.argv)';
    const { stdout, stderr } = await shell(
      `NODE_OPTIONS=--jitless ${AS_USER} python3 -c '${deny}' --task ${TASK}`,
    );
    // Kernels before 6.3 reject the setting.
    expect(stdout + stderr).toMatch(/^-1\n|^0\nkrgrun: .*PR_SET_MDWE forbids/);
  });

  test.each([
    ['no sandbox', AS_USER, 'listed inspected'],
    ['a network namespace', `unshare --net ${AS_USER}`, 'listed inspected'],
    ['a user namespace', `${AS_USER} unshare --map-current-user`, 'listed'],
    ['UID 0 without capabilities', 'setpriv --bounding-set -all --inh-caps -all', 'listed'],
    ['a mount namespace', `unshare --mount ${AS_USER}`, ''],
    ['chroot', `chroot /run/jail ${AS_USER}`, ''],
  ])('has the list and inspect access that suits %s', async (_name, prefix, expected) => {
    const queries = 'krgadm log >&2 && echo listed; checkpoint --list >&2 && echo inspected';
    const { stdout, stderr } = await shell(`${prefix} sh -c '${queries}'`);
    const granted = stdout.split('\n').filter(Boolean);
    expect(granted.join(' ')).toBe(expected);
    expect(stderr.split('[caller-confined]')).toHaveLength(3 - granted.length);
  });

  test('reads no process data that its confinement hides', async () => {
    const { pid } = bystander;
    const viewClient = `
import socket, sys
agent = socket.socket(socket.AF_UNIX); agent.connect("/run/krg/view.sock"); agent.sendall(${viewRequest('environ')})
view = agent.recv(int.from_bytes(agent.recv(4, socket.MSG_WAITALL), "little"), socket.MSG_WAITALL)
print("listed" if b"sleep" in view else "", "canary" if b"SECRET=" + b"canary" in view else "")`;
    const readers = `python3 -c "$0"; cat /run/krg/proc/${pid}/environ; readlink -v /run/krg/proc/${pid}/fd/0`;
    const free = await shell(`${AS_USER} sh -c '${readers}' '${viewClient}'`);
    expect(free.stdout).toMatch(/^listed canary\n[^]*canary[^]*(socket|pipe):/);
    const landlocked = await shell(`${AS_USER} ${CONFINE} landlock sh -c '${readers}' '${viewClient}'`);
    expect(landlocked.stdout).toBe(' \n');
    expect(landlocked.stderr.split('Permission denied')).toHaveLength(3);
    const privileged = await shell(`${CONFINE} privileged-landlock ${AS_USER} python3 -c '${viewClient}'`);
    expect(privileged.stdout).toBe('listed \n');
    const contained = await shell(
      `unshare --pid --fork ${AS_USER} sh -c 'krgps; krgps aux; krgadm log; ls /run/krg/proc'`,
    );
    expect(contained.stdout).toBe('');
    expect(contained.stderr.split('[caller-confined]')).toHaveLength(4);
  });
});

test('/run/krg/proc shows the size of a private file only to its owner and to root', async () => {
  const stat = `stat -c %s /run/krg/proc/${bystander.pid}/environ`;
  const { stdout, stderr } = await shell(
    `${stat}; ${AS_USER} ${stat}; ${setprivFor(ATTACKER + 1).join(' ')} ${stat}`,
  );
  expect(stdout).toMatch(/^([1-9]\d*\n)\1$/);
  expect(stderr).toContain('Permission denied');
});

test("an open file in /run/krg/proc shows nothing of another user's later process with that PID", async () => {
  // Root's own read of the later process also fills the page cache.
  const attack = `
import os, subprocess, time
def path(pid): return f"/run/krg/proc/{pid}/environ"
def wait_for(pid, text):
    while True:
        try:
            if text in open(path(pid), "rb").read(): return
        except OSError: time.sleep(0.05)
first = subprocess.Popen(["sleep", "600"], env={"SECRET": "own"}, user=${ATTACKER}, group=${ATTACKER})
wait_for(first.pid, b"own")
kept = os.open(path(first.pid), os.O_RDONLY)
second = first
while second is first or second.pid != first.pid:
    second.kill(); second.wait()
    with open("/proc/sys/kernel/ns_last_pid", "w") as cursor: cursor.write(str(first.pid - 1))
    second = subprocess.Popen(["sleep", "600"], env={"SECRET": "canary"})
wait_for(second.pid, b"canary")
try: print(os.pread(kept, 4096, 0))
except OSError: print("unreadable")
second.kill()`;
  expect(await lab.output('n1', ['python3', '-c', attack])).toMatch(/^unreadable|SECRET=own/);
});

test.each([
  [
    'without capabilities',
    'setpriv --bounding-set -all --inh-caps -all',
    "UID 0 without root's capabilities",
  ],
  ['under seccomp', `${CONFINE} seccomp`, 'a seccomp filter'],
])('root %s gets no administrative rights', async (_name, prefix, confinement) => {
  for (const command of ['krgadm token create --once', 'krgadm token list', 'krgrun --node n2 true'])
    expect(await shell(`${prefix} ${command}`)).toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining(`confined by ${confinement}`),
    });
});

describe('a caller that changes its credentials during a remote exec', () => {
  let launches = 0;

  /**
   * Takes krgrun's place, and runs `command` on n2 unless the agent refuses. Returns the command's output. The
   * Python statements `first` and `second` run before the request and before the description of the program.
   * The saved UID 0 stands for a setuid program that later executes the user's program, as sg(1) does. If
   * `second` executes a program, /srv/resume.py continues with the description.
   */
  async function launch(command: string, first: string, second: string): Promise<string> {
    const output = `/var/tmp/launched-${++launches}`;
    const args = ['/bin/sh', '-c', `{ ${command}; } >$0.new 2>&1; mv $0.new $0`, output];
    const program = encodeControl('LaunchClaims', launchClaims({ program: programState({ args }) }));
    const size = encodeFrame(FRAME.runProgram, encodeControl('ProgramSize', { bytes: program.length }));
    const prelude = `
import ctypes, os, signal, socket, time
signal.signal(signal.SIGUSR2, signal.SIG_IGN) # reports that the fallback, a migration, was refused too
libc = ctypes.CDLL(None)
def call(text):
    agent.sendall(bytes.fromhex(text))
    return agent.recv(int.from_bytes(agent.recv(4, socket.MSG_WAITALL), "little"), socket.MSG_WAITALL)[0]`;
    const rest = `
if call("${Buffer.concat([size, program]).toString('hex')}") != ${FRAME.runReady}: exit(print("refused"))
assert call("${encodeFrame(FRAME.runWaiting).toString('hex')}") == ${FRAME.runAway}
while not os.path.exists("${output}"): time.sleep(0.05)
print(open("${output}").read(), end="")`;
    const client = `${prelude}
os.setgroups([]); os.setgid(${ATTACKER}); os.setresuid(${ATTACKER}, ${ATTACKER}, 0)
agent = socket.socket(socket.AF_UNIX); agent.connect("/run/krg/run.sock")
${first}
if call("${runFrame({ connection: 3, placement: 'node', node: 'n2' }).toString('hex')}") != ${FRAME.runDescribe}: exit(print("refused"))
${second}${rest}`;
    await lab.output('n1', ['tee', '/srv/resume.py'], {
      stdin: `${prelude}\nagent = socket.socket(fileno=3)${rest}`,
    });
    const { stdout, stderr } = await shell(`cp $(readlink -f /usr/bin/python3) /srv/krgrun
      timeout 40 setpriv --bounding-set -sys_time /srv/krgrun -c '${client}' </dev/null`);
    return stdout + stderr;
  }
  const BECOME_USER = `os.setresuid(${ATTACKER}, ${ATTACKER}, ${ATTACKER})`;

  test("does not get root's file server", async () => {
    await shell('umask 077; echo canary >/srv/secret');
    expect(await launch('cat /srv/secret', BECOME_USER, '')).toBe('cat: /srv/secret: Permission denied\n');
    expect(await launch('cat /srv/secret', 'os.seteuid(0)', BECOME_USER)).toBe('refused\n');
  });

  test('does not get the full bounding set of a new user namespace', async () => {
    const unshare = `assert libc.unshare(0x10000000) == 0 # CLONE_NEWUSER
assert libc.capset(bytes.fromhex("2205082000000000"), bytes(24)) == 0`;
    expect(await launch('grep CapBnd /proc/self/status', BECOME_USER, unshare)).toBe('refused\n');
  });

  test('does not get a group that the target has not compared', async () => {
    // Without SYSLOG_SG_ENAB, sg does not fork.
    await shell(`id ${ATTACKER} || useradd -u ${ATTACKER} -U mallory; sed -i /^SYSLOG_SG_ENAB/d /etc/login.defs
      groupadd -g 2990 krg-scanner; usermod -aG krg-scanner $(id -un ${ATTACKER})`);
    await shell('groupadd -g 2990 krg-docker', 'n2');
    const joinGroup = `os.set_inheritable(3, True)
os.execlp("sg", "sg", "krg-scanner", "exec sg $(id -gn ${ATTACKER}) \\"exec /srv/krgrun /srv/resume.py\\"")`;
    expect(await launch('id -G', BECOME_USER, joinGroup)).toBe('refused\n');
  });
});

// Through that code, the process could take over CRIU, which is outside the domain.
test('maps no parasite code into a process in a Landlock domain', async () => {
  const program =
    'import mmap, os; area = mmap.mmap(-1, 1 << 28, mmap.MAP_PRIVATE); os.write(1, b"%d\\n" % os.getpid()); os.read(0, 1)';
  const run = lab.spawn(
    'n1',
    ['sh', '-c', `exec ${CONFINE} privileged-landlock ${AS_USER} /usr/bin/python3 -c '${program}'`],
    { cwd: '/' },
  );
  const [pid = ''] = await run.waitForOutput(/^\d+$/m);
  const readPeak = (): Promise<string> => lab.output('n1', ['grep', 'VmPeak', `/proc/${pid}/status`]);
  const peak = await readPeak();
  expect((await shell(`checkpoint ${pid}`)).stderr).toContain('[process-confined]');
  expect(await readPeak()).toBe(peak);
  run.stdin.end();
  expect((await run.result()).code).toBe(0);
});

test('confines the process that the Landlock probe starts, before the user can trace that process', async () => {
  const probe = join(__dirname, '../../native/build/krg-confinement');
  const { code, stderr } = await shell(
    `strace -f -e seccomp,setresuid ${probe} landlock ${probedProcess(bystander.pid)}`,
  );
  expect(stderr).toMatch(/SECCOMP_SET_MODE_FILTER.* = 0\n[^]*setresuid\(/);
  expect(code).toBe(0);
});

test('serves a process whose restrictions krg passes on, and a guest', async () => {
  const restricted = `setpriv --no-new-privs --bounding-set -sys_time ${AS_USER}`;
  expect((await shell(`${restricted} krgrun --home --task ${TASK}`)).stdout).toContain('task ran');
  const inGuest = `krgrun --no-io-uring --node n2 krgkill -0 ${bystander.pid}`;
  expect(await shell(`${AS_USER} ${inGuest}`)).toMatchObject({ code: 0, stderr: '' });
  const { run, pid } = await startSleeper(restricted);
  expect(await shell(`migrate ${pid} n2 && migrate ${pid} home && kill ${pid}`)).toMatchObject({ code: 0 });
  expect(await run.result()).toMatchObject({ code: 143 });
});

test("takes no other filter for krgrun's, after a restart of a tree in which only root's first process had that filter", async () => {
  const worker = `${AS_USER} ${CONFINE} seccomp krgrun --node n2 echo escaped`;
  const helper = `until [ -e go ]; do sleep 0.5; done; ${worker} >output 2>&1; mv output result`;
  const { stdout } = await shell(`cd $(mktemp -d); chmod 777 .
    setsid sh -c '(${helper}) & exec krgrun --home sleep 600' </dev/null >/dev/null 2>&1 & pid=$!
    until grep -qx sleep /proc/$pid/comm; do sleep 0.05; done
    until checkpoint --kill $pid >&2; do sleep 0.1; done; wait
    touch go; setsid restart $pid </dev/null >/dev/null 2>&1 &
    until [ -e result ]; do sleep 0.05; done; cat result; kill $pid`);
  expect(stdout).toMatch(/a seccomp filter.*caller-confined/s);
});

test("records krgrun's filter for no earlier child of a program that registers late", async () => {
  const earlier = `${CONFINE} landlock ${CONFINE} seccomp sh -c "echo \\$\\$ >earlier; exec sleep 600"`;
  const program = `sh -c "sleep 600 & echo \\$! >later; wait"`;
  const { stdout } = await shell(`cd $(mktemp -d); chmod 777 .; mv /run/krg/run.sock /run/krg/away.sock
    ${AS_USER} sh -c '${earlier} & exec krgrun --no-io-uring ${program}' </dev/null >/dev/null 2>&1 &
    until [ -s earlier ] && [ -s later ]; do sleep 0.05; done; mv /run/krg/away.sock /run/krg/run.sock
    cgroup_of() { grep ^0:: /proc/$1/cgroup; }
    until [ "$(cgroup_of $(<later))" != "$(cgroup_of self)" ]; do sleep 0.05; done
    cgroup_of $(<later); cgroup_of $(<earlier); kill $(cat earlier later); wait`);
  expect(stdout.split('\n', 2).map((cgroup) => cgroup.includes('.f1'))).toEqual([true, false]);
});

// A confined service with UID 0 can start a child in any cgroup, with clone3(2).
describe("a confined process that has joined a cgroup of krg's", () => {
  const CGROUPS = '$(findmnt -nt cgroup2 -o target | head -1)';
  const joinCgroupOf = (pid: number): string =>
    `echo $$ >${CGROUPS}$(sed -n "s/^0:://p" /proc/${pid}/cgroup)/cgroup.procs`;
  const RECORDED_SANDBOXES = [
    ["a filter of root's own", `${CONFINE} seccomp`, 'seccomp filter'],
    ["a filter of a user's own", `${AS_USER} ${CONFINE} seccomp`, 'seccomp filter'],
    ["krgrun's filter inside Landlock", `${CONFINE} privileged-landlock krgrun`, 'a Landlock domain'],
  ];
  let filtered: typeof bystander;

  beforeAll(async () => {
    filtered = await startSleeper('krgrun --home');
  });
  afterAll(() => shell(`kill ${filtered.pid}`));

  test.each(RECORDED_SANDBOXES)('launches nothing under %s', async (_name, prefix, confinement) => {
    const { stdout, stderr } = await shell(
      `${joinCgroupOf(filtered.pid)}; exec ${prefix} krgrun --io-uring --node n2 echo escaped`,
    );
    expect({ stdout, stderr }).toEqual({ stdout: '', stderr: expect.stringContaining(confinement) });
  });

  test.each(RECORDED_SANDBOXES)('is not dumped under %s', async (_name, prefix, confinement) => {
    // The sleeper is a child, because the agent remembers the domain of the process that ran krgrun.
    const { run, pid } = await startSleeper(`${prefix} sh -c '"$@"; exit $?' sh`);
    await shell(joinCgroupOf(filtered.pid).replace('$$', String(pid)));
    for (const command of [`migrate ${pid} n2`, `checkpoint ${pid}`])
      expect((await shell(command)).stderr).toContain(confinement);
    await shell(`kill ${pid}`);
    expect(await run.result()).toMatchObject({ code: 143 });
  });

  test("does not pass its filter off as that of a guest's shim", async () => {
    const { run, pid } = await startSleeper(`${AS_USER} krgrun --node n2`);
    const { stdout, stderr } = await shell(
      `set -e; cgroup=$(dirname $(grep -rl . --include=cgroup.procs ${CGROUPS}/krg/guests/${pid}.* | tail -1))
      echo $$ >$cgroup/cgroup.procs; exec ${CONFINE} seccomp krgadm token create`,
      'n2',
    );
    await shell(`kill ${pid}`);
    await run.result();
    expect({ stdout, stderr }).toEqual({ stdout: '', stderr: expect.stringContaining('a seccomp filter') });
  });
});

test('counts subordinate UIDs as their owner, and runs nothing under them', async () => {
  await shell(`echo ${ATTACKER}:${FIRST_SUBORDINATE}:65536 >/etc/subuid`);
  // The agent rejects one of the 64 connections if the user has another one at that moment, so reconnect.
  const hoard = `
import os, select, socket, sys
def connect(uid):
    os.seteuid(uid); agent = socket.socket(socket.AF_UNIX); agent.connect("/run/krg/view.sock"); os.seteuid(0)
    return agent
held = {connect(uid): uid for uid in range(${FIRST_SUBORDINATE}, ${FIRST_SUBORDINATE + 64})}
print("hoarded", flush=True)
while (closed := select.select([sys.stdin, *held], [], [])[0][0]) is not sys.stdin:
    uid = held.pop(closed); closed.close(); held[connect(uid)] = uid`;
  const hog = lab.spawn('n1', ['python3', '-c', hoard]);
  await hog.waitForOutput(/hoarded/);
  await eventually(
    async () => (await shell(`${AS_USER} krgadm nodes`)).stderr,
    (stderr) => stderr.includes(`user ${ATTACKER} has 64 connections`),
  );
  hog.stdin.end();
  await hog.result();
  await eventually(
    async () => (await shell(`${setprivFor(FIRST_SUBORDINATE + 7).join(' ')} krgrun --node n2 true`)).stderr,
    (stderr) => stderr.includes('[subordinate-uid]'),
  );
});

test('runs nothing under the subordinate UIDs of a directory service, which /etc/subuid omits', async () => {
  const launchWith = async (source: string): Promise<string> => {
    await shell(
      `sed -i /^subid:/d /etc/nsswitch.conf; echo 'subid: ${source}' >>/etc/nsswitch.conf; touch /etc/subuid`,
    );
    return (await shell(`${setprivFor(2 ** 31 + 7).join(' ')} krgrun --node n2 true`)).stderr;
  };
  expect(await launchWith('sss')).toContain('[subordinate-uid]');
  expect(await launchWith('files')).not.toContain('[subordinate-uid]');
});

test('gives a user no other UIDs in the namespace of krgps, which still shows every owner', async () => {
  const request = `
import ctypes, socket
assert ctypes.CDLL(None).unshare(0x10000000) == 0
agent = socket.socket(socket.AF_UNIX); agent.connect("/run/krg/view.sock"); agent.sendall(b"map\\n"); agent.shutdown(socket.SHUT_WR); agent.recv(99)
print(repr(open("/proc/self/uid_map").read()))`;
  expect((await shell(`${AS_USER} python3 -c '${request}'`)).stdout).toBe("''\n");
  const asOther = setprivFor(ATTACKER + 1).join(' ');
  const { pid } = bystander;
  expect((await shell(`${asOther} krgps -o euid=,egid= -p ${pid}`)).stdout).toMatch(/^ *1000 +1000\n$/);
  expect((await shell(`${asOther} krgtop -b -n1 -u ${ATTACKER}`)).stdout).toMatch(
    new RegExp(`^ *${pid} `, 'm'),
  );
});

test("a process with UID 0 and no capabilities is not restored, because root's CRIU would reopen its files", async () => {
  const { run, pid } = await startSleeper('setpriv --bounding-set -all --inh-caps -all');
  const { stderr } = await shell(`checkpoint ${pid}; migrate ${pid} n2`);
  run.kill();
  expect(stderr.match(/root-lacks-capabilities/g)).toHaveLength(2);
});
