// Tests the signals that bypass the deputy: those of krgkill for a child or a process group that a guest has
// created, and those between the guests of one node. See agent/migration/source/direct-signals.ts.
import { parseAlias } from '../../../proto/pid';
import { CrashLab } from '../../helpers/crash-lab';
import { eventually, migrateTo } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
const [COUNTED_SIGNAL, LAST_SIGNAL] = [35, 36]; // real-time signals, which the kernel queues
const COUNTER = `
import os, signal
wanted = {${COUNTED_SIGNAL}, ${LAST_SIGNAL}}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
child = os.fork()
if child:
    os.setpgid(child, child)
    print(os.getpid(), child, flush=True)
    os.wait()
else:
    count = 0
    while signal.sigwaitinfo(wanted).si_signo == ${COUNTED_SIGNAL}: count += 1
    print('received', count)
`;

const crashLab = new CrashLab({});
/** The requests that have timed out, whose signals may or may not have arrived. */
let unknownCount = 0;

jest.setTimeout(120_000);
beforeAll(() => crashLab.ensureReady());
beforeEach(() => void (unknownCount = 0));
afterEach(() => crashLab.releaseAll());
afterAll(() => crashLab.stop());

interface Counter {
  readonly run: TestProcess;
  readonly pid: number;
  readonly child: number;
}

async function startCounter(): Promise<Counter> {
  const command = ['krgrun', '--node', 'n2', '/usr/bin/python3', '-c', COUNTER];
  const run = crashLab.lab.spawn('n1', command, { stdin: '', cwd: '/' });
  const [, pid, child] = await run.waitForOutput(/^(\d+) (\d+)\n/, 60_000);
  return { run, pid: Number(pid), child: Number(child) };
}

/** Starts a migration to n3, and returns once the tree is restored there but not committed. */
async function pauseMigration(pid: number): Promise<{ done: Promise<void> }> {
  crashLab.arm('n1', 'home-restored');
  const done = migrateTo(crashLab.lab, pid, 'n3');
  await eventually(
    () => Promise.resolve(crashLab.isReached('n1', 'home-restored')),
    (isReached) => isReached,
    60_000,
  );
  return { done };
}

/** Returns whether krgkill has reported success. */
async function send(target: number): Promise<boolean> {
  const { code, stderr } = await crashLab.lab.exec('n1', [
    'krgkill',
    `-${COUNTED_SIGNAL}`,
    '--',
    String(target),
  ]);
  expect(stderr).toMatch(/^$|is being migrated|did not (answer|respond)/);
  if (/did not (answer|respond)/.test(stderr)) unknownCount++;
  return code === 0;
}

async function expectCount({ run, child }: Counter, count: number): Promise<void> {
  await crashLab.lab.output('n1', ['krgkill', `-${LAST_SIGNAL}`, String(child)]);
  const received = Number(/^received (\d+)$/m.exec((await run.result()).stdout)?.[1]);
  expect(received).toBeGreaterThanOrEqual(count);
  expect(received).toBeLessThanOrEqual(count + unknownCount);
}

test("finds a guest's own process group after the guest has returned home", async () => {
  // The root's deputy does not create the group at home, because the tree has a second deputy.
  const script =
    '$| = 1; fork or exec "sleep", 1000; print "$$\\n"; <STDIN>; setpgrp; print "leader\\n"; wait';
  const run = crashLab.lab.spawn('n1', ['sh', '-c', 'perl -e "$0"; echo "ended $?"', script], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
  for (const node of ['n2', 'n1']) await migrateTo(crashLab.lab, pid, node);
  run.stdin.end('\n');
  await run.waitForOutput(/leader/);
  await crashLab.lab.output('n1', ['krgkill', '--', `-${pid}`]);
  await run.waitForOutput(/ended 143/);
  await crashLab.lab.output('n1', ['krgpkill', '-x', 'sleep']);
  await run.result();
});

test('refuses a signal while the outcome of a migration is open, instead of losing the signal', async () => {
  const counter = await startCounter();
  const migration = await pauseMigration(counter.pid);
  expect(await Promise.all([send(counter.child), send(-counter.child)])).toEqual([false, false]);
  crashLab.disarm('n1', 'home-restored');
  await migration.done;
  expect([await send(counter.child), await send(-counter.child)]).toEqual([true, true]);
  await expectCount(counter, 2);
});

test('never acts on the wrong one of two processes that guests have forked with the same PID', async () => {
  const { lab } = crashLab;
  const script =
    'sleep 1000 & until grep -qx sleep /proc/$!/comm; do :; done; echo $$ $!; wait $!; echo ended $?';
  const run = lab.spawn('n1', [...AS_USER, 'krgrun', '--node', 'n2', 'sh', '-c', script], {
    stdin: '',
    cwd: '/',
  });
  const [, root, pid = ''] = await run.waitForOutput(/^(\d+) (\d+)\n/, 60_000);
  await migrateTo(lab, Number(root), 'n3');
  // Setting the cursor replaces the 16,000 forks after which n2 assigns the PID again.
  const takePid = `until echo ${Number(pid) - 1} >/proc/sys/kernel/ns_last_pid; tail -f /dev/null & [ $! = ${pid} ]
    do kill $!; wait $!; done; until grep -qx tail /proc/$!/comm; do :; done; echo taken; wait $!; echo ended $?`;
  const bystander = lab.spawn('n1', ['krgrun', '--node', 'n2', 'sh', '-c', takePid], { stdin: '', cwd: '/' });
  await bystander.waitForOutput(/taken/, 60_000);

  const commands = [
    ['krgkill', pid],
    ['krgrenice', '5', pid],
    ['krgwait', pid],
    ['migrate', pid, 'n1'],
    ['checkpoint', pid],
    ['krgcapset', '--pid', pid, '--lock'],
  ];
  for (const command of commands) {
    const { code, stderr } = await lab.exec('n1', command);
    expect([command, code, stderr]).toEqual([command, 1, expect.stringMatching(/on each of n2, n3/)]);
  }
  await lab.output('n1', ['krgpkill', '-u', '51000', '-x', 'sleep']);
  await run.waitForOutput(/ended 143/);
  await lab.output('n1', ['krgkill', '-KILL', pid]);
  await bystander.waitForOutput(/ended 137/);
});

test("does not take a guest's child for the local process whose PID the child has taken", async () => {
  const { lab } = crashLab;
  const report = 'until grep -qx $name /proc/$!/comm; do :; done; echo $$ $!; wait $!; echo ended $?';
  const victim = lab.spawn('n1', ['sh', '-c', `name=sleep; sleep 1000 & ${report}`], { stdin: '', cwd: '/' });
  const [, , pid = ''] = await victim.waitForOutput(/^(\d+) (\d+)\n/, 60_000);
  // Setting the cursor replaces a fork storm that outruns krg-init.
  const takePid = `until echo ${Number(pid) - 1} >/proc/sys/kernel/ns_last_pid; tail -f /dev/null & [ $! = ${pid} ]
    do kill $!; wait $!; done; name=tail; ${report}`;
  const decoy = lab.spawn('n1', ['krgrun', '--node', 'n2', 'sh', '-c', takePid], { stdin: '', cwd: '/' });
  const [, root] = await decoy.waitForOutput(/^(\d+) (\d+)\n/, 60_000);
  try {
    expect(parseAlias(Number(await lab.output('n1', ['krgpgrep', '-x', 'tail'])))?.node).toBe(2);
    await expect(migrateTo(lab, Number(root), 'n3')).rejects.toThrow(/started-before-krg/);
    await lab.output('n1', ['krgpkill', '-KILL', '-x', 'tail']);
    await decoy.waitForOutput(/ended 137/);
  } finally {
    await lab.exec('n1', ['sh', '-c', `kill ${pid}`]);
  }
  expect((await victim.result()).stdout).toContain('ended 143');
});

test("does not take the source's copy of a migrated child for a second process", async () => {
  const counter = await startCounter();
  crashLab.arm('n2', 'source-injecting');
  const done = migrateTo(crashLab.lab, counter.pid, 'n3');
  await eventually(
    () => crashLab.lab.output('n1', ['krgps', '--no-headers', '-o', 'node', '-p', String(counter.child)]),
    (nodes) => nodes.includes('n2') && nodes.includes('n3'),
    60_000,
  );
  await crashLab.lab.output('n1', ['krgkill', '-0', String(counter.child)]);
  crashLab.disarm('n2', 'source-injecting');
  await done;
  await expectCount(counter, 0);
});

test('delivers each signal once during repeated migrations', async () => {
  const counter = await startCounter();
  let isMigrating = true;
  const sendRepeatedly = async (target: number): Promise<number> => {
    let count = 0;
    while (isMigrating) count += Number(await send(target));
    return count;
  };
  const migrateRepeatedly = async (): Promise<void> => {
    for (const node of ['n3', 'n1', 'n2']) await migrateTo(crashLab.lab, counter.pid, node);
  };
  const [toChild, toGroup] = await Promise.all([
    sendRepeatedly(counter.child),
    sendRepeatedly(-counter.child),
    migrateRepeatedly().finally(() => (isMigrating = false)),
  ]);
  await expectCount(counter, toGroup + toChild);
});

test("delivers a guest's signal for another guest that is leaving the same node", async () => {
  const { lab } = crashLab;
  const start = (script: string): TestProcess =>
    lab.spawn('n1', [...AS_USER, 'krgrun', '--node', 'n2', 'perl', '-e', `$| = 1; ${script}`], {
      cwd: '/',
    });
  const receiver = start('$SIG{USR1} = sub { exit 7 }; print "$$\\n"; sleep 1 while 1');
  const pid = Number((await receiver.waitForOutput(/^(\d+)\n/, 60_000))[1]);
  const sender = start(`print "ready\\n"; <STDIN>; print kill("USR1", ${pid})`);
  await sender.waitForOutput(/ready/, 60_000);
  const migration = await pauseMigration(pid);
  sender.stdin.end();
  expect((await sender.result()).stdout).toBe('ready\n1');
  crashLab.disarm('n1', 'home-restored');
  await migration.done.catch(() => undefined); // the program exits as soon as it runs
  expect((await receiver.result()).code).toBe(7);
});
