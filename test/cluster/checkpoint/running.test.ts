// Tests checkpoints that copy a program's memory while the program keeps running. A restarted program must
// see no stale memory. A crash of krg-precopy (the helper that copies the memory) or of the agent during a
// checkpoint must harm neither the program nor earlier checkpoints.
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

/**
 * Waits for the fixture to verify its memory checksum CHECK_COUNT more times, and returns the new log lines.
 * Each line is "right" or "wrong" for the checksum, then "kept" or "empty" for a MADV_WIPEONFORK page.
 */
async function waitForChecks(logFile: string): Promise<string[]> {
  const before = linesIn(logFile).length;
  const lines = await eventually(
    () => Promise.resolve(linesIn(logFile)),
    ({ length }) => length >= before + CHECK_COUNT,
  );
  return lines.slice(before, before + CHECK_COUNT);
}

async function start(name: string, pauseMs = 5, hotMib = MIB): Promise<{ pid: number; logFile: string }> {
  const logFile = join(scratch.path, name);
  const pid = await shell.run(
    `setsid ${fixture} ${logFile} ${MIB} ${pauseMs} ${hotMib} >/dev/null & echo $!`,
  );
  await waitForChecks(logFile);
  return { pid: Number(pid), logFile };
}

async function restart({ pid, logFile }: { pid: number; logFile: string }): Promise<void> {
  await shell.run(`kill -9 ${pid}; while [ -e /proc/${pid} ]; do sleep 0.05; done`);
  const before = linesIn(logFile).length;
  await shell.run(`setsid restart ${pid} >/dev/null & while [ ! -e /proc/${pid} ]; do sleep 0.05; done`);
  await eventually(
    () => Promise.resolve(linesIn(logFile).length),
    // Skip one line, because the first line after the restart may report a check made before the checkpoint.
    (now) => now > before,
  );
}

test('restores all memory of a continuously writing program, except for MADV_WIPEONFORK pages', async () => {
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

test('hard-links unchanged memory to the previous checkpoint, which can still be removed', async () => {
  // Most of the memory never changes, however long a checkpoint takes. Otherwise each checkpoint could be full.
  const { pid, logFile } = await start('seldom', 100, 2);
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
  'keeps the program and its last checkpoint intact when krg-precopy or the agent is killed at %s',
  async (failpoint) => {
    const { pid, logFile } = await start(failpoint);
    const file = `/run/krg/failpoints/${failpoint}`;
    await lab.output('n1', ['checkpoint', '-q', String(pid)]);
    await shell.run(`echo pause > ${file}`);
    const checkpointing = lab.spawn('n1', ['checkpoint', '-q', String(pid)]);
    await shell.run(
      `until [ -e ${file}.reached ]; do sleep 0.02; done; kill -9 $(pgrep -x krg-precopy); rm ${file}`,
    );
    // The checkpoint falls back to copying the memory while the program is frozen.
    expect((await checkpointing.result()).code).toBe(0);
    expect(await shell.run('krgadm log')).toMatch(/pre-copy was not used: krg-precopy exited$/m);
    await shell.run(`echo exit > ${file}`);
    expect((await lab.exec('n1', ['checkpoint', '-q', String(pid)])).code).not.toBe(0);
    // Wait for the agent to restart, because the `restart` command needs a running agent.
    await shell.run(`rm -f ${file}; until krgadm nodes >/dev/null; do sleep 0.1; done`);
    expect(await waitForChecks(logFile)).toEqual(Array(CHECK_COUNT).fill('right kept'));
    expect(await shell.run(`ls /run/krg/lib/checkpoints/${pid}`)).toBe('v1\nv2');
    await restart({ pid, logFile });
    expect(await waitForChecks(logFile)).toEqual(Array(CHECK_COUNT).fill('right empty'));
    await shell.run(`kill -9 ${pid}`);
  },
  120_000,
);
