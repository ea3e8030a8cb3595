// Memory that is sent ahead: rounds, freezing, images and restore are real, but CRIU is a stand-in that
// claims to track what is written (test/fixtures/criu-standin.py).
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
// From where its home serves its files a program moves on without it: CRIU has the rights of its user there.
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

// What CRIU can do is asked when an agent starts.
async function installFakeCriu(node: string): Promise<void> {
  for (const step of ['criu-check', 'criu-predump', 'criu-dump'])
    crashLab.arm(node, step, `REAL=${CRIU} KRG_CRIU_COMMAND=${FAKE_CRIU}`);
  await crashLab.waitForAgentRestart(node, await crashLab.killAgent(node));
}

let checksumFile: string;
let pid: number;

// A program with so many MiB and no streams, and its checksum.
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

test('a program moves with its memory sent ahead, and on, and home', async () => {
  const before = await start(32);
  const first = await migrate('--mode', 'precopy', String(pid), 'n2');
  expect(first.stderr).toBe('');
  expect(stepsOf(first)).toEqual(['round 1', 'round 2', 'freeze', 'dump']);
  expect(first.stdout).toMatch(
    /\nprecopy: requested explicitly; expected downtime: .*precopy \d+ ms; round 2 sent [\d.]+ [KM]?i?B \([\d.]+ ms of transfer\)\n/,
  );
  const [, frozenMs, totalMs] = /frozen for ([\d.]+) ms of ([\d.]+) ms/.exec(first.stdout)?.map(Number) ?? [];
  const roundsMs = [...first.stdout.matchAll(/^round \d +n1 +([\d.]+)/gm)].reduce(
    (total, match) => total + Number(match[1]),
    0,
  );
  expect((frozenMs ?? NaN) + roundsMs).toBeLessThan(totalMs ?? NaN);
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
  'when round %d fails the program runs on, moves another way, and the images of the rounds go',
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

test('a program whose main thread always waits with a time limit is left alone by the rounds', async () => {
  const sleeper = Number(
    await crashLab.shell('n1').run('setsid sleep 1000 </dev/null >/dev/null 2>&1 & echo $!'),
  );
  await eventually(
    () => crashLab.shell('n1').run(`cat /proc/${sleeper}/wchan`),
    (wait) => wait.includes('nanosleep'),
  ); // before that it is on its way there
  const result = await migrate('--mode', 'precopy', String(sleeper), 'n2');
  expect(result.stdout).toMatch(
    /\ncopy: precopy was aborted: the main thread is always in a timed wait, which a pre-copy round would interrupt;/,
  );
  await crashLab.shell('n1').run(`kill ${sleeper}`);
  expect(await crashLab.findLeftovers()).toBe('');
});

test.each(['n2', 'n3'])(
  'a program that is killed between two rounds is dead, its agent is not; the move was to %s',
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

test('an agent that dies between two rounds leaves a program that runs on', async () => {
  const before = await start(32);
  crashLab.arm('n1', 'source-round', 'exit');
  const oldAgentPid = await crashLab
    .shell('n1')
    .run("pgrep -o -f '^[^ ]*/node .*dist/agent/main.js --config'");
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
