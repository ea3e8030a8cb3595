// Tests pre-copy migration through CRIU's pre-dump, in which memory is copied in rounds while the program
// still runs on the source. The rounds, the freeze, the images and the restore are real, but a CRIU wrapper
// (test/fixtures/criu-standin.py) fakes the dirty page tracking.
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { defaults } from '../../../agent/platform/config/defaults';
import { CrashLab } from '../../helpers/crash-lab';
import {
  waitForFileLine,
  compileFixture,
  eventually,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import type { CommandResult } from '../../helpers/running';

const CRIU = existsSync('dist/criu-command')
  ? readFileSync('dist/criu-command', 'utf8').trim()
  : defaults.criu.command;
const FAKE_CRIU = join(__dirname, '../../fixtures/criu-standin.py');

const scratch = scratchDirectory();
// The nodes share their disks, so that migrated programs need no sandbox (the namespaces in which a remote
// program sees its home node's files). Pre-copy is not used from a sandbox, because CRIU has only the user's
// privileges there.
const crashLab = new CrashLab({ disks: 'shared' });
let program: string;

beforeAll(async () => {
  program = compileFixture('words', scratch.path);
  await crashLab.ensureReady();
  for (const node of crashLab.nodes) await installFakeCriu(node);
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

// Makes a node use the CRIU wrapper. Restarts the agent, because an agent probes CRIU's features only at
// startup.
async function installFakeCriu(node: string): Promise<void> {
  for (const step of ['criu-check', 'criu-predump', 'criu-dump'])
    crashLab.arm(node, step, `REAL=${CRIU} KRG_CRIU_COMMAND=${FAKE_CRIU}`);
  await crashLab.waitForAgentRestart(node, await crashLab.killAgent(node));
}

let checksumFile: string;
let pid: number;

// Starts the fixture on n1 with the given amount of memory and its streams on /dev/null. Sets `pid`, and
// returns the checksum of the fixture's memory.
async function start(mebibytes: number): Promise<string> {
  checksumFile = join(scratch.path, 'sum');
  rmSync(checksumFile, { force: true });
  pid = Number(
    await crashLab
      .shell('n1')
      .run(`setsid ${program} ${mebibytes} ${checksumFile} </dev/null >/dev/null 2>&1 & echo $!`),
  );
  return waitForFileLine(checksumFile);
}

async function checksum(): Promise<string> {
  rmSync(checksumFile);
  await crashLab.shell('n1').run(`kill -USR1 ${pid}`);
  return waitForFileLine(checksumFile);
}

async function end(): Promise<void> {
  await crashLab.shell('n1').run(`kill ${pid}`);
  await eventually(
    () => locateProcess(crashLab.lab, pid),
    (node) => node === '',
  );
}

const migrate = (...args: string[]): Promise<CommandResult> =>
  crashLab.lab.exec('n1', ['migrate', '--trace', ...args]);
const stepsOf = (trace: CommandResult): string[] =>
  trace.stdout.split('\n').flatMap((line) => /^(round \d|abort precopy|freeze|dump)/.exec(line)?.[1] ?? []);

test('migrates a program out, onward and home with pre-copy', async () => {
  const before = await start(32);
  const first = await migrate('--mode', 'precopy', String(pid), 'n2');
  expect(first.stderr).toBe('');
  expect(stepsOf(first)).toEqual(['round 1', 'round 2', 'freeze', 'dump']);
  expect(first.stdout).toMatch(
    /\nprecopy: requested explicitly; expected downtime: .*precopy \d+ ms; round 2 sent [\d.]+ [KM]?i?B \([\d.]+ ms of transfer\)\n/,
  );
  const [, downtimeMs, totalMs] =
    /frozen for ([\d.]+) ms of ([\d.]+) ms/.exec(first.stdout)?.map(Number) ?? [];
  const roundsMs = [...first.stdout.matchAll(/^round \d +n1 +([\d.]+)/gm)].reduce(
    (total, match) => total + Number(match[1]),
    0,
  );
  expect((downtimeMs ?? NaN) + roundsMs).toBeLessThan(totalMs ?? NaN);
  expect(await checksum()).toBe(before);
  for (const target of ['n3', 'n1']) {
    const onward = await migrate('--mode', 'precopy', String(pid), target);
    expect(onward.stderr).toBe('');
    expect(stepsOf(onward).slice(0, 2)).toEqual(['round 1', 'round 2']);
    expect(await checksum()).toBe(before);
  }
  await end();
  expect(await crashLab.findLeftovers()).toBe('');
});

test.each([1, 2])(
  "falls back to another mode and deletes the rounds' images when round %d fails",
  async (round) => {
    const before = await start(32);
    crashLab.arm('n1', 'criu-predump', `FAIL_ROUND=${round} REAL=${CRIU} KRG_CRIU_COMMAND=${FAKE_CRIU}`);
    const result = await migrate('--mode', 'precopy', String(pid), 'n2');
    crashLab.arm('n1', 'criu-predump', `REAL=${CRIU} KRG_CRIU_COMMAND=${FAKE_CRIU}`);
    expect(result.stdout).toMatch(
      /\n(copy|postcopy): precopy was aborted: CRIU: criu pre-dump exited with status unknown; copying 3\d MiB would take/,
    );
    expect(stepsOf(result)).toEqual([...['round 1'].slice(0, round - 1), 'abort precopy', 'freeze', 'dump']);
    expect(await locateProcess(crashLab.lab, pid)).toBe('n2');
    expect(await checksum()).toBe(before);
    await end();
    expect(await crashLab.findLeftovers()).toBe('');
  },
);

test('skips pre-copy for a program whose main thread is always in a timed wait', async () => {
  const sleeper = Number(
    await crashLab.shell('n1').run('setsid sleep 1000 </dev/null >/dev/null 2>&1 & echo $!'),
  );
  await eventually(
    () => crashLab.shell('n1').run(`cat /proc/${sleeper}/wchan`),
    (wait) => wait.includes('nanosleep'),
  ); // wait until the program has entered its sleep
  const result = await migrate('--mode', 'precopy', String(sleeper), 'n2');
  expect(result.stdout).toMatch(
    /\ncopy: precopy was aborted: the main thread is always in a timed wait, which a pre-copy round would interrupt;/,
  );
  await crashLab.shell('n1').run(`kill ${sleeper}`);
  expect(await crashLab.findLeftovers()).toBe('');
});

test.each(['n2', 'n3'])(
  'keeps the agent working when the program is killed between two rounds of a migration to %s',
  async (target) => {
    await start(32);
    const source = target === 'n2' ? 'n1' : 'n2';
    if (target === 'n3') await migrate('--mode', 'copy', String(pid), 'n2');
    crashLab.arm(source, 'source-round', 'pause');
    const migration = migrate('--mode', 'precopy', String(pid), target);
    await eventually(
      () => Promise.resolve(crashLab.isReached(source, 'source-round')),
      (isTrue) => isTrue,
    );
    await crashLab.shell('n1').run(`kill -9 ${pid}`);
    await eventually(
      () => locateProcess(crashLab.lab, pid),
      (node) => node === '',
    );
    crashLab.disarm(source, 'source-round');
    expect((await migration).code).toBe(1);
    expect(await crashLab.findLeftovers()).toBe('');
    await start(32);
    expect((await migrate('--mode', 'precopy', String(pid), 'n2')).code).toBe(0);
    await end();
  },
);

test('leaves the program running when the agent crashes between two rounds', async () => {
  const before = await start(32);
  crashLab.arm('n1', 'source-round', 'exit');
  const oldAgentPid = await crashLab.shell('n1').run("pgrep -o -f '^krgd --config'");
  expect((await migrate('--mode', 'precopy', String(pid), 'n2')).code).toBe(1);
  crashLab.disarm('n1', 'source-round');
  await crashLab.waitForAgentRestart('n1', oldAgentPid);
  expect(await checksum()).toBe(before);
  await eventually(
    () => crashLab.lab.exec('n1', ['migrate', '--mode', 'precopy', String(pid), 'n2']),
    (result) => result.code === 0,
  );
  expect(await checksum()).toBe(before);
  await end();
  expect(await crashLab.findLeftovers()).toBe('');
});
