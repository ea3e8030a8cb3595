// Tests the agent's Watch RPC, the stream of cluster changes that monitoring tools use. The client connects
// to n2, and the observed events happen on other nodes.
import { join } from 'node:path';
import type { LocalAgent } from '../../../cli/in-agent/agent-client';
import type { ClusterChange__Output, Process__Output, Viewer } from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import { whilePaused } from '../../helpers/failpoints';
import type { Lab } from '../../helpers/lab';
import { eventually, pidOf, tryMigrate } from '../../helpers/migration';
import { callAgent, connectTo } from '../../helpers/node-client';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const LOOP = ['awk', 'BEGIN{for(;;);}'];
const WATCHES = join(__dirname, '../../helpers/watches.cjs');
const ANNA = 51_000;
let lab: Lab, agent: LocalAgent;
const stop = new AbortController();

/** The cluster state, accumulated from all received changes as a real client would keep it. */
const clusterState = { processes: new Map<number, Process__Output>(), states: new Map<string, string>() };
/** One entry per received change, in order, listing "PID NODE" for every known process. */
let locations: string[] = [];
const migrations: string[] = [];

function applyChange({
  isSnapshot,
  processes,
  removedPids,
  nodes,
  migrations: inProgress,
  migrationsChanged,
}: ClusterChange__Output): void {
  if (isSnapshot) clusterState.processes.clear();
  for (const pid of removedPids) clusterState.processes.delete(pid);
  for (const process of processes) clusterState.processes.set(process.pid, process);
  for (const { name, state } of nodes) clusterState.states.set(name, state);
  if (migrationsChanged)
    migrations.push(...inProgress.map(({ pid, source, target }) => `${pid} ${source} ${target}`));
  locations.push([...clusterState.processes.values()].map(({ pid, node }) => `${pid} ${node}`).join());
}

let started: TestProcess[] = [];

function startLoop(): TestProcess {
  const running = lab.spawn('n1', LOOP);
  started.push(running);
  return running;
}

const waitForLoops = async (predicate: (loops: Process__Output[]) => boolean): Promise<Process__Output[]> =>
  eventually(
    async () => [...clusterState.processes.values()].filter(({ comm }) => comm === 'awk'),
    predicate,
  );

// Watches the cluster until the tests end. Reconnects whenever the stream ends, because the client treats an
// agent that got no CPU time for a few seconds as gone.
async function watch(): Promise<void> {
  while (!stop.signal.aborted) await agent.watch(applyChange, stop.signal);
}

beforeAll(async () => {
  lab = await sharedLab();
  agent = connectTo(lab, 'n2');
  void watch();
});

afterAll(async () => {
  stop.abort();
  agent.close();
  await lab.stop();
});

afterEach(async () => {
  for (const running of started) running.kill();
  started = [];
  await waitForLoops((all) => all.length === 0);
});

test("reports a loop's CPU demand, lists the loop throughout its migration, and removes it on exit", async () => {
  const running = startLoop();
  const pid = await pidOf(lab, 'awk');
  const [observed] = await waitForLoops(([item]) => (item?.demand ?? 0) > 0.85);
  expect(observed).toMatchObject({ pid, node: 1, home: 1 });
  locations = [];
  // The agent polls its migrations in progress, and can miss a migration that is not held up.
  const { migrating } = await whilePaused(lab, 'n1', 'home-prepared', async () => {
    const pending = { migrating: tryMigrate(lab, pid, 'n3') };
    await eventually(
      async () => migrations,
      (seen) => seen.includes(`${pid} 1 3`),
    );
    return pending;
  });
  expect(await migrating).toMatchObject({ ok: true });
  await waitForLoops(([item]) => item?.node === 3 && item.nmigs === 1 && item.demand > 0.5);
  expect(locations.filter((location) => !location.includes(`${pid} `))).toEqual([]);
  running.kill();
  await waitForLoops((all) => all.length === 0);
});

test('reports a full CPU of demand for each of four loops that share a CPU, keeps history, and serves ordinary users', async () => {
  for (let count = 0; count < 4; count++) startLoop();
  // The loads are moving averages, so a loop that has started early keeps more than its share for some seconds.
  const four = await waitForLoops(
    (all) =>
      all.length === 4 &&
      all.every(({ demand }) => demand > 0.85) &&
      all.reduce((sum, { load }) => sum + load, 0) < 1.3,
  );
  const history = await eventually(
    () => callAgent(lab, 'n3', (other) => other.history({ pid: four[0]?.pid })),
    (answer) => answer.ok && answer.value.nodes.some(({ spans }) => spans.length > 0),
  );
  expect(history).toMatchObject({ ok: true });
  const { stdout } = await lab.exec('n2', [
    ...['setpriv', '--reuid', String(ANNA), '--regid', String(ANNA), '--clear-groups'],
    ...['node', WATCHES, '40'],
  ]);
  const report = JSON.parse(stdout) as { viewer: Viewer; observed: string[]; open: number; refused: string };
  expect(report.viewer).toMatchObject({ uid: ANNA, node: 2 });
  expect(report.observed.filter((comm) => comm === 'awk')).toHaveLength(4);
  expect(report).toMatchObject({
    open: 15,
    refused: expect.stringMatching(/has reached the limit of 16/) as string,
  });
  expect(report.viewer.refused).toContainEqual({ call: 'Drain', message: 'only root may drain a node' });
});

test("lists a process's possible destinations with the same refusal that migrate gives", async () => {
  startLoop();
  const pid = await pidOf(lab, 'awk');
  await lab.output('n1', ['krgadm', 'deny', String(pid), 'n3']);
  const destinations = await callAgent(lab, 'n2', (other) => other.destinations(pid));
  const result = await tryMigrate(lab, pid, 'n3');
  const message = result.ok ? 'it went' : formatRefusal(result.error);
  expect(destinations).toEqual({
    ok: true,
    value: {
      cantmove: '',
      nodes: [
        { node: 2, message: '' },
        { node: 3, message },
      ],
    },
  });
  expect(message).toMatch(refusalText('node-not-allowed', 'n3'));
});

test("reports another node's processes again after its agent restarts", async () => {
  startLoop();
  await waitForLoops(([item]) => (item?.demand ?? 0) > 0.5);
  const agentPid = await lab.output('n1', ['pgrep', '-o', '-f', '^krgd --config']);
  await lab.output('n1', ['kill', '-KILL', agentPid]);
  startLoop();
  await waitForLoops((all) => all.length === 2);
});
