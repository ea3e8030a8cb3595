// Tests process priorities on a cluster of virtual nodes. The agent (krgd, the daemon on every node) runs
// with real-time priority, but the helper programs that the agent starts must not inherit that priority. A
// migrated process must keep exactly the scheduling attributes that it had on its home node, the node where
// it started.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo, pidOf } from '../../helpers/migration';
import { connectTo } from '../../helpers/node-client';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab();
});

afterAll(async () => {
  await lab.stop();
});

// A shell function that prints a process's scheduling policy, real-time priority and nice value (fields 41,
// 40 and 19 of /proc/PID/stat), and its OOM score adjustment.
const VALUES =
  'values() { sed "s/.*) //" /proc/$1/stat | awk "{printf \\"policy %s priority %s nice %s \\", \\$39, \\$38, \\$17}"; echo "oom $(cat /proc/$1/oom_score_adj)"; }';
const DEFAULT_VALUES = 'policy 0 priority 0 nice 0 oom 0';

const runInNode = (node: string, script: string): Promise<string> =>
  lab.output(node, ['bash', '-c', `${VALUES}; ${script}`]);
const linesOf = (text: string): string[] => text.split('\n').filter((line) => line !== '');

test.each(['n1', 'n2'])(
  'runs the agent of %s with real-time priority and exempts the agent from the OOM killer',
  async (node) => {
    const adjustment = await runInNode(
      node,
      '(echo -1000 >/proc/self/oom_score_adj) 2>/dev/null && echo -1000 || echo 0',
    ); // A container may lack the permission to lower oom_score_adj.
    expect(await runInNode(node, 'values $(pgrep -P 1 -x krgd)')).toBe(
      `policy 2 priority 1 nice 0 oom ${adjustment}`,
    ); // policy 2 is SCHED_RR
  },
);

test('preserves the priority of a migrated process and runs the helpers with default priority', async () => {
  const running = lab.spawn('n1', [
    'bash',
    '-c',
    'echo 321 > /proc/self/oom_score_adj; exec nice -n 7 sleep 1000',
  ]);
  const pid = await pidOf(lab, 'sleep'); // waits until nice(1) has executed sleep
  const values = 'policy 0 priority 0 nice 7 oom 321';
  expect(await runInNode('n1', `values ${pid}`)).toBe(values);
  await migrateTo(lab, pid, 'n2');
  expect(await runInNode('n2', 'values $(pgrep -x sleep)')).toBe(values);
  // The deputy, which replaces the process on its home node, is the original process and keeps its values.
  expect(await runInNode('n1', `values ${pid}`)).toBe(values);
  const helpers = linesOf(await runInNode('n2', 'for p in $(pgrep "^krg-(init|shim)$"); do values $p; done'));
  // krg-init (PID 1 of the guest namespace) and krg-shim (the migrated process's parent)
  expect(helpers.length).toBeGreaterThan(1);
  expect(new Set(helpers)).toEqual(new Set([DEFAULT_VALUES]));
  await migrateTo(lab, pid, 'n1');
  expect(await runInNode('n1', `values $(pgrep -x sleep)`)).toBe(values);
  await lab.exec('n1', ['kill', String(pid)]);
  await running.result();
});

test('does not declare nodes dead when their CPUs are saturated', async () => {
  const script =
    'for i in $(seq 40); do setsid sh -c "while :; do :; done" & pids="$pids $!"; done; read -r _; kill $pids';
  const loops = ['n1', 'n2'].map((node) => lab.spawn(node, ['bash', '-c', script]));
  const agent = connectTo(lab, 'n1');
  const nodes = async (): Promise<{ load: number; state: string }[]> => {
    const reply = await agent.nodes();
    if (!reply.ok) throw new Error(reply.error.message);
    return reply.value.nodes;
  };
  await eventually(nodes, (all) => all.every(({ load }) => load > 30), 60_000);
  // The state "suspect" is harmless: it only excludes a node as a migration target for a moment. Brief
  // suspicions are expected if the test machine is also busy with other work.
  for (let poll = 0; poll < 50; poll++) {
    for (const { state } of await nodes()) expect(['online', 'suspect']).toContain(state);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  agent.close();
  for (const loop of loops) loop.stdin.end('done\n');
  await Promise.all(loops.map((loop) => loop.result()));
  expect(await lab.output('n1', ['krgadm', 'log'])).not.toContain('declared dead');
}, 120_000);
