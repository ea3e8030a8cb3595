// Tests failures during the post-copy window, in which a program already runs on the target while part of its
// memory is still on the source. The tests keep the window open by stopping the memory sender (`krg-pages
// serve`) before the program is restored. On the home node, the unsent memory stays in the memory holder, a
// krg-holder process.
import { writeFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { CrashLab } from '../../helpers/crash-lab';
import { LazyFixture } from '../../helpers/lazy-fixture';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';

const MIB = 64;
const TIMEOUT_S = 15; // long enough to detect and heal a partition, even on a busy machine
const SENDER = 'krg-pages serve';
const INJECTOR = join(__dirname, '../../../native/build/krg-inject');
const FETCHER = 'krg-pages fetch';
const scratch = scratchDirectory();
const crashLab = new CrashLab({ deadAfterS: TIMEOUT_S });
let program: string;

beforeAll(() => {
  program = compileFixture('lazy', scratch.path);
});

beforeEach(async () => {
  await crashLab.ensureReady();
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

interface PostCopyWindow {
  readonly fixture: LazyFixture;
  readonly source: string;
  readonly target: string;
  /** Continues the stopped sender, so that the memory transfer proceeds. */
  readonly resumeSender: () => Promise<unknown>;
}

/**
 * Migrates a new fixture with post-copy, and returns while the fixture runs on the target with memory still
 * missing. The migration goes from the home node n1 to n2 if `fromHome` is true, and otherwise from n2 to n3.
 * `prepare` runs while the fixture is on the source.
 */
async function enterPostCopyWindow(
  fromHome: boolean,
  mode = 'check',
  prepare?: (pid: number) => Promise<unknown>,
): Promise<PostCopyWindow> {
  const [source, target] = fromHome ? ['n1', 'n2'] : ['n2', 'n3'];
  const fixture = await LazyFixture.start(crashLab.lab, program, mode, MIB);
  if (!fromHome) await migrateTo(crashLab.lab, fixture.pid, 'n2');
  await prepare?.(fixture.pid);
  crashLab.arm(target, 'target-arrived');
  const migration = crashLab.lab.exec('n1', ['migrate', '--mode', 'postcopy', String(fixture.pid), target]);
  await eventually(
    () => Promise.resolve(crashLab.isReached(target, 'target-arrived')),
    (reached) => reached,
  );
  await crashLab.shell(source).run(`kill -STOP $(pgrep -f '${SENDER}')`);
  crashLab.disarm(target, 'target-arrived');
  const { code, stderr } = await migration;
  expect([code, stderr]).toEqual([0, '']);
  // krgps omits a node that does not reply in time, which happens on a busy machine.
  const listing = await eventually(
    () => listProcess(fixture),
    (text) => text !== '',
  );
  expect(listing).toContain(`${target} `);
  return {
    fixture,
    source,
    target,
    resumeSender: () => crashLab.shell(source).run(`kill -CONT $(pgrep -f '${SENDER}')`),
  };
}

const listProcess = async ({ pid }: LazyFixture): Promise<string> =>
  crashLab.shell('n1').run(`krgps --no-headers -o node,stat,cantmove -p ${pid}`);
const log = async (): Promise<string> => crashLab.shell('n1').run('krgadm log');

async function expectIntact({ fixture }: Pick<PostCopyWindow, 'fixture'>): Promise<void> {
  expect(await fixture.check()).toBe('right 0');
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await crashLab.findLeftovers()).toBe('');
}

async function expectKilled({ fixture }: PostCopyWindow, line: RegExp): Promise<void> {
  expect(await fixture.waitForExit()).toBe('status 137');
  expect(await eventually(log, (text) => line.test(text)).catch(log)).toMatch(line);
  expect(await crashLab.findLeftovers()).toBe('');
}

test('does not count untouched address space as incoming memory', async () => {
  const { lab } = crashLab;
  // A private anonymous mmap with PROT_NONE, which needs no memory even under strict overcommit.
  const script = `syscall(9, 0, ${totalmem()}, 0, 0x22, -1, 0) != -1 or die; $| = 1; print "$$\\n"; <STDIN>`;
  const sparse = lab.spawn('n1', ['perl', '-e', script], { cwd: '/' });
  const [, pid = ''] = await sparse.waitForOutput(/^(\d+)\n/, 60_000);
  crashLab.arm('n2', 'target-arrived');
  const migration = lab.exec('n1', ['migrate', '--mode', 'postcopy', pid, 'n2']);
  await eventually(() => Promise.resolve(crashLab.isReached('n2', 'target-arrived')), Boolean, 60_000);
  await crashLab.shell('n1').run(`kill -STOP $(pgrep -f '${SENDER}')`);
  crashLab.disarm('n2', 'target-arrived');
  expect(await migration).toMatchObject({ code: 0, stderr: '' });
  const launch = await lab.exec('n3', ['krgrun', '--node', 'n2', 'true'], { cwd: '/', stdin: '' });
  await crashLab.shell('n1').run(`kill -CONT $(pgrep -f '${SENDER}')`);
  sparse.stdin.end('\n');
  expect((await sparse.result()).code).toBe(0);
  expect(launch).toMatchObject({ code: 0, stderr: '' });
  expect(await crashLab.findLeftovers()).toBe('');
});

test('shows the pending memory transfer in krgps, and hides the memory holder that plain ps lists', async () => {
  const window = await enterPostCopyWindow(true);
  // Both listings are repeated if they omit n2.
  const listing = await eventually(() => listProcess(window.fixture), Boolean);
  expect(listing).toMatch(/^n2 +[RSD]m +post-copy from n1 is in progress$/);
  const names = await eventually(
    () => crashLab.shell('n1').run('krgps --no-headers -o comm'),
    (text) => text.includes('lazy'),
  );
  expect(names.match(/krg-holder|lazy/g)).toEqual(['lazy']);
  expect(await crashLab.shell('n1').run('ps -eo comm | grep -c krg-holder')).toBe('1');
  await window.resumeSender();
  // The state may be R or S: the fixture wakes every millisecond, and has to wait for the CPU while the agent
  // that samples the state is running.
  await eventually(
    () => listProcess(window.fixture),
    (text) => /^n2 +[RS] +(-|manual only: it lacks CAN_MIGRATE)$/.test(text),
  );
  await expectIntact(window);
});

test.each([
  ['home node', true],
  ['remote node', false],
])('keeps the program intact when the source agent is killed (source: %s)', async (_where, fromHome) => {
  const window = await enterPostCopyWindow(fromHome);
  const oldAgentPid = await crashLab.killAgent(window.source);
  await crashLab.waitForAgentRestart(window.source, oldAgentPid);
  await window.resumeSender();
  await expectIntact(window);
});

test.each([
  ['home node', true],
  ['remote node', false],
])('keeps the program intact when the target agent is killed (source: %s)', async (_where, fromHome) => {
  const window = await enterPostCopyWindow(fromHome);
  const oldAgentPid = await crashLab.killAgent(window.target);
  await crashLab.waitForAgentRestart(window.target, oldAgentPid);
  await eventually(
    () => listProcess(window.fixture),
    (text) => /post-copy from n\d is (in progress|stalled)/.test(text),
  );
  await window.resumeSender();
  await expectIntact(window);
});

test.each([
  ['home node', true],
  ['remote node', false],
])('restarts a killed memory sender (source: %s)', async (_where, fromHome) => {
  const window = await enterPostCopyWindow(fromHome);
  expect(await crashLab.killMatching(window.source, SENDER)).toBeGreaterThan(0);
  await expectIntact(window);
});

test('keeps the program intact across a temporary partition', async () => {
  const window = await enterPostCopyWindow(false);
  await crashLab.lab.partition(window.source, window.target);
  await window.resumeSender();
  await eventually(
    () => listProcess(window.fixture),
    (text) => text.includes('is stalled: the node is unreachable'),
  );
  await crashLab.lab.heal(window.source, window.target);
  await expectIntact(window);
});

test('kills the program and logs the reason when the source is unreachable for longer than the timeout', async () => {
  const window = await enterPostCopyWindow(false);
  await crashLab.lab.partition(window.source, window.target);
  expect(await window.fixture.waitForExit()).toBe('status 137');
  await crashLab.lab.heal(window.source, window.target);
  await window.resumeSender();
  await expectKilled(
    window,
    new RegExp(`was killed: post-copy from n2 failed: the node has been unreachable for ${TIMEOUT_S} s`),
  );
});

test('kills the program when the source loses power and reboots without the memory', async () => {
  const window = await enterPostCopyWindow(false);
  await crashLab.powerOff(window.source);
  await crashLab.boot(window.source);
  // Either reason is valid, because on a busy machine the boot may take longer than the timeout.
  await expectKilled(
    window,
    new RegExp(
      `was killed: post-copy from n2 failed: (n2 no longer has the memory pages of process .*|the node has been unreachable for ${TIMEOUT_S} s)`,
    ),
  );
});

test('kills the program when the memory holder is killed', async () => {
  const window = await enterPostCopyWindow(true);
  await crashLab
    .shell(window.source)
    .run(
      'pid=$(pgrep -x krg-holder); kill -9 $pid; while grep -qs "^State:.[^Z]" /proc/$pid/status; do sleep 0.02; done',
    );
  await window.resumeSender();
  await expectKilled(window, /was killed: post-copy from n1 failed/);
});

test('reports the program as killed when the target loses power', async () => {
  const window = await enterPostCopyWindow(true);
  await crashLab.powerOff(window.target);
  await crashLab.boot(window.target);
  expect(await window.fixture.waitForExit()).toBe('status 137');
  await window.resumeSender();
  expect(await crashLab.findLeftovers()).toBe('');
});

// The oldest process is the guard, which kills the program if the worker dies. The newest is the worker.
test.each([
  ['is killed', 'kill -KILL $(pgrep -n'],
  ['is terminated through its guard', 'kill -TERM $(pgrep -o'],
])(
  'kills the program when the page fetcher %s, before the program can read a wrong page',
  async (_, kill) => {
    const window = await enterPostCopyWindow(true, 'watch');
    await window.fixture.trigger();
    expect(await crashLab.shell(window.target).run(`pgrep -c -f '${FETCHER}'`)).toBe('3');
    await crashLab.shell(window.target).run(`${kill} -f '${FETCHER}')`);
    expect(await window.fixture.waitForExit()).toBe('status 137');
    await window.resumeSender();
    await expectKilled(window, /was killed: post-copy from n1 failed/);
  },
);

test('keeps the page fetcher until a slow CRIU has resumed the program', async () => {
  const fixture = await LazyFixture.start(crashLab.lab, program, 'check', MIB);
  const [source, target] = [crashLab.shell('n1'), crashLab.shell('n2')];
  crashLab.arm('n2', 'target-resuming');
  const migration = crashLab.lab.exec('n1', ['migrate', '--mode', 'postcopy', String(fixture.pid), 'n2']);
  await eventually(() => Promise.resolve(crashLab.isReached('n2', 'target-resuming')), Boolean, 60_000);
  const criu = await target.run('sed -n s/TracerPid:.//p /proc/$(pgrep -n -x lazy)/status');
  expect(Number(criu)).toBeGreaterThan(0);
  await target.run(`kill -STOP ${criu}`);
  crashLab.disarm('n2', 'target-resuming');
  await eventually(
    () => source.run(`pgrep -c -f '${SENDER}'`),
    (count) => count === '0',
  );
  await target.run(`sleep 6; kill -CONT ${criu}`); // longer than the grace period after an abort
  expect((await migration).code).toBe(0);
  await expectIntact({ fixture });
});

test('restarts a job from its checkpoint when post-copy fails', async () => {
  const window = await enterPostCopyWindow(false, 'check', async (pid) => {
    await crashLab.lab.output('n1', ['krgcapset', '-k', String(pid), '-e', '+SURVIVE']);
    // The migration to n2 may have used post-copy too, and a checkpoint is refused until the memory has arrived.
    const { code, stderr } = await eventually(
      () => crashLab.lab.exec('n1', ['checkpoint', String(pid)]),
      (result) => !result.stderr.includes('memory-incomplete'),
    );
    expect([code, stderr]).toEqual([0, '']);
  });
  await crashLab.shell(window.target).run(`kill -9 $(pgrep -n -f '${FETCHER}')`);
  await window.resumeSender();
  const restarted = new RegExp(`${window.fixture.pid} \\(lazy\\) migrated to n\\d \\(lost on n3\\)`);
  await eventually(log, (text) => restarted.test(text), 40_000);
  await expectIntact(window);
});

test('reports a SIGKILL on the target while memory is missing', async () => {
  const window = await enterPostCopyWindow(true);
  await crashLab.shell(window.target).run('kill -9 $(pgrep -x lazy)');
  await window.resumeSender();
  expect(await window.fixture.waitForExit()).toBe('status 137');
  expect(await crashLab.findLeftovers()).toBe('');
});

test('cleans up when the process is killed with SIGKILL on its home node', async () => {
  const window = await enterPostCopyWindow(true);
  await crashLab.shell('n1').run(`kill -9 ${window.fixture.pid}`);
  expect(await window.fixture.waitForExit()).toBe('status 137');
  await window.resumeSender();
  expect(await crashLab.findLeftovers()).toBe('');
});

test('creates the deputy only after the transfer if the memory holder cannot be created', async () => {
  const injector = join(scratch.path, 'injector');
  writeFileSync(
    injector,
    `#!/bin/sh\ncase " $* " in *' --holder '*) echo no process >&2; exit 3;; esac\nexec ${INJECTOR} "$@"\n`,
    { mode: 0o755 },
  );
  crashLab.arm('n1', 'krg-inject', `KRG_INJECT_COMMAND=${injector}`);
  const window = await enterPostCopyWindow(true);
  const exe = async (): Promise<string> =>
    crashLab.shell('n1').run(`readlink /proc/${window.fixture.pid}/exe`);
  await eventually(log, (text) =>
    /could not be replaced by a deputy: no process\..* its streams and signals are on hold until post-copy completes/.test(
      text,
    ),
  );
  expect(await exe()).toBe(program);
  await window.resumeSender();
  await eventually(exe, (path) => path.endsWith('/krg-deputy'));
  crashLab.disarm('n1', 'krg-inject');
  await expectIntact(window);
});
