// Tests that a process cannot leave a service's cgroup through the agent's own cgroups: the freeze cgroup of a
// migration, and the cgroup of a capability record.
import { chownSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import type { Lab } from '../helpers/lab';
import type { CommandResult } from '../helpers/running';
import { scratchDirectory } from '../helpers/scratch';
import { sharedLab } from '../helpers/shared-lab';

const CONFINE = `python3 ${join(__dirname, '../fixtures/confine.py')}`;
const DIST = join(__dirname, '../../dist/agent');
const AS_USER = setprivFor(ATTACKER).join(' ');

let lab: Lab;

const shell = (line: string): Promise<CommandResult> => lab.exec('n1', ['bash', '-c', line], { cwd: '/' });

/** Returns shell commands that enter a new cgroup of the user, as systemd's `Delegate=yes` does. */
const enterService = (name: string): string => `
  export service=$(findmnt -nt cgroup2 -o TARGET | tail -1)/slice/${name}
  mkdir -p $service; chown -R ${ATTACKER} $service; echo $$ >$service/cgroup.procs`;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(async () => {
  await shell(`slice=$(findmnt -nt cgroup2 -o TARGET | tail -1)/slice; echo 1 >$slice/cgroup.kill
    while grep -q 'populated 1' $slice/cgroup.events; do sleep 0.01; done; find $slice -depth -type d -delete`);
  await lab.stop();
});

test.concurrent('keeps a process with a changing PID in a restricted cgroup', async () => {
  // Each process is replaced by a sibling at once, and reports an escape from the cgroup.
  const hopper = `
import ctypes, os, time
os.write(1, b"%d\\n" % os.getppid())
while not os.path.exists("/run/stop-hopping"):
    if "no-network" not in open("/proc/self/cgroup").read(): os.write(1, b"escaped\\n"); break
    time.sleep(0.002)
    if ctypes.CDLL(None).syscall(56, 0x8000 | 17, 0, 0, 0, 0): os._exit(0) # clone(CLONE_PARENT | SIGCHLD)`;
  const parent =
    'import os, sys\nif not os.fork(): os.execvp("sh", sys.argv[1:])\ntry:\n  while os.wait(): pass\nexcept OSError: pass';
  const child = ['sh', '-c', `exec ${CONFINE} cgroup /usr/bin/python3 -c "$0"`, hopper];
  const run = lab.spawn('n1', ['/usr/bin/python3', '-c', parent, ...child], { cwd: '/', stdin: '' });
  const [, pid] = await run.waitForOutput(/^(\d+)\n/);
  const { stdout } = await shell(
    `for _ in $(seq 30); do migrate ${pid} n2 && echo migrated && break; done; touch /run/stop-hopping`,
  );
  expect(stdout).toBe('');
  expect((await run.result()).stdout).toBe(`${pid}\n`);
});

test.concurrent.each([
  ['is threaded', 'mkdir $service/threads; echo threaded >$service/threads/cgroup.type'],
  ['allows no children', 'echo 0 >$service/cgroup.max.descendants'],
])('keeps a process in a delegated cgroup that %s', async (name, sabotage) => {
  const service = name.replaceAll(' ', '-');
  const { stdout, stderr } = await shell(`${enterService(service)}
    exec ${AS_USER} sh -c '${sabotage}; krgcapset -k $$ -e +CAN_MIGRATE; krgrun --home true; grep ^0:: /proc/$$/cgroup'`);
  expect(stdout).toBe(`0::/slice/${service}\n`);
  expect(stderr.match(/\[cgroup-unusable\]/g)).toHaveLength(2);
});

test.concurrent('creates no capability record below the freeze cgroup of a failing migration', async () => {
  // The tree runs in the freeze cgroup while the agent waits for the vfork child.
  const program = `
import ctypes, os, subprocess, time
def child():
    while "freeze-" not in open("/proc/self/cgroup").read(): time.sleep(0.01)
    os.execlp("sh", "sh", "-c", "krgcapset -k $$ -e +CAN_MIGRATE; exec krgrun --home grep ^0:: /proc/self/cgroup")
if not os.fork(): child()
print(os.getpid(), flush=True)
while not os.path.exists("/run/start-vfork"): time.sleep(0.01)
if not ctypes.CDLL(None).syscall(56, 0x4000 | 17, 0, 0, 0, 0): time.sleep(600) # clone(CLONE_VFORK | SIGCHLD)`;
  const line = `${enterService('waiting')}; exec ${AS_USER} /usr/bin/python3 -c "$0"`;
  const run = lab.spawn('n1', ['bash', '-c', line, program], { cwd: '/', stdin: '' });
  const [, pid] = await run.waitForOutput(/^(\d+)\n/);
  await shell('touch /run/start-vfork');
  await eventually(
    () => shell(`ps -o state= ${pid}`),
    ({ stdout }) => stdout === 'D\n',
  );
  expect((await shell(`migrate ${pid} n2`)).stderr).toContain('[in-vfork]');
  const [, cgroup] = await run.waitForOutput(/^0::(.*)\n/m);
  await shell(`kill -KILL ${pid} $(pgrep -P ${pid})`);
  expect(cgroup).toMatch(/^\/slice\/waiting\/[^/]+$/);
});

test('refuses a frozen tree with a process outside the freeze cgroup', async () => {
  // The agent freezes the tree repeatedly while it waits for the vfork child.
  const program = `
import ctypes, os, time
sibling = os.fork()
if sibling and not ctypes.CDLL(None).syscall(56, 0x4000 | 17, 0, 0, 0, 0): # clone(CLONE_VFORK | SIGCHLD)
    print(os.getppid(), sibling, flush=True)
    while not os.path.exists("/run/end-vfork"): time.sleep(0.01)
    os.execlp("sleep", "sleep", "600")
time.sleep(600)`;
  // Root moves the sibling out after the first freeze, when the agent has finished gathering the tree.
  const saboteur = `
import select, subprocess, sys, time
mount, pid, sibling = sys.argv[1:]
migrate = subprocess.Popen(["migrate", pid, "n2"])
while "freeze-" not in (path := open(f"/proc/{sibling}/cgroup").read().split("0::")[1].strip()):
    if migrate.poll() is not None: sys.exit(1)
    time.sleep(0.01)
events = open(mount + path + "/cgroup.events")
events.read()
select.select([], [], [events])
open(mount + "/slice/evading/cgroup.procs", "w").write(sibling)
open("/run/end-vfork", "w").close()
migrate.wait()`;
  const line = `${enterService('evading')}; exec ${AS_USER} /usr/bin/python3 -c "$0"`;
  const run = lab.spawn('n1', ['bash', '-c', line, program], { cwd: '/', stdin: '' });
  const [, pid, sibling] = await run.waitForOutput(/^(\d+) (\d+)\n/);
  const { stderr } = await shell(
    `/usr/bin/python3 -c '${saboteur}' $(findmnt -nt cgroup2 -o TARGET | tail -1) ${pid} ${sibling}
    kill -KILL ${pid} $(pgrep -P ${pid})`,
  );
  expect(stderr).toContain('[forks-too-fast]');
});

test.each([
  ['checkpoint', 'checkpoint $pid'],
  ['migration', 'migrate $pid n2'],
])("returns a child's new orphan to that child's cgroup after a %s", async (name, command) => {
  // The tree runs in the freeze cgroup until the vfork child exits, which waits for the orphan.
  const program = `
import ctypes, os, time
orphan_file = "/tmp/orphan-%d" % os.getpid()
if not os.fork():
    inner = os.environ["service"] + "/inner"
    os.mkdir(inner)
    with open(inner + "/cgroup.procs", "w") as members: members.write("0")
    print(os.getppid(), flush=True)
    while "freeze-" not in open("/proc/self/cgroup").read(): time.sleep(0.01)
    os.system("sleep 600 </dev/null >/dev/null 2>&1 & echo $! >" + orphan_file)
elif not ctypes.CDLL(None).syscall(56, 0x4000 | 17, 0, 0, 0, 0): # clone(CLONE_VFORK | SIGCHLD)
    while not os.path.exists(orphan_file): time.sleep(0.01)
    os._exit(0)
else: os.wait()
time.sleep(600)`;
  const line = `${enterService(name)}; exec ${AS_USER} /usr/bin/python3 -c "$0"`;
  const run = lab.spawn('n1', ['bash', '-c', line, program], { cwd: '/', stdin: '' });
  const [, pid] = await run.waitForOutput(/^(\d+)\n/);
  const { stdout } = await shell(`pid=${pid}; until [ $(ps -o state= $pid) = D ]; do sleep 0.01; done
    ${command} 2>&1 >/dev/null && grep ^0:: /proc/$(</tmp/orphan-$pid)/cgroup
    kill -KILL $pid $(pgrep -P $pid) $(</tmp/orphan-$pid); rm /tmp/orphan-$pid`);
  expect(stdout).toBe(`0::/slice/${name}/inner\n`);
});

// The agent then moves the tree to a freeze cgroup outside the slice, because CRIU and the injection need a thaw.
test.each([
  ['checkpoint', 'source-frozen', 'checkpoint $pid', 0],
  ['dump', 'source-frozen', 'migrate $pid n2', 1], // refused and rolled back
  ['injection', 'source-injecting', 'migrate $pid n2', 0],
])(
  "keeps each process's cgroup if root freezes the slice before the %s",
  async (name, failpoint, command, code) => {
    const { stdout } = await shell(`slice=$(findmnt -nt cgroup2 -o TARGET | tail -1)/slice/paused-${name}
    mkdir -p $slice/service/inner; chown -R ${ATTACKER} $slice/service
    ${AS_USER} sh -c 'sleep 600 & exec sleep 600' </dev/null >/dev/null 2>&1 & pid=$!
    until [ "$(cat /proc/$pid/comm)" = sleep ] && child=$(pgrep -xP $pid sleep); do sleep 0.01; done
    echo $pid >$slice/service/cgroup.procs; echo $child >$slice/service/inner/cgroup.procs
    mkdir -p /run/krg/failpoints; failpoint=/run/krg/failpoints/${failpoint}; echo pause >$failpoint
    ${command} >&2 & request=$!
    until [ -e $failpoint.reached ]; do sleep 0.01; done
    echo 1 >$slice/cgroup.freeze; rm -f $failpoint*; wait $request; echo $?; echo 0 >$slice/cgroup.freeze
    while grep -q freeze- /proc/{$pid,$child}/cgroup; do sleep 0.01; done
    sed -n 's/^0:://p' /proc/{$pid,$child}/cgroup; find $slice -name 'freeze-*'; kill -KILL $pid $child`);
    expect(stdout).toBe(`${code}\n/slice/paused-${name}/service\n/slice/paused-${name}/service/inner\n`);
  },
);

// A read-only mount stands in for the changes with which the cgroup's owner can make the move fail.
describe('a process whose cgroup refuses its return', () => {
  /** Runs `command PID` as root for a process in the new service `name`, and returns the process's cgroup. */
  async function cgroupAfter(name: string, command: string): Promise<string> {
    const { stdout } = await shell(`${enterService(name)}
      ${AS_USER} sleep 600 </dev/null >/dev/null 2>&1 & pid=$!
      mount --bind -o ro $service/cgroup.procs $service/cgroup.procs
      until [ "$(cat /proc/$pid/comm)" = sleep ]; do sleep 0.01; done
      ${command} >&2
      kill -0 $pid && grep -qv ') Z' /proc/$pid/stat && sed -n 's/^0:://p' /proc/$pid/cgroup
      umount $service/cgroup.procs; kill $pid`);
    return stdout;
  }

  test.each([
    ['resumed', 'checkpoint $pid'],
    ['deputy', 'migrate $pid n2'],
  ])('stays inside the delegated cgroup: %s', async (name, command) => {
    expect(await cgroupAfter(name, command)).toMatch(new RegExp(`^/slice/${name}/krg-returned-\\w+\n$`));
  });

  test('is killed if the delegated cgroup has no usable level', async () => {
    expect(await cgroupAfter('unusable', 'echo 0 >$service/cgroup.max.descendants; checkpoint $pid')).toBe(
      '',
    );
    expect((await shell('krgadm log')).stdout).toContain('because its owner has made its cgroup unusable');
  });
});

test('starts a deputy inside the delegated cgroup if its original cgroup cannot be recreated', async () => {
  const { stdout } = await shell(`${enterService('removed')}; mkdir $service/inner
    ${AS_USER} sleep 600 </dev/null >/dev/null 2>&1 & pid=$!
    until [ "$(cat /proc/$pid/comm)" = sleep ]; do sleep 0.01; done
    echo $pid >$service/inner/cgroup.procs; echo 0 >$service/cgroup.max.descendants
    migrate $pid n2 >&2 & migration=$!
    while kill -0 $migration && ! rmdir $service/inner; do :; done 2>/dev/null
    wait $migration; sed -n 's/^0:://p' /proc/$pid/cgroup; kill -KILL $pid`);
  // On a busy machine, the loop can miss the time for which the cgroup is empty.
  expect(stdout).toMatch(/^\/slice\/removed(\/inner)?\n$/);
});

test('also returns a process that enters the freeze cgroup during a rollback', async () => {
  // On a node with one CPU, no real fork falls between the agent's listing and its moves.
  const script = `
    const { Cgroups } = require("${DIST}/platform/linux/cgroups");
    const { returnToOrigin } = require("${DIST}/migration/source/return-to-origin");
    const [freezer, origin, ...pids] = process.argv.slice(1);
    const enter = () => pids.length > 0 && Cgroups.add(freezer, Number(pids.pop()));
    const returnTo = (...args) => (enter(), new Cgroups().returnTo(...args));
    enter();
    returnToOrigin({ returnTo }, freezer, origin).then(console.log);`;
  const { stdout } = await shell(`${enterService('forking')}; mkdir $service-freezer
    sleep 600 >/dev/null 2>&1 & first=$!; sleep 600 >/dev/null 2>&1 & second=$!
    ${process.execPath} -e '${script}' $service-freezer $service $first $second
    grep -h ^0:: /proc/{$first,$second}/cgroup; kill -KILL $first $second`);
  expect(stdout).toBe('true\n0::/slice/forking\n0::/slice/forking\n');
});

test('creates no capability record for a process whose cgroup cannot be read', async () => {
  const script = `
    const cgroups = new (require("${DIST}/platform/linux/cgroups").Cgroups)();
    const [self] = require("${DIST}/platform/linux/proc/process-ref").identifyProcesses([process.pid]);
    cgroups.pathOf = () => undefined;
    console.log(String(cgroups.assignRecord("record", self)));`;
  expect((await shell(`${process.execPath} -e '${script}'`)).stdout).toBe('false\n');
});

// The agent trusts the name of every cgroup that root owns as a capability record.
test.each([
  ['a rollback', 'restoreOrigin(path)'],
  ['a restart', 'createRecordCgroup("record", path)'],
])("does not let %s recreate a user's cgroup as root's", async (name, call) => {
  const script = `const path = process.argv[1]; new (require("${DIST}/platform/linux/cgroups").Cgroups)().${call}`;
  const { stdout } = await shell(`${enterService(name.replace(' ', '-'))}; mkdir $service/roots
    ${process.execPath} -e '${script}' $service/roots/forged; stat -c %u $service/roots/forged`);
  expect(stdout).toBe(`${ATTACKER}\n`);
});

test("forgets a capability record that a user has replaced with a cgroup of the user's", () => {
  const scratch = scratchDirectory();
  const cgroups = Object.assign(new Cgroups(), { mount: scratch.path }) as unknown as Cgroups;
  const record = cgroups.createRecordCgroup('record', scratch.path);
  cgroups['reservedUntilMs'].clear();
  mkdirSync(join(record, 'child'));
  chownSync(record, ATTACKER, ATTACKER);
  expect(cgroups.recordPaths()).toEqual([record]);
  cgroups.removeRecordIfEmpty(record);
  scratch.remove();
  expect(cgroups.recordPaths()).toEqual([]);
});
