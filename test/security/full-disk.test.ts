// Tests that a user's memory and images cannot fill /run, which the agent and the node's other services need, and
// that a full /run does not crash the agent during a dump.
import { ATTACKER, asUser, setprivFor } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';
import type { TestProcess } from '../helpers/running';

const CGROUP = '$(findmnt -nfo TARGET -t cgroup2)/delegated';
let lab: Lab;

const asRoot = (script: string): Promise<string> => lab.output('n1', ['bash', '-ec', script]);

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ disks: 'own' });
  await asRoot(`mount -o remount,size=320m /run; mkdir ${CGROUP}`); // the margin is 20 MiB
});
afterEach(() => asRoot('rm -f /run/filler'));

const leaveFreeMib = (mib: number): Promise<string> =>
  asRoot(`fallocate -l $(($(df -k --output=avail /run | tail -n 1) - ${mib} * 1024))k /run/filler`);

// A request for exactly the free space would fail whenever the agent writes a file after `df` has measured it.
const fillRun = (): Promise<string> =>
  asRoot('LC_ALL=C cat /dev/zero 2>&1 >/run/filler | grep "No space left on device"');

/** Starts a Python program of the attacker, which runs `setup` and then waits for the end of its input. */
async function startProgram(setup: string): Promise<{ run: TestProcess; pid: string }> {
  const program = `import os, sys; ${setup}; print(os.getpid(), flush=True); sys.stdin.read()`;
  const script = `echo $$ >${CGROUP}/cgroup.procs; exec ${setprivFor(ATTACKER).join(' ')} /usr/bin/python3 -c '${program}'`;
  const run = lab.spawn('n1', ['sh', '-ec', script], { cwd: '/' });
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  return { run, pid };
}

async function expectIntact(run: TestProcess): Promise<void> {
  run.stdin.end();
  expect(await run.result()).toMatchObject({ code: 0 });
}

// Each program's data would fit into /run, but only by using the margin.
test.each([
  ['the pages of a memfd', 'os.write(os.memfd_create("data"), os.urandom(16 << 20))', 'copy'],
  [
    'the contents of pipes',
    'import fcntl; [os.write(w, bytes(fcntl.fcntl(w, 1031, 1 << 20))) for _, w in (os.pipe() for _ in range(12))]',
    'copy',
  ],
  ['a pre-copy round', 'data = os.urandom(16 << 20)', 'precopy'],
])('does not use the margin of /run for %s', async (_, setup, mode) => {
  const { run, pid } = await startProgram(setup);
  await leaveFreeMib(30);
  const { stdout, stderr } = await asUser(lab, 'n1', `migrate --trace --mode ${mode} ${pid} n2`);
  expect(stdout + stderr).toContain('No space left on device');
  await expectIntact(run);
});

test("finishes a dump during which /run is full and the user freezes the tree's cgroup", async () => {
  const agent = await asRoot('pgrep -ox krgd');
  const { run, pid } = await startProgram('pass');
  const [, criu] = /command = "(.*)"/.exec(await asRoot('cat /run/krg/krg.toml')) ?? [];
  const slowCriu = `#!/bin/sh\nuntil [ -e /tmp/go ]; do LD_PRELOAD= sleep 0.05; done; exec ${criu} "$@"`;
  await asRoot(`echo '${slowCriu}' >/tmp/criu; chmod 755 /tmp/criu
    echo -n KRG_CRIU_COMMAND=/tmp/criu >/run/krg/failpoints/criu-dump`);
  const migration = asUser(lab, 'n1', `migrate ${pid} n2`);
  await asRoot(`until [ -L /run/krg/${pid}.freezer ]; do sleep 0.05; done`);
  await fillRun();
  await asRoot(`echo 1 >${CGROUP}/cgroup.freeze; sleep 1.5; rm /run/filler`); // the agent polls every 500 ms
  expect(await asRoot('pgrep -ox krgd')).toBe(agent);
  await eventually(
    () => asRoot(`grep ^0:: /proc/${pid}/cgroup`),
    (cgroup) => !cgroup.includes('delegated'),
  );
  await asRoot(`echo 0 >${CGROUP}/cgroup.freeze; touch /tmp/go`);
  expect(await migration).toMatchObject({ code: 0 });
  await expectIntact(run);
});
