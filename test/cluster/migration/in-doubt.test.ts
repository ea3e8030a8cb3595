// Tests the in-doubt state, in which a node does not know whether the home node (the migration's coordinator)
// has committed. The node must keep its copy of the process frozen, show that in krgps, and query the home
// node. Also tests that a restarted agent finishes the work of a crashed agent.
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf, PRINT_NODE, locateProcess } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalStderr } from '../../helpers/refusal-matchers';
import { waitUntilConnected } from '../../helpers/node-client';

const NODES = ['n1', 'n2', 'n3'];
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

// The tests partition the network and crash agents.
beforeEach(() => waitUntilConnected(lab, NODES));

afterAll(async () => {
  await lab.stop();
});

function failpoint(node: string, name: string): string {
  return join('/proc', String(lab.initPid(node)), 'root/run/krg/failpoints', name);
}

async function waitForFailpoint(node: string, name: string): Promise<void> {
  await eventually(
    () => Promise.resolve(existsSync(failpoint(node, `${name}.reached`))),
    (isTrue) => isTrue,
  );
}

async function agentPid(node: string): Promise<string> {
  return (await lab.exec(node, ['pgrep', '-o', '-f', '^krgd --config'])).stdout.trim();
}

test('refuses to start a second agent on a node', async () => {
  const second = await lab.exec('n1', [
    process.execPath,
    join(__dirname, '../../../dist/agent/main.js'),
    '--config',
    '/run/krg/krg.toml',
  ]);
  expect([second.code, second.stderr]).toEqual([1, 'krgd: another krgd is already using /run/krg\n']);
});

test("keeps both copies waiting while partitioned from the home node, and then follows the home node's decision", async () => {
  const running = lab.exec('n1', ['bash', '-c', 'sleep 4322 & wait $!; echo status $?'], {
    timeoutMs: 240_000,
  });
  const pid = await pidOf(lab, 'sleep');
  await migrateTo(lab, pid, 'n2');
  writeFileSync(failpoint('n3', 'target-paused'), 'pause');
  writeFileSync(failpoint('n1', 'home-dumped'), 'pause');
  const migration = lab.exec('n1', ['migrate', String(pid), 'n3'], { timeoutMs: 120_000 });
  // The target can pause before the source's reply has arrived. A lost reply would make the refusal name n2.
  await waitForFailpoint('n1', 'home-dumped');
  rmSync(failpoint('n1', 'home-dumped'));
  await waitForFailpoint('n3', 'target-paused');
  await lab.partition('n1', 'n2');
  await lab.partition('n1', 'n3');
  rmSync(failpoint('n3', 'target-paused'));
  const listProcess = async (): Promise<string> =>
    (await lab.exec('n2', ['krgps', '--no-headers', '-o', 'node,stat,cantmove', '-p', String(pid)])).stdout;
  const waiting =
    /^n2 +F\S* +frozen until home node n1 reports whether the migration to n3 was committed *\nn3 +F\S* +paused until home node n1 reports whether the migration was committed *\n$/;
  await eventually(listProcess, (text) => waiting.test(text), 40_000);
  // Wait for the migration to fail, because the home node would not notice a partition that healed sooner.
  expect(await migration).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('migrate', 'peer-unreachable', 'n3')) as string,
  });
  await eventually(listProcess, (text) => waiting.test(text), 40_000); // a listing omits a node that is slow
  await lab.heal();
  await eventually(
    listProcess,
    (text) => /^n2 +S\S* +(-|manual only: it lacks CAN_MIGRATE) *\n$/.test(text),
    40_000,
  );
  await lab.exec('n1', ['kill', '-INT', String(pid)]);
  await lab.exec('n1', ['kill', String(pid)]);
  expect((await running).stdout).toBe('status 143\n');
}, 240_000);

test('finishes the migration after the agent crashes after the commit and again while creating the deputy', async () => {
  const running = lab.exec(
    'n1',
    [
      'bash',
      '-c',
      '(while [ ! -e /dev/shm/go ]; do read -rt 0.1 </dev/zero; done; echo data) | cat; echo status ${PIPESTATUS[1]}',
    ],
    { timeoutMs: 90_000 },
  );
  const pid = await pidOf(lab, 'cat');
  const first = await agentPid('n1');
  for (const name of ['home-committed', 'source-injecting']) writeFileSync(failpoint('n1', name), 'exit');
  await lab.exec('n1', ['migrate', String(pid), 'n2']);
  const pids = new Set([first]);
  await eventually(
    async () => pids.add(await agentPid('n1')).size,
    (agents) => agents >= 4,
    60_000,
  ); // The four values are the PIDs of three agents, and the empty string seen while no agent is running.
  for (const name of ['home-committed', 'source-injecting']) rmSync(failpoint('n1', name));
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n2',
  );
  await eventually(
    async () => (await lab.exec('n1', ['readlink', `/proc/${pid}/exe`])).stdout,
    (exe) => exe.includes('krg-deputy'),
  );
  await lab.exec('n1', ['touch', '/dev/shm/go']);
  expect((await running).stdout).toBe('data\nstatus 0\n');
  await eventually(
    async () => (await lab.exec('n2', ['pgrep', '-x', 'cat'])).stdout,
    (left) => left === '',
  );
}, 120_000);

test('keeps the capability cgroup of a frozen program until the program resumes', async () => {
  await lab.exec('n1', ['mkfifo', '/dev/shm/gate']);
  const running = lab.exec('n1', ['krgrun', 'bash', '-c', 'read -r line < /dev/shm/gate; echo $line'], {
    timeoutMs: 60_000,
  });
  const caps = async (): Promise<string> =>
    (
      await lab.exec('n1', [
        'bash',
        '-c',
        'ls -d /sys/fs/cgroup/krg/cap/*/ /sys/fs/cgroup/unified/krg/cap/*/ 2>/dev/null',
      ])
    ).stdout;
  const ownCgroup = (
    await eventually(caps, (text) => text.trim().split('\n').length === 1 && text !== '')
  ).trim();
  const pid = Number(
    await eventually(
      async () => (await lab.exec('n1', ['pgrep', '-f', '^bash -c read -r line'])).stdout.trim(),
      (text) => /^\d+$/.test(text),
    ),
  ); // Wait for the exec of bash, because krgrun itself cannot be migrated.
  writeFileSync(failpoint('n1', 'source-dumped'), 'pause');
  const migration = lab.exec('n1', ['migrate', String(pid), 'n2']);
  await waitForFailpoint('n1', 'source-dumped');
  // krgrun records a program's capabilities in a cgroup, and the agent removes such cgroups when they are no
  // longer used. Create a second one: once the agent has removed that cgroup, the agent has also examined the
  // cgroup of the frozen program.
  await lab.exec('n1', ['krgrun', 'true']);
  await eventually(caps, (text) => text.trim().split('\n').length === 1);
  writeFileSync(failpoint('n1', 'source-sent'), 'fail');
  rmSync(failpoint('n1', 'source-dumped'));
  expect((await migration).stderr).toMatch(/failpoint source-sent/);
  rmSync(failpoint('n1', 'source-sent'));
  expect((await lab.exec('n1', ['cat', `${ownCgroup}cgroup.procs`])).stdout).toBe(`${pid}\n`);
  await lab.exec('n1', ['bash', '-c', 'echo through > /dev/shm/gate']);
  expect((await running).stdout).toBe('through\n');
}, 90_000);

test('tells krgrun the outcome of its own migration when the agent crashes midway', async () => {
  const first = await agentPid('n1');
  writeFileSync(failpoint('n1', 'home-dumped'), 'exit');
  const refused = lab.exec('n1', ['krgrun', '--node', 'n2', '--ipc', 'echo', 'never'], { timeoutMs: 60_000 });
  await eventually(
    () => agentPid('n1'),
    (pid) => pid !== '' && pid !== first,
  );
  rmSync(failpoint('n1', 'home-dumped'));
  expect(await refused).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(refusalStderr('krgrun', 'launch-interrupted', 'n1')) as string,
  });
  await waitUntilConnected(lab, NODES);
  writeFileSync(failpoint('n1', 'home-committed'), 'exit');
  const second = await eventually(
    () => agentPid('n1'),
    (pid) => pid !== '',
  );
  const launched = lab.exec('n1', ['krgrun', '--node', 'n2', '--ipc', ...PRINT_NODE.split(' ')], {
    timeoutMs: 60_000,
  });
  await eventually(
    () => agentPid('n1'),
    (pid) => pid !== '' && pid !== second,
  );
  rmSync(failpoint('n1', 'home-committed'));
  expect(await launched).toMatchObject({ code: 0, stdout: 'n2\n' });
}, 120_000);

test.each([
  ['source-frozen', 1, 'n1'],
  ['source-injecting', 0, 'n2'],
])(
  "neither hangs nor harms the program when a third party freezes the program's cgroup at %s",
  async (failpointName, code, node) => {
    const cgroup = '$(findmnt -nt cgroup2 -o TARGET | head -1)/service';
    const running = lab.spawn('n1', [
      'bash',
      '-c',
      `mkdir -p ${cgroup}; bash -c 'echo $$ > "$0/cgroup.procs"; echo $$; read -r a; echo $a; exit 3' ${cgroup}; echo status $?; rmdir ${cgroup}`,
    ]);
    const pid = (await running.waitForOutput(/^(\d+)$/m))[1] ?? '';
    writeFileSync(failpoint('n1', failpointName), 'pause');
    const migration = lab.exec('n1', ['migrate', pid, 'n2'], { timeoutMs: 20_000 });
    await waitForFailpoint('n1', failpointName);
    await lab.output('n1', ['bash', '-c', `echo 1 > ${cgroup}/cgroup.freeze`]);
    rmSync(failpoint('n1', failpointName));
    expect(await migration).toMatchObject({
      code,
      stderr:
        code === 0
          ? ''
          : (expect.stringMatching(refusalStderr('migrate', 'cgroup-frozen', `${pid} (bash)`)) as string),
    });
    expect(await locateProcess(lab, Number(pid))).toBe(node);
    await lab.output('n1', ['bash', '-c', `echo 0 > ${cgroup}/cgroup.freeze`]);
    running.stdin.end('data\n');
    expect((await running.result()).stdout).toBe(`${pid}\ndata\nstatus 3\n`);
  },
  60_000,
);

describe('a child of the restored tree is killed on the target', () => {
  // Kills the child at a failpoint of n2. Returns the shell at home, and the result of the migration.
  async function killChildAt(name: string): Promise<[TestProcess, number | null]> {
    const script = `sh -c 'echo "pid $$"; sleep 4323 & read -r line; kill $!; echo intact'; echo "status $?"`;
    const shell = lab.spawn('n1', ['bash', '-c', script]);
    const [, pid = ''] = await shell.waitForOutput(/^pid (\d+)\n/);
    await pidOf(lab, 'sleep');
    rmSync(failpoint('n2', `${name}.reached`), { force: true });
    writeFileSync(failpoint('n2', name), 'pause');
    const migration = lab.exec('n1', ['migrate', pid, 'n2'], { timeoutMs: 120_000 });
    await waitForFailpoint('n2', name);
    const kill = 'pid=$(pgrep -nx sleep); kill -9 $pid; while [ -e /proc/$pid/exe ]; do sleep 0.02; done';
    await lab.output('n2', ['sh', '-c', kill]);
    rmSync(failpoint('n2', name));
    return [shell, (await migration).code];
  }

  test('before the commit: the tree continues on the source', async () => {
    const [shell, code] = await killChildAt('target-paused');
    expect(code).toBe(1);
    shell.stdin.write('\n');
    await shell.waitForOutput(/^intact\nstatus 0$/m);
  }, 120_000);

  test('after the commit: the tree ends, and does not hang', async () => {
    const [shell] = await killChildAt('target-resuming');
    shell.stdin.write('\n');
    await shell.waitForOutput(/^status \d+$/m, 60_000);
  }, 120_000);
});
