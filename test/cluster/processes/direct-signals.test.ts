// Tests krgkill for a child and a process group that a guest has created. Neither has a deputy, so the signal goes
// directly to the node where the target runs. See agent/migration/source/direct-signals.ts.
import { CrashLab } from '../../helpers/crash-lab';
import { eventually, migrateTo } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const [COUNTED_SIGNAL, LAST_SIGNAL] = [35, 36]; // real-time signals, which the kernel queues
const COUNTER = `
import os, signal
wanted = {${COUNTED_SIGNAL}, ${LAST_SIGNAL}}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
os.setpgrp()
child = os.fork()
if child: print(os.getpid(), child, flush=True)
count = 0
while signal.sigwaitinfo(wanted).si_signo == ${COUNTED_SIGNAL}: count += 1
if child: os.wait()
print('parent' if child else 'child', count, flush=True)
`;

const crashLab = new CrashLab({});

jest.setTimeout(120_000);
beforeAll(() => crashLab.ensureReady());
afterEach(() => crashLab.releaseAll());
afterAll(() => crashLab.stop());

interface Counter {
  readonly run: TestProcess;
  readonly pid: number;
  readonly child: number;
}

async function startCounter(): Promise<Counter> {
  // The parent shell keeps the deputy from leading a process group.
  const command = [
    'sh',
    '-c',
    '"$@"; exit $?',
    'sh',
    'krgrun',
    '--node',
    'n2',
    '/usr/bin/python3',
    '-c',
    COUNTER,
  ];
  const run = crashLab.lab.spawn('n1', command, { stdin: '', cwd: '/' });
  const [, pid, child] = await run.waitForOutput(/^(\d+) (\d+)\n/, 60_000);
  return { run, pid: Number(pid), child: Number(child) };
}

/** Returns whether krgkill has reported success. */
async function send(target: number): Promise<boolean> {
  const { code, stderr } = await crashLab.lab.exec('n1', [
    'krgkill',
    `-${COUNTED_SIGNAL}`,
    '--',
    String(target),
  ]);
  expect(stderr).toMatch(/^$|is being migrated|did not answer/);
  return code === 0;
}

async function expectCounts({ run, pid, child }: Counter, ofParent: number, ofChild: number): Promise<void> {
  await crashLab.lab.output('n1', ['krgkill', `-${LAST_SIGNAL}`, '--', `-${pid}`]);
  expect((await run.result()).stdout).toBe(`${pid} ${child}\nchild ${ofChild}\nparent ${ofParent}\n`);
}

test("finds a guest's own process group after the guest has returned home", async () => {
  const counter = await startCounter();
  await migrateTo(crashLab.lab, counter.pid, 'n1');
  expect(await send(-counter.pid)).toBe(true);
  await expectCounts(counter, 1, 1);
});

test('refuses a signal while the outcome of a migration is open, instead of losing the signal', async () => {
  const counter = await startCounter();
  crashLab.arm('n1', 'home-restored');
  const migration = migrateTo(crashLab.lab, counter.pid, 'n3');
  await eventually(
    () => Promise.resolve(crashLab.isReached('n1', 'home-restored')),
    (isReached) => isReached,
    60_000,
  );
  expect(await Promise.all([send(counter.child), send(-counter.pid)])).toEqual([false, false]);
  crashLab.disarm('n1', 'home-restored');
  await migration;
  expect([await send(counter.child), await send(-counter.pid)]).toEqual([true, true]);
  await expectCounts(counter, 1, 2);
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
    sendRepeatedly(-counter.pid),
    migrateRepeatedly().finally(() => (isMigrating = false)),
  ]);
  await expectCounts(counter, toGroup, toGroup + toChild);
});
