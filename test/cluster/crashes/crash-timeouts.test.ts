// Crash tests that partition the network at each step (failpoint) of a migration, and heal the partition only
// after both sides have timed out.
//
// A "first" migration goes from the home node n1 to n2, and an "onward" migration from n2 to n3.
import { readFileSync, writeFileSync } from 'node:fs';
import { CrashLab } from '../../helpers/crash-lab';
import { expectOutcome, runScenario, type PausedMigration } from '../../helpers/crash-matrix';
import { testEachFailpoint } from '../../helpers/crash-suite';
import { LASTING_PARTITION } from '../../helpers/crash-rows';
import { cellsOf, nodeOf } from '../../helpers/crash-table';
import { compileFixture, eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import { sample } from '../../helpers/sample';

const TIMEOUT_S = 5;
const DETECTION_S = 10; // time that an agent needs to notice that its pings go unanswered
const EXIT_TIMEOUT_MS = 60_000;

const scratch = scratchDirectory();
const crashLab = new CrashLab({ deadAfterS: TIMEOUT_S });
let program: string;

beforeAll(() => {
  program = compileFixture('journal', scratch.path);
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

// A script that prints "still" if no copy of the migrating test program (`journal`) on the node gets any CPU
// time for 0.3 s.
const CHECK_FROZEN_SCRIPT = `look() { cat /dev/null $(pgrep -x journal | sed 's|.*|/proc/&/schedstat|'); }
a=$(look); sleep 0.3; [ "$a" = "$(look)" ] && echo still`;

// Waits until each side has given up independently, while the partition still lasts. On the home node, the
// deputies (the relays that stand in for migrated processes) must have been killed. On the partitioned node,
// the migrated processes must have stopped running.
async function waitForBothSidesToAbort(
  paused: readonly PausedMigration[],
  partitionedNode: string,
): Promise<void> {
  const killed = paused.filter((item) => item.expected === 'killed');
  await eventually(
    () =>
      Promise.resolve(
        killed.filter((item) => item.fixture.status === undefined).map((item) => item.failpoint),
      ),
    (waiting) => waiting.length === 0,
    EXIT_TIMEOUT_MS,
  );
  await eventually(
    () => crashLab.shell(partitionedNode).run(CHECK_FROZEN_SCRIPT),
    (output) => output === 'still',
    EXIT_TIMEOUT_MS,
  );
}

describe.each(sample(LASTING_PARTITION, 2))(
  '$migration migration, the partition between $between outlasts the timeout',
  ({ migration, between, row }) => {
    const [from, to] = between.map((role) => nodeOf(migration, role)) as [string, string];
    testEachFailpoint(crashLab, {
      cells: cellsOf(row),
      run: (cells) =>
        runScenario(crashLab, program, scratch.path, {
          migration,
          cells,
          event: async (paused) => {
            await crashLab.lab.partition(from, to);
            crashLab.releaseAll();
            await waitForBothSidesToAbort(paused, to).finally(() => crashLab.lab.heal());
          },
        }),
      check: (cell, observed) => expectOutcome(cell, observed, true),
    });
  },
);

test('completes a write that was blocked while the guest was suspended', async () => {
  await crashLab.ensureReady();
  const script = `import os, sys, threading
reader, writer = os.pipe(); print(os.getpid(), flush=True); sys.stdin.readline()
threading.Thread(target=lambda: (print(os.write(writer, bytes(999_999))), os.close(writer))).start()
os.read(reader, 1); print('blocked', flush=True); sys.stdin.readline()
while os.read(reader, 65536): pass`;
  const running = crashLab.lab.spawn('n1', ['python3', '-c', script]);
  const pid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  await migrateTo(crashLab.lab, pid, 'n2');
  running.stdin.write('\n');
  await running.waitForOutput(/blocked/);
  const homeAgentPid = await crashLab.shell('n1').run("pgrep -o -f '^krgd --config'");
  await crashLab.shell('n1').run(`kill -STOP ${homeAgentPid}`);
  await eventually(
    () => crashLab.shell('n2').run(`krgps --no-headers -o stat -p ${pid}`),
    (state) => state.startsWith('F'),
    EXIT_TIMEOUT_MS,
  ).finally(() => crashLab.shell('n1').run(`kill -CONT ${homeAgentPid}`));
  running.stdin.end('\n');
  expect(await running.result()).toMatchObject({ code: 0, stdout: `${pid}\nblocked\n999999\n` });
}, 120_000);

test('freezes a guest while its home agent is silent, even across an agent restart, but tolerates a silent remote agent', async () => {
  await crashLab.ensureReady();
  const file = `${scratch.path}/ticks`;
  // The shell prints its PID, because a starting agent also runs processes named sh.
  const script = `echo $$; while sleep 0.05; do echo . >> ${file}; [ -e ${file}.end ] && exit 7; done`;
  const running = crashLab.lab.spawn('n1', ['sh', '-c', script], { stdin: '' });
  const pid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  await migrateTo(crashLab.lab, pid, 'n2');
  const agentOf = (node: string): Promise<string> => crashLab.shell(node).run("pgrep -o -f '^krgd --config'");
  const homeAgentPid = await agentOf('n1');
  await crashLab.shell('n1').run(`kill -STOP ${homeAgentPid}`);
  const state = (): Promise<string> =>
    crashLab.shell('n2').run(`krgps --no-headers -o stat,cantmove -p ${pid}`);
  const isFrozen = (text: string): boolean => /^F\S* +frozen until home node n1 responds/.test(text);
  await eventually(state, isFrozen, EXIT_TIMEOUT_MS);
  await crashLab.killAgent('n2');
  await eventually(state, isFrozen, EXIT_TIMEOUT_MS);
  const ticks = readFileSync(file, 'utf8').length;
  await new Promise((resolve) => setTimeout(resolve, 300));
  expect(readFileSync(file, 'utf8')).toHaveLength(ticks);
  await crashLab.shell('n1').run(`kill -CONT ${homeAgentPid}`);
  await eventually(
    () => Promise.resolve(readFileSync(file, 'utf8').length),
    (length) => length > ticks,
  );
  // The home node must not give up on the program when only the remote node's agent is silent, because the
  // program keeps running without that agent.
  const remoteAgentPid = await agentOf('n2');
  await crashLab.shell('n2').run(`kill -STOP ${remoteAgentPid}`);
  await new Promise((resolve) => setTimeout(resolve, 1000 * (TIMEOUT_S + DETECTION_S)));
  await crashLab.shell('n2').run(`kill -CONT ${remoteAgentPid}`);
  writeFileSync(`${file}.end`, '');
  expect((await running.result(EXIT_TIMEOUT_MS)).code).toBe(7);
  expect(await crashLab.findLeftovers()).toBe('');
}, 180_000);
