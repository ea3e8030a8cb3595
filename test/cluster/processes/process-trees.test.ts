// Tests parents and children that run on different nodes, and process trees that migrate as a whole.
import { mkdirSync, writeFileSync } from 'node:fs';
import type { Process__Output } from '../../../proto';
import type { Lab } from '../../helpers/lab';
import {
  waitForFileLine,
  compileFixture,
  eventually,
  migrateTo,
  readFileOrEmpty,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { callAgent } from '../../helpers/node-client';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/**
 * Checks that a query on n2 shows the right parent for remote children, and lists all the children under that
 * parent.
 */
async function expectRelationsVisible(children: readonly string[]): Promise<void> {
  const familyOf = async (pid: number): Promise<readonly Process__Output[]> => {
    const answer = await callAgent(lab, 'n2', (agent) =>
      agent.listProcesses({ pids: [pid], withRelatives: true }),
    );
    return answer.ok ? answer.value.processes : [];
  };
  const pids = children.map(Number);
  const family = await familyOf(pids[0] ?? 0);
  const parent = family.find(({ pid }) => pid === family.find((item) => item.pid === pids[0])?.ppid);
  expect(parent).toMatchObject({ node: 1, comm: 'bash' });
  const listedChildren = (await familyOf(parent?.pid ?? 0)).filter(({ ppid }) => ppid === parent?.pid);
  expect(listedChildren.map(({ pid }) => pid)).toEqual(expect.arrayContaining(pids));
}

test('migrates the children of a waiting script one by one, and preserves every exit status', async () => {
  const directory = `${scratch.path}/many`;
  mkdirSync(directory);
  const numbers = Array.from({ length: 5 }, (_unused, index) => index + 1);
  // The script prints the exit statuses last, because the children write to the same pipe.
  const script = `work() { echo $BASHPID > ${directory}/pid.$1; until [ -e ${directory}/go ]; do sleep 0.05; done; echo out $1; exit $1; }
for i in ${numbers.join(' ')}; do work $i & p[$i]=$!; done; wait \${p[3]}; echo third $?; for i in ${numbers.join(' ')}; do wait \${p[$i]}; s="$s$? "; done; echo "$s"`;
  const running = lab.exec('n1', ['bash', '-c', script], { timeoutMs: 100_000 });
  for (const number of numbers) {
    const pid = Number(await waitForFileLine(`${directory}/pid.${number}`));
    await migrateTo(lab, pid, number % 2 === 0 ? 'n2' : 'n3');
    expect(await locateProcess(lab, pid)).toBe(number % 2 === 0 ? 'n2' : 'n3');
    await lab.output('n1', ['test', '-d', `/proc/${pid}`]); // the deputy keeps the PID at home
  }
  await expectRelationsVisible(
    await Promise.all(numbers.map((number) => waitForFileLine(`${directory}/pid.${number}`))),
  );
  writeFileSync(`${directory}/go`, '');
  const lines = (await running).stdout.split('\n');
  expect(lines.slice(0, 6).sort()).toEqual([...numbers.map((number) => `out ${number}`), 'third 3'].sort());
  expect(lines[6]).toBe('1 2 3 4 5 ');
});

test('preserves parents, process groups and sessions within a tree across migrations', async () => {
  const directory = `${scratch.path}/family`;
  const fixture = compileFixture('tree', scratch.path);
  mkdirSync(directory);
  const running = lab.exec('n1', ['bash', '-c', `${fixture} ${directory}; echo $?`], { timeoutMs: 100_000 });
  const outside: unknown[][] = []; // the root's parent and session in each round
  const queryIds = async (round: number): Promise<{ root: number; others: Record<string, unknown[]> }> => {
    writeFileSync(`${directory}/ask.${round}`, '');
    const names = ['root', 'leader', 'mate', 'session', 'job', 'plain'];
    const answers = await Promise.all(names.map((name) => waitForFileLine(`${directory}/${name}.${round}`)));
    const [root = [], ...others] = answers.map((answer) => answer.split(' ').map(Number));
    const relative = ([pid, ppid, group, session]: number[]): unknown[] => [
      pid,
      ppid,
      group === root[2] ? 'of the root' : group,
      session === root[3] ? 'of the root' : session,
    ];
    outside.push([root[1], root[3]]);
    return {
      root: root[0] ?? 0,
      others: Object.fromEntries(others.map((answer, index) => [names[index + 1], relative(answer)])),
    };
  };
  const before = await queryIds(0);
  expect(before.others).toMatchObject({
    plain: [expect.anything(), before.root, 'of the root', 'of the root'],
  });
  for (const [index, node] of ['n2', 'n3', 'n1'].entries()) {
    await migrateTo(lab, before.root, node);
    expect(await queryIds(index + 1)).toEqual(before);
  }
  const [parent, session] = outside[1] ?? [];
  expect(parent).toBe(outside[0]?.[0]); // programs treat a new parent PID as the parent's death
  expect(outside.slice(2)).toEqual([
    [parent, session],
    [parent, session],
  ]);
  writeFileSync(`${directory}/stop.0`, '');
  expect((await running).stdout).toBe('11\n');
});

const STOPPED_CHILD = `import os, sys, time
out = sys.argv[1]; child = os.fork()
while child == 0:
    time.sleep(0.02); open(out + "/count", "a").write(".")
    if os.path.exists(out + "/up"): os.remove(out + "/up"); os.kill(os.getppid(), 18)
os.kill(child, 19); os.waitpid(child, os.WUNTRACED)
open(out + "/pids", "w").write("%d %d\\n" % (os.getpid(), child))
while not os.path.exists(out + "/end"):
    if os.path.exists(out + "/go"): os.remove(out + "/go"); os.kill(child, 18)
    time.sleep(0.01)
os.kill(child, 9)`;

test('does not stop a child again after its parent has continued it on a remote node', async () => {
  const directory = `${scratch.path}/stopped`;
  mkdirSync(directory);
  const running = lab.exec('n1', ['/usr/bin/python3', '-c', STOPPED_CHILD, directory], {
    timeoutMs: 100_000,
  });
  const [root = 0, child = 0] = (await waitForFileLine(`${directory}/pids`)).split(' ').map(Number);
  const count = (): number => readFileOrEmpty(`${directory}/count`).length;
  // Checks that the child keeps running for longer than the interval at which the home node polls its
  // deputies (the stand-ins of migrated processes) for stops.
  const expectKeepsRunning = async (): Promise<void> => {
    const before = count();
    await new Promise((resolve) => setTimeout(resolve, 500));
    await eventually(
      () => Promise.resolve(count()),
      (now) => now > before + 10,
    );
    const later = count();
    await eventually(
      () => Promise.resolve(count()),
      (now) => now > later + 10,
    );
  };
  const stateAtHome = (pid: number): Promise<string> =>
    lab.output('n1', ['ps', '-o', 'stat=', '-p', String(pid)]);
  const waitUntilResumedAtHome = (pid: number): Promise<string> =>
    eventually(
      () => stateAtHome(pid),
      (state) => !state.startsWith('T'),
    );
  // Sends SIGSTOP on the home node. The deputy stops first. The agent notices that and stops the migrated
  // process.
  const stop = async (pid: number): Promise<void> => {
    await lab.output('n1', ['kill', '-STOP', String(pid)]);
    await eventually(
      () => stateAtHome(pid),
      (state) => state.startsWith('T'),
    );
    await eventually(
      () => lab.exec('n1', ['krgps', '--no-headers', '-o', 'stat', '-p', String(pid)]),
      ({ stdout }) => stdout.trim().startsWith('T'),
    );
  };

  await migrateTo(lab, root, 'n2');
  writeFileSync(`${directory}/go`, '');
  await expectKeepsRunning();
  await waitUntilResumedAtHome(child); // a stopped deputy could not be stopped again below
  // Repeat with a stop that is sent on the home node. Such a stop is sent again to each node to which the
  // process migrates, and by each new agent, but must not take effect twice.
  await stop(child);
  await new Promise((resolve) => setTimeout(resolve, 1000));
  const stopped = count();
  await new Promise((resolve) => setTimeout(resolve, 200));
  expect(count()).toBe(stopped);
  writeFileSync(`${directory}/go`, '');
  await expectKeepsRunning();
  await waitUntilResumedAtHome(child); // a stopped deputy would stall the child's streams
  await stop(root);
  await new Promise((resolve) => setTimeout(resolve, 1000));
  expect(await stateAtHome(root)).toMatch(/^T/);
  writeFileSync(`${directory}/up`, '');
  await waitUntilResumedAtHome(root);
  await migrateTo(lab, root, 'n3');
  await expectKeepsRunning();
  await lab.output('n1', ['pkill', '-KILL', '-o', '-f', '^krgd --config']);
  await eventually(
    () => lab.exec('n1', ['krgps', '-o', 'node', '-p', String(root)]),
    ({ stdout }) => stdout.includes('n3'),
  );
  await expectKeepsRunning();
  writeFileSync(`${directory}/end`, '');
  expect((await running).code).toBe(0);
});
