// Security tests in which the agent of an untrusted node lies in its responses, or floods its peers. n1 is
// the victim, and n2 is the untrusted node.
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import { HostileAgent } from '../helpers/hostile-agent';
import { startLab, type Lab } from '../helpers/lab';
import { migrateTo } from '../helpers/migration';
import { callAgent, watchOnce } from '../helpers/node-client';
import type { TestProcess } from '../helpers/running';
import { viewRequest } from '../helpers/view-requests';

const INVALID_ARGUMENT = 3;
/** A PID in n2's range that no process has. */
const UNUSED_PID = (2 << 16) + 30_000;

interface Shell {
  readonly run: TestProcess;
  readonly pid: number;
}

let lab: Lab;
let hostile: HostileAgent;
let agentPid: string;
/** Root's process on n1. */
let victim: Shell;
/** A user's process from n1 that runs on n2. */
let guest: Shell;

async function startShell(uid: number): Promise<Shell> {
  const script = 'echo $$ there; while read -r line; do eval "$line"; done';
  const run = lab.spawn('n1', [...setprivFor(uid), 'bash', '-c', script], { cwd: '/' });
  return { run, pid: Number((await run.waitForOutput(/^(\d+) there$/m))[1]) };
}

async function expectAlive({ run }: Shell): Promise<void> {
  const word = Math.random().toString(36).slice(2);
  run.stdin.write(`echo heard ${word}\n`);
  await run.waitForOutput(new RegExp(`^heard ${word}$`, 'm'));
}

const findAgent = (): Promise<string> => lab.output('n1', ['pgrep', '-ox', 'krgd']);

const agentRssKib = async (): Promise<number> =>
  Number(await lab.output('n1', ['ps', '-o', 'rss=', '-p', agentPid]));

async function listProcesses(): Promise<{ processes: readonly object[]; unreachable: readonly string[] }> {
  const listed = await callAgent(lab, 'n1', (agent) => agent.listProcesses({}));
  if (!listed.ok) throw new Error(listed.error.message);
  return listed.value;
}

/** Returns the bytes that n1's agent gives to the C programs that show the cluster-wide /proc. */
async function readView(): Promise<Buffer> {
  const client = `import socket
s = socket.socket(socket.AF_UNIX); s.connect('/run/krg/view.sock'); s.sendall(${viewRequest()})
f = s.makefile('rb'); print(f.read(int.from_bytes(f.read(4), 'little')).hex())`;
  return Buffer.from(await lab.output('n1', ['python3', '-c', client]), 'hex');
}

/** Makes n2 report exactly the /proc rows that the source expression `rows` evaluates to. */
function forgeRows(rows: string): Promise<void> {
  const forger = `(reply) => {
    const { encodeRow } = load('agent/api/procfs/row-format');
    const row = (pid, textPid = pid, name = 'simulate') => encodeRow({
      pid, tgid: pid, uid: 0, gid: 0, startTicks: 1, processor: 0, cmdline: 'simulate', files: new Map(),
      head: textPid + ' (' + name + ') S' + ' 1'.repeat(18), middle: '0' + ' 0'.repeat(15), tail: '0 0',
      status: 'Name:\\tsimulate\\nTgid:\\t' + textPid + '\\nPid:\\t' + textPid + '\\nUid:\\t0\\t0\\t0\\t0\\n',
    });
    const rows = ${rows};
    const present = Buffer.concat(rows.map((bytes) => bytes.subarray(4, 12)));
    return { ...reply, rows: Buffer.concat(rows), present, series: Math.random() };
  }`;
  return hostile.forge('ProcView', forger);
}

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  hostile = await HostileAgent.join(lab, 'n2');
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
  [victim, guest, agentPid] = await Promise.all([startShell(0), startShell(ATTACKER), findAgent()]);
  await migrateTo(lab, guest.pid, 'n2');
}, 120_000);
afterEach(async () => {
  await hostile.stopForging();
  expect(await findAgent()).toBe(agentPid);
});
afterAll(() => lab.stop());

test('lists the guests and own processes of an honest untrusted node', async () => {
  const listing = await eventually(
    () => lab.output('n1', ['krgps', 'ax', '-o', 'pid,uid,comm']),
    (text) => text.includes(`${guest.pid}`),
  );
  expect(listing).toMatch(new RegExp(`^ *${guest.pid} +${ATTACKER} bash$`, 'm'));
  expect(listing.match(/ krgd$/gm)).toHaveLength(2);
});

test('rejects a /proc reply whose file name is a path', async () => {
  const file = "{ name: '../../../etc/krg-marker', text: Buffer.from('written by n2') }";
  await hostile.forge('ProcView', `(reply) => ({ ...reply, machine: [...reply.machine, ${file}] })`);
  const view = await readView();
  expect([view.includes('nodes/n1/stat'), view.includes('krg-marker')]).toEqual([true, false]);
  await lab.output('n1', ['krgps', 'aux']);
  expect((await lab.exec('n1', ['test', '-e', '/etc/krg-marker'])).code).toBe(1);
});

test("lets no /proc row name another node's process, or change a guest's owner", async () => {
  const rows = `[row(${victim.pid}), row(${victim.pid + 5000}), row(${UNUSED_PID}, ${victim.pid}), row(${guest.pid})]`;
  await forgeRows(rows);
  const matches = await eventually(
    async () => (await lab.exec('n1', ['krgpgrep', 'simulate'])).stdout,
    (text) => text.includes(`${guest.pid}`),
  );
  expect(matches).toBe(`${guest.pid}\n${UNUSED_PID}\n`);
  expect(await lab.output('n1', ['krgpgrep', '-u', `${ATTACKER}`, 'simulate'])).toBe(`${guest.pid}`);
});

test('does not kill a process of the home node that an untrusted node lists or resolves', async () => {
  const row = (pid: number): string => `{ pid: ${pid}, node: 2, home: 1, comm: 'simulate', state: 'R' }`;
  await hostile.forge('ListProcesses', `() => ({ processes: [${row(victim.pid)}, ${row(UNUSED_PID)}] })`);
  await hostile.forge('ResolveThreads', `(_reply, { tids }) => ({ pids: tids.map(() => ${victim.pid}) })`);
  const { code, stderr } = await lab.exec('n1', ['krgpkill', 'simulate']);
  expect([code, stderr]).toEqual([1, expect.stringContaining(`killing pid ${UNUSED_PID} failed`)]);
  await expectAlive(victim);
});

test("shows watchers only an untrusted node's confirmed guests, with their real owner", async () => {
  const rows = [victim.pid + 5000, guest.pid].map((pid) => ({ pid, node: 2, uid: 0, comm: 'simulate' }));
  await hostile.forge('Watch', `(change) => ({ ...change, processes: ${JSON.stringify(rows)} })`);
  const shown = await eventually(
    async () => (await watchOnce(lab, 'n1')).processes.filter(({ comm }) => comm === 'simulate'),
    (processes) => processes.length > 0,
  );
  expect(shown).toMatchObject([{ pid: guest.pid, uid: ATTACKER, home: 1 }]);
});

test("attributes an untrusted node's log entries to that node", async () => {
  await hostile.forge('Log', "() => ({ entries: [{ timeMs: Date.now(), node: 1, text: 'forged' }] })");
  expect(await lab.output('n1', ['krgadm', 'log'])).toMatch(/ n2 .*forged/);
});

test('rejects a description of a guest with 130,000 arguments', async () => {
  const processes = `[0, 1].map(() => ({ pid: ${guest.pid}, args: Array(65_000).fill('a') }))`;
  await hostile.forge(
    'Describe',
    `(reply) => ({ description: { ...reply.description, processes: ${processes} } })`,
  );
  const { stderr } = await lab.exec('n1', ['migrate', `${guest.pid}`, 'home']);
  expect(stderr).toContain('more than 120000 values');
  await expectAlive(guest);
});

test('queues only a bounded amount of relayed data for a stopped deputy, and recovers afterwards', async () => {
  const before = await agentRssKib();
  await lab.output('n1', ['kill', '-STOP', `${guest.pid}`]);
  // Stream data for channel 0, at an offset that the deputy will discard.
  await hostile.run(`
    const { encodeFrame, FRAME } = load('agent/platform/wire/frames');
    const [relay, frame] = [hostile.relays.at(-1), encodeFrame(FRAME.data, Buffer.alloc(65000).fill(9, 2))];
    for (let sent = 0; sent < 256 << 20; sent += frame.length)
      await new Promise((resolve, reject) => relay.write(frame, (error) => (error ? reject(error) : resolve())));`);
  expect((await agentRssKib()) - before).toBeLessThan(128 << 10);
  await lab.output('n1', ['kill', '-CONT', `${guest.pid}`]);
  await expectAlive(guest);
});

test("takes the terminal from a guest's surviving child on an untrusted node", async () => {
  const job = `echo $$ job; read -r _; (trap "" HUP; while echo -n .; do sleep 0.1; done; echo lost >&3) & exit`;
  const shell = `script -qc 'bash -c "$JOB"; sleep 600' /dev/null 3> >(cat)`;
  const command = [...setprivFor(ATTACKER), 'env', 'SHELL=/bin/sh', `JOB=${job}`, 'bash', '-c', shell];
  const run = lab.spawn('n1', command, { cwd: '/' });
  await migrateTo(lab, Number((await run.waitForOutput(/(\d+) job/))[1]), 'n2');
  run.stdin.write('\n');
  await run.waitForOutput(/lost/);
});

test("gives no input to a child on an untrusted node after the root's end, if only the child has the terminal", async () => {
  const child = `(until [ -e typed ]; do sleep 0.1; done; read -r -t 1 line; echo "child read [$line]") <&0 &`;
  const job = `${child} echo $$ job; exec <&- >&- 2>&-; while [ ! -e end ]; do sleep 0.1; done`;
  const next = 'echo ended; until [ -e read ]; do sleep 0.1; done; read -r line; echo "script read [$line]"';
  const directory = await lab.output('n1', [...setprivFor(ATTACKER), 'mktemp', '-d'], { cwd: '/' });
  const shell = `cd ${directory}; exec script -qc 'bash -c "$JOB"; ${next}' /dev/null`;
  const command = [...setprivFor(ATTACKER), 'env', 'SHELL=/bin/sh', `JOB=${job}`, 'bash', '-c', shell];
  const run = lab.spawn('n1', command, { cwd: '/' });
  await migrateTo(lab, Number((await run.waitForOutput(/(\d+) job/))[1]), 'n2');
  await lab.output('n1', ['touch', `${directory}/end`]);
  await run.waitForOutput(/ended/);
  run.stdin.write('secret\n');
  await lab.output('n1', ['touch', `${directory}/typed`]);
  expect((await run.waitForOutput(/child read \[(.*)\]/))[1]).toBe('');
  await lab.output('n1', ['touch', `${directory}/read`]);
  await run.waitForOutput(/script read \[secret\]/);
});

test('attributes the migration that an untrusted node requests to that node, whichever actor it names', async () => {
  const request = { pid: guest.pid, target: 'home', actor: { uid: 0 }, reason: 'requested by root' };
  expect(await hostile.call(1, 'Migrate', request)).toMatchObject({ reply: { refusal: null } });
  expect(await lab.output('n1', ['krgadm', 'log'])).toContain(
    'reason given by untrusted node n2: requested by root',
  );
});

test('lists a process that a guest forked on another node and took to the untrusted node', async () => {
  guest.run.stdin.write('sleep 600 & echo $! forked\n');
  const child = Number((await guest.run.waitForOutput(/^(\d+) forked$/m))[1]);
  await migrateTo(lab, guest.pid, 'n2');
  expect((await listProcesses()).processes).toContainEqual(
    expect.objectContaining({ pid: child, node: 2, uid: ATTACKER, treeRoot: guest.pid }),
  );
});

test('stops showing watchers a guest that has left, although the untrusted node does not report that', async () => {
  const row = JSON.stringify({ pid: guest.pid, node: 2, comm: 'ghost' });
  await hostile.forge('Watch', `(change) => ({ ...change, processes: [${row}], removedPids: [] })`);
  const showsGhost = async (): Promise<boolean> =>
    (await watchOnce(lab, 'n1')).processes.some(({ comm }) => comm === 'ghost');
  // The stream sends only changes, so make the guest busy.
  guest.run.stdin.write('until read -rt 0; do :; done\n');
  await eventually(showsGhost, Boolean);
  await expectAlive(guest);
  guest.run.stdin.write('kill $!; exit\n');
  await eventually(showsGhost, (isShown) => !isShown);
});

test('rejects a request with a million empty entries', async () => {
  expect(await hostile.call(1, 'Gossip', 'Buffer.alloc(2e6, Buffer.of(0x22, 0))')).toEqual({
    error: { code: INVALID_ARGUMENT, details: 'Gossip: the message has more than 100000 values' },
  });
});

test('rejects a request with 40,000 strings that are costly to decode', async () => {
  expect(
    await hostile.call(1, 'TransferLocks', `{ locks: Array(20_000).fill({ kind: '\\x01', path: '\\x01' }) }`),
  ).toEqual({
    error: { code: INVALID_ARGUMENT, details: 'TransferLocks: the message has more than 500000 values' },
  });
});

test('does not read /proc once for each entry of a list that an untrusted node sends', async () => {
  const entries = 19_000;
  const countReads = async (): Promise<number> =>
    Number(/^syscr: (\d+)$/m.exec(await lab.output('n1', ['cat', `/proc/${agentPid}/io`]))?.[1]);
  const readsBefore = await countReads();
  const view = await hostile.call(1, 'ProcView', `{ kinds: Array(${entries}).fill('limits') }`);
  expect(view.error).toBeUndefined();
  expect((await countReads()) - readsBefore).toBeLessThan(5 * entries); // n1 has more than five processes
  expect(await hostile.call(1, 'ResolveThreads', `{ tids: Array(${entries}).fill(${victim.pid}) }`)).toEqual({
    error: { code: INVALID_ARGUMENT, details: 'ResolveThreads: the message has more than 1024 values' },
  });
});

test.each([
  ['a name of 3 MB', `[row(${UNUSED_PID}, 1, 'x'.repeat(3e6))]`],
  ['a length of 0', '[Buffer.alloc(32)]'],
])('rejects a /proc row with %s', async (_label, rows) => {
  await forgeRows(rows);
  const view = await readView();
  expect([view.includes('nodes/n1/stat'), view.includes('x'.repeat(100))]).toEqual([true, false]);
});

test('rejects a listing of eight million empty processes', async () => {
  await hostile.forge('ListProcesses', '() => Buffer.alloc(16e6, Buffer.of(0x0a, 0))');
  expect((await listProcesses()).unreachable).toEqual(['n2']);
});

test('truncates the machine-wide /proc files of an untrusted node', async () => {
  const stat = "Buffer.from('cpu  ' + '1 '.repeat(50000) + '\\n' + 'cpu0 77 77\\n'.repeat(30000))";
  const machine = `reply.machine.map((file) => (file.name === 'stat' ? { ...file, text: ${stat} } : file))`;
  await hostile.forge('ProcView', `(reply) => ({ ...reply, machine: ${machine} })`);
  const view = await eventually(
    async () => (await readView()).toString('latin1'),
    (text) => text.includes('cpu0 77 77'),
  );
  expect(view).not.toMatch(/^cpu2000 |( 1){1000}/m);
});

test.each([
  ['words', { stat: 'cpu  x\ncpu0 x\nctxt x\n', loadavg: 'x', uptime: 'x x', cpuinfo: 'processor : x' }],
  ['huge numbers', { stat: 'cpu  1e99\ncpu0 1\n', meminfo: `MemTotal: ${'9'.repeat(99)} kB\n` }],
  ['unknown lines', { meminfo: 'Forged: 1 kB\n', vmstat: 'Forged 1\n' }],
])("runs ps and top despite %s in an untrusted node's machine-wide /proc files", async (_label, texts) => {
  const marker = Date.now(); // tells the forged reply from a cached one
  const files = JSON.stringify(Object.entries({ stat: '', ...texts }));
  const machine = `${files}.map(([name, text]) => ({ name, text: Buffer.from(text + '\\ncpu1 ${marker}') }))`;
  await hostile.forge('ProcView', `(reply) => ({ ...reply, machine: ${machine} })`);
  const view = await eventually(
    async () => (await readView()).toString('latin1'),
    (text) => text.includes(` ${marker}`),
  );
  await lab.output('n1', ['sh', '-c', 'krgps aux && krgtop -bn1']);
  expect(view.match(/NaN|\de\+\d|Forged/g)).toBeNull();
});

test('reports as drained only the processes that ran on the untrusted node', async () => {
  const [idle, drained] = await Promise.all([startShell(ATTACKER), startShell(ATTACKER)]);
  await migrateTo(lab, drained.pid, 'n2');
  const forgery = `{ ...event, pid: ${idle.pid}, comm: 'forged', target: 'n1' }`;
  await hostile.forge('Drain', `(event) => (event.nodeName ? ${forgery} : event)`);
  const { stdout } = await lab.exec('n1', ['krgadm', 'nodes', 'expel', '--guests', 'n2']);
  expect(stdout).toContain(` ${drained.pid} (bash) migrated to n1`);
  expect(stdout).not.toContain('forged');
  for (const { run } of [idle, drained]) run.kill();
});

test('reports a process that stays on the untrusted node, even if its home node has not confirmed it', async () => {
  const forgery = `{ ...event, pid: ${victim.pid}, comm: 'late', reason: 'busy', migratable: true }`;
  await hostile.forge('Drain', `(event) => (event.nodeName ? ${forgery} : event)`);
  expect(await lab.exec('n1', ['krgadm', 'nodes', 'expel', '--guests', 'n2'])).toMatchObject({
    code: 1,
    stdout: expect.stringContaining(`${victim.pid} (late) not migrated: busy`) as string,
  });
});
