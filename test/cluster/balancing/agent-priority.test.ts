// The agent comes before all programs of its node; nothing that it starts does, and a body has exactly the
// values it had at home.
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

// Policy, real-time priority, nice value (stat(5), fields 41, 40 and 19) and the out-of-memory killer's
// adjustment.
const VALUES =
  'values() { sed "s/.*) //" /proc/$1/stat | awk "{printf \\"policy %s priority %s nice %s \\", \\$39, \\$38, \\$17}"; echo "oom $(cat /proc/$1/oom_score_adj)"; }';
const DEFAULT_VALUES = 'policy 0 priority 0 nice 0 oom 0';

const runInNode = (node: string, script: string): Promise<string> =>
  lab.output(node, ['bash', '-c', `${VALUES}; ${script}`]);
const linesOf = (text: string): string[] => text.split('\n').filter((line) => line !== '');

test.each(['n1', 'n2'])(
  'the agent of %s is scheduled first and never killed for want of memory',
  async (node) => {
    const adjustment = await runInNode(
      node,
      '(echo -1000 >/proc/self/oom_score_adj) 2>/dev/null && echo -1000 || echo 0',
    ); // a container may not be allowed to
    expect(await runInNode(node, 'values $(pgrep -P 1 -f agent/main.js)')).toBe(
      `policy 2 priority 1 nice 0 oom ${adjustment}`,
    ); // 2: round robin
  },
);

test('a program keeps its values where it is moved, and what the agents started for it is ordinary', async () => {
  const running = lab.spawn('n1', [
    'bash',
    '-c',
    'echo 321 > /proc/self/oom_score_adj; exec nice -n 7 sleep 1000',
  ]);
  const pid = await pidOf(lab, 'sleep'); // nice(1) has become it by then
  const values = 'policy 0 priority 0 nice 7 oom 321';
  expect(await runInNode('n1', `values ${pid}`)).toBe(values);
  await migrateTo(lab, pid, 'n2');
  expect(await runInNode('n2', 'values $(pgrep -x sleep)')).toBe(values);
  expect(await runInNode('n1', `values ${pid}`)).toBe(values); // its deputy is the same process
  const helpers = linesOf(await runInNode('n2', 'for p in $(pgrep "^krg-(init|shim)$"); do values $p; done'));
  expect(helpers.length).toBeGreaterThan(1); // the guest namespace's init and the shim
  expect(new Set(helpers)).toEqual(new Set([DEFAULT_VALUES]));
  await migrateTo(lab, pid, 'n1');
  expect(await runInNode('n1', `values $(pgrep -x sleep)`)).toBe(values);
  await lab.exec('n1', ['kill', String(pid)]);
  await running.result();
});

test('nodes that are saturated on purpose are alive', async () => {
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
  // A suspicion is no harm: it only makes a node no target for a moment. A machine that is busy with other
  // things as well brings some.
  for (let poll = 0; poll < 50; poll++) {
    for (const { state } of await nodes()) expect(['online', 'suspect']).toContain(state);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  agent.close();
  for (const loop of loops) loop.stdin.end('done\n');
  await Promise.all(loops.map((loop) => loop.result()));
  expect(await lab.output('n1', ['krgadm', 'log'])).not.toContain('declared dead');
}, 120_000);
