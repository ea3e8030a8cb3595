// What whoever watches the cluster is told, on another node than the one where it happens.
import { join } from 'node:path';
import type { LocalAgent } from '../../../commands/agent-client';
import type { ClusterChange__Output, Process__Output, Viewer } from '../../../proto';
import { formatRefusal } from '../../../proto/errors';
import type { Lab } from '../../helpers/lab';
import { eventually, move, pidOf, tryMove } from '../../helpers/migration';
import { askAgent, connectTo } from '../../helpers/node-client';
import type { Running } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const LOOP = ['awk', 'BEGIN{for(;;);}'];
const WATCHES = join(__dirname, '../../helpers/watches.cjs');
const ANNA = 51_000;
let lab: Lab, agent: LocalAgent;
const stop = new AbortController();

/** All that was told, as one who watches keeps it. */
const known = { processes: new Map<number, Process__Output>(), states: new Map<string, string>() };
/** Every place of a process, in order. */
let places: string[] = [];
const moves: string[] = [];

function hear({ whole, processes, gone, nodes, moves: underWay, movesChanged }: ClusterChange__Output): void {
  if (whole) known.processes.clear();
  for (const pid of gone) known.processes.delete(pid);
  for (const process of processes) known.processes.set(process.pid, process);
  for (const { name, state } of nodes) known.states.set(name, state);
  if (movesChanged) moves.push(...underWay.map(({ pid, source, target }) => `${pid} ${source} ${target}`));
  places.push([...known.processes.values()].map(({ pid, node }) => `${pid} ${node}`).join());
}

let started: Running[] = [];

function loop(): Running {
  const running = lab.spawn('n1', LOOP);
  started.push(running);
  return running;
}

const loops = async (satisfies: (loops: Process__Output[]) => boolean): Promise<Process__Output[]> =>
  eventually(async () => [...known.processes.values()].filter(({ comm }) => comm === 'awk'), satisfies);

// An agent that had no CPU for seconds is taken for one that is gone.
async function watch(): Promise<void> {
  while (!stop.signal.aborted) await agent.watch(hear, stop.signal);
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
  await loops((all) => all.length === 0);
});

test('a loop appears with the CPU it wants, is somewhere at every moment of its move, and is gone when it ends', async () => {
  const running = loop();
  const pid = await pidOf(lab, 'awk');
  const [seen] = await loops(([one]) => (one?.wants ?? 0) > 0.85);
  expect(seen).toMatchObject({ pid, node: 1, home: 1 });
  places = [];
  await move(lab, pid, 'n3');
  await loops(([one]) => one?.node === 3 && one.nmigs === 1 && one.wants > 0.5);
  expect(moves).toContain(`${pid} 1 3`);
  expect(places.filter((place) => !place.includes(`${pid} `))).toEqual([]);
  running.kill();
  await loops((all) => all.length === 0);
});

test('four loops on a node of one CPU want one each, whatever they get; the past tells of them, and so do they to a user', async () => {
  for (let count = 0; count < 4; count++) loop();
  const four = await loops((all) => all.length === 4 && all.every(({ wants }) => wants > 0.85));
  expect(four.reduce((sum, { load }) => sum + load, 0)).toBeLessThan(1.3);
  const past = await eventually(
    () => askAgent(lab, 'n3', (other) => other.past({ pid: four[0]?.pid })),
    (answer) => answer.ok && answer.value.nodes.some(({ spans }) => spans.length > 0),
  );
  expect(past).toMatchObject({ ok: true });
  const { stdout } = await lab.exec('n2', [
    ...['setpriv', '--reuid', String(ANNA), '--regid', String(ANNA), '--clear-groups'],
    ...['node', WATCHES, '40'],
  ]);
  const told = JSON.parse(stdout) as { viewer: Viewer; seen: string[]; open: number; refused: string };
  expect(told.viewer).toMatchObject({ uid: ANNA, node: 2 });
  expect(told.seen.filter((comm) => comm === 'awk')).toHaveLength(4);
  expect(told).toMatchObject({ open: 15, refused: expect.stringMatching(/the most at a time/) as string });
  expect(told.viewer.refused).toContainEqual({ call: 'Expel', sentence: 'only root may empty a node' });
});

test('where a process can go is what migrate says when it is told to', async () => {
  loop();
  const pid = await pidOf(lab, 'awk');
  await lab.output('n1', ['krgadm', 'deny', String(pid), 'n3']);
  const can = await askAgent(lab, 'n2', (other) => other.destinations(pid));
  const said = await tryMove(lab, pid, 'n3');
  const sentence = said.ok ? 'it went' : formatRefusal(said.error);
  expect(can).toEqual({
    ok: true,
    value: {
      cantmove: '',
      nodes: [
        { node: 2, sentence: '' },
        { node: 3, sentence },
      ],
    },
  });
  expect(sentence).toMatch(refusalText('node-not-allowed', 'n3'));
});

test("another node's agent begins anew, and what runs there is told again", async () => {
  loop();
  await loops(([one]) => (one?.wants ?? 0) > 0.5);
  const agentPid = await lab.output('n1', ['pgrep', '-o', '-f', '^[^ ]*/node .*dist/agent/main.js --config']);
  await lab.output('n1', ['kill', '-KILL', agentPid]);
  loop();
  await loops((all) => all.length === 2);
});
