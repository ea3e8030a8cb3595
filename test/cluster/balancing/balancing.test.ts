// Tests automatic load balancing on three virtual nodes. Each test starts busy loops on n1 and checks where
// the schedulers migrate the loops. The tests cover capacity reservations, work stealing by idle nodes,
// draining a node, and an agent that crashes between a reservation and the migration.
import { CrashLab } from '../../helpers/crash-lab';
import { eventually } from '../../helpers/migration';
import { connectTo } from '../../helpers/node-client';

const LOOPS = 9;
const MIN_LOOPS_PER_NODE = 2; // an even split of nine loops over three nodes would be 3
const SPREAD_TIMEOUT_MS = 120_000;
const crashLab = new CrashLab();
let loops: readonly number[] = [];

beforeAll(async () => {
  await crashLab.ensureReady();
  // Shorten the timers, so that a refused migration is retried sooner and an unused reservation expires
  // sooner.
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
afterAll(async () => {
  // The next test file inherits the lab.
  await crashLab.shell('n1').run('krgadm scheduler set reservation-ms=default initial-backoff-ms=default');
  await crashLab.stop();
}, 60_000);

/**
 * Enables load balancing on all nodes. A restarted agent reverts to its configured setting, and may not
 * accept connections yet, so the command is retried until it succeeds.
 */
async function startBalancing(): Promise<void> {
  await eventually(
    () => crashLab.shell('n1').run('krgadm cluster start 2>&1'),
    (text) => text === 'Starting cluster... done',
  );
}

/** Starts `count` migratable busy loops on n1 and returns their PIDs. */
async function startLoops(count: number): Promise<readonly number[]> {
  const printed = await crashLab
    .shell('n1')
    .run(`for i in $(seq ${count}); do setsid krgrun --home awk 'BEGIN { while (1) n++ }' & echo $!; done`);
  loops = printed.trim().split('\n').map(Number);
  return loops;
}

/**
 * Returns the IDs of the nodes on which the processes run, or [-1] if the request fails. A process that is
 * being migrated may be listed on both the source and the target.
 */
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

test('spreads busy loops from one node over all nodes and logs the decisions', async () => {
  const pids = await startLoops(LOOPS);
  await eventually(() => locations(pids), isSpread, SPREAD_TIMEOUT_MS);
  expect(await crashLab.shell('n1').run('krgadm log --all')).toMatch(
    /decision n1 has .*: migrating \d+ \(awk\), which would save/,
  );
}, 300_000);

test('migrates the loops of a login session in mode "sessions" and preserves their exit statuses', async () => {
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

test('resumes balancing after an agent crashes between a reservation and the migration', async () => {
  const before = await crashLab.shell('n1').run("pgrep -o -f '^krgd --config'");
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

test('lets an idle node steal work when the busy node cannot send it', async () => {
  // Targets reserve capacity for n1, but n1 then fails and never uses the reservation.
  crashLab.arm('n1', 'requester-reserved', 'fail');
  const pids = await startLoops(LOOPS);
  await eventually(
    () => locations(pids),
    (nodes) => nodes.some((node) => node > 1),
    SPREAD_TIMEOUT_MS,
  );
  // A node that receives a late reply to its work-stealing request does not log the request, although the
  // process still arrives. Poll until one request has been logged.
  await eventually(
    () => crashLab.shell('n1').run('krgadm log --all'),
    (log) => /n[23] requested work from n1 and receives \d+/.test(log),
    40_000,
  );
  crashLab.releaseAll();
  // An even spread shows that the unused reservations were released.
  await eventually(() => locations(pids), isSpread, SPREAD_TIMEOUT_MS);
}, 300_000);

test('sends no processes to a draining node, and sends its share once the drain has ended', async () => {
  const shell = crashLab.shell('n1');
  const guest = Number(await shell.run('setsid sleep 1000 & echo $!'));
  await shell.run(`migrate ${guest} n2`);
  // The failpoint pauses the migration of the process off n2, so n2 keeps draining until the failpoint is
  // disarmed.
  crashLab.arm('n2', 'source-frozen');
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
