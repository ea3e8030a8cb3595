// Crash tests that send SIGKILL to processes other than the agents, at each step (failpoint) of a migration
// at which the process exists. The killed processes are the target's CRIU, krg-pages (which transfers
// memory), the shim (the program's parent on a remote node), and the program's PID on its home node, which is
// either the original process or its deputy (the relay that replaces the original).
//
// A "first" migration goes from the home node n1 to n2, and an "onward" migration from n2 to n3.
import { join } from 'node:path';
import { CrashLab } from '../../helpers/crash-lab';
import { expectOutcome, runScenario, type PausedMigration } from '../../helpers/crash-matrix';
import { testEachFailpoint } from '../../helpers/crash-suite';
import { HELPER_KILLED, type KillTarget } from '../../helpers/crash-rows';
import { cellsOf, nodeOf, type MigrationKind } from '../../helpers/crash-table';
import { LazyFixture } from '../../helpers/lazy-fixture';
import { compileFixture, eventually, readFileOrEmpty, scratchDirectory } from '../../helpers/migration';
import { sample } from '../../helpers/sample';

const scratch = scratchDirectory();
const crashLab = new CrashLab();
let program: string;

beforeAll(() => {
  program = compileFixture('journal', scratch.path);
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

// Kills `killTarget` for each migration that waits at a failpoint. krg-pages and the shim are selected by the
// program's PID in their command line. For CRIU, every restore on the node is killed.
async function kill(
  migration: MigrationKind,
  killTarget: KillTarget,
  paused: readonly PausedMigration[],
): Promise<void> {
  const pids = paused.map((item) => item.fixture.pid);
  if (killTarget === 'process at home')
    return void (await crashLab.shell('n1').run(`kill -9 ${pids.join(' ')}`));
  const node = nodeOf(migration, killTarget.startsWith('source') ? 'source' : 'target');
  const program = killTarget.endsWith('krg-pages')
    ? `krg-pages [a-z]+ (${pids.join('|')})[.]`
    : `krg-shim (${pids.join('|')}) `;
  const pattern = killTarget === "target's criu" ? 'criu: restore --rpc' : program;
  expect(await crashLab.killMatching(node, pattern)).toBeGreaterThan(0);
}

describe.each(sample(HELPER_KILLED, 5))(
  '$migration migration, the $killTarget is killed',
  ({ migration, killTarget, row }) => {
    testEachFailpoint(crashLab, {
      cells: cellsOf(row),
      run: (cells) =>
        runScenario(crashLab, program, scratch.path, {
          migration,
          cells,
          // A target that waits for two seconds learns of the commit by polling, and CRIU would then finish.
          prepare: () => {
            if (killTarget === "target's criu") crashLab.arm(nodeOf(migration, 'target'), 'target-resuming');
            return Promise.resolve();
          },
          event: async (paused) => {
            await kill(migration, killTarget, paused);
            crashLab.releaseAll();
          },
        }),
      check: (cell, observed) => expectOutcome(cell, observed, true, killTarget !== 'process at home'),
    });
  },
);

test('restarts a killed memory sender while the restored program is paused waiting for its memory', async () => {
  await crashLab.ensureReady();
  const fixture = await LazyFixture.start(crashLab.lab, compileFixture('lazy', scratch.path), 'check', 64);
  crashLab.arm('n2', 'target-arrived');
  const migration = crashLab.lab.exec('n1', ['migrate', '--mode', 'copy', String(fixture.pid), 'n2']);
  await eventually(
    () => Promise.resolve(crashLab.isReached('n2', 'target-arrived')),
    (isTrue) => isTrue,
  );
  // Stop the sender, so that no memory has been transferred when the sender is killed.
  await crashLab.shell('n1').run("kill -STOP $(pgrep -f 'krg-pages serve')");
  crashLab.disarm('n2', 'target-arrived');
  await eventually(
    () => crashLab.shell('n2').run('pgrep lazy'),
    (pids) => pids !== '',
  );
  expect(await crashLab.shell('n1').run('pgrep -c -x krg-pages')).toBe('1');
  await crashLab.killMatching('n1', 'krg-pages serve'); // the sender and its broker
  expect(await migration).toMatchObject({ code: 0, stderr: '' });
  expect(await fixture.check()).toBe('right 0');
  expect(await crashLab.shell('n1').run('krgadm log')).toMatch(
    /krg-pages of \d+ \(lazy\) exited and was restarted/,
  );
  expect(await fixture.stop()).toMatch(/ok\nstatus 0$/);
  expect(await crashLab.findLeftovers()).toBe('');
});

// The program enters each blocking system call before the migration. CRIU's dump interrupts the calls with
// EINTR, and the rollback must hide the interruption from the program.
test.each(['threads', 'processes'])(
  'preserves the full duration of blocking calls in %s when a migration fails after the dump',
  async (killTarget) => {
    await crashLab.ensureReady();
    const [program, file] = [compileFixture('waits', scratch.path), join(scratch.path, killTarget)];
    const pid = await crashLab
      .shell('n1')
      .run(`setsid ${program} ${killTarget[0] ?? ''} ${file} 4 </dev/null >/dev/null 2>&1 & echo $!`);
    await eventually(
      () => crashLab.shell('n1').run(`cat /proc/${pid}/syscall`),
      (text) => text.startsWith('34 '),
    ); // System call 34 is pause(2), which the program enters after starting all the other calls.
    crashLab.arm('n1', 'source-dumped', 'fail');
    const result = await crashLab.lab.exec('n1', ['migrate', pid, 'n2']);
    crashLab.disarm('n1', 'source-dumped');
    expect(result).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('failpoint source-dumped') as string,
    });
    const lines = await eventually(
      () => Promise.resolve(readFileOrEmpty(file).trim().split('\n')),
      (all) => all.length >= 7,
    );
    expect(lines.sort()).toEqual([
      'clock_nanosleep ok',
      'epoll ok',
      'futex-until ok',
      'nanosleep ok',
      'nanosleep-rest ok',
      'poll ok',
      'select ok',
    ]);
    await crashLab.shell('n1').run(`kill -9 -- -${pid}`);
    expect(await crashLab.findLeftovers()).toBe('');
  },
);
