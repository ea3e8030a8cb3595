// Tests migrations that are refused or fail midway, and the cleanup after a node loses power.
import { CrashLab } from '../../helpers/crash-lab';
import { startLab, type Lab } from '../../helpers/lab';
import {
  compileFixture,
  eventually,
  migrateTo,
  pidOf,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';
import { refusalStderr } from '../../helpers/refusal-matchers';
import { waitUntilConnected } from '../../helpers/node-client';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false });
});

// The tests restart agents and reboot nodes.
beforeEach(() => waitUntilConnected(lab, ['n1', 'n2']));

afterAll(async () => {
  await lab.stop();
});

async function findLeftovers(node: string): Promise<string> {
  const found = await lab.exec(node, [
    'bash',
    '-c',
    'ls /run/krg/state/homes /run/krg/state/guests /run/krg/images | grep -v :; pgrep -l "krg-(shim|deputy)|criu"; find /sys/fs/cgroup -type d -path "*krg/guests/*" -o -type d -path "*krg/freeze/*"',
  ]);
  return found.stdout.trim();
}

test('refuses a process with a node-local file, names the file, and leaves nothing on either node', async () => {
  const script =
    'exec 5>/run/only-here; for i in $(seq 40); do awk "BEGIN{for(j=0;j<1e6;j++);}"; echo $i; sleep 0.05; done; until [ -e /run/seen ]; do sleep 0.1; done; exec sleep 1.5';
  const running = lab.spawn('n1', ['bash', '-c', `bash -c '${script}' & wait $!; echo status $?`], {
    stdin: '',
  });
  const pid = Number(
    await eventually(
      async () => (await lab.exec('n1', ['pgrep', '-f', '^bash -c exec 5'])).stdout.trim(),
      (text) => /^\d+$/.test(text),
    ),
  );
  await eventually(
    () => lab.exec('n1', ['test', '-e', '/run/only-here']),
    ({ code }) => code === 0,
  );
  const refused = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  expect(refused.code).toBe(1);
  expect(refused.stderr).toMatch(refusalStderr('migrate', 'file-node-local', 'open file /run/only-here'));
  expect(await locateProcess(lab, pid)).toBe('n1');
  await lab.output('n1', ['touch', '/run/seen']);
  expect((await running.result()).stdout).toBe(
    `${Array.from({ length: 40 }, (_unused, index) => `${index + 1}\n`).join('')}status 0\n`,
  );
  for (const node of ['n1', 'n2'])
    expect(
      await eventually(
        () => findLeftovers(node),
        (text) => text === '',
      ),
    ).toBe('');
});

test('refuses to migrate before freezing when the disk is full, and still starts an agent', async () => {
  const done = await lab.exec(
    'n1',
    [
      'bash',
      '-c',
      `agent() { pgrep -of '^krgd --config'; }
until [ -e /run/krg/reserve ]; do sleep 0.1; done
krgrun --home sleep 1000 & pid=$!; until krgps -o pid,args | grep -q "^ *$pid *sleep"; do sleep 0.1; done
mount -o remount,size=$(($(df -k --output=used /run | tail -n 1) + 64))k /run; head -c 1M /dev/zero > /run/full 2> /dev/null
migrate $pid n2; echo $?; before=$(agent); kill -KILL $before
until [ "$(agent)" != $before ] && krgps -o pid 2> /dev/null | grep -q "^ *$pid"; do sleep 0.1; done
rm /run/full; mount -o remount,size=1g /run; until migrate $pid n2 2> /dev/null; do sleep 0.1; done; kill $pid; wait $pid 2> /dev/null || true`,
    ],
    { timeoutMs: 50_000 },
  );
  expect(done).toMatchObject({
    code: 0,
    stdout: '1\n',
    stderr: expect.stringMatching(
      refusalStderr('migrate', 'node-out-of-disk', 'home node n1', '/run/krg', '1.0 MiB'),
    ) as string,
  });
}, 60_000);

test('lets concurrent requests for the same target wait for one migration and succeed', async () => {
  const done = await lab.exec('n1', [
    'bash',
    '-c',
    `krgrun --home sleep 1000 & pid=$!; until krgps -o pid,args | grep -q "^ *$pid *sleep"; do sleep 0.1; done
for i in 1 2 3 4; do (migrate $pid n2; echo $?) & all="$all $!"; done; wait $all; kill $pid; wait $pid 2> /dev/null || true`,
  ]);
  expect(done).toMatchObject({ stdout: '0\n0\n0\n0\n', stderr: '' });
});

test('reports the child as killed to its parent when the remote node loses power and reboots', async () => {
  const running = lab.spawn('n1', ['bash', '-c', 'sleep 4321 & wait $!; echo status $?'], { stdin: '' });
  await migrateTo(lab, await pidOf(lab, 'sleep'), 'n2');
  await lab.kill('n2');
  await lab.boot('n2');
  expect((await running.result()).stdout).toBe('status 137\n');
  expect((await lab.exec('n1', ['krgadm', 'log'])).stdout).toMatch(/was lost on n2/);
  await eventually(
    () => findLeftovers('n1'),
    (text) => text === '',
  );
});

test('kills the guests of a home node that loses power and reboots', async () => {
  const running = lab.spawn('n1', ['sh', '-c', 'sleep 4321; true'], { stdin: '' });
  await migrateTo(lab, await pidOf(lab, 'sleep'), 'n2');
  await lab.kill('n1');
  await lab.boot('n1');
  await eventually(
    () => findLeftovers('n2'),
    (text) => text === '',
  );
  expect((await lab.exec('n2', ['krgadm', 'log'])).stdout).toMatch(
    /home node n1 no longer has a record of the process/,
  );
  await running.result();
});

test('leaves nothing on the target when a migration is aborted while its images arrive', async () => {
  const crashLab = new CrashLab();
  try {
    await crashLab.ensureReady();
    const running = crashLab.lab.spawn('n1', ['bash', '-c', 'sleep 4322 & wait $!; echo status $?'], {
      stdin: '',
    });
    const pid = await pidOf(crashLab.lab, 'sleep');
    crashLab.arm('n2', 'target-arrived');
    const migration = crashLab.lab.exec('n1', ['migrate', String(pid), 'n2']);
    await eventually(
      () => Promise.resolve(crashLab.isReached('n2', 'target-arrived')),
      (reached) => reached,
    );
    await crashLab.killAgent('n1');
    await eventually(
      () => crashLab.lab.exec('n2', ['ls', '/run/krg/images']),
      ({ stdout }) => stdout === '',
    ); // The target has queried the home node and deleted the images that had arrived.
    crashLab.releaseAll();
    await migration;
    expect(await crashLab.findLeftovers()).toBe('');
    await crashLab.lab.exec('n1', ['kill', String(pid)]);
    expect((await running.result()).stdout).toBe('status 143\n');
  } finally {
    await crashLab.stop();
  }
}, 120_000);

test('kills a CRIU that hangs after the restored process is killed, and resumes the program on the source', async () => {
  const crashLab = new CrashLab({ scratch: 'everywhere' });
  const scratch = scratchDirectory();
  try {
    await crashLab.ensureReady();
    const running = crashLab.lab.spawn('n1', ['bash', '-c', 'sleep 4323 & wait $!; echo status $?'], {
      stdin: '',
    });
    const pid = await pidOf(crashLab.lab, 'sleep');
    crashLab.arm(
      'n2',
      'criu-restore',
      `HANGS_AS=${pid} KRG_CRIU_COMMAND=${compileFixture('criu-hangs', scratch.path)}`,
    );
    expect(await crashLab.lab.exec('n1', ['migrate', String(pid), 'n2'])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('criu was killed') as string,
    });
    await eventually(
      () => crashLab.findLeftovers(),
      (found) => found === '',
    );
    await crashLab.lab.exec('n1', ['kill', String(pid)]);
    expect((await running.result()).stdout).toBe('status 143\n');
  } finally {
    await crashLab.stop();
    scratch.remove();
  }
}, 120_000);

// The child has a terminal whose master stays with the parent, and closes the terminal after a line of input.
const CLOSES_TERMINAL = `import os, sys
master, slave = os.openpty()
if os.fork() > 0: os.close(slave); os.wait(); sys.exit()
os.close(master); print(os.getpid(), flush=True)
input(); os.close(slave); print('closed', flush=True); print(input())`;

test('migrates a program that closes a descriptor during the preflight', async () => {
  const crashLab = new CrashLab({ scratch: 'everywhere' });
  try {
    await crashLab.ensureReady();
    const running = crashLab.lab.spawn('n1', ['/usr/bin/python3', '-c', CLOSES_TERMINAL]);
    const pid = (await running.waitForOutput(/^(\d+)\n/))[1] ?? '';
    crashLab.arm('n1', 'source-scanned');
    const migration = crashLab.lab.exec('n1', ['migrate', pid, 'n2']);
    await eventually(() => Promise.resolve(crashLab.isReached('n1', 'source-scanned')), Boolean);
    running.stdin.write('close\n');
    await running.waitForOutput(/closed/);
    crashLab.releaseAll();
    expect(await migration).toMatchObject({ code: 0, stderr: '' });
    running.stdin.end('continued\n');
    expect((await running.result()).stdout).toBe(`${pid}\nclosed\ncontinued\n`);
  } finally {
    await crashLab.stop();
  }
}, 120_000);

test("still accepts a user without an account after the user's program has exited during the preflight", async () => {
  const asUser = ['setpriv', '--reuid=51077', '--regid=51077', '--clear-groups'];
  const crashLab = new CrashLab({ scratch: 'everywhere' });
  try {
    await crashLab.ensureReady();
    const { lab } = crashLab;
    const running = lab.spawn('n1', [...asUser, 'sh', '-c', 'echo $$; read line'], { cwd: '/' });
    const pid = (await running.waitForOutput(/^(\d+)\n/))[1] ?? '';
    crashLab.arm('n1', 'source-scanned');
    const migration = lab.exec('n1', ['migrate', pid, 'n2']);
    await eventually(() => Promise.resolve(crashLab.isReached('n1', 'source-scanned')), Boolean, 60_000);
    running.stdin.end('\n');
    await running.result();
    crashLab.releaseAll();
    expect((await migration).code).not.toBe(0);
    const launch = await lab.exec('n1', [...asUser, 'krgrun', '--node', 'n2', 'true'], {
      cwd: '/',
      stdin: '',
    });
    expect(launch).toMatchObject({ code: 0, stderr: '' });
  } finally {
    await crashLab.stop();
  }
}, 120_000);
