// Security tests for untrusted nodes, which run other nodes' processes although anybody may be root on them.
// The tests check which RPCs the node's certificate permits, and which processes and files the node receives.
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { HostileAgent } from '../helpers/hostile-agent';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, migrateTo, tryMigrate, locateProcess } from '../helpers/migration';
import { methodsOf } from '../helpers/peer-server';
import type { TestProcess } from '../helpers/running';
import { refusalText } from '../helpers/refusal-matchers';
import { setUntrustedMode, setUntrustedUsers } from '../helpers/untrusted-opt-in';
import type { Job } from '../../proto';
import { formatRefusal } from '../../proto/errors';
import { joinNode } from '../helpers/join-command';

const EVERY_CALL = join(__dirname, '../helpers/every-call.cjs');
const CALLS = Object.keys(methodsOf('Peer'));
/**
 * The RPCs that an untrusted node may call when the request names a process that belongs to another node and
 * runs on that other node.
 */
const ALLOWED_CALLS = [
  ...[
    'Gossip',
    'Roster',
    'Renew',
    'Transfer',
    'FinishTransfer',
    'CheckSourcePages',
    'FileLocks',
    'CreateSavepoint',
  ],
  ...[
    'ListProcesses',
    'Placements',
    'ProcView',
    'Log',
    'Watch',
    'History',
    'Inventory',
    'Diagnose',
    'Scheduler',
    'Why',
    'ResolveThreads',
    'Locate',
  ],
];
let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  await joinNode(lab, 'n2', '--untrusted');
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes', '--long']),
    (output) => /2 +n2 +\S+ +untrusted +\d/.test(output),
  );
  await setUntrustedMode(lab, 'n1', 'round-trip');
  await setUntrustedUsers(lab, 'n1', [String(ATTACKER)]);
  // Turn automatic balancing off, so that each process stays where the test puts it.
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
}, 120_000);
afterAll(async () => {
  await lab.stop();
});

/** Starts a shell on `node`, as `uid`, that echoes its input. */
async function start(node: string, uid: number): Promise<{ run: TestProcess; pid: number }> {
  const run = lab.spawn(
    node,
    [...setprivFor(uid), 'bash', '-c', 'echo $$ there; while read -r line; do echo "heard $line"; done'],
    { cwd: '/' },
  );
  return { run, pid: Number((await run.waitForOutput(/^(\d+) there$/m))[1]) };
}

const migrationRefusal = async (pid: number, target: string, from = 'n1'): Promise<string> => {
  const result = await tryMigrate(lab, pid, target, from);
  return result.ok ? 'moved' : formatRefusal(result.error);
};

test("accepts and returns a user's process, but refuses root's processes and the untrusted node's own", async () => {
  const [anna, root, localProgram] = [
    await start('n1', ATTACKER),
    await start('n1', 0),
    await start('n2', ATTACKER),
  ];
  await migrateTo(lab, anna.pid, 'n2');
  expect(await locateProcess(lab, anna.pid)).toBe('n2');
  anna.run.stdin.write('there\n');
  await anna.run.waitForOutput(/^heard there$/m);
  // An untrusted node may send its guests back to their home node.
  await lab.output('n2', ['krgadm', 'nodes', 'expel', 'n2']);
  expect(await locateProcess(lab, anna.pid)).toBe('n1');
  anna.run.stdin.write('home\n');
  await anna.run.waitForOutput(/^heard home$/m);
  expect(await migrationRefusal(root.pid, 'n2')).toMatch(refusalText('root-on-untrusted-node', 'n2'));
  expect([await migrationRefusal(root.pid, 'balance'), await locateProcess(lab, root.pid)]).toEqual([
    'moved',
    'n1',
  ]);
  expect(await migrationRefusal(localProgram.pid, 'n1', 'n2')).toMatch(
    refusalText('source-untrusted', 'n2', 'n1'),
  );
  for (const { run } of [anna, root, localProgram]) run.kill();
});

test('limits a guest to its working directory, public directories and other machines', async () => {
  const files = `mkdir -p /srv/anna/job /opt/anna; cd /srv/anna; echo hers >private; echo hers >notes; chmod 600 private
    echo all >/opt/anna/public; chown -R ${ATTACKER} . /opt/anna`;
  await lab.output('n1', ['bash', '-c', files]);
  const servers = ['n1', 'n2'].map((node) =>
    lab.spawn(node, ['python3', '-u', '-m', 'http.server', '--bind', '0.0.0.0', '8099']),
  );
  await Promise.all(servers.map((server) => server.waitForOutput(/^Serving/m)));
  const script = 'cd /srv/anna/job; echo $$ there; while read -r line; do eval "$line"; done 2>&1';
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+) there$/m))[1]);
  const runLine = async (line: string, expected: RegExp): Promise<void> => {
    run.stdin.write(`${line}\n`);
    await run.waitForOutput(expected);
  };
  const connectCommand = (address: string): string =>
    `(exec 3<>/dev/tcp/${address}/8099) && echo reached ${address}`;
  await runLine(connectCommand('127.0.0.1'), /^reached 127/m);
  await migrateTo(lab, pid, 'n2');
  await runLine('echo one >result; cat result /opt/anna/public', /^one\nall$/m);
  await runLine('cat ../private ../notes', /private: Permission denied\n.*notes: Permission denied/);
  await runLine('echo two >/opt/anna/public', /public: Read-only file system/);
  await runLine(connectCommand('127.0.0.1'), /127\.0\.0\.1\/8099: Connection refused/);
  await runLine(connectCommand('10.77.0.1'), /10\.77\.0\.1\/8099: Connection refused/);
  await runLine(connectCommand('10.77.0.2'), /^reached 10\.77\.0\.2/m);
  // The remote node replaces a network proxy that has crashed.
  await lab.output('n2', ['pkill', '-KILL', '--oldest', '-f', '[k]rg-netproxy remote']);
  await runLine(`until ${connectCommand('10.77.0.2')} again; do sleep 0.1; done`, /^reached \S+ again$/m);
  await migrateTo(lab, pid, 'n1');
  await runLine('cat result ../private; echo $?', /^one\n.*private: Permission denied\n1$/m);
  for (const program of [run, ...servers]) program.kill();
});

test("refuses a process that holds one of the home node's ports", async () => {
  const listen =
    'import os, socket; s = socket.create_server(("127.0.0.1", 8098)); print(os.getpid()); input()';
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-u', '-c', listen], {
    cwd: '/',
  });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  expect(await migrationRefusal(pid, 'n2')).toMatch(/127\.0\.0\.1:8098.*n2 gets no ports of the home node/);
  run.kill();
});

test('refuses a tree whose description is too large for the return from the untrusted node', async () => {
  // The paths of the open files add up to 2.3 MB.
  const program = `import os, sys, tempfile
os.chdir(tempfile.mkdtemp()); folder = os.path.join(*["d" * 250] * 15); os.makedirs(folder)
files = [os.open(f"{folder}/{number}", os.O_RDWR | os.O_CREAT) for number in range(600)]
print(os.getpid(), flush=True); sys.stdin.read()`;
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), '/usr/bin/python3', '-c', program], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
  expect(await migrationRefusal(pid, 'n2')).toMatch(refusalText('too-large-for-untrusted-node', 'n2'));
  run.kill();
});

test('accepts incremental checkpoints from the untrusted node, but does not restart them unconfined', async () => {
  const { run, pid } = await start('n1', ATTACKER);
  await migrateTo(lab, pid, 'n2');
  await lab.output('n1', ['checkpoint', String(pid)]);
  await lab.output('n1', ['checkpoint', '--kill', String(pid)]);
  await run.result();
  expect((await lab.exec('n1', ['restart', String(pid)])).stderr).toMatch(
    refusalText('restart-tainted', pid, 'n2'),
  );
});

test('revokes file access when a process exits, even if the untrusted node reports a surviving child', async () => {
  const script = 'cd /tmp; echo $$ there; read -r; setsid sleep 600 & read -r; exit';
  const parent = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  const localProgram = Number((await parent.waitForOutput(/^(\d+) there$/m))[1]);
  await migrateTo(lab, localProgram, 'n2');
  const servers = async (): Promise<string> =>
    (await lab.exec('n1', ['pgrep', '-fc', '[k]rg-homefs home'])).stdout.trim();
  expect(await servers()).not.toBe('0');
  const children = async (): Promise<string> =>
    (await lab.exec('n2', ['pgrep', '-c', 'sleep'])).stdout.trim();
  parent.stdin.write('\n');
  // The child needs the home node's files to execute `sleep`, so wait for that before the parent exits.
  await eventually(children, (count) => count === '1');
  parent.stdin.write('\n');
  await eventually(servers, (count) => count === '0');
  expect(await children()).toBe('1');
});

test('denies an untrusted node all RPCs except those in ALLOWED_CALLS', async () => {
  const { run, pid } = await start('n1', ATTACKER);
  const refused = JSON.parse(
    await lab.output('n2', ['node', EVERY_CALL, '10.77.0.1', String(pid), ...ALLOWED_CALLS], { cwd: '/' }),
  ) as string[];
  expect(refused).toEqual([...CALLS, 'Host'].filter((name) => !ALLOWED_CALLS.includes(name)).sort());
  expect(await lab.exec('n2', ['krgkill', String(pid)])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('node 2 is untrusted and may not make this call') as string,
  });
  run.stdin.write('on\n');
  await run.waitForOutput(/^heard on$/m);
  run.kill();
});

// An outage of the directory service looks the same. The home directory would then be exported like any other.
test('exports nothing for a user whose account the home node cannot find', async () => {
  const uid = 54_321;
  await setUntrustedUsers(lab, 'n1', ['*']);
  const { run, pid } = await start('n1', uid);
  expect(await migrationRefusal(pid, 'n2')).toMatch(refusalText('home-directory-unknown', uid));
  run.kill();
});

// Must be the last test, because n1 loses power.
test('does not restart a job from a checkpoint that precedes its taint after the home node reboots', async () => {
  const onHome = (script: string): Promise<string> => lab.output('n1', ['sh', '-ec', script], { cwd: '/' });
  const jobOf = async (pid: number): Promise<Job | undefined> =>
    (JSON.parse((await lab.exec('n1', ['krgadm', 'jobs', '--json'])).stdout || '[]') as Job[]).find(
      (job) => job.pid === pid,
    );
  // The untrusted node sends no checkpoint, which would be tainted.
  await (
    await HostileAgent.replace(lab, 'n2')
  ).run(
    `patch('agent/checkpoint/remote-checkpoints', 'sendCheckpoint', () => () => Promise.reject(new Error('no')))`,
  );
  await onHome(`sed -i 's/^# interval = .*/interval = "2s"/' /etc/krg/krg.toml
    kill -HUP $(fuser /run/krg/krgd.lock 2>/dev/null)`);
  const command = ['krgrun', '--home', '--survive', 'bash', '-c', 'echo $$; exec sleep 600'];
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), ...command], { cwd: '/' });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await eventually(
    () => jobOf(pid),
    (job) => Number(job?.checkpointAgeMs) > 0,
    60_000,
  );
  await eventually(
    () => migrationRefusal(pid, 'n2'),
    (outcome) => outcome === 'moved',
    60_000,
  );
  await lab.kill('n1');
  await lab.boot('n1');
  const job = await eventually(
    () => jobOf(pid),
    (found) => found !== undefined && (found.state !== 'pending' || /untrusted/.test(found.reason ?? '')),
    120_000,
  );
  expect(job).toMatchObject({
    state: 'pending',
    reason: expect.stringMatching(refusalText('job-tainted', 'n2')) as string,
  });
}, 240_000);
