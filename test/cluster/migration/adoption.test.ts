// Tests that restarted agents adopt running migrated processes. The agents are killed while a migrated
// program runs, and the program, its streams and the command-line tools must keep working.
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf, locateProcess } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';
import { waitUntilConnected } from '../../helpers/node-client';

// After its loop, awk blocks until its input is closed, so awk outlasts even a slow restart of the agents.
const SCRIPT =
  'awk "BEGIN{for(i=0;i<150;i++){for(j=0;j<1e6;j++);print i};getline}" | md5sum; echo ${PIPESTATUS[@]}';
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
});

async function agentPid(node: string): Promise<string> {
  return (await lab.exec(node, ['pgrep', '-o', '-f', '^krgd --config'])).stdout.trim();
}

async function killAgent(node: string): Promise<void> {
  const oldAgentPid = await agentPid(node);
  await lab.exec(node, ['kill', '-9', oldAgentPid]);
  await eventually(
    () => agentPid(node),
    (pid) => pid !== '' && pid !== oldAgentPid,
  );
  await waitUntilConnected(lab, ['n1', 'n2', 'n3']);
}

test('keeps a migrated pipeline running when the agents on its home and remote nodes are killed', async () => {
  // seq prints the same lines as awk, but faster.
  const expected = await lab.exec('n1', ['bash', '-c', 'seq 0 149 | md5sum; echo 0 0']);
  const running = lab.spawn('n1', ['bash', '-c', SCRIPT]);
  const pid = await pidOf(lab, 'awk');
  await migrateTo(lab, pid, 'n2');
  await killAgent('n1');
  expect(await locateProcess(lab, pid)).toBe('n2');
  await killAgent('n2');
  expect(await locateProcess(lab, pid)).toBe('n2');
  await migrateTo(lab, pid, 'n3');
  expect(await locateProcess(lab, pid)).toBe('n3');
  running.stdin.end();
  expect((await running.result(80_000)).stdout).toBe(expected.stdout);
});

test('leaves nothing on any node after a process tree has exited', async () => {
  for (const node of ['n1', 'n2', 'n3']) {
    const leftovers = await eventually(
      async () =>
        (
          await lab.exec(node, [
            'bash',
            '-c',
            'ls /run/krg/state/homes /run/krg/state/guests /run/krg/images | grep -v :; pgrep -l "krg-(shim|deputy)"; find /sys/fs/cgroup -type d -path "*krg/guests/*" -o -type d -path "*krg/freeze/*"',
          ])
        ).stdout.trim(),
      (text) => text === '',
      10_000,
    );
    expect(leftovers).toBe('');
  }
});
