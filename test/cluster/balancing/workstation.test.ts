// Tests a workstation, whose owner has priority over the guests: idle priority, the memory cap, and the policy
// "leave". test/security/reclaim.test.ts covers `krgadm reclaim`.
import { join } from 'node:path';
import { eventually } from '../../helpers/eventually';
import { migrateTo, PRINT_NODE } from '../../helpers/migration';
import { TIMEOUT_MS, V1_CPU_MOUNT, WorkstationLab, type Program } from '../../helpers/workstation';

if (V1_CPU_MOUNT === undefined)
  console.warn('krg-skip-ok: a lab node has a cpu controller only with cgroup v1');
const withCpuController = V1_CPU_MOUNT === undefined ? test['skip'] : test;

const PRINT_PRIORITIES = 'echo $(nice) $(chrt -p $$ | cut -d: -f2) $(ionice)';
const PRINT_CGROUP = "sed -n 's/^0:://p' /proc/self/cgroup";

let ws: WorkstationLab;
const startGuest = (): Promise<Program> => ws.startProgram('n1', 'bert', 'krgrun --node n2');
const grow = (program: Program, mib: number): Promise<string> =>
  program.ask(`printf -v ballast '%${mib << 20}s'; echo`);

jest.setTimeout(240_000);

beforeAll(async () => {
  ws = await WorkstationLab.start();
  await ws.configure({ owner_policy: 'yield' });
});
afterAll(() => ws.stop());

withCpuController(
  'gives the CPU to the owner, whatever a guest tries, and the guest can still leave',
  async () => {
    const guest = await startGuest();
    const escape = `setsid chrt -o 0 nice -n -20 bash -c 'for f in /sys/fs/cgroup/*/cgroup.procs; do echo 0 >$f; done
    for f in /sys/fs/cgroup/*/krg-idle/cpu.idle; do echo 0 >$f; done; : >/tmp/ready; while :; do :; done'`;
    const burner = await guest.ask(`${escape.replace('\n', ';')} </dev/null >/dev/null 2>&1 & echo $!`);
    await ws.waitFor('n1', 'ls /tmp', 'ready');
    // The ratio of the CPU times does not depend on the load of the machine.
    const [ownerNs = NaN, guestNs = NaN] = (
      await ws.output(
        'n2',
        'root',
        `cd ${V1_CPU_MOUNT}; until grep -q 1 krg-idle/cpu.idle; do sleep 0.1; done; echo $$ >cgroup.procs
      burner=$(grep -lP '^NSpid:\\t\\d+\\t${burner}$' /proc/*/status | cut -d/ -f3)
      read -r before _ </proc/$burner/schedstat
      until read -r own _ </proc/self/schedstat; ((own > 1000000000)); do :; done
      read -r after _ </proc/$burner/schedstat; echo $own $((after - before))`,
      )
    )
      .split(' ')
      .map(Number);
    expect(guestNs / ownerNs).toBeLessThan(0.05);
    await guest.ask(`kill ${burner}; wait; echo`);

    const owner = ws.spawn(
      'n2',
      'root',
      `echo $$ >${V1_CPU_MOUNT}/cgroup.procs; echo busy; until read -t 0; do :; done`,
    );
    await owner.waitForOutput(/busy/);
    await migrateTo(ws.lab, guest.pid, 'n1');
    owner.stdin.end();
    await owner.result();
    await guest.finish();
  },
);

test("does not change a guest's own priorities, and spares a process that has returned home", async () => {
  const guest = await ws.startProgram('n1', 'bert', 'nice -n 3 chrt -b 0 krgrun --home');
  const priorities = await guest.ask(PRINT_PRIORITIES);
  expect(priorities).toMatch(/^3 SCHED_BATCH/);
  await migrateTo(ws.lab, guest.pid, 'n2');
  await ws.restartAgent();
  expect(await guest.ask(PRINT_CGROUP)).toMatch(/^\/krg-idle\//);
  expect(await guest.ask(PRINT_PRIORITIES)).toBe(priorities);
  await ws.waitFor(
    'n1',
    `krgadm why ${guest.pid}`,
    'n2 is a workstation, so the process runs at idle priority',
  );
  await migrateTo(ws.lab, guest.pid, 'n1');
  expect(await guest.ask(PRINT_PRIORITIES)).toBe(priorities);
  await guest.finish();

  const own = await ws.startProgram('n2', 'anna', 'krgrun --node n1');
  await migrateTo(ws.lab, own.pid, 'n2');
  expect(await own.ask('cat /proc/self/cgroup | xargs')).not.toContain('krg-idle');
  await own.finish();
});

test("gives idle priority to another node's task, and to a task that a guest starts", async () => {
  const task = `--task ${join(__dirname, '../../fixtures/busy-task.mjs')} /tmp/end-of-task`;
  for (const launcher of ['krgrun --node n2', 'krgrun --node n2 --files node krgrun --home']) {
    const run = ws.spawn('n1', 'bert', `${launcher} ${task}`);
    await run.waitForOutput(/started/, TIMEOUT_MS);
    await ws.waitFor('n2', "grep -h '^0::' /proc/[0-9]*/cgroup", '0::/krg-idle/krg/tasks');
    await ws.output('n2', 'root', 'touch /tmp/end-of-task');
    expect((await run.result()).code).toBe(0);
    await ws.output('n2', 'root', 'rm /tmp/end-of-task');
  }
});

test("keeps a task's child at idle priority when the child runs krgrun", async () => {
  const task = `import { execSync } from 'node:child_process'; import { defineTask } from 'krg/task';
    const run = async () => String(execSync('${join(__dirname, '../../../bin/krgrun')} --home grep ^0:: /proc/self/cgroup'));
    export default defineTask({ init: () => ({}), run });`;
  const script = `cat >/tmp/child.mjs <<'END'\n${task}\nEND\nkrgrun --node n2 --task /tmp/child.mjs`;
  expect(await ws.output('n1', 'bert', script)).toMatch(/0::\/krg-idle\/krg\/tasks\/.*processes\/./);
});

test('refuses a real-time program, which idle priority cannot restrain', async () => {
  const launcher = 'chrt -r 1 setpriv --reuid=bert --regid=bert --init-groups krgrun';
  expect((await ws.exec('n1', 'root', `${launcher} --node n2 true`)).stderr).toContain('real-time-guest');
  const program = await ws.startProgram('n1', 'root', `${launcher} --home`);
  await expect(migrateTo(ws.lab, program.pid, 'n2')).rejects.toThrow('real-time-guest');
  await program.finish();
});

test('does not give a guest the real-time policy of its deputy', async () => {
  const guest = await startGuest();
  await ws.output('n1', 'root', `chrt -r -p 1 ${guest.pid}`);
  await ws.waitFor('n1', 'krgadm log', 'new values of its deputy: scheduling policy');
  expect(await guest.ask(PRINT_PRIORITIES)).toContain('SCHED_OTHER');
  await guest.finish();
});

test('sends a guest away that outgrows the memory cap, and does not let the guest back', async () => {
  await ws.configure({ guest_memory_percent: 3 });
  const [small, large] = [await startGuest(), await startGuest()];
  await grow(large, 32);
  // Retry, because admission learns of the new cap only with n2's next load sample.
  const sendBack = async (): Promise<string> => {
    await ws.waitFor('n1', `krgps -p ${large.pid} -o node=`, 'n1');
    return migrateTo(ws.lab, large.pid, 'n2').then(() => 'migrated', String);
  };
  await eventually(sendBack, (outcome) => outcome.includes('guest-memory-cap'), 60_000);
  expect(await large.ask('echo ${#ballast}')).toBe(String(32 << 20));
  expect(await small.ask(PRINT_NODE)).toBe('n2');
  await Promise.all([small.finish(), large.finish()]);
  await ws.configure({ guest_memory_percent: 50 });
  await ws.waitFor('n1', `krgrun --node n2 ${PRINT_NODE}`, 'n2');
});

test('sends guests away while a user types, and accepts guests again after the idle time', async () => {
  await ws.configure({ owner_policy: 'leave', idle_time_s: 600 });
  const holdPty = `import os, time; print(os.ttyname(os.openpty()[1])[5:], flush=True)
if os.fork() == 0: os.closerange(0, 3); time.sleep(600)`;
  const tty = await ws.output('n2', 'root', `python3 -c '${holdPty}'`);
  const login = `mkdir -p /run/systemd/sessions; touch -a -d '1 hour ago' /dev/${tty}
    printf 'ACTIVE=1\\nTYPE=tty\\nCLASS=user\\nTTY=${tty}\\n' >/run/systemd/sessions/1`;
  await ws.output('n2', 'root', login);
  const guest = await startGuest();
  await ws.output('n2', 'root', `touch -a /dev/${tty}`);
  await guest.waitForNode('n1');
  await ws.waitForState('online,in-use');
  await ws.waitFor('n1', `krgadm why ${guest.pid}`, 'n2 accepts no guests, because its owner needs the node');
  expect((await ws.exec('n1', 'bert', 'krgrun --node n2 true')).stderr).toContain('target-in-use');
  expect(await ws.output('n2', 'anna', `krgrun ${PRINT_NODE}`)).toBe('n2');

  await ws.configure({ idle_time_s: 1 });
  await ws.waitForState('online');
  await migrateTo(ws.lab, guest.pid, 'n2');
  await guest.finish();
});

test("counts local load as the owner's activity", async () => {
  await ws.configure({ owner_policy: 'leave', idle_time_s: 2, busy_cpus: 0.01 });
  const owner = ws.spawn('n2', 'anna', 'until read -t 0; do :; done');
  await ws.waitFor('n1', 'krgadm log', 'last activity: local load');
  owner.stdin.end();
  await owner.result();
});
