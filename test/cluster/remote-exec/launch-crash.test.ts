// Crash tests for remote exec (`krgrun --node`). Each test pauses a launch at a failpoint (a named step in
// the agent) and then kills or delays one participant. The program must start at most once, its parent must
// learn the outcome, and no process or state may be left behind.
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { CrashLab } from '../../helpers/crash-lab';
import {
  waitForFileLine,
  eventually,
  migrateTo,
  PRINT_NODE,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sample } from '../../helpers/sample';

const FAILPOINTS = [
  ['launch-described', 'n1'],
  ['target-prepared', 'n2'],
  ['launch-prepared', 'n1'],
  ['target-restoring', 'n2'],
  ['target-paused', 'n2'],
  ['launch-paused', 'n1'],
  ['launch-ready', 'n1'],
  ['launch-committed', 'n1'],
  ['target-resuming', 'n2'],
  ['target-running', 'n2'],
  ['launch-done', 'n1'],
] as const;
const COMMIT_INDEX = 7; // first index in FAILPOINTS after the commit
const SAMPLE_SIZE = 4; // failpoints tested for each killed agent

const scratch = scratchDirectory();
const crashLab = new CrashLab();

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

interface Fixture {
  readonly child: TestProcess;
  readonly directory: string;
}

/** Starts a program that records its node in the file `ran`, reads one line and exits with status 7. */
function start(placement: string): Fixture {
  const directory = mkdtempSync(join(scratch.path, 'launch-'));
  const program = `${PRINT_NODE} >> ${directory}/ran; read -r line; echo "got $line"; exit 7`;
  const child = crashLab.lab.spawn('n1', [
    'bash',
    '-c',
    `krgrun ${placement} sh -c '${program}' <&0 & echo $! > ${directory}/pid; wait $!; echo "status $?"`,
  ]);
  return { child, directory };
}

async function pauseAt(placement: string, [point, node]: readonly [string, string]): Promise<Fixture> {
  await crashLab.ensureReady();
  crashLab.arm(node, point);
  const fixture = start(placement);
  await eventually(
    () => Promise.resolve(crashLab.isReached(node, point)),
    (isTrue) => isTrue,
  );
  return fixture;
}

async function killAgent(node: string): Promise<void> {
  const oldAgentPid = await crashLab.killAgent(node);
  crashLab.releaseAll();
  await crashLab.waitForAgentRestart(node, oldAgentPid);
  await eventually(
    () => crashLab.shell('n1').run('krgrun --node n2 true && echo ok'),
    (text) => text === 'ok',
  );
}

/**
 * Lets the program finish. Returns the output of its parent shell and the node where the program started, if
 * any.
 */
async function collectOutcome({
  child,
  directory,
}: Fixture): Promise<{ stdout: string; stderr: string; ran: string }> {
  await eventually(
    () => Promise.resolve(child.hasEnded || readFileOrEmpty(`${directory}/ran`) !== ''),
    (isTrue) => isTrue,
  );
  child.stdin.end('hello\n');
  const { stdout, stderr } = await child.result();
  return {
    stdout,
    stderr: stderr.replace(/bash: line \d+: +/, ''),
    ran: readFileOrEmpty(`${directory}/ran`),
  };
}

/**
 * Starts programs with `--best` until a launch pauses at the failpoint on another node, and returns that
 * program and node. A program starts locally if the scheduler does not yet know that another node has
 * capacity. Such a program is run to completion and discarded.
 */
async function startBest(): Promise<{ fixture: Fixture; reached: string }> {
  return eventually(
    async () => {
      const fixture = start('--best');
      const pausedOn = (): string =>
        ['n2', 'n3'].find((other) => crashLab.isReached(other, 'target-paused')) ?? '';
      const reached = await eventually(
        () => Promise.resolve(pausedOn()),
        (other) => other !== '' || readFileOrEmpty(`${fixture.directory}/ran`) !== '',
      );
      if (reached === '') await collectOutcome(fixture);
      return { fixture, reached };
    },
    ({ reached }) => reached !== '',
    40_000,
  );
}

const LAUNCHED = { stdout: 'got hello\nstatus 7\n', stderr: '', ran: 'n2\n' };
const REFUSED = {
  stdout: 'status 1\n',
  stderr: expect.stringMatching(/^krgrun: [^\n]+\n$/) as string,
  ran: '',
};

describe.each([
  ['home', 'n1'],
  ['target', 'n2'],
])('when the %s agent is killed', (_role, node) => {
  const failpoints = FAILPOINTS.map(
    (failpoint, index) => [failpoint[0], failpoint, index >= COMMIT_INDEX] as const,
  );
  test.each(sample(failpoints, SAMPLE_SIZE))(
    'starts the program once or not at all: %s',
    async (_point, failpoint, isCommitted) => {
      const fixture = await pauseAt('--node n2', failpoint);
      await killAgent(node);
      const observed = await collectOutcome(fixture);
      // The target agent may have restarted before the home agent first calls it, and then the launch
      // succeeds.
      const mayBeEarly = node === 'n2' && failpoint[0] === 'launch-described';
      expect([isCommitted || (mayBeEarly && observed.ran !== '') ? LAUNCHED : REFUSED]).toEqual([observed]);
      expect(await crashLab.findLeftovers()).toBe('');
    },
    120_000,
  );
});

test.each(FAILPOINTS.map((failpoint) => [failpoint[0], failpoint] as const))(
  'leaves nothing behind when krgrun is killed at %s',
  async (_point, failpoint) => {
    const fixture = await pauseAt('--node n2', failpoint);
    await crashLab.shell('n1').run(`kill -9 ${await waitForFileLine(`${fixture.directory}/pid`)}`);
    crashLab.releaseAll();
    const { stdout } = await fixture.child.result();
    expect(stdout).toBe('status 137\n');
    expect(await crashLab.findLeftovers()).toBe('');
  },
  120_000,
);

test('terminates a waiting krgrun immediately on a signal, and starts the program nowhere', async () => {
  const fixture = await pauseAt('--node n2', ['launch-paused', 'n1']);
  await crashLab.shell('n1').run(`kill -TERM ${await waitForFileLine(`${fixture.directory}/pid`)}`);
  expect((await fixture.child.result()).stdout).toBe('status 143\n');
  crashLab.releaseAll();
  expect(await crashLab.findLeftovers()).toBe('');
  expect(readFileOrEmpty(`${fixture.directory}/ran`)).toBe('');
}, 120_000);

test('waits for a krgrun that is stopped before it becomes the deputy', async () => {
  const fixture = await pauseAt('--node n2', ['launch-committed', 'n1']);
  const pid = await waitForFileLine(`${fixture.directory}/pid`);
  await crashLab.shell('n1').run(`kill -STOP ${pid}`);
  crashLab.releaseAll();
  await waitForFileLine(`${fixture.directory}/ran`);
  // Wait longer than the two seconds after which the agent normally gives up on an unresponsive deputy (the
  // process that represents the remote program on the home node).
  await new Promise((resolve) => setTimeout(resolve, 3000));
  await crashLab.shell('n1').run(`kill -CONT ${pid}`);
  expect(await collectOutcome(fixture)).toEqual(LAUNCHED);
  expect(await crashLab.findLeftovers()).toBe('');
}, 120_000);

test('waits for a target that is slow to prepare the launch', async () => {
  const fixture = await pauseAt('--node n2', ['target-prepared', 'n2']);
  // Wait longer than the five seconds that a live node has to answer most calls.
  await new Promise((resolve) => setTimeout(resolve, 6000));
  crashLab.releaseAll();
  expect(await collectOutcome(fixture)).toEqual(LAUNCHED);
  expect(await crashLab.findLeftovers()).toBe('');
}, 120_000);

test('delays a migration until the launch has finished', async () => {
  const fixture = await pauseAt('--node n2', ['launch-done', 'n1']);
  const pid = Number(await waitForFileLine(`${fixture.directory}/pid`));
  const migration = migrateTo(crashLab.lab, pid, 'n3');
  expect(await locateProcess(crashLab.lab, pid)).toBe('n2');
  crashLab.releaseAll();
  await migration;
  expect(await locateProcess(crashLab.lab, pid)).toBe('n3');
  expect(await collectOutcome(fixture)).toEqual(LAUNCHED);
}, 120_000);

test.each([
  ['launch-paused', REFUSED],
  ['launch-committed', { stdout: 'status 137\n', ran: '' }],
] as const)(
  'reports the outcome when the shim is killed at %s',
  async (point, expected) => {
    const fixture = await pauseAt('--node n2', [point, 'n1']);
    await crashLab.killMatching('n2', '[k]rg-shim');
    crashLab.releaseAll();
    expect(await collectOutcome(fixture)).toMatchObject(expected);
    expect(await crashLab.findLeftovers()).toBe('');
  },
  120_000,
);

test.each([
  ['home', 'n1'],
  ['target', 'n2'],
])(
  'starts a --best program locally when the %s agent is killed before the commit',
  async (_role, node) => {
    await crashLab.ensureReady();
    await crashLab.shell('n1').run("for i in 1 2 3 4; do nice -n 19 awk 'BEGIN{for(;;);}' >&- & done");
    for (const other of ['n2', 'n3']) crashLab.arm(other, 'target-paused');
    const { fixture, reached } = await startBest();
    await killAgent(node === 'n1' ? 'n1' : reached);
    expect(await collectOutcome(fixture)).toEqual({
      stdout: 'got hello\nstatus 7\n',
      stderr: '',
      ran: 'n1\n',
    });
    await crashLab.shell('n1').run('kill $(jobs -p)');
    expect(await crashLab.findLeftovers()).toBe('');
  },
  120_000,
);
