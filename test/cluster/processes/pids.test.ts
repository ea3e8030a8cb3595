// Tests that PIDs stay unique in the cluster during concurrent fork storms on all nodes, and across a reboot.
// Each node allocates PIDs from a local range, and from a guest range for children of migrated processes.
import { homeNode, localRange, guestRange } from '../../../proto';
import { startLab, type Lab } from '../../helpers/lab';
import {
  compileFixture,
  eventually,
  migrateTo,
  scratchDirectory,
  locateProcess,
} from '../../helpers/migration';

const STORM_TIMEOUT_MS = 240_000;
const COUNT = 50_000;
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await startLab({ nodes: 3, balance: false, cpus: '0,1', scratch: 'everywhere' });
  scratch = scratchDirectory();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const shell = async (node: string, script: string): Promise<string> =>
  (await lab.exec(node, ['bash', '-c', script])).stdout.trim();

async function listProcesses(): Promise<readonly { pid: number; node: string }[]> {
  const lines = (await shell('n1', 'krgps --no-headers -o pid,node'))
    .split('\n')
    .map((line) => line.trim().split(/\s+/));
  return lines.map(([pid = '', node = '']) => ({ pid: Number(pid), node }));
}

test(
  'keeps PIDs unique and in range while every node and a guest namespace each fork 50,000 times',
  async () => {
    const forks = compileFixture('forks', scratch.path);
    const localRuns = [1, 2, 3].map((id) => ({
      node: `n${id}`,
      command: [forks, String(COUNT), String(localRange(id).low), String(localRange(id).high)],
    }));
    const { low, high } = guestRange(3);
    const guestRun = {
      node: 'n2',
      command: ['krgrun', '--node', 'n3', forks, String(COUNT), String(low), String(high)],
    };
    const runs = [...localRuns, guestRun].map(({ node, command }) => lab.spawn(node, command, { stdin: '' }));
    for (const run of runs)
      expect(await run.result(STORM_TIMEOUT_MS)).toMatchObject({
        code: 0,
        stdout: '0 outside, turned yes\n',
        stderr: '',
      });
    const processes = await listProcesses();
    expect(new Set(processes.map(({ pid }) => pid)).size).toBe(processes.length);
    expect(processes.filter(({ pid, node }) => homeNode(pid) !== Number(node.slice(1)))).toEqual([]);
  },
  STORM_TIMEOUT_MS + 60_000,
);

test('wraps to a low PID when a fork overruns the range, and then returns to the range', async () => {
  const { low, high } = localRange(1);
  // Retry, because the agent sometimes resets ns_last_pid between the write and the fork.
  await eventually(
    async () =>
      Number(await shell('n1', `echo ${high} >/proc/sys/kernel/ns_last_pid; sh -c 'echo $$'; true`)),
    (wrappedPid) => wrappedPid >= 300 && wrappedPid < 65_536,
  );
  await eventually(
    async () => Number(await shell('n1', "sh -c 'echo $$'; true")),
    (pid) => pid >= low && pid <= high,
  );
});

test('preserves thread IDs across a migration', async () => {
  const program =
    'import os, threading, sys\nprint(os.getpid(), sorted(map(int, os.listdir("/proc/self/task"))), flush=True)\nfor line in sys.stdin:\n    print("ids", sorted(map(int, os.listdir("/proc/self/task"))), flush=True)\n';
  const run = lab.spawn('n1', [
    'python3',
    '-c',
    `import threading\nend = threading.Event()\nthreading.Thread(target=end.wait, daemon=True).start()\n${program}`,
  ]);
  const [, pidText = '', before = ''] = await run.waitForOutput(/^(\d+) (\[.*\])$/m);
  await migrateTo(lab, Number(pidText), 'n2');
  run.stdin.write('go\n');
  expect((await run.waitForOutput(/^ids (.*)\n/m))[1]).toBe(before);
  for (const tid of JSON.parse(before) as number[]) expect(homeNode(tid)).toBe(1);
  run.stdin.end();
  await run.result();
});

/**
 * Reboots n1 while one of its processes runs on n2. `offset` selects the PID within n1's range.
 *
 * After the boot, n1's query for surviving guests races with n2, which kills the orphaned guest. If n2 wins,
 * the PID is really free and there is nothing to check.
 *
 * @returns the PID of the guest if n1 has reserved it, or undefined if n2 killed the guest first
 */
async function rebootWithSurvivingGuest(offset: number): Promise<number | undefined> {
  const run = lab.spawn(
    'n1',
    [
      'bash',
      '-c',
      `echo ${localRange(1).low + offset} >/proc/sys/kernel/ns_last_pid; sleep 1000 & until grep -qx sleep /proc/$!/comm; do :; done; echo $!; wait $!`,
    ],
    { stdin: '' },
  );
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await migrateTo(lab, pid, 'n2');
  await lab.kill('n1');
  await run.result();
  expect(await locateProcess(lab, pid, 'n2')).toBe('n2');
  await lab.boot('n1');
  const isReserved = (log: string): boolean => /other nodes still run \d+ processes from before n1/.test(log);
  const log = await eventually(
    () => shell('n1', 'krgadm log'),
    (text) => isReserved(text) || text.includes(`${pid} (sleep) was killed:`),
  );
  return isReserved(log) ? pid : undefined;
}

test('does not reuse, after a reboot, a PID that a migrated process still has on another node', async () => {
  // Choose a PID near the start of the range, which the rebooted node would soon allocate again.
  const pid =
    (await rebootWithSurvivingGuest(200)) ??
    (await rebootWithSurvivingGuest(250)) ??
    (await rebootWithSurvivingGuest(300));
  expect(pid).toBeDefined();
  const newPids = (await shell('n1', 'for i in $(seq 600); do sh -c "echo \\$\\$"; done'))
    .split('\n')
    .map(Number);
  expect(newPids).not.toContain(pid);
  expect(newPids.filter((other) => homeNode(other) !== 1)).toEqual([]);
});
