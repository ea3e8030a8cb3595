// Loops that all begin on one node, and what the nodes make of it by themselves: asked for room, sent for,
// and with an agent that dies between.
import { CrashLab } from '../../helpers/crash-lab';
import { eventually } from '../../helpers/migration';
import { connectTo } from '../../helpers/node-client';

const LOOPS = 9;
const MIN_LOOPS_PER_NODE = 2; // of nine on three equal nodes; three would be even
const SPREAD_TIMEOUT_MS = 120_000;
const crashLab = new CrashLab();
let loops: readonly number[] = [];

beforeAll(async () => {
  await crashLab.ensureReady();
  // what was refused is tried again sooner, and a promise that nobody keeps is forgotten sooner
  await crashLab.shell('n1').run('krgadm scheduler set reservation-ms=1000 initial-backoff-ms=500');
}, 120_000);
beforeEach(() => startBalancing(), 60_000);
afterEach(async () => {
  crashLab.releaseAll();
  await crashLab
    .shell('n1')
    .run(
      `krgadm cluster stop --stay; krgadm scheduler automatic default; kill -9 ${loops.join(' ')}; wait ${loops.join(' ')}`,
    );
  await eventually(
    () => locations(loops),
    (found) => found.length === 0,
    60_000,
  );
}, 120_000);
afterAll(() => crashLab.stop(), 60_000);

/** On all nodes; an agent that was started anew is as its configuration says, and may not listen yet. */
async function startBalancing(): Promise<void> {
  await eventually(
    () => crashLab.shell('n1').run('krgadm cluster start 2>&1'),
    (text) => text === 'Starting cluster... done',
  );
}

/** PIDs of as many loops, begun on n1 and allowed to move. */
async function startLoops(count: number): Promise<readonly number[]> {
  const printed = await crashLab
    .shell('n1')
    .run(`for i in $(seq ${count}); do setsid krgrun --home awk 'BEGIN { while (1) n++ }' & echo $!; done`);
  loops = printed.trim().split('\n').map(Number);
  return loops;
}

/** The ids of the nodes they run on; one on its way may be seen at both ends. */
async function locations(pids: readonly number[]): Promise<number[]> {
  const agent = connectTo(crashLab.lab, 'n1');
  try {
    const list = await agent.listProcesses({ pids: [...pids], withReasons: false, node: 0 });
    return list.ok ? list.value.processes.map(({ node }) => node) : [-1];
  } finally {
    agent.close();
  }
}

const isSpread = (nodes: readonly number[]): boolean =>
  [1, 2, 3].every((id) => nodes.filter((node) => node === id).length >= MIN_LOOPS_PER_NODE);

test('loops of one node spread over all, each asked for', async () => {
  const pids = await startLoops(LOOPS);
  await eventually(() => locations(pids), isSpread, SPREAD_TIMEOUT_MS);
  expect(await crashLab.shell('n1').run('krgadm log')).toMatch(
    /decision n1 has .*: migrating \d+ \(awk\), which would save/,
  );
}, 300_000);

test('loops that a user typed move by themselves where sessions do, and end as ever', async () => {
  const shell = crashLab.shell('n1');
  await shell.run('krgadm scheduler automatic sessions');
  const login = 'echo 1234 > /proc/self/loginuid; exec setpriv --reuid 1234 --regid 1234 --clear-groups';
  const userCommand = `sh -c 'echo $$ >> pids; ${login} awk "BEGIN { while (1) n++ }"'; echo $? >> statuses`;
  await shell.run(
    `mkdir /tmp/typed; cd /tmp/typed; for i in 1 2 3 4; do { ${userCommand}; } > /dev/null 2>&1 & done`,
  );
  const read = (file: string): Promise<string[]> =>
    eventually(
      async () => (await shell.run(`cat /tmp/typed/${file}`)).trim().split('\n'),
      (lines) => lines.length === 4,
    );
  loops = (await read('pids')).map(Number);
  await eventually(
    () => locations(loops),
    (nodes) => nodes.some((node) => node > 1),
    SPREAD_TIMEOUT_MS,
  );
  await shell.run(`kill ${loops.join(' ')}`);
  expect(await read('statuses')).toEqual(['143', '143', '143', '143']);
}, 300_000);

test('an agent killed between the promise of room and the move leaves nothing that stops others', async () => {
  const before = await crashLab.shell('n1').run("pgrep -o -f '^[^ ]*/node .*dist/agent/main.js --config'");
  crashLab.arm('n1', 'requester-reserved', 'exit');
  const pids = await startLoops(LOOPS);
  await eventually(
    () => crashLab.shell('n1').run(`kill -0 ${before} && echo lives`),
    (text) => text === '',
    SPREAD_TIMEOUT_MS,
  );
  crashLab.disarm('n1', 'requester-reserved');
  await crashLab.waitForAgentRestart('n1', before);
  await startBalancing();
  await eventually(() => locations(pids), isSpread, SPREAD_TIMEOUT_MS);
}, 300_000);

test('an idle node sends for work where the busy one cannot offer it', async () => {
  crashLab.arm('n1', 'requester-reserved', 'fail'); // room is held for n1, and it never comes
  const pids = await startLoops(LOOPS);
  await eventually(
    () => locations(pids),
    (nodes) => nodes.some((node) => node > 1),
    SPREAD_TIMEOUT_MS,
  );
  // who had its answer late does not say so, though the process comes
  await eventually(
    () => crashLab.shell('n1').run('krgadm log'),
    (log) => /n[23] requested work from n1 and receives \d+/.test(log),
    40_000,
  );
  crashLab.releaseAll();
  await eventually(() => locations(pids), isSpread, SPREAD_TIMEOUT_MS); // what was held in vain has been let go
}, 300_000);

test('a node that is emptied is given nothing, and its share when it takes processes again', async () => {
  const shell = crashLab.shell('n1');
  const guest = Number(await shell.run('setsid sleep 1000 & echo $!'));
  await shell.run(`migrate ${guest} n2`);
  crashLab.arm('n2', 'source-frozen'); // the guest is on its way for as long as this holds
  await shell.run('krgadm nodes expel n2 > /dev/null & echo');
  await eventually(
    () => Promise.resolve(crashLab.isReached('n2', 'source-frozen')),
    (reached) => reached,
  );
  const pids = await startLoops(LOOPS);
  loops = [...pids, guest];
  await eventually(
    () => locations(pids),
    (nodes) => nodes.filter((node) => node === 3).length >= MIN_LOOPS_PER_NODE,
    SPREAD_TIMEOUT_MS,
  );
  expect(await locations(pids)).not.toContain(2);
  crashLab.disarm('n2', 'source-frozen');
  await eventually(() => locations(pids), isSpread, SPREAD_TIMEOUT_MS);
}, 300_000);
