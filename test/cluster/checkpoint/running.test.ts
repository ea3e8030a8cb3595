// checkpoint copies the memory of a program while that runs: nothing of it is old when the program is started again, and
// whoever dies in the middle harms neither it nor what was saved before.
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, readFileOrEmpty, scratchDirectory } from '../../helpers/migration';
import { NodeShell } from '../../helpers/node-shell';

const MIB = 24;
const CHECKPOINT_COUNT = 3;
const CHECK_COUNT = 3;
const previousFailpoints = process.env.KRG_FAILPOINTS;
let lab: Lab;
let shell: NodeShell;
let scratch: { path: string; remove: () => void };
let fixture: string;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 1, balance: false, scratch: 'everywhere' });
  shell = new NodeShell(lab, 'n1');
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
  fixture = compileFixture('whole', scratch.path);
});

afterAll(async () => {
  await shell.close();
  await lab.stop();
  scratch.remove();
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
});

const linesIn = (logFile: string): string[] => readFileOrEmpty(logFile).split('\n').slice(0, -1);

/** Resolves with what it says when it has added up its memory some times more. */
async function waitForChecks(logFile: string): Promise<string[]> {
  const before = linesIn(logFile).length;
  const lines = await eventually(
    () => Promise.resolve(linesIn(logFile)),
    ({ length }) => length >= before + CHECK_COUNT,
  );
  return lines.slice(before, before + CHECK_COUNT);
}

async function start(name: string, pauseMs = 5): Promise<{ pid: number; logFile: string }> {
  const logFile = join(scratch.path, name);
  const pid = await shell.run(`setsid ${fixture} ${logFile} ${MIB} ${pauseMs} >/dev/null & echo $!`);
  await waitForChecks(logFile);
  return { pid: Number(pid), logFile };
}

async function restart({ pid, logFile }: { pid: number; logFile: string }): Promise<void> {
  await shell.run(`kill -9 ${pid}; while [ -e /proc/${pid} ]; do sleep 0.05; done`);
  const before = linesIn(logFile).length;
  await shell.run(`setsid restart ${pid} >/dev/null & while [ ! -e /proc/${pid} ]; do sleep 0.05; done`);
  await eventually(
    () => Promise.resolve(linesIn(logFile).length),
    (now) => now > before, // it may have looked before it was saved, and only now says so
  );
}

test('a program that writes all the time comes back with all of its memory, but for what only one copy may have', async () => {
  const { pid, logFile } = await start('writes');
  for (let version = 1; version <= CHECKPOINT_COUNT; version++) {
    await lab.output('n1', ['checkpoint', '-q', String(pid)]);
    expect(await waitForChecks(logFile)).toEqual(
      Array(CHECK_COUNT).fill(version === 1 ? 'right kept' : 'right empty'),
    );
    await restart({ pid, logFile });
    expect(await waitForChecks(logFile)).toEqual(Array(CHECK_COUNT).fill('right empty'));
  }
  const log = await shell.run('krgadm log');
  expect(log.match(/was checkpointed as version \d.*, frozen for \d+ ms$/gm)).toHaveLength(CHECKPOINT_COUNT);
  await shell.run(`kill -9 ${pid}`);
}, 120_000);

test('a save has links to the memory that has not changed since the one before, which may be removed', async () => {
  const { pid, logFile } = await start('seldom', 100);
  const checkpointDirectory = `/run/krg/lib/checkpoints/${pid}`;
  for (let version = 1; version <= 3; version++) await lab.output('n1', ['checkpoint', '-q', String(pid)]);
  expect(await shell.run(`stat -c %h ${checkpointDirectory}/v2/1/pages-*`)).toMatch(/^[23]$/);
  await lab.output('n1', ['checkpoint', '--remove', String(pid), '1']);
  await lab.output('n1', ['checkpoint', '--remove', String(pid), '3']);
  await restart({ pid, logFile });
  expect(await waitForChecks(logFile)).toEqual(Array(CHECK_COUNT).fill('right empty'));
  await shell.run(`kill -9 ${pid}; while [ -e /proc/${pid} ]; do sleep 0.05; done`);
  await shell.run(
    `printf damaged | dd conv=notrunc status=none of=$(ls ${checkpointDirectory}/v2/1/pages-*)`,
  );
  const { code, stderr } = await lab.exec('n1', ['restart', String(pid)]);
  expect([code, stderr]).toEqual([
    1,
    expect.stringMatching(/v2 is damaged: 1\/pages-\d+\.img\.zst does not match its checksum/),
  ]);
}, 120_000);

test.each(['source-round', 'source-frozen', 'source-dumped'])(
  'when krg-precopy or the agent is killed at %s the program goes on, and the last save is good',
  async (failpoint) => {
    const { pid, logFile } = await start(failpoint);
    const file = `/run/krg/failpoints/${failpoint}`;
    await lab.output('n1', ['checkpoint', '-q', String(pid)]);
    await shell.run(`echo pause > ${file}`);
    const checkpointing = lab.spawn('n1', ['checkpoint', '-q', String(pid)]);
    await shell.run(
      `until [ -e ${file}.reached ]; do sleep 0.02; done; kill -9 $(pgrep -x krg-precopy); rm ${file}`,
    );
    expect((await checkpointing.result()).code).toBe(0); // it is written while it stands still
    expect(await shell.run('krgadm log')).toMatch(/pre-copy was not used: krg-precopy exited$/m);
    await shell.run(`echo exit > ${file}`);
    expect((await lab.exec('n1', ['checkpoint', '-q', String(pid)])).code).not.toBe(0);
    // restart asks the next agent
    await shell.run(`rm -f ${file}; until krgadm nodes >/dev/null; do sleep 0.1; done`);
    expect(await waitForChecks(logFile)).toEqual(Array(CHECK_COUNT).fill('right kept'));
    expect(await shell.run(`ls /run/krg/lib/checkpoints/${pid}`)).toBe('v1\nv2');
    await restart({ pid, logFile });
    expect(await waitForChecks(logFile)).toEqual(Array(CHECK_COUNT).fill('right empty'));
    await shell.run(`kill -9 ${pid}`);
  },
  120_000,
);
